//! The routes, bodies and error codes of the API.

use client::security::acl::Operation;
use ottla_registry::service::Rights;
use ottla_registry::{Definition, Format, Level, Mode, SchemaId, Version};
use serde_json::{Value, json};

use crate::site::{PARSED_BYTES_MAX, body, record, story};

const NONE: &Value = &Value::Null;

fn first() -> Value {
    body("A", &[("x", "int")])
}

fn second() -> Value {
    body("A", &[("x", "int"), ("y?", "int")])
}

pub fn with(mut body: Value, fields: Value) -> Value {
    let fields = fields.as_object().unwrap().clone();
    body.as_object_mut().unwrap().extend(fields);
    body
}

#[test]
fn an_equal_schema_has_one_id_in_all_subjects() {
    story(|site| async move {
        assert_eq!(site.register("a", &first()).await, (1, 1));
        assert_eq!(site.register("a", &second()).await, (2, 2));
        let saved = format!("\u{feff}{}\r\n", first()["schema"].as_str().unwrap());
        let saved = json!({ "schema": saved.replace(',', ",\r\n "), "references": null });
        assert_eq!(site.register("a", &saved).await, (1, 1));
        assert_eq!(site.register("b%2Fc", &saved).await, (1, 1));
        assert_eq!(site.service.status().writes, 3);
        site.gives("GET /subjects", json!(["a", "b/c"])).await;
        site.gives("GET /subjects?subjectPrefix=b", json!(["b/c"]))
            .await;
        site.gives("GET /subjects/?offset=1&limit=5", json!(["b/c"]))
            .await;
        site.gives("GET /subjects/:.:a/versions", json!([1, 2]))
            .await;
        site.gives("GET /schemas/ids/1/subjects", json!(["a", "b/c"]))
            .await;
        let places = json!([{ "subject": "a", "version": 2 }]);
        site.gives("GET /schemas/ids/2/versions", places).await;
        let latest = site.ok("GET /subjects/a/versions/latest", NONE).await;
        assert_eq!((&latest["id"], &latest["version"]), (&json!(2), &json!(2)));
        assert_eq!(site.ok("POST /subjects/a", &second()).await, latest);
        let guid = latest["guid"].as_str().unwrap();
        let found = site.ok(&format!("GET /schemas/guids/{guid}"), NONE).await;
        assert_eq!(found["schema"], latest["schema"]);
        let raw = site.ok("GET /schemas/ids/2/schema", NONE).await;
        assert_eq!(raw["fields"][1]["name"], "y");
        let listed = site.ok("GET /schemas?latestOnly=true&limit=1", NONE).await;
        assert_eq!(listed, json!([latest]));
    });
}

#[test]
fn bad_requests_get_the_codes_of_the_api() {
    story(|site| async move {
        site.register("a", &first()).await;
        let huge = json!({ "schema": format!("{}\"int\"", " ".repeat(4 << 20)) });
        let url = json!({ "schemaType": "JSON", "schema": r#"{"$ref":"http://localhost/a"}"# });
        let dangling = json!(record("B", &[("a", "A")]).reference("A", "a", 2));
        let rules = with(
            second(),
            json!({ "ruleSet": { "domainRules": [{ "name": "r" }] } }),
        );
        let register = "POST /subjects/a/versions";
        for (line, body, code) in [
            ("GET /subjects/b/versions", NONE, 40401),
            ("POST /subjects/b", &first(), 40401),
            ("GET /subjects/a/versions/2", NONE, 40402),
            ("GET /schemas/ids/2", NONE, 40403),
            ("POST /subjects/a", &second(), 40403),
            ("GET /config/a", NONE, 40408),
            ("GET /mode/a", NONE, 40409),
            (register, &json!({ "schema": "{" }), 42201),
            (register, &json!({ "schema": 1 }), 42201),
            (
                register,
                &json!({ "schema": "\"int\"", "schemaType": "XML" }),
                42201,
            ),
            (register, &huge, 42201),
            (register, &url, 42201),
            (register, &dangling, 42201),
            (register, &rules, 42201),
            (register, &with(second(), json!({ "version": 3 })), 42201),
            ("GET /subjects/a/versions/0", NONE, 42202),
            ("PUT /config", &json!({ "compatibility": "SOME" }), 42203),
            ("PUT /mode", &json!({ "mode": "SOME" }), 42204),
            (register, &with(second(), json!({ "id": 9 })), 42205),
            ("POST /subjects/:.other:a/versions", &first(), 42208),
            ("PUT /config/a", &json!({ "alias": "b" }), 422),
            ("GET /subjects?deleted=maybe", NONE, 400),
            ("GET /associations/resources/-/a", NONE, 404),
            ("PUT /subjects/a", NONE, 405),
        ] {
            site.refuses(line, body, code).await;
        }
        site.gives("GET /subjects/a/versions", json!([1])).await;
    });
}

#[test]
fn the_level_decides_which_versions_a_schema_must_fit() {
    story(|site| async move {
        let (registry, required) = (&site.registry, [("x", "int"), ("y", "int")]);
        site.register("a", &first()).await;
        let (line, third) = ("POST /subjects/a/versions", body("A", &required));
        let message = site.refuses(line, &third, 409).await;
        assert!(
            message.contains("version 1: ") && message.contains("DEFAULT"),
            "{message}"
        );
        site.register("a", &second()).await;
        let third_definition = record("A", &required);
        assert_eq!(registry.check("a", &third_definition).await, Ok(Vec::new()));
        let against_first = site.ok("POST /compatibility/subjects/a/versions/1", &third);
        assert_eq!(against_first.await, json!({ "is_compatible": false }));
        registry
            .set_level(None, Level::BackwardTransitive)
            .await
            .unwrap();
        assert_eq!(registry.level(Some("a")).await, Ok(None));
        assert_eq!(
            registry.check("a", &third_definition).await.unwrap().len(),
            1
        );
        site.refuses(line, &third, 409).await;
        registry.set_level(Some("a"), Level::None).await.unwrap();
        assert_eq!(site.register("a", &third).await, (3, 3));
        site.gives("DELETE /config/a", json!({ "compatibilityLevel": "NONE" }))
            .await;
        let inherited = json!({ "compatibilityLevel": "BACKWARD_TRANSITIVE" });
        site.gives("GET /config/a?defaultToGlobal=True", inherited)
            .await;
    });
}

#[test]
fn a_field_cannot_return_with_another_meaning() {
    story(|site| async move {
        let line = "POST /subjects/a/versions";
        let with_time = |unit: &str, doc: &str| {
            let kind = json!({ "type": "long", "logicalType": format!("timestamp-{unit}") });
            let fields = [json!({ "name": "at", "type": kind, "default": 0 })];
            let schema = json!({ "type": "record", "name": "A", "doc": doc, "fields": fields });
            json!({ "schema": schema.to_string() })
        };
        site.register("a", &with_time("millis", "first")).await;
        site.register("a", &body("A", &[])).await;
        let message = site.refuses(line, &with_time("micros", "third"), 409).await;
        assert!(
            message.contains("version 1: LOGICAL_TYPE_CHANGED"),
            "{message}"
        );
        // The level NONE is needed once, and not for each later version.
        (site.ok("PUT /config/a", &json!({ "compatibility": "NONE" }))).await;
        site.register("a", &with_time("micros", "third")).await;
        site.ok("DELETE /config/a", NONE).await;
        assert_eq!(
            site.register("a", &with_time("micros", "fourth")).await.1,
            4
        );

        site.register("a", &body("A", &[("x?", "int")])).await;
        site.refuses(line, &with_time("micros", "sixth"), 409).await;
        site.ok("DELETE /subjects/a/versions/1", NONE).await;
        site.register("a", &with_time("micros", "sixth")).await;
    });
}

#[test]
fn normalize_makes_spellings_equal() {
    story(|site| async move {
        let json = |text: &str| json!(Definition::new(Format::Json, text));
        let (one, other) = (
            r#"{"type":"string","title":"t"}"#,
            r#"{"title":"t","type":"string"}"#,
        );
        site.register("a", &json(one)).await;
        assert_eq!(site.ok("POST /subjects/a", &json(other)).await["id"], 1);
        site.register("b", &json(one)).await;
        assert_eq!(site.register("b", &json(other)).await, (2, 2));
        site.ok("PUT /config/a", &json!({ "normalize": true }))
            .await;
        assert_eq!(site.register("a", &json(other)).await, (1, 1));
    });
}

#[test]
fn protobuf_as_text_and_as_a_descriptor_is_one_schema() {
    story(|site| async move {
        let text = "syntax = \"proto3\"; message A { map<string, int32> counts = 1; }";
        site.register("a", &json!(Definition::new(Format::Protobuf, text)))
            .await;
        let serialized = site.ok("GET /schemas/ids/1?format=serialized", NONE).await;
        let serialized = serialized["schema"].as_str().unwrap();
        assert!(!serialized.contains("message A"));
        let descriptor = json!(Definition::new(Format::Protobuf, serialized));
        assert_eq!(site.register("b", &descriptor).await, (1, 1));
    });
}

#[test]
fn deletion_takes_two_steps_and_frees_no_id() {
    story(|site| async move {
        site.register("a", &first()).await;
        site.register("a", &second()).await;
        site.refuses("DELETE /subjects/a/versions/2?permanent=true", NONE, 40407)
            .await;
        site.gives("DELETE /subjects/a/versions/latest", json!(2))
            .await;
        site.refuses("DELETE /subjects/a/versions/2", NONE, 40406)
            .await;
        site.gives("GET /subjects/a/versions", json!([1])).await;
        site.gives("GET /subjects/a/versions?deletedOnly=true", json!([2]))
            .await;
        site.ok("GET /schemas/ids/2", NONE).await;
        assert_eq!(site.register("a", &second()).await, (2, 3));
        site.refuses("DELETE /subjects/a?permanent=true", NONE, 40405)
            .await;
        site.gives("DELETE /subjects/a", json!([1, 3])).await;
        site.refuses("DELETE /subjects/a", NONE, 40404).await;
        site.gives("GET /subjects", json!([])).await;
        site.gives("GET /subjects?deleted=true", json!(["a"])).await;
        site.gives("DELETE /subjects/a?permanent=true", json!([1, 2, 3]))
            .await;
        site.refuses("GET /schemas/ids/2", NONE, 40403).await;
        assert_eq!(site.register("a", &first()).await, (3, 1));
    });
}

#[test]
fn a_referenced_version_cannot_be_deleted() {
    story(|site| async move {
        site.register("a", &first()).await;
        site.register(
            "b",
            &json!(record("B", &[("a", "A")]).reference("A", "a", -1)),
        )
        .await;
        let stored = site.registry.definition(SchemaId::Id(2)).await.unwrap();
        assert_eq!(stored.references[0].version, 1);
        let resolved = site
            .ok("GET /schemas/ids/2/schema?format=resolved", NONE)
            .await;
        assert_eq!(resolved["fields"][0]["type"]["fields"][0]["name"], "x");
        site.gives("GET /subjects/a/versions/1/referencedby", json!([2]))
            .await;
        site.refuses("DELETE /subjects/a", NONE, 42206).await;
        site.gives("DELETE /subjects/b", json!([1])).await;
        site.gives("DELETE /subjects/a", json!([1])).await;
        site.refuses("DELETE /subjects/a?permanent=true", NONE, 42206)
            .await;
        site.registry.schema(SchemaId::Id(2)).await.unwrap();
        site.gives("DELETE /subjects/b?permanent=true", json!([1]))
            .await;
        site.gives("DELETE /subjects/a?permanent=true", json!([1]))
            .await;
    });
}

#[test]
fn a_read_only_subject_still_answers_its_serializers() {
    story(|site| async move {
        site.register("a", &first()).await;
        site.registry
            .set_mode(None, Mode::ReadOnly, false)
            .await
            .unwrap();
        assert_eq!(site.register("a", &first()).await, (1, 1));
        site.refuses("POST /subjects/a/versions", &second(), 42205)
            .await;
        site.refuses("DELETE /subjects/a", NONE, 42205).await;
        site.refuses("PUT /config", &json!({ "compatibility": "NONE" }), 42205)
            .await;
        site.registry
            .set_mode(Some("a"), Mode::ReadWrite, false)
            .await
            .unwrap();
        site.register("a", &second()).await;
        site.registry
            .set_mode(None, Mode::ReadOnlyOverride, false)
            .await
            .unwrap();
        site.refuses("DELETE /subjects/a", NONE, 42205).await;
    });
}

#[test]
fn an_import_keeps_ids_versions_and_guids() {
    story(|site| async move {
        let (line, guid) = (
            "POST /subjects/a/versions",
            "00000000-0000-0000-0000-000000000007",
        );
        let imported = with(second(), json!({ "id": 70, "version": 4, "guid": guid }));
        site.register("own", &body("Own", &[])).await;
        site.refuses("PUT /mode", &json!({ "mode": "IMPORT" }), 42205)
            .await;
        site.registry
            .set_mode(None, Mode::Import, true)
            .await
            .unwrap();
        for _ in 0..2 {
            assert_eq!(site.register("a", &imported).await, (70, 4));
        }
        let incompatible = with(body("B", &[]), json!({ "id": 60, "version": 2 }));
        assert_eq!(site.register("a", &incompatible).await, (60, 2));
        let found = site
            .registry
            .definition(SchemaId::Guid(guid.parse().unwrap()));
        assert!(found.await.unwrap().text.contains("\"y\""));
        for taken in [
            json!({}),
            json!({ "id": 1 }),
            json!({ "id": 71, "version": 4 }),
            json!({ "id": 71, "guid": guid }),
        ] {
            site.refuses(line, &with(first(), taken), 42205).await;
        }
        let exported = site
            .registry
            .version("a", Version::Number(2), false)
            .await
            .unwrap();
        site.gives("DELETE /subjects/a/versions/2", json!(2)).await;
        site.gives("DELETE /subjects/a/versions/2?permanent=true", json!(2))
            .await;
        site.refuses(line, &with(first(), json!({ "id": 60 })), 42205)
            .await;
        assert_eq!(site.registry.import(&exported).await, Ok(60));
        site.gives("DELETE /mode", json!({ "mode": "IMPORT" }))
            .await;
        assert_eq!(site.register("a", &first()).await, (71, 5));
    });
}

#[test]
fn metadata_are_stored_and_found() {
    story(|site| async move {
        let metadata = json!({ "properties": { "owner": "ann lee" } });
        site.register("a", &first()).await;
        let described = with(first(), json!({ "metadata": metadata }));
        assert_eq!(site.register("a", &described).await, (2, 2));
        let found = site
            .ok("GET /subjects/a/metadata?key=owner&value=ann+lee", NONE)
            .await;
        assert_eq!(found["metadata"], metadata);
        site.refuses("GET /subjects/a/metadata?key=owner&value=bo", NONE, 40403)
            .await;
    });
}

#[test]
fn subjects_follow_the_rights_on_their_topics() {
    struct ProducerOfOrders;
    impl Rights for ProducerOfOrders {
        fn allows(&self, operation: Operation, topic: Option<&str>) -> bool {
            topic == Some("orders") && matches!(operation, Operation::Describe | Operation::Write)
        }
    }
    story(|site| async move {
        site.register("secret-value", &first()).await;
        let importing = json!(record("B", &[("a", "A")]).reference("A", "secret-value", 1));
        let level = json!({ "compatibility": "NONE" });
        for (line, body, status) in [
            ("POST /subjects/orders-key/versions", &second(), 200),
            ("GET /schemas/ids/2", NONE, 200),
            ("GET /config", NONE, 200),
            ("GET /schemas/ids/1", NONE, 403),
            ("GET /schemas/ids/1/versions", NONE, 403),
            ("GET /subjects/secret-value/versions/1", NONE, 403),
            ("POST /subjects/secret-value/versions", &second(), 403),
            ("POST /subjects/orders-value/versions", &importing, 403),
            ("DELETE /subjects/orders-key", NONE, 403),
            ("PUT /config/orders-key", &level, 403),
            ("PUT /config", &level, 403),
        ] {
            assert_eq!(
                site.send_as(&ProducerOfOrders, line, body).await.0,
                status,
                "{line}"
            );
        }
        let (_, subjects) = site.send_as(&ProducerOfOrders, "GET /subjects", NONE).await;
        assert_eq!(subjects, json!(["orders-key"]));
        let (_, schemas) = site.send_as(&ProducerOfOrders, "GET /schemas", NONE).await;
        assert_eq!(schemas.as_array().unwrap().len(), 1);
    });
}

#[test]
fn parsed_schemas_stay_within_their_budget() {
    story(|site| async move {
        site.register("a", &first()).await;
        site.registry
            .set_level(None, Level::BackwardTransitive)
            .await
            .unwrap();
        let version = |field: &str, kind| {
            json!(record("B", &[("a", "A"), (field, kind)]).reference("A", "a", 1))
        };
        for number in 0..20 {
            site.register("b", &version(&format!("f{number}?"), "int"))
                .await;
            assert!(site.service.status().parsed_bytes <= PARSED_BYTES_MAX / 4);
        }
        assert!(site.service.status().parsed_bytes > PARSED_BYTES_MAX / 8);
        let message = site
            .refuses("POST /subjects/b/versions", &version("f0", "string"), 409)
            .await;
        assert!(message.contains("version 1: TYPE_MISMATCH"), "{message}");
    });
}
