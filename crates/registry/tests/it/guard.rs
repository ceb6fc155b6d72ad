//! What other clients can do to `_schemas` while a broker runs the registry.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use client::admin::{ConfigChange, NewTopic, Resource, TopicRef};
use client::{Client, ProducerRecord, TopicPartition};
use ottla_registry::service::{FOREIGN_GROUP, TOPIC};
use serde_json::{Value, json};

use crate::site::{Site, Validator, body, story_with};
use crate::stored::version;

fn guarded<F: Future<Output = ()> + Send + 'static>(test: impl Fn(Site) -> F) {
    story_with(
        |broker| broker.schema_validator(|env| Validator::new(env, "broker:9092")),
        test,
    );
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, impl ToString>, why: &str) {
    let error = result.map_err(|it| it.to_string()).unwrap_err();
    assert!(
        error.contains("POLICY_VIOLATION") && error.contains(why),
        "{error}"
    );
}

async fn produce(site: &Site, client_id: &str, (key, value): (Value, Value)) -> Result<(), String> {
    let mut config = site.client.config().clone();
    config.client = config.client.client_id(client_id);
    let record = ProducerRecord {
        topic: TOPIC.into(),
        key: Some(key.to_string().into()),
        value: Some(value.to_string().into()),
        ..ProducerRecord::default()
    };
    let producer = Client::with_config(site.client.env(), config).producer();
    let sent = producer.unwrap().send_all([record]).await;
    sent.map(drop).map_err(|it| it.to_string())
}

async fn alter(site: &Site, key: &str, change: ConfigChange) -> client::Result<()> {
    let changes = [(Resource::topic(TOPIC), vec![(key.to_owned(), change)])];
    let mut admin = site.client.admin();
    admin.alter_configs(&changes, false).await?.remove(0).1
}

#[test]
fn no_request_takes_the_schemas_away() {
    guarded(|site| async move {
        assert_eq!(site.register("a", &body("A", &[])).await, (1, 1));
        let mut admin = site.client.admin();
        let described = admin.describe_topics(&[TOPIC.into()]).await;
        let id = described.unwrap().remove(0).1.unwrap().id;
        for topic in [TopicRef::Name(TOPIC.into()), TopicRef::Id(id)] {
            let deleted = admin.delete_topics(&[topic]).await.unwrap().remove(0).1;
            assert_refused(deleted, "ottla schema delete");
        }
        let grown = admin.create_partitions(&TOPIC.into(), 2, &[], false).await;
        assert_refused(grown, "one partition");
        for change in [
            ConfigChange::Set("delete".to_owned()),
            ConfigChange::Append("delete".to_owned()),
            ConfigChange::Subtract("compact".to_owned()),
            ConfigChange::Delete,
        ] {
            assert_refused(alter(&site, "cleanup.policy", change).await, "=compact");
        }
        let harmless = ConfigChange::Set("1".to_owned());
        alter(&site, "retention.ms", harmless).await.unwrap();
        site.sleep_ms(5_000).await;
        assert_eq!(site.another().register("b", &body("B", &[])).await, (2, 1));
    });
}

#[test]
fn a_topic_with_the_wrong_policy_cannot_be_trimmed_but_can_be_corrected() {
    story_with(
        |broker| {
            (broker.topic_with(NewTopic::new(TOPIC).partitions(1)))
                .schema_validator(|env| Validator::new(env, "broker:9092"))
        },
        |site| async move {
            let all = BTreeMap::from([(TopicPartition::new(TOPIC, 0), None)]);
            let mut trimmed = site.client.admin().delete_records(all).await;
            assert_refused(trimmed.pop_first().unwrap().1, "");
            let compact = ConfigChange::Set("compact".to_owned());
            alter(&site, "cleanup.policy", compact).await.unwrap();
            site.register("a", &body("A", &[])).await;
        },
    );
}

#[test]
fn another_producer_must_say_that_it_means_this_topic() {
    guarded(|site| async move {
        site.register("a", &body("A", &[])).await;
        for stray in [version("b", 1, 1, "\"int\""), (json!("key"), json!("text"))] {
            assert_refused(produce(&site, "mirror", stray).await, "__admin_client");
        }
        let restored = version("c", 1, 7, "\"int\"");
        produce(&site, "__admin_client", restored).await.unwrap();
        assert_eq!(site.register("d", &body("D", &[])).await, (8, 1));
        site.gives("GET /subjects", json!(["a", "c", "d"])).await;
    });
}

#[test]
fn another_registry_can_start_and_write_while_its_group_has_members() {
    guarded(|site| async move {
        site.register("a", &body("A", &[])).await;
        let probe = (json!({ "keytype": "NOOP", "magic": 0 }), Value::Null);
        produce(&site, "other", probe).await.unwrap();
        let mut other = site.client.group(FOREIGN_GROUP).subscribe([TOPIC]).unwrap();
        other.member().poll(Duration::from_secs(10)).await.unwrap();
        let schema = |id| version("b", id, id, "\"int\"");
        produce(&site, "other", schema(2)).await.unwrap();
        other.close().await.unwrap();
        assert_refused(produce(&site, "other", schema(3)).await, "schema register");
    });
}
