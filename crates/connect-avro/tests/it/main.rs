//! The converter against a registry on loopback. The crate `schema` is the other writer and reader.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests with a real socket"
)]

mod formats;
mod registry;

use connect_data::{
    Bytes, ConvertError, Converter, Data, Decimal, ErrorKind, Mistakes, Part, Plugins, Result,
    Schema, Struct, Type, Value,
};
use registry_http::registry::schema::wire;
use registry_http::registry::{Format, Schema as AvroSchema};
use serde_json::{Value as Json, json};

fn converter(url: &str, settings: &[(&str, &str)]) -> Result<Box<dyn Converter>, Mistakes> {
    let all = [("schema.registry.url", url)]
        .into_iter()
        .chain(settings.iter().copied());
    let config = all
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let plugin = ottla_connect_avro::plugin();
    plugin.make(&plugin.definition().parse(&config)?, Part::Value)
}

/// Calls the converter as the worker does.
async fn prepared<T>(
    avro: &mut dyn Converter,
    call: impl Fn(&mut dyn Converter) -> Result<T, ConvertError>,
) -> Result<T> {
    loop {
        match call(avro) {
            Ok(result) => return Ok(result),
            Err(ConvertError::Failed(error)) => return Err(error),
            Err(ConvertError::NotReady) => avro.prepare().await?,
        }
    }
}

async fn encode(avro: &mut dyn Converter, data: &Data) -> Result<Bytes> {
    Ok(prepared(avro, |it| it.encode(&"orders".into(), data))
        .await?
        .unwrap())
}

async fn decode(avro: &mut dyn Converter, bytes: &[u8]) -> Result<Data> {
    let bytes = Bytes::copy_from_slice(bytes);
    prepared(avro, |it| it.decode(&"orders".into(), Some(&bytes), &[])).await
}

fn one_field(name: &str) -> Data {
    Struct::new(
        Schema::structure([(name, Schema::of(Type::Int32))])
            .name("shop.Row")
            .build(),
        [1.into()],
    )
    .into()
}

/// Adds a schema that another program has registered.
fn add(contents: &registry::Shared, schema: &Json) -> (i32, AvroSchema) {
    let schema = AvroSchema::parse(Format::Avro, &schema.to_string(), &[]).unwrap();
    let mut contents = contents.lock().unwrap();
    contents.schemas.push(("other".to_owned(), schema.clone()));
    (contents.schemas.len() as i32, schema)
}

#[tokio::test]
async fn each_type_is_written_as_avro_and_read_back() {
    let (url, contents) = registry::start().await;
    let row = Schema::structure([("id", Schema::of(Type::Int16))])
        .name("shop.Value")
        .optional(true)
        .build();
    let unnamed = Schema::structure([("on", Schema::of(Type::Boolean))]).build();
    let (text, number) = (Schema::of(Type::String), Schema::of(Type::Int64));
    let fields: [(&str, Schema, Value); 14] = [
        ("before", row.clone(), Value::Null),
        (
            "after",
            row.clone(),
            Struct::new(row, [300i16.into()]).into(),
        ),
        (
            "note",
            Schema::builder(Type::String)
                .optional(true)
                .default("none")
                .build(),
            "é".into(),
        ),
        (
            "price",
            Schema::decimal(2).build(),
            Decimal::parse("-12.50").into(),
        ),
        ("day", Schema::date().optional(true).build(), Value::Date(1)),
        ("time", Schema::time().build(), Value::Time(1000)),
        ("at", Schema::timestamp().build(), Value::Timestamp(-1)),
        (
            "small",
            Schema::builder(Type::Int8)
                .doc("A byte.")
                .default(1i8)
                .build(),
            (-128i8).into(),
        ),
        ("float", Schema::of(Type::Float32), 1.5f32.into()),
        ("raw", Schema::of(Type::Bytes), Bytes::from("ab").into()),
        (
            "list",
            Schema::of(Type::Array(Schema::optional(Type::Float64))),
            Value::array([0.25.into(), Value::Null]),
        ),
        (
            "by_name",
            Schema::of(Type::Map(text.clone(), number.clone())),
            Value::map([("a".into(), i64::MIN.into())]),
        ),
        (
            "by_id",
            Schema::of(Type::Map(number, text)),
            Value::map([(7i64.into(), "b".into())]),
        ),
        (
            "flags",
            unnamed.clone(),
            Struct::new(unnamed, [true.into()]).into(),
        ),
    ];
    let schema = Schema::structure(fields.clone().map(|(name, schema, _)| (name, schema)))
        .name("shop.Envelope")
        .version(2);
    let data = Data::from(Struct::new(schema.build(), fields.map(|(.., value)| value)));
    let avro = &mut *converter(&url, &[]).unwrap();

    let bytes = encode(avro, &data).await.unwrap();
    assert_eq!(decode(avro, &bytes).await.unwrap(), data);
    assert_eq!(encode(avro, &data).await.unwrap(), bytes);
    for end in 0..bytes.len() {
        assert_eq!(
            decode(avro, &bytes[..end]).await.unwrap_err().kind(),
            ErrorKind::BadRecord
        );
    }

    let contents = contents.lock().unwrap();
    assert_eq!(contents.logins.len(), 2, "one request for each direction");
    let (subject, registered) = &contents.schemas[0];
    assert_eq!(
        (subject.as_str(), &bytes[..5]),
        ("orders-value", &[0, 0, 0, 0, 1][..])
    );
    let seen: Json = serde_json::from_str(&registered.to_json(&bytes[5..]).unwrap()).unwrap();
    assert_eq!(
        seen,
        json!({
            "before": null, "after": {"id": 300}, "note": "é", "price": -12.5, "day": "1970-01-02", "time": seen["time"],
            "at": "1969-12-31T23:59:59.999Z", "small": -128, "float": 1.5, "raw": seen["raw"], "list": [0.25, null],
            "by_name": {"a": i64::MIN}, "by_id": [{"key": 7, "value": "b"}], "flags": {"on": true},
        })
    );
    let registered: Json = serde_json::from_str(registered.text()).unwrap();
    assert_eq!(
        registered["fields"][1],
        json!({"name": "after", "type": ["null", "Value"], "default": null})
    );
    assert_eq!(
        registered["fields"][3]["type"],
        json!({
            "type": "bytes", "logicalType": "decimal", "scale": 2, "precision": 64, "connect.version": 1,
            "connect.parameters": {"scale": "2"}, "connect.name": "org.apache.kafka.connect.data.Decimal",
        })
    );
}

#[tokio::test]
async fn enums_and_unions_of_other_writers_become_strings_and_structs() {
    let (url, contents) = registry::start().await;
    let (id, schema) = add(
        &contents,
        &json!({"type": "record", "name": "Order", "namespace": "shop", "fields": [
            {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}},
            {"name": "earlier", "type": ["State", "null"], "default": "NEW"},
            {"name": "code", "type": ["null", "long", "string"]},
            {"name": "total", "type": {"type": "fixed", "name": "Money", "size": 8, "logicalType": "decimal", "precision": 9, "scale": 2}},
        ]}),
    );
    let payload = schema
        .from_json(
            r#"{"state": "PAID", "earlier": null, "code": "x", "total": 1.25}"#,
            None,
        )
        .unwrap();
    let data = decode(
        &mut *converter(&url, &[]).unwrap(),
        &wire::frame(id, &payload),
    )
    .await
    .unwrap();

    let plugins = Plugins::standard();
    let json = plugins.converter("JsonConverter").unwrap();
    let config = [("schemas.enable", "false"), ("decimal.format", "NUMERIC")]
        .map(|(k, v)| (k.to_owned(), v.to_owned()));
    let mut json = json
        .make(
            &json.definition().parse(&config.into()).unwrap(),
            Part::Value,
        )
        .unwrap();
    assert_eq!(
        encode(&mut *json, &data).await.unwrap(),
        r#"{"state":"PAID","earlier":"NEW","code":{"long":null,"string":"x"},"total":1.25}"#
    );
}

#[tokio::test]
async fn bytes_alone_have_no_length_and_tombstones_have_no_schema() {
    let (url, _) = registry::start().await;
    let avro = &mut *converter(&url, &[]).unwrap();
    let data = Data::new(&Schema::of(Type::Bytes), Bytes::from(vec![0xff; 200]));
    let bytes = encode(avro, &data).await.unwrap();
    assert_eq!(bytes, wire::frame(1, &[0xff; 200]));
    assert_eq!(decode(avro, &bytes).await.unwrap(), data);
    let null = Data::new(&Schema::optional(Type::String), Value::Null);
    assert_eq!(avro.encode(&"orders".into(), &null), Ok(None));
}

#[tokio::test]
async fn only_the_faults_of_a_record_make_it_a_dead_letter() {
    let (url, contents) = registry::start().await;
    let avro = &mut *converter(&url, &[]).unwrap();
    for (status, kind) in [
        (503, ErrorKind::Retriable),
        (401, ErrorKind::Fatal),
        (409, ErrorKind::Fatal),
    ] {
        contents.lock().unwrap().refusal = Some(status);
        assert_eq!(
            encode(avro, &one_field("id")).await.unwrap_err().kind(),
            kind
        );
        assert_eq!(
            decode(avro, &wire::frame(1, &[2]))
                .await
                .unwrap_err()
                .kind(),
            kind
        );
    }
    contents.lock().unwrap().refusal = None;
    encode(avro, &one_field("id")).await.unwrap();

    let (list, _) = add(
        &contents,
        &json!({"type": "record", "name": "List", "fields": [{"name": "next", "type": ["null", "List"]}]}),
    );
    let (nulls, _) = add(&contents, &json!({"type": "array", "items": "null"}));
    let fields =
        Vec::from_iter((0..2000).map(|it| json!({"name": format!("f{it}"), "type": "int"})));
    let wide = json!(["null", {"type": "record", "name": "Wide", "fields": fields}]);
    let (wide, _) = add(&contents, &json!({"type": "array", "items": wide}));
    for (bytes, reason) in [
        (
            wire::frame(wide, &[&[120][..], &[0; 61]].concat()),
            "far more values and names",
        ),
        (wire::frame(99, &[]), "cannot fetch the schema 99"),
        (wire::frame(1, &[2, 2]), "1 bytes follow the value"),
        (wire::frame(list, &[0]), "the type List contains itself"),
        (
            wire::frame(nulls, &[0xfe, 0xff, 0xff, 0xff, 0x7f, 0]),
            "far more values",
        ),
        (b"{\"id\":1}".to_vec(), "this looks like JSON"),
    ] {
        let error = decode(avro, &bytes).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::BadRecord && error.message().contains(reason),
            "{error:?}"
        );
    }
    for (data, reason) in [
        (one_field("a-b"), "scrub.invalid.names=true"),
        (Data::schemaless(1), "needs a schema"),
    ] {
        let error = encode(avro, &data).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::BadRecord && error.message().contains(reason),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn the_settings_choose_the_login_the_subject_and_the_names() {
    let (url, contents) = registry::start().await;
    let settings = |registers| {
        [
            ("basic.auth.user.info", "ann:secret"),
            (
                "value.subject.name.strategy",
                "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
            ),
            ("scrub.invalid.names", "true"),
            ("connect.meta.data", "false"),
            ("auto.register.schemas", registers),
        ]
    };
    let data = one_field("1st-try");
    let careful = &mut *converter(&url, &settings("false")).unwrap();
    let error = encode(careful, &data).await.unwrap_err();
    assert!(
        error
            .message()
            .starts_with("cannot find the schema in the subject orders-shop.Row"),
        "{error}"
    );
    let bytes = encode(&mut *converter(&url, &settings("true")).unwrap(), &data)
        .await
        .unwrap();
    assert_eq!(encode(careful, &data).await.unwrap(), bytes);

    let contents = contents.lock().unwrap();
    assert_eq!(
        contents.logins[0].as_deref(),
        Some("Basic YW5uOnNlY3JldA==")
    );
    assert_eq!(
        contents.schemas[0].1.text(),
        r#"{"type":"record","name":"Row","namespace":"shop","fields":[{"name":"_1st_try","type":"int"}]}"#
    );
    let mistakes = converter(&url.replace("//", "//ann:secret@"), &[])
        .err()
        .unwrap()
        .to_string();
    assert!(
        mistakes.contains("basic.auth.user.info") && !mistakes.contains("secret"),
        "{mistakes}"
    );
}
