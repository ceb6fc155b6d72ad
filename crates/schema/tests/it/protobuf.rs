//! Protobuf: texts, descriptors, imports, refusals, JSON and `prost`.

use ottla_schema::{Format, Policy, Schema, is_built_in};

use crate::{assert_error, check_table, findings, import, parse};

fn proto3(body: &str) -> Schema {
    parse(
        Format::Protobuf,
        &format!("syntax = \"proto3\"; package shop; {body}"),
    )
}

const ORDER: &str = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "google/protobuf/any.proto";
import "google/protobuf/struct.proto";
import "google/type/money.proto";

message Order {
  int64 order_id = 1;
  message Line {
    string item = 1;
    State state = 2;
  }
  map<int32, string> labels = 2;
  repeated Line lines = 3;
  oneof paid {
    google.protobuf.Timestamp at = 4;
    google.type.Money due = 5;
  }
  optional bytes note = 6;
  google.protobuf.Any more = 7;
  google.protobuf.Struct free = 8;
}

message Refund {
  uint64 cents = 1;
}

enum State {
  OPEN = 0;
  DONE = 1;
}
"#;

#[test]
fn text_and_descriptor_are_one_schema() {
    let schema = parse(Format::Protobuf, ORDER);
    assert_eq!(schema.text(), ORDER);
    assert_eq!(schema.name().unwrap(), "shop.Order");
    assert_eq!(
        parse(Format::Protobuf, &schema.serialized().unwrap()),
        schema
    );
    let respelled = ORDER
        .replace("Line lines", ".shop.Order.Line /* all */ lines")
        .replace('\n', " ");
    assert_eq!(parse(Format::Protobuf, &respelled), schema);
}

#[test]
fn the_normal_form_sorts_fields_but_keeps_the_positions_of_messages() {
    let a = proto3("message B { int32 y = 2; int32 x = 1; } message A {}");
    let b = proto3("message B { int32 x = 1; int32 y = 2; } message A {}");
    assert_ne!(a, b);
    assert_eq!(a.normalized().unwrap(), b);
}

#[test]
fn imports_are_built_in_or_references() {
    assert!(
        [
            "google/protobuf/any.proto",
            "google/type/date.proto",
            "confluent/meta.proto"
        ]
        .into_iter()
        .all(is_built_in)
    );
    assert!(!is_built_in("google/api/http.proto"));
    let text = r#"syntax = "proto3"; import "price.proto"; message A { shop.Price price = 1; }"#;
    assert_error(
        Schema::parse(Format::Protobuf, text, &[]),
        "the import \"price.proto\" is unknown",
    );
    let [old, new] = ["int64", "string"].map(|kind| {
        let price = proto3(&format!("message Price {{ {kind} cents = 1; }}"));
        Schema::parse(Format::Protobuf, text, &[import("price.proto", &price)]).unwrap()
    });
    assert_eq!(
        old.to_json(b"\x00\x0a\x02\x08\x05").unwrap(),
        r#"{"price":{"cents":5}}"#
    );
    assert_eq!(
        findings(Policy::Strict, &new, &old),
        "FIELD_SCALAR_KIND_CHANGED shop.Price.cents"
    );
}

#[test]
fn public_imports_reach_through_several_files() {
    let mut schema = proto3("message Price {}");
    for level in 0..3 {
        let name = format!("{level}.proto");
        let text = format!(
            r#"syntax = "proto3"; import public "{name}"; message M{level} {{ shop.Price price = 1; }}"#
        );
        schema = Schema::parse(Format::Protobuf, &text, &[import(&name, &schema)]).unwrap();
    }
    assert_eq!(schema.to_json(b"\x00\x0a\x00").unwrap(), r#"{"price":{}}"#);
    assert_eq!(schema.text().matches("import").count(), 1);
    assert_eq!(
        Schema::parse(
            Format::Protobuf,
            &schema.serialized().unwrap(),
            schema.imports()
        )
        .unwrap(),
        schema
    );
}

#[test]
fn texts_of_other_registries_are_read() {
    let entry = "message TagsEntry { option map_entry = true; string key = 1; int32 value = 2; }";
    assert_eq!(
        proto3(&format!(
            "message A {{ repeated TagsEntry tags = 1; {entry} }}"
        )),
        proto3("message A { map<string, int32> tags = 1; }")
    );
}

#[test]
fn invalid_schemas_are_refused_with_their_line() {
    for (text, error) in [
        (
            "syntax = \"proto3\";\nmessage A {\n int32 a = ;\n}",
            "line 3: expected",
        ),
        (
            "syntax = \"proto3\";\nmessage A {\n\n B b = 1;\n}",
            "line 4: name 'B' is not defined",
        ),
        ("edition = \"2023\";", "editions are not supported"),
        (
            "message A { message E { option map_entry = true; } repeated E e = 1; }",
            "not the entry of a map",
        ),
        ("AAAA", "neither Protobuf text nor a descriptor"),
        (" ", "empty"),
    ] {
        assert_error(Schema::parse(Format::Protobuf, text, &[]), error);
    }
}

#[test]
fn refusals_name_the_path_and_the_rule() {
    let table = "
        optional int32 a = 1; optional string b = 2; | optional int64 x = 1; repeated bytes b = 2; optional float c = 3; |
        optional int32 a = 1; | optional E a = 1; |
        map<int32, N> a = 1; | map<int64, N> b = 1; |
        optional int32 a = 1; | oneof o { int32 a = 1; int32 b = 2; } |
        oneof o { int32 a = 1; int32 b = 2; } | oneof p { int32 a = 1; int32 b = 2; } |
        message Inner {} | | MESSAGE_REMOVED M.Inner
        optional int32 a = 1; | optional sint32 a = 1; | FIELD_SCALAR_KIND_CHANGED M.a
        map<int32, string> a = 1; | map<int32, float> a = 1; | FIELD_SCALAR_KIND_CHANGED M.a
        optional bytes a = 1; | optional N a = 1; | FIELD_KIND_CHANGED M.a
        optional M a = 1; | optional N a = 1; | FIELD_NAMED_TYPE_CHANGED M.a
        repeated int32 a = 1; | optional int32 a = 1; | FIELD_LABEL_CHANGED M.a
        optional int32 a = 1; | required int32 a = 1; | REQUIRED_FIELD_ADDED M.a
        required int32 a = 1; | | REQUIRED_FIELD_REMOVED M.a
        oneof o { int32 a = 1; int32 b = 2; } | oneof o { int32 a = 1; } | ONEOF_FIELD_REMOVED M.b
        oneof o { int32 a = 1; } optional int32 b = 2; | oneof o { int32 a = 1; int32 b = 2; } | FIELD_MOVED_TO_EXISTING_ONEOF M.o
        optional int32 a = 1; optional int32 b = 2; | oneof o { int32 a = 1; int32 b = 2; } | MULTIPLE_FIELDS_MOVED_TO_ONEOF M.o
    ";
    let complete =
        |body: &str| format!("message M {{ {body} }} message N {{}} enum E {{ Z = 0; }}");
    check_table(Format::Protobuf, Policy::Strict, complete, table);
    let moved = parse(Format::Protobuf, "package other; message A {}");
    assert_eq!(
        findings(Policy::Strict, &moved, &proto3("message A {}")),
        "PACKAGE_CHANGED package"
    );
    let optional = proto3("message A { optional int32 a = 1; }");
    assert_eq!(
        findings(Policy::Strict, &proto3("message A {}"), &optional),
        ""
    );
}

#[test]
fn json_keeps_digits_and_does_not_depend_on_hash_order() {
    let schema = parse(Format::Protobuf, ORDER);
    let json = concat!(
        r#"{"order_id":9223372036854775807,"labels":{"-1":"a","2":"b","3":"c","4":"d","10":"e"},"#,
        r#""lines":[{"item":"","state":"DONE"}],"at":"2000-02-29T00:00:00Z","note":"AQ==","#,
        r#""more":{"@type":"type.googleapis.com/shop.Refund","cents":18446744073709551615},"#,
        r#""free":{"a":[1.5,null,{"b":true}],"c":"d","e":false}}"#
    );
    let payload = schema.from_json(json, None).unwrap();
    assert_eq!(schema.to_json(&payload).unwrap(), json);
    assert_eq!(
        schema
            .from_json(&json.replace("order_id", "orderId"), Some("Order"))
            .unwrap(),
        payload
    );
    assert_eq!(
        schema.to_json(b"\x02\x02\x48\x01").unwrap(),
        r#"{"cents":0,"@unknown":[9]}"#
    );
}

#[test]
fn message_indexes_select_the_message() {
    let schema = parse(Format::Protobuf, ORDER);
    assert_eq!(
        schema.from_json(r#"{"order_id":150}"#, None).unwrap(),
        b"\x00\x08\x96\x01"
    );
    assert_eq!(
        schema.from_json("{}", Some("shop.Refund")).unwrap(),
        b"\x02\x02"
    );
    assert_eq!(
        schema.from_json("{}", Some("Line")).unwrap(),
        b"\x04\x00\x00"
    );
    assert_eq!(
        schema.to_json(b"\x04\x00\x00").unwrap(),
        r#"{"item":"","state":"OPEN"}"#
    );
    assert_error(
        schema.validate(b"\x04\x00\x02"),
        "no message at the indexes",
    );
    assert_error(
        schema.validate(b"\x02\x04"),
        "no message at the indexes [2]",
    );
    assert_error(
        schema.from_json("{}", Some("Money")),
        "use one of shop.Order, ",
    );
}

#[test]
fn errors_name_the_field() {
    let schema = parse(Format::Protobuf, ORDER);
    assert_error(
        schema.from_json(r#"{"lines":[{},{"item":1}]}"#, None),
        "field lines[1].item: ",
    );
    assert_error(schema.from_json(r#"{"nope":1}"#, None), "nope");
    assert_error(
        schema.validate(b"\x00\x08\x01\x1a\x03\x0a\x01\xff"),
        "field lines.item: ",
    );
    let strict = parse(
        Format::Protobuf,
        "message A { repeated A all = 1; required int32 id = 2; }",
    );
    assert_error(
        strict.from_json(r#"{"id":1,"all":[{}]}"#, None),
        "field all[0].id: it is required",
    );
}

#[test]
fn prost_messages_are_framed_and_checked() {
    #[derive(PartialEq, prost::Message)]
    struct Refund {
        #[prost(uint64, tag = "1")]
        cents: u64,
    }
    let schema = parse(Format::Protobuf, ORDER);
    let payload = schema
        .encode_message(Some("Refund"), &Refund { cents: 3 })
        .unwrap();
    assert_eq!(payload, b"\x02\x02\x08\x03");
    assert_eq!(
        schema.decode_message(Some("Refund"), &payload),
        Ok(Refund { cents: 3 })
    );
    assert_error(
        schema.decode_message::<Refund>(Some("Order"), &payload),
        "is a shop.Refund",
    );
    assert_error(
        schema.encode_message(Some("Line"), &Refund { cents: 3 }),
        "field item: ",
    );
}
