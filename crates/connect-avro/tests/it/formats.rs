//! The converters for Protobuf and JSON Schema. The crate `schema` is the other writer and reader.

use connect_data::{
    Converter, Data, Decimal, ErrorKind, Part, Schema, Struct, Type, Value, write_json,
};
use registry_http::registry::schema::wire;
use registry_http::registry::{Format, Schema as Stored};
use serde_json::{Value as Json, json};

use crate::{decode, encode, registry};

fn converter(format: Format, url: &str, settings: &[(&str, &str)]) -> Box<dyn Converter> {
    let plugin = match format {
        Format::Protobuf => ottla_connect_avro::protobuf_plugin(),
        _ => ottla_connect_avro::json_schema_plugin(),
    };
    let all = settings
        .iter()
        .copied()
        .chain([("schema.registry.url", url)]);
    let config = all.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let settings = plugin.definition().parse(&config.collect()).unwrap();
    plugin.make(&settings, Part::Value).unwrap()
}

fn as_json(value: &Value) -> Json {
    let mut text = Vec::new();
    write_json(&mut text, value);
    serde_json::from_slice(&text).unwrap()
}

fn row(fields: Vec<(&str, Schema, Value)>) -> Data {
    let schema = Schema::structure(fields.iter().map(|it| (it.0, it.1.clone())));
    let values = Vec::from_iter(fields.into_iter().map(|it| it.2));
    Struct::new(schema.name("shop.public.orders.Value").build(), values).into()
}

fn every_type(double: f64) -> Data {
    let (of, optional) = (Schema::of, Schema::optional);
    let inner = row(vec![("string", of(Type::String), "".into())]);
    let micros = Schema::builder(Type::Int64).name("io.debezium.time.MicroTimestamp");
    let micros = micros.version(1).parameter("note", "\"é\"\n").build();
    let map = |keys| of(Type::Map(of(keys), optional(Type::String)));
    let entries = |a: Value, b: Value| Value::map([(a, "x".into()), (b, Value::Null)]);
    row(vec![
        ("tiny", of(Type::Int8), Value::Int8(-128)),
        ("small", optional(Type::Int16), Value::Int16(0)),
        ("missing", optional(Type::Int32), Value::Null),
        ("long", of(Type::Int64), i64::MIN.into()),
        ("float", of(Type::Float32), 1.1_f32.into()),
        ("double", of(Type::Float64), double.into()),
        ("flag", optional(Type::Boolean), false.into()),
        ("text", of(Type::String), "é".repeat(9000).into()),
        ("bytes", of(Type::Bytes), Value::Bytes(vec![0, 255].into())),
        (
            "price",
            Schema::decimal(2).build(),
            Decimal::parse("-12345678901234567890.10").into(),
        ),
        ("day", Schema::date().build(), Value::Date(-1)),
        ("time", Schema::time().build(), Value::Time(86_399_999)),
        (
            "at",
            Schema::timestamp().optional(true).build(),
            Value::Timestamp(-1),
        ),
        ("micros", micros, 1_i64.into()),
        (
            "numbers",
            of(Type::Array(of(Type::Int32))),
            Value::array([0.into(), (-1).into()]),
        ),
        (
            "rows",
            of(Type::Array(inner.schema.clone().unwrap())),
            Value::array([inner.value.clone()]),
        ),
        ("Value2", inner.schema.unwrap(), inner.value),
        ("by_name", map(Type::String), entries("".into(), "b".into())),
        ("by_number", map(Type::Int32), entries(0.into(), 2.into())),
    ])
}

/// The types and the names of all fields, without whether they are optional.
fn described(data: &Data) -> Vec<String> {
    let schema = data.schema.as_ref().unwrap();
    let all = schema.fields().iter().map(|it| &it.schema).chain([schema]);
    let describe = |it: &Schema| {
        format!(
            "{} {:?} {:?} {:?}",
            it.type_name(),
            it.name,
            it.version,
            it.parameters
        )
    };
    all.map(describe).collect()
}

#[tokio::test]
async fn every_type_survives_and_fits_the_registered_schema() {
    for (format, settings) in [
        (Format::Protobuf, &[][..]),
        (
            Format::Protobuf,
            &[
                ("wrapper.for.nullables", "true"),
                ("enhanced.protobuf.schema.support", "true"),
            ],
        ),
        (Format::Json, &[]),
        (
            Format::Json,
            &[
                ("decimal.format", "NUMERIC"),
                ("object.additional.properties", "false"),
            ],
        ),
    ] {
        let (url, contents) = registry::start().await;
        let mut converter = converter(format, &url, settings);
        let key = Data::new(&Schema::of(Type::Int16), Value::Int16(0));
        for data in [every_type(-0.0), key] {
            let bytes = encode(&mut *converter, &data).await.unwrap();
            let stored = contents.lock().unwrap().schemas.last().unwrap().1.clone();
            stored.validate(&bytes[5..]).unwrap();
            let read = decode(&mut *converter, &bytes).await.unwrap();
            assert_eq!(
                read.value.to_text(),
                data.value.to_text(),
                "{format} {settings:?}"
            );
            assert_eq!(described(&read), described(&data), "{}", stored.text());
            for length in 5..bytes.len().min(80) {
                let cut = decode(&mut *converter, &bytes[..length]).await;
                assert!(cut.err().is_none_or(|it| it.kind() == ErrorKind::BadRecord));
            }
        }
    }
}

#[tokio::test]
async fn protobuf_has_the_bytes_of_its_libraries_and_no_null_in_a_list() {
    let (url, contents) = registry::start().await;
    let mut converter = converter(Format::Protobuf, &url, &[]);
    // prost-reflect drops a negative zero, which Google's libraries keep.
    let bytes = encode(&mut *converter, &every_type(0.0)).await.unwrap();
    let stored = contents.lock().unwrap().schemas[0].1.clone();
    let json = stored.to_json(&bytes[5..]).unwrap();
    assert!(stored.from_json(&json, None).unwrap() == bytes[5..]);

    let list = Schema::optional(Type::Array(Schema::optional(Type::Int32)));
    let bytes = encode(
        &mut *converter,
        &row(vec![("a", list.clone(), Value::Null)]),
    )
    .await;
    let read = decode(&mut *converter, &bytes.unwrap()).await.unwrap();
    assert_eq!(as_json(&read.value), json!({"a": []}));
    let with_null = row(vec![("a", list, Value::array([Value::Null]))]);
    let error = encode(&mut *converter, &with_null).await.unwrap_err();
    assert_eq!(
        error.message(),
        "field a: Protobuf's lists cannot have a null"
    );
}

/// Reads a record that another program has written.
async fn read(format: Format, text: &str, json: &Json) -> Result<Json, String> {
    let (url, contents) = registry::start().await;
    let stored = Stored::parse(format, text, &[]).unwrap();
    let payload = match format {
        Format::Json => json.to_string().into_bytes(),
        _ => stored.from_json(&json.to_string(), None).unwrap(),
    };
    (contents.lock().unwrap().schemas).push(("other".to_owned(), stored));
    let read = decode(
        &mut *converter(format, &url, &[]),
        &wire::frame(1, &payload),
    )
    .await;
    read.map(|it| as_json(&it.value))
        .map_err(|it| it.message().to_owned())
}

#[tokio::test]
async fn foreign_protobuf_is_read_or_refused() {
    let text = r#"syntax = "proto2"; import "google/protobuf/struct.proto";
        message A {
          optional int32 size = 1 [default = 5]; optional uint64 big = 2; optional google.protobuf.Struct extra = 3;
          map<int32, bool> flags = 4;
        }"#;
    let record = json!({"extra": {"b": [true], "a": null}, "flags": {"2": true, "1": false}});
    assert_eq!(
        read(Format::Protobuf, text, &record).await.unwrap(),
        json!({"size": 5, "big": null, "extra": r#"{"a":null,"b":[true]}"#, "flags": [[1, false], [2, true]]})
    );
    let error = read(Format::Protobuf, text, &json!({"big": u64::MAX})).await;
    assert!(
        error
            .unwrap_err()
            .contains("field big: the number is too large")
    );
    let tree = r#"syntax = "proto3"; message Tree { repeated Tree children = 1; }"#;
    let error = read(Format::Protobuf, tree, &json!({})).await;
    assert!(error.unwrap_err().contains("Tree contains itself"));
}

#[tokio::test]
async fn what_connect_has_no_type_for_is_read_as_json_text() {
    let text = json!({
        "allOf": [{"properties": {"id": {"type": "integer"}}, "required": ["id"]}],
        "properties": {
            "size": {"type": "integer", "default": 5},
            "either": {"oneOf": [{"type": "string"}, {"type": "integer"}]},
            "parent": {"$ref": "#"},
            "free": {"type": "object"},
        },
    })
    .to_string();
    let record = json!({"id": 1.0, "either": "a", "parent": {"id": 2}, "free": {"a": 1}});
    assert_eq!(
        read(Format::Json, &text, &record).await.unwrap(),
        json!({"id": 1, "size": 5, "either": "\"a\"", "parent": r#"{"id":2}"#, "free": r#"{"a":1}"#})
    );
    for (record, words) in [
        (json!({}), "null or missing"),
        (json!({"id": "a"}), "does not fit"),
    ] {
        let error = read(Format::Json, &text, &record).await.unwrap_err();
        assert!(
            error.contains("field id") && error.contains(words),
            "{error}"
        );
    }
}
