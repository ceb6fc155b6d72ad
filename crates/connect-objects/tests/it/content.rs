//! What the files contain.

use std::io::Read;

use connect::data::Decimal;
use connect::{Bytes, Data, Record, Schema, Struct, Type, Value};
use parquet::file::reader::{FileReader, SerializedFileReader};

use crate::Rig;

const ONLY_OFFSET: (&str, &str) = ("metadata.fields", "offset");

fn rows(file: &Bytes) -> Vec<String> {
    let reader = SerializedFileReader::new(file.clone()).unwrap();
    let rows = reader.get_row_iter(None).unwrap();
    rows.map(|it| it.unwrap().to_string()).collect()
}

fn row<const N: usize>(schema: &Schema, values: [Value; N]) -> Value {
    Struct::new(schema.clone(), values).into()
}

fn decimal(text: &str) -> Value {
    Decimal::parse(text).unwrap().into()
}

#[test]
fn nulls_and_empty_lists_differ_at_each_depth() {
    let numbers = Schema::optional(Type::Array(Schema::optional(Type::Int32)));
    let item = Schema::structure([
        ("name", Schema::optional(Type::String)),
        ("numbers", numbers.clone()),
    ]);
    let item = item.optional(true).build();
    let schema = Schema::structure([
        ("items", Schema::optional(Type::Array(item.clone()))),
        (
            "index",
            Schema::optional(Type::Map(Schema::of(Type::String), numbers)),
        ),
    ]);
    let schema = schema.build();
    let some = || Value::array([1.into(), Value::Null, 2.into()]);
    let items = [
        row(&item, ["a".into(), some()]),
        Value::Null,
        row(&item, [Value::Null, Value::array([])]),
        row(&item, ["b".into(), Value::Null]),
    ];
    let values = [
        [
            Value::array(items),
            Value::map([("x".into(), some()), ("y".into(), Value::Null)]),
        ],
        [Value::array([]), Value::map([])],
        [Value::Null, Value::Null],
    ];
    let mut rig = Rig::new();
    // The repetitions cross the batches in which a column is encoded.
    let all = values.iter().cycle().take(1800);
    rig.write(
        &[("metadata.fields", "")],
        all.map(|it| Data::new(&schema, row(&schema, it.clone()))),
    );
    let expected = [
        r#"{items: [{name: "a", numbers: [1, null, 2]}, null, {name: null, numbers: []}, {name: "b", numbers: null}], index: {"x" -> [1, null, 2], "y" -> null}}"#,
        "{items: [], index: {}}",
        "{items: null, index: null}",
    ];
    let rows = rows(&rig.files()[0]);
    assert_eq!(rows[..3], expected);
    assert!(rows == expected.repeat(600));
}

#[test]
fn a_bad_record_leaves_nothing_in_the_file() {
    let price = Schema::decimal(2)
        .parameter("connect.decimal.precision", "4")
        .build();
    let schema = Schema::structure([("name", Schema::of(Type::String)), ("price", price)]).build();
    let values = [("a", "-1.5"), ("b", "100"), ("c", "0.001"), ("d", "99.99")];
    let mut rig = Rig::new();
    rig.write(
        &[ONLY_OFFSET],
        values.map(|(name, price)| Data::new(&schema, row(&schema, [name.into(), decimal(price)]))),
    );
    assert_eq!(
        rows(&rig.files()[0]),
        [
            r#"{name: "a", price: -1.50, kafka_offset: 0}"#,
            r#"{name: "d", price: 99.99, kafka_offset: 3}"#
        ]
    );
    let why = "field price: the number does not fit into DECIMAL(4, 2); cast it to a string";
    assert_eq!(rig.rejections, [format!("1: {why}"), format!("2: {why}")]);
}

#[test]
fn each_schema_has_one_file_also_if_they_alternate() {
    let old = Schema::structure([("id", Schema::of(Type::Int64))]).build();
    let renamed = old.to_builder().name("Order").version(2).build();
    let values = [
        Data::new(&old, row(&old, [1_i64.into()])),
        Data::schemaless(Value::map([("id".into(), 2.into())])),
        Data::new(&Schema::of(Type::String), "three"),
        Data::new(&renamed, row(&renamed, [4_i64.into()])),
        Data::default(),
    ];
    let mut rig = Rig::new();
    rig.write(&[ONLY_OFFSET, ("behavior.on.null.values", "write")], values);
    let mut files = Vec::from_iter(rig.files().iter().map(|it| rows(it).join(" ")));
    files.sort();
    assert_eq!(
        files,
        [
            "{id: 1, kafka_offset: 0} {id: 4, kafka_offset: 3}",
            r#"{value: "three", kafka_offset: 2}"#,
            r#"{value: "{"id":2}", kafka_offset: 1} {value: null, kafka_offset: 4}"#,
        ]
    );
}

#[test]
fn each_json_line_is_an_object() {
    let object = |name: &str| Data::schemaless(Value::map([(name.into(), decimal("1.50"))]));
    let values = [
        object("a"),
        Data::schemaless(Value::map([])),
        Data::schemaless("two\nlines"),
        Data::default(),
        object("kafka_key"),
    ];
    let mut records = values.map(|it| Record::new("routed", it));
    records[0] = (records[0].clone().with_key(object("id")))
        .with_header("h", Data::schemaless(Value::Date(1)));
    let mut rig = Rig::new();
    let settings = [
        ("format", "jsonl"),
        ("compression", "gzip"),
        ("metadata.fields", "headers,key,topic"),
    ];
    rig.run(&settings, (0..).zip(records));
    assert!(rig.keys()[0].starts_with("routed/orders+2+") && rig.keys()[0].ends_with(".jsonl.gz"));
    let mut text = String::new();
    flate2::read::GzDecoder::new(&rig.files()[0][..])
        .read_to_string(&mut text)
        .unwrap();
    assert_eq!(
        text,
        r#"{"a":1.50,"kafka_topic":"orders","kafka_key":{"id":1.50},"kafka_headers":[{"key":"h","value":"1970-01-02"}]}
{"kafka_topic":"orders","kafka_key":null,"kafka_headers":[]}
{"value":"two\nlines","kafka_topic":"orders","kafka_key":null,"kafka_headers":[]}
"#
    );
    assert!(rig.rejections[0].starts_with("4: the value has a field kafka_key;"));
}

#[test]
fn a_tombstone_and_a_lost_value_leave_a_trace_and_a_placeholder_is_refused() {
    let key = Schema::structure([("id", Schema::of(Type::Int32))]).build();
    let numbers = Schema::optional(Type::Array(Schema::optional(Type::Int32)));
    let schema = Schema::structure([("id", Schema::of(Type::Int32)), ("numbers", numbers)]).build();
    let record = |numbers| {
        Record::new(
            "orders",
            Data::new(&schema, row(&schema, [1.into(), numbers])),
        )
    };
    let placeholder = "__debezium_unavailable_value"
        .bytes()
        .map(|it| i32::from(it).into());
    let records = [
        record(Value::Null)
            .with_header("__ottla.texts", Data::schemaless(r#"{"numbers":"{{1}}"}"#)),
        record(Value::array(placeholder)),
        Record::new("orders", Data::default()).with_key(Data::new(&key, row(&key, [1.into()]))),
        Record::new("orders", Data::default()).with_key(Data::schemaless("plain")),
    ];
    let mut rig = Rig::new();
    rig.run(&[ONLY_OFFSET], (0..).zip(records));
    let mut found = Vec::from_iter(rig.files().iter().flat_map(rows));
    found.sort();
    assert_eq!(
        found,
        [
            r#"{id: 1, __deleted: "true", kafka_offset: 2}"#,
            r#"{id: 1, numbers: null, __texts: "{"numbers":"{{1}}"}", kafka_offset: 0}"#,
            r#"{kafka_key: "plain", __deleted: "true", kafka_offset: 3}"#,
        ]
    );
    assert!(
        rig.rejections[0].starts_with("1: the update lacks the unchanged large value of numbers")
    );
}
