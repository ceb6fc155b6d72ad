//! What a user of another registry needs: its ids, GUIDs, settings and routes, and equal look-ups.

use ottla_registry::{Definition, Format, Guid, Mode, SchemaId};
use serde_json::{Value, json};

use crate::api::with;
use crate::site::{body, record, story};
use crate::stored::{version, write};

const NONE: &Value = &Value::Null;
const SIZE: &str = r#"{"type":"enum","name":"Size","symbols":["S"]}"#;
const MAP_FIRST: &str = "syntax = \"proto3\";\n\nmessage Event {\n  map<string, string> tags = 1;\n  message Paid {\n    int64 paid = 1;\n  }\n  message Refunded {\n    int64 refunded = 1;\n  }\n}\n";
/// A record with the indexes 0 and 1.
const SECOND: &[u8] = b"\x04\x00\x02\x08\x05";

fn protobuf(text: &str) -> Value {
    json!(Definition::new(Format::Protobuf, text))
}

#[test]
fn a_taken_over_schema_has_the_guid_of_confluent_and_that_of_format_3() {
    story(|site| async move {
        let (key, value) = version("a", 1, 2, r#"{"type":"object"}"#);
        let more = json!({
            "schemaType": "JSON",
            "references": [{ "name": "n", "subject": "s", "version": 258 }],
            "metadata": { "properties": { "b": "2", "a": "1" }, "tags": { "t": ["y", "x"] } },
            "ruleSet": { "domainRules": [{ "name": "r", "kind": "CONDITION", "disabled": true }] },
        });
        let (other_key, other) = version("b", 1, 3, "\"int\"");
        let encrypted = with(other, json!({ "md5": "AQEBAQEBAQEBAQEBAQEBAQ==" }));
        write(&site, &[(key, with(value, more)), (other_key, encrypted)]).await;
        let hashed = b"{\"type\":\"object\"}ns\0\0\x01\x02\x01txya1b2\x01rCONDITION\x01";
        let guid = Guid::of_bytes(&[hashed]);
        let definition = site
            .registry
            .definition(SchemaId::Guid(guid))
            .await
            .unwrap();
        let found = site
            .ok(
                &format!("GET /schemas/guids/{}", definition.fingerprint()),
                NONE,
            )
            .await;
        assert_eq!((&found["id"], &found["guid"]), (&json!(2), &json!(guid)));
        assert_eq!(
            site.ok("GET /schemas/ids/3", NONE).await["guid"],
            json!(Guid([1; 16]))
        );
    });
}

#[test]
fn one_text_in_two_formats_has_two_guids() {
    story(|site| async move {
        for (subject, format) in [("a", Format::Json), ("b", Format::Avro)] {
            let definition = Definition::new(format, r#"{"type":"string","title":"t"}"#);
            let line = format!("POST /subjects/{subject}/versions");
            let guid = site.ok(&line, &json!(definition)).await["guid"].take();
            let guid = SchemaId::Guid(serde_json::from_value(guid).unwrap());
            assert_eq!(
                site.another().registry.definition(guid).await,
                Ok(definition)
            );
        }
    });
}

#[test]
fn a_protobuf_record_means_what_its_registry_took_it_for() {
    story(|site| async move {
        let guid = Definition::new(Format::Protobuf, MAP_FIRST).fingerprint();
        let stored = |subject, id, more| {
            let (key, value) = version(subject, 1, id, MAP_FIRST);
            (
                key,
                with(with(value, json!({ "schemaType": "PROTOBUF" })), more),
            )
        };
        write(
            &site,
            &[
                stored("format-3", 1, json!({ "guid": guid })),
                stored("foreign", 2, json!({})),
            ],
        )
        .await;
        site.registry
            .set_mode(None, Mode::Import, true)
            .await
            .unwrap();
        site.register("imported", &with(protobuf(MAP_FIRST), json!({ "id": 3 })))
            .await;
        site.registry
            .set_mode(None, Mode::ReadWrite, false)
            .await
            .unwrap();
        site.gives("DELETE /subjects/format-3", json!([1])).await;
        let registry = site.another().registry;
        for (id, json) in [
            (SchemaId::Id(1), r#"{"paid":5}"#),
            (SchemaId::Guid(guid), r#"{"paid":5}"#),
            (SchemaId::Id(2), r#"{"refunded":5}"#),
            (SchemaId::Id(3), r#"{"refunded":5}"#),
        ] {
            assert_eq!(
                registry.schema(id).await.unwrap().to_json(SECOND).unwrap(),
                json,
                "{id}"
            );
        }
    });
}

#[test]
fn the_topic_of_format_3_keeps_its_guids_and_indexes() {
    story(|site| async move {
        let lines = include_str!("../../../../tests/compat/data/9d595287/schemas.tsv").lines();
        let json = |text| serde_json::from_str::<Value>(text).unwrap();
        let records = lines.map(|it| it.split_once('\t').unwrap());
        let records: Vec<_> = records
            .map(|(key, value)| (json(key), json(value)))
            .collect();
        write(&site, &records).await;
        for (_, stored) in &records {
            let line = format!("GET /schemas/guids/{}", stored["guid"].as_str().unwrap());
            let found = site.ok(&line, NONE).await;
            assert_eq!(
                (&found["id"], &found["guid"]),
                (&stored["id"], &stored["guid"])
            );
        }
        let event = site.registry.schema(SchemaId::Id(2)).await.unwrap();
        assert_eq!(
            event.to_json(b"\x04\x00\x06\x08\x06").unwrap(),
            r#"{"refunded":6}"#
        );
    });
}

#[test]
fn a_map_before_a_nested_message_needs_the_level_none_and_gets_an_id_for_each_count() {
    story(|site| async move {
        let entry = "repeated TagsEntry tags = 1; message TagsEntry { option map_entry = true; string key = 1; string value = 2; }";
        let generated = protobuf(&MAP_FIRST.replace("map<string, string> tags = 1;", entry));
        for sent in [&protobuf(MAP_FIRST), &generated] {
            for line in ["", "?normalize=true"].map(|it| format!("POST /subjects/a/versions{it}")) {
                let message = site.refuses(&line, sent, 409).await;
                assert!(message.contains("nested message Paid"), "{message}");
            }
        }
        let tags = "  map<string, string> tags = 1;\n";
        let reordered = MAP_FIRST
            .replace(tags, "")
            .replace("\n}", &format!("\n{tags}}}"));
        site.register("a", &protobuf(&reordered)).await;
        // Java prints the fields of a text first, and must still find it.
        assert_eq!(site.register("a", &protobuf(MAP_FIRST)).await, (1, 1));
        (site.ok("PUT /config/a", &json!({ "compatibility": "NONE" }))).await;
        let message = site.refuses("POST /subjects/a", &generated, 40403).await;
        assert!(
            message.contains("Version 1 has the same messages"),
            "{message}"
        );
        assert_eq!(site.register("a", &generated).await, (2, 2));
        site.ok("DELETE /config/a", NONE).await;
        assert_eq!(site.register("a", &generated).await, (2, 2));
        // Java leaves the entries out of its count when it asks for the normal form.
        let served = protobuf(
            &site
                .registry
                .definition(SchemaId::Id(2))
                .await
                .unwrap()
                .text,
        );
        assert_eq!(site.ok("POST /subjects/a", &served).await["id"], 2);
        assert_eq!(
            site.ok("POST /subjects/a?normalize=true", &served).await["id"],
            1
        );
    });
}

#[test]
fn an_import_stores_what_cannot_be_parsed_and_frees_no_id() {
    story(|site| async move {
        site.registry
            .set_mode(None, Mode::Import, false)
            .await
            .unwrap();
        let reserved = site.ok("PUT /ids", &json!({ "highestId": 9 })).await;
        assert_eq!(reserved["highestId"], 9);
        let broken = json!(Definition::new(Format::Json, "{ \"type\": 5 }"));
        let lost = json!(record("B", &[("a", "A")]).reference("A", "gone", 1));
        site.refuses(
            "POST /subjects/b/versions",
            &with(lost.clone(), json!({ "id": 2 })),
            42201,
        )
        .await;
        for _ in 0..2 {
            site.register("a", &with(broken.clone(), json!({ "id": 9, "version": 1 })))
                .await;
            site.register(
                "b",
                &with(
                    lost.clone(),
                    json!({ "id": 2, "version": 1, "deleted": true }),
                ),
            )
            .await;
        }
        site.ok("PUT /ids", &json!({ "highestId": 20 })).await;
        site.ok("PUT /ids", &json!({ "highestId": 15 })).await;
        site.registry
            .set_mode(None, Mode::ReadWrite, false)
            .await
            .unwrap();
        site.gives("GET /subjects", json!(["a"])).await;
        assert_eq!(
            site.ok("GET /schemas/ids/9", NONE).await["schema"],
            broken["schema"]
        );
        assert_eq!(site.register("a", &broken).await, (9, 1));
        let next = json!(Definition::new(Format::Json, "{}"));
        let message = site
            .refuses("POST /subjects/a/versions", &next, 42201)
            .await;
        assert!(
            message.contains("version 1 cannot be compared"),
            "{message}"
        );
        assert_eq!(site.another().register("c", &next).await, (21, 1));
    });
}

#[test]
fn a_new_version_inherits_metadata_and_rules() {
    story(|site| async move {
        let rules = json!({ "domainRules": [{ "name": "encrypt" }] });
        let metadata =
            |version| json!({ "properties": { "owner": "ann", "confluent:version": version } });
        let contract = json!({ "id": 1, "ruleSet": rules, "metadata": metadata("1") });
        site.registry
            .set_mode(None, Mode::Import, false)
            .await
            .unwrap();
        site.register("a", &with(body("A", &[]), contract)).await;
        site.registry
            .set_mode(None, Mode::ReadWrite, false)
            .await
            .unwrap();
        let asked = json!({ "ruleSet": rules, "metadata": { "properties": { "owner": "ann" }, "tags": {} } });
        assert_eq!(
            site.register("a", &with(body("A", &[]), asked)).await,
            (1, 1)
        );
        let line = "POST /subjects/a/versions";
        let second = site.ok(line, &body("A", &[("x?", "int")])).await;
        assert_eq!(
            (&second["ruleSet"], &second["metadata"]),
            (&rules, &metadata("2"))
        );
        let emptied = with(
            body("A", &[("y?", "int")]),
            json!({ "ruleSet": {}, "metadata": {} }),
        );
        let third = site.ok(line, &emptied).await;
        assert_eq!((third.get("ruleSet"), third.get("metadata")), (None, None));
    });
}

#[test]
fn groups_and_reserved_fields_follow_the_metadata() {
    story(|site| async move {
        let version = |fields, properties| {
            with(
                body("A", fields),
                json!({ "metadata": { "properties": properties } }),
            )
        };
        let line = "POST /subjects/a/versions";
        let settings = json!({ "compatibilityGroup": "major", "validateFields": true });
        assert_eq!(site.ok("PUT /config/a", &settings).await, settings);
        site.register("a", &version(&[("x", "int")], json!({ "major": "1" })))
            .await;
        site.refuses(line, &body("A", &[("x", "string")]), 409)
            .await;
        let second = json!({ "major": "2", "confluent:reserved": "old, older" });
        site.register("a", &version(&[("x", "string")], second))
            .await;
        let message = site
            .refuses(line, &body("A", &[("older?", "int")]), 409)
            .await;
        assert!(
            message.contains("older is listed in confluent:reserved"),
            "{message}"
        );
        let first_again = version(&[("x", "long")], json!({ "major": "1" }));
        let message = site.refuses(line, &first_again, 409).await;
        assert!(message.contains("old is no longer reserved"), "{message}");
        site.ok("PUT /config/a", &json!({ "validateFields": false }))
            .await;
        assert_eq!(site.another().register("a", &first_again).await, (3, 3));
    });
}

#[test]
fn a_generated_class_finds_its_schema() {
    story(|site| async move {
        site.register("size", &json!({ "schema": SIZE })).await;
        let references =
            json!({ "references": [{ "name": "Size", "subject": "size", "version": "1" }] });
        site.register(
            "a",
            &with(body("A", &[("a", "Size"), ("b", "string")]), references),
        )
        .await;
        let written_out = record("A", &[("a", "Size"), ("b", "string")])
            .text
            .replace("\"Size\"", SIZE);
        assert_eq!(
            site.register("a", &json!({ "schema": written_out })).await,
            (2, 1)
        );
        let generated = written_out.replace(
            "\"string\"",
            r#"{"type":"string","avro.java.string":"String"}"#,
        );
        assert_eq!(
            site.ok("POST /subjects/a", &json!({ "schema": generated }))
                .await["id"],
            2
        );
        site.refuses(
            "POST /subjects/a",
            &json!({ "schema": generated.replace("\"S\"", "\"L\"") }),
            40403,
        )
        .await;
    });
}

#[test]
fn the_small_routes_of_the_java_client_answer() {
    story(|site| async move {
        site.register("a", &body("A", &[("x", "int")])).await;
        site.register("b", &body("A", &[("x", "int"), ("y", "int")]))
            .await;
        site.register("b", &body("A", &[("x", "int")])).await;
        for (subject, place) in [
            ("", json!(["a", 1])),
            ("b", json!(["b", 2])),
            ("c", json!([null, null])),
        ] {
            let found = site
                .ok(
                    &format!("GET /schemas/ids/1?subject={subject}&format=ignore_extensions"),
                    NONE,
                )
                .await;
            assert_eq!(json!([found["subject"], found["version"]]), place);
        }
        let cluster = site.client.admin().describe_cluster(false).await.unwrap();
        let id = site.ok("GET /v1/metadata/id", NONE).await;
        assert_eq!(
            id["scope"]["clusters"]["kafka-cluster"],
            json!(cluster.cluster_id)
        );
        assert_eq!(
            site.ok("GET /v1/metadata/version", NONE).await["version"],
            env!("CARGO_PKG_VERSION")
        );
    });
}
