//! Promises of this crate, each with a planted bug that breaks it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use env::Connection;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::group::assignor::Member;
use ottla_client::{Admin, Assignor, Error, Metadata, Outcome, TopicPartition};
use protocol::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::{ApiKey, MetadataResponse, Str};
use types::{ErrorCode, Mono, Uuid};

use crate::broker;
use world::network::SimConnection;

fn answer(leader_id: i32, leader_epoch: i32) -> MetadataResponse {
    answer_of(Uuid([1; 16]), leader_id, leader_epoch)
}

fn answer_of(topic_id: Uuid, leader_id: i32, leader_epoch: i32) -> MetadataResponse {
    let broker = |node_id| MetadataResponseBroker {
        node_id,
        host: Str::from("h"),
        port: 9092,
        rack: None,
    };
    MetadataResponse {
        brokers: vec![broker(1), broker(2)],
        topics: vec![MetadataResponseTopic {
            name: Some(Str::from("t")),
            topic_id,
            partitions: vec![MetadataResponsePartition {
                leader_id,
                leader_epoch,
                ..MetadataResponsePartition::default()
            }],
            ..MetadataResponseTopic::default()
        }],
        ..MetadataResponse::default()
    }
}

/// A member that was away reports partitions from an old generation.
fn believes_the_later_claim() -> bool {
    let member = |id: &str, generation, owned: &[i32]| Member {
        id: Str::from(id),
        instance_id: None,
        topics: [Str::from("t")].into(),
        owned: owned.iter().map(|p| TopicPartition::new("t", *p)).collect(),
        generation,
    };
    // The owner with the newer generation keeps the partition.
    let members = [member("a", 4, &[1]), member("b", 5, &[0, 1])];
    let topics = BTreeMap::from([(Str::from("t"), 4)]);
    let shares = Assignor::CooperativeSticky.assign(&members, &topics);
    shares["b"].iter().any(|at| at.partition == 1)
}

/// The leader after applying `first` and then `then`.
fn leader_after(first: &MetadataResponse, then: impl FnOnce(&mut Metadata)) -> (i32, i32) {
    let mut metadata = Metadata::default();
    metadata.apply(first, true, Mono(0)).expect("no error");
    then(&mut metadata);
    let leader = metadata.leader(&TopicPartition::new("t", 0));
    leader.expect("one that is known")
}

fn keeps_the_later_leader() -> bool {
    let hint = |metadata: &mut Metadata| {
        metadata.set_leader(&TopicPartition::new("t", 0), 2, 4);
    };
    leader_after(&answer(1, 5), hint) == (1, 5)
}

fn learn(metadata: &mut Metadata, answer: &MetadataResponse) {
    metadata.apply(answer, true, Mono(1)).expect("no error");
}

fn keeps_the_later_answer() -> bool {
    leader_after(&answer(1, 5), |known| learn(known, &answer(2, 4))) == (1, 5)
}

/// A topic was deleted and created again, so its epochs start again.
fn knows_another_topic_of_the_name() -> bool {
    let another = answer_of(Uuid([2; 16]), 2, 0);
    leader_after(&answer(1, 5), |known| learn(known, &another)) == (2, 0)
}

/// After a timeout, the outcome is unknown.
fn knows_what_it_does_not_know() -> bool {
    let late = Error::Server {
        code: ErrorCode::REQUEST_TIMED_OUT,
        message: String::new(),
    };
    late.outcome() == Outcome::Unknown
}

/// Counts the changes of settings, and closes the connection after each without an answer.
async fn drop_changes(socket: SimConnection, changes: Arc<AtomicU32>) {
    let apis = [
        (ApiKey::API_VERSIONS, 4),
        (ApiKey::METADATA, 9),
        (ApiKey::INCREMENTAL_ALTER_CONFIGS, 1),
    ];
    let (mut input, mut output) = socket.split();
    while let Some((header, _)) = broker::request(&mut input).await {
        match header.api_key {
            ApiKey::API_VERSIONS => {
                broker::answer(&mut output, &header, &broker::versions(&apis)).await
            }
            ApiKey::METADATA => {
                broker::answer(&mut output, &header, &broker::metadata("t", 1)).await
            }
            _ => {
                changes.fetch_add(1, Ordering::Relaxed);
                return;
            }
        }
    }
}

/// The first try could arrive after the caller's next change, and undo it.
fn sends_a_change_of_settings_once() -> bool {
    let changes = Arc::new(AtomicU32::new(0));
    let counter = changes.clone();
    let result = broker::with_broker(
        move |socket| drop_changes(socket, counter.clone()),
        |env, options| async move {
            let change = ("retention.ms".to_owned(), ConfigChange::Set("1".to_owned()));
            let changes = [(Resource::topic("t"), vec![change])];
            Admin::new(&env, options)
                .alter_configs(&changes, false)
                .await
        },
    );
    result.is_err() && changes.load(Ordering::Relaxed) == 1
}

/// Each promise, and the planted bug that breaks it.
const PROMISES: &[(&str, fn() -> bool)] = &[
    (
        "client-assignor-believes-old-generation",
        believes_the_later_claim,
    ),
    (
        "client-leader-hint-replaces-newer-metadata",
        keeps_the_later_leader,
    ),
    ("client-accepts-older-metadata", keeps_the_later_answer),
    (
        "client-keeps-metadata-of-deleted-topic",
        knows_another_topic_of_the_name,
    ),
    (
        "client-takes-unknown-outcome-for-refusal",
        knows_what_it_does_not_know,
    ),
    (
        "client-repeats-change-of-settings",
        sends_a_change_of_settings_once,
    ),
];

#[test]
fn each_promise_holds() {
    for (bug, holds) in PROMISES {
        assert!(holds(), "the code behaves as with {bug}");
    }
}

#[cfg(planted)]
#[test]
fn each_planted_bug_breaks_its_promise() {
    for (bug, holds) in PROMISES {
        assert!(!switches::with(bug, holds), "{bug}");
    }
}
