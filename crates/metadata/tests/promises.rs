//! Promises of this crate, each with a planted bug that breaks it.
#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

use ottla_metadata::{Image, ResourceType};
use protocol::{ConfigRecord, Str, TopicRecord};
use types::Uuid;

/// C11: a change of broker settings does not change the settings of a topic.
fn topics_keep_their_own() -> bool {
    let mut image = Image::new(Uuid::ZERO);
    for (kind, resource, name, value) in [
        (ResourceType::Topic, "t", "cleanup.policy", "compact"),
        (ResourceType::Broker, "", "log.retention.ms", "1"),
    ] {
        let record = ConfigRecord {
            resource_type: kind.number(),
            resource_name: resource.into(),
            name: name.into(),
            value: Some(Str::from(value)),
        };
        image.apply(&record.into()).unwrap();
    }
    let topic = TopicRecord {
        name: "t".into(),
        topic_id: Uuid([1; 16]),
    };
    image.apply(&topic.into()).unwrap();
    image.topic("t").unwrap().config.compacts()
}

#[test]
fn topics_keep_their_own_settings() {
    assert!(topics_keep_their_own());
}

#[cfg(planted)]
#[test]
fn the_planted_bug_resets_them() {
    let bug = "controller-broker-setting-resets-topic";
    assert!(!switches::with(bug, topics_keep_their_own));
}
