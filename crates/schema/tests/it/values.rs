//! Changes after which a reader still parses each record, but gets other values.

use ottla_schema::{Format, Level, Policy, check};

use crate::{check_table, parse};

/// Writes out `long/NAME` and the like, and `decimal/PRECISION/SCALE`.
fn avro(cell: &str) -> String {
    let words = cell.split(' ').map(|word| match Vec::from_iter(word.split('/'))[..] {
        ["decimal", precision, scale] => format!(
            r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#
        ),
        [base, name] if name.contains('.') => {
            format!(r#"{{"type":"{base}","connect.name":"{name}"}}"#)
        }
        [base, name] => format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#),
        _ => word.to_owned(),
    });
    let kind = String::from_iter(words);
    format!(r#"{{"type":"record","name":"R","fields":[{{"name":"a","type":{kind}}}]}}"#)
}

#[test]
fn avro_keeps_its_logical_types_and_digits() {
    let table = r#"
        decimal/10/2 | decimal/10/4 | LOGICAL_TYPE_CHANGED R.a
        decimal/10/2 | decimal/9/2 | LOGICAL_TYPE_CHANGED R.a
        decimal/10/2 | decimal/12/2 |
        decimal/2000/2 | decimal/2000/3 | LOGICAL_TYPE_CHANGED R.a
        decimal/10/0 | {"type":"bytes","logicalType":"decimal","precision":10} |
        decimal/10/2 | "bytes" | LOGICAL_TYPE_CHANGED R.a
        decimal/10/2 | "string" | LOGICAL_TYPE_CHANGED R.a
        "string" | decimal/10/2 | LOGICAL_TYPE_CHANGED R.a
        decimal/10/2 | bytes/big-decimal | LOGICAL_TYPE_CHANGED R.a
        long/timestamp-millis | long/timestamp-micros | LOGICAL_TYPE_CHANGED R.a
        long/timestamp-millis | long/local-timestamp-millis | LOGICAL_TYPE_CHANGED R.a
        int/time-millis | long/time-micros | LOGICAL_TYPE_CHANGED R.a
        int/date | long/timestamp-millis | LOGICAL_TYPE_CHANGED R.a
        int/date | "int" | LOGICAL_TYPE_CHANGED R.a
        "long" | long/timestamp-nanos | LOGICAL_TYPE_CHANGED R.a
        "string" | string/uuid |
        string/uuid | "bytes" |
        "bytes" | ["null","string"] | BYTES_READ_AS_TEXT R.a
        long/io.debezium.time.Timestamp | long/io.debezium.time.MicroTimestamp | LOGICAL_TYPE_CHANGED R.a
        int/org.apache.kafka.connect.data.Date | int/date |
        int/date | ["null", int/date ] |
        ["null", int/date ] | ["null","int"] | LOGICAL_TYPE_CHANGED R.a
        "int" | ["long", int/date ] | LOGICAL_TYPE_CHANGED R.a
        "int" | [ long/time-micros ,"int"] |
        {"type":"map","values":{"type":"array","items": int/date }} | {"type":"map","values":{"type":"array","items":"long"}} | LOGICAL_TYPE_CHANGED R.a[][]
        ["R", int/date ] | ["R","int"] | LOGICAL_TYPE_CHANGED R.a
        {"type":"fixed","name":"F","size":16,"logicalType":"uuid"} | {"type":"fixed","name":"F","size":16,"logicalType":"decimal","precision":9} | LOGICAL_TYPE_CHANGED R.a
        "long" | "double" | NUMBER_ROUNDED R.a
        "int" | "float" | NUMBER_ROUNDED R.a
        "long" | ["double","long"] |
        "int" | "double" |
        "float" | "double" |
    "#;
    check_table(Format::Avro, Policy::Strict, avro, table);
}

#[test]
fn only_the_level_none_lets_a_scale_change() {
    let [old, new] = ["decimal/10/2", "decimal/10/4"].map(|it| parse(Format::Avro, &avro(it)));
    for level in Level::ALL {
        let found = check(level, Policy::Lenient, &new, std::slice::from_ref(&old)).unwrap();
        assert_eq!(found.is_empty(), level == Level::None, "{level}");
    }
    let found = check(Level::Backward, Policy::Strict, &new, &[old]).unwrap();
    assert_eq!(
        found[0].reason,
        "the writer means decimal(10, 2), but the reader takes it for decimal(10, 4)"
    );
}

#[test]
fn protobuf_keeps_its_ranges_numbers_and_defaults() {
    let table = r#"
        optional int32 a = 1; | optional int64 a = 1; |
        optional uint32 a = 1; optional bool b = 2; | optional int64 a = 1; optional uint32 b = 2; |
        optional int64 a = 1; | optional int32 a = 1; | FIELD_RANGE_CHANGED M.a
        optional int32 a = 1; | optional uint64 a = 1; | FIELD_RANGE_CHANGED M.a
        optional int32 a = 1; | optional bool a = 1; | FIELD_RANGE_CHANGED M.a
        optional sint64 a = 1; | optional sint32 a = 1; | FIELD_RANGE_CHANGED M.a
        optional fixed32 a = 1; | optional sfixed32 a = 1; | FIELD_RANGE_CHANGED M.a
        map<int64, string> a = 1; | map<int32, string> a = 1; | FIELD_RANGE_CHANGED M.a
        repeated string a = 1; | optional string a = 1; | FIELD_LABEL_CHANGED M.a
        optional int32 a = 1; optional int32 b = 2; | optional int32 b = 1; | FIELD_RENUMBERED M.b
        optional int32 a = 1; | optional int32 old = 1; optional string a = 2; |
        optional int32 a = 1; | optional int32 b = 1; optional int32 a = 2; | FIELD_RENUMBERED M.a
        optional int32 a = 1; | optional int32 a = 2; | FIELD_RENUMBERED M.a
        optional int32 a = 1; | reserved 1; optional int32 a = 2; |
        reserved 1; optional int32 a = 2; | optional int32 a = 1; |
        optional bytes a = 1; | optional string a = 1; | BYTES_READ_AS_TEXT M.a
        enum E { A = 0; B = 1; } map<int32, E> a = 1; | enum E { A = 0; N = 1; B = 2; } map<int32, E> a = 1; | ENUM_RENUMBERED M.a
        enum E { A = 0; B = 1; } optional E a = 1; | enum E { A = 0; N = 1; C = 2; } optional E a = 1; |
        enum E { A = 0; B = 1; } optional E a = 1; | enum E { A = 0; B = 2; reserved 1; } optional E a = 1; |
        enum E { A = 0; B = 1; C = 2; } map<int32, E> a = 1; | enum E { A = 0; C = 1; } map<int32, E> a = 1; | ENUM_RENUMBERED M.a
        optional int32 a = 1 [default = 5]; | optional int64 a = 1 [default = 5]; |
        optional int32 a = 1 [default = 5]; | optional int32 a = 1; | FIELD_DEFAULT_CHANGED M.a
        optional google.protobuf.Timestamp a = 1; | optional Timestamp a = 1; | FIELD_NAMED_TYPE_CHANGED M.a
        optional bytes a = 1 SCALE"2"}}]; | optional bytes a = 1 SCALE"4"}}]; | LOGICAL_TYPE_CHANGED M.a
        optional bytes a = 1 SCALE"2"}}]; | optional bytes b = 1 SCALE"2"}}]; |
    "#;
    let complete = |body: &str| {
        let body = body.replace(
            "SCALE",
            "[(confluent.field_meta) = {params: {key: \"scale\", value: ",
        );
        format!(
            "import \"confluent/meta.proto\"; import \"google/protobuf/timestamp.proto\"; \
             message M {{ {body} }} message Timestamp {{ optional int64 millis = 1; }}"
        )
    };
    check_table(Format::Protobuf, Policy::Strict, complete, table);
}

#[test]
fn json_schema_keeps_its_formats_and_the_types_of_connect() {
    let table = r##"
        DAY | {"type":"string","format":"date-time"} | LOGICAL_TYPE_CHANGED $
        DAY | {"type":"string"} |
        {"type":"integer","format":"int32"} | {"type":"integer","format":"int64"} |
        {"type":"integer","format":"int64"} | {"type":"integer","format":"int32"} | FIELD_RANGE_CHANGED $
        {"type":"integer","connect.type":"int32"} | {"type":"integer","connect.type":"int16"} | FIELD_RANGE_CHANGED $
        {"type":"string","format":"uri"} | {"type":"string","format":"uri-reference"} |
        {"type":"string"} | {"type":"string","contentEncoding":"base64"} | LOGICAL_TYPE_CHANGED $
        MILLIS | MICROS | LOGICAL_TYPE_CHANGED $
        {"type":"integer"} | MILLIS | LOGICAL_TYPE_CHANGED $
        DECIMAL"2"}} | DECIMAL"4"}} | LOGICAL_TYPE_CHANGED $
        MILLIS | {"oneOf":[{"type":"null"},MILLIS]} |
        {"oneOf":[{"type":"null"},MILLIS]} | {"oneOf":[MICROS,{"type":"null"}]} | LOGICAL_TYPE_CHANGED $
        {"properties":{"a":{"items":MILLIS}}} | {"properties":{"a":{"items":MICROS}}} | LOGICAL_TYPE_CHANGED $.a[]
        {"additionalProperties":MILLIS} | {"additionalProperties":MICROS} | LOGICAL_TYPE_CHANGED $.*
        {"properties":{"a":MILLIS}} | {} |
        {"properties":{"a":MILLIS}} | {"properties":{"a":{"$ref":"#/definitions/t"}},"definitions":{"t":MILLIS}} |
        {"properties":{"a":{"$ref":"#"},"b":MILLIS}} | {"properties":{"a":{"$ref":"#"},"b":MICROS}} | LOGICAL_TYPE_CHANGED $.a.b
        {"anyOf":[{"properties":{"a":MILLIS}},{"properties":{"b":DAY}}]} | {"anyOf":[{"properties":{"a":MICROS}},{"properties":{"b":DAY}}]} | LOGICAL_TYPE_CHANGED $.a
        {"properties":{"a":MILLIS}} | {"anyOf":[{"properties":{"a":MICROS}},{"properties":{"a":MILLIS}}]} |
    "##;
    let complete = |cell: &str| {
        let decimal = r#"{"type":"number","title":"org.apache.kafka.connect.data.Decimal","connect.parameters":{"scale":"#;
        let time = |name| format!(r#"{{"type":"integer","title":"io.debezium.time.{name}"}}"#);
        (cell.replace("DAY", r#"{"type":"string","format":"date"}"#))
            .replace("MILLIS", &time("Timestamp"))
            .replace("MICROS", &time("MicroTimestamp"))
            .replace("DECIMAL", decimal)
    };
    for policy in [Policy::Strict, Policy::Lenient] {
        check_table(Format::Json, policy, complete, table);
    }
}

#[test]
fn a_map_or_a_group_before_a_nested_message_is_ambiguous() {
    let entry = "message AEntry { option map_entry = true; optional int32 key = 1; optional int32 value = 2; }";
    for (body, is_ambiguous) in [
        ("map<int32, int32> a = 1; message N {}", true),
        ("message O { map<int32, int32> a = 1; message N {} }", true),
        ("optional group G = 1 {} message N {}", true),
        ("repeated AEntry a = 1; ENTRY message N {}", true),
        ("repeated AEntry a = 1; message N {} ENTRY", false),
        ("message N {} map<int32, int32> a = 1;", false),
        ("map<int32, int32> a = 1; enum E { Z = 0; }", false),
        ("map<int32, int32> a = 1; optional group G = 2 {}", false),
    ] {
        let text = format!(
            "message M {{ {} }} message Next {{}}",
            body.replace("ENTRY", entry)
        );
        let found = parse(Format::Protobuf, &text).ambiguous_layout().is_some();
        assert_eq!(found, is_ambiguous, "{body}");
    }
}
