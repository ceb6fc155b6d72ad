//! Debezium's transforms on change events.

use std::collections::BTreeMap;

use ottla_connect_data::{Data, Record, Schema, Struct, Type, Value, exact_texts};

use crate::{config, encode, plain_json, transform};

fn event(operation: &str, payload: &str) -> Record {
    let text = || Schema::optional(Type::String);
    let names = ["id", "aggregatetype", "aggregateid", "type", "payload"];
    let row = Schema::structure(names.map(|it| (it, text())));
    let row = row.name("shop.public.outbox.Value").optional(true).build();
    let values = Struct::new(
        row.clone(),
        ["e1", "order", "7", "placed", payload].map(Value::from),
    );
    let [before, after] =
        [operation == "d", operation != "d"].map(|it| Value::from(it.then(|| values.clone())));
    let fields = [
        ("before", row.clone()),
        ("after", row),
        ("op", text()),
        ("ts_ms", Schema::of(Type::Int64)),
    ];
    let envelope = Schema::structure(fields)
        .name("shop.public.outbox.Envelope")
        .build();
    let key = Struct::new(Schema::structure([("id", text())]).build(), ["e1".into()]);
    let value = Struct::new(envelope, [before, after, operation.into(), 5_i64.into()]);
    Record::new("shop.public.outbox", value).with_key(key)
}

fn apply(name: &str, settings: &[(&str, &str)], record: Record) -> Option<Record> {
    transform(name, &config(settings))
        .unwrap()
        .apply(record)
        .unwrap()
}

fn show(record: &Record) -> String {
    let json = |data: &Data| encode(&mut *plain_json(), data);
    let headers = record
        .headers
        .iter()
        .map(|it| format!(" {}={}", it.key, json(&it.data)));
    format!(
        "{} {} {}{}",
        record.topic,
        json(&record.key),
        json(&record.value),
        String::from_iter(headers)
    )
}

#[test]
fn an_outbox_row_becomes_its_record_and_other_changes_are_dropped() {
    let routed = apply("EventRouter", &[], event("c", "{}")).unwrap();
    assert_eq!(show(&routed), r#"outbox.event.order "7" "{}" id="e1""#);
    assert_eq!(routed.timestamp, Some(5));
    for operation in ["u", "d"] {
        assert_eq!(apply("EventRouter", &[], event(operation, "{}")), None);
    }
    let heartbeat = Record::new("beat", Data::schemaless(1));
    assert_eq!(
        apply("EventRouter", &[], heartbeat.clone()),
        Some(heartbeat)
    );
    let empty = apply(
        "EventRouter",
        &[("route.tombstone.on.empty.payload", "true")],
        event("c", " "),
    );
    assert_eq!(empty.unwrap().value, Data::default());
}

#[test]
fn a_payload_is_expanded_if_one_schema_holds_it() {
    let settings = [
        ("table.expand.json.payload", "true"),
        (
            "table.fields.additional.placement",
            "type:header:kind, type:envelope",
        ),
        ("route.topic.replacement", "${routedByValue}.events"),
    ];
    for (payload, expected) in [
        (
            r#"{"n":null,"a":[{"x":1},{"x":3000000000,"y":[1,2.5]}]}"#,
            r#"{"a":[{"x":1,"y":null},{"x":3000000000,"y":[1.0,2.5]}]}"#,
        ),
        (r#"{"a":[1,true]}"#, r#""{\"a\":[1,true]}""#),
        ("[123456789012345678901]", r#""[123456789012345678901]""#),
        ("plain", r#""plain""#),
    ] {
        assert_eq!(
            show(&apply("EventRouter", &settings, event("c", payload)).unwrap()),
            format!(
                r#"order.events "7" {{"payload":{expected},"type":"placed"}} id="e1" kind="placed""#
            )
        );
    }
}

#[test]
fn tables_that_share_a_topic_keep_their_keys_apart() {
    let settings = [
        ("topic.regex", "(.*)[.]outbox"),
        ("topic.replacement", "$1.all"),
        ("key.field.regex", ".*[.](.*)"),
        ("key.field.replacement", "$1"),
    ];
    let routed = apply("ByLogicalTableRouter", &settings, event("c", "")).unwrap();
    let start = r#"shop.public.all {"id":"e1","__dbz__physicalTableIdentifier":"outbox"} {"before":null,"after":{"id":"e1","#;
    assert!(show(&routed).starts_with(start), "{}", show(&routed));
    assert_eq!(
        routed.value.schema.unwrap().name.clone().unwrap(),
        "shop.public.all.Envelope"
    );
}

#[test]
fn the_older_settings_for_deletes_work() {
    let tombstone = || Record::new("t", Data::default());
    for (settings, has_delete, has_tombstone) in [
        (&[("drop.tombstones", "false")][..], false, true),
        (&[("delete.handling.mode", "none")], true, false),
        (
            &[
                ("delete.handling.mode", "rewrite"),
                ("drop.tombstones", "false"),
            ],
            true,
            true,
        ),
        (
            &[
                ("delete.tombstone.handling.mode", "drop"),
                ("drop.tombstones", "false"),
            ],
            false,
            false,
        ),
    ] {
        let kept = [event("d", ""), tombstone()]
            .map(|it| apply("ExtractNewRecordState", settings, it).is_some());
        assert_eq!(kept, [has_delete, has_tombstone], "{settings:?}");
    }
}

#[test]
fn an_exact_text_follows_its_field() {
    let row = apply("ExtractNewRecordState", &[], event("c", "")).unwrap();
    let row = row.with_header(
        "__ottla.texts",
        Data::schemaless(r#"{"id":"1","type":"2","payload":"3"}"#),
    );
    let row = apply("MaskField$Value", &[("fields", "id")], row).unwrap();
    let row = apply(
        "ReplaceField$Value",
        &[("blacklist", "type"), ("renames", "payload:body")],
        row,
    )
    .unwrap();
    assert_eq!(
        exact_texts::of(&row),
        [("body".to_owned(), "3".to_owned())].into()
    );
}

#[test]
fn a_mask_also_hides_the_exact_texts_of_a_flat_envelope() {
    let mut flat = event("c", "");
    for header in ["__ottla.texts", "__ottla.old.texts"] {
        flat = flat.with_header(header, Data::schemaless(r#"{"type":"1","payload":"2"}"#));
    }
    let flat = apply("Flatten$Value", &[], flat).unwrap();
    let masked = apply(
        "MaskField$Value",
        &[("fields", "after.type,before.payload")],
        flat,
    )
    .unwrap();
    let only = |name: &str, text: &str| BTreeMap::from([(name.to_owned(), text.to_owned())]);
    assert_eq!(exact_texts::of(&masked), only("after.payload", "2"));
    assert_eq!(exact_texts::of_old_row(&masked), only("before.type", "1"));
}
