//! An admin client: creates, changes and deletes its own topics, and deletes records of other
//! topics.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use client::admin::{ConfigChange, NewTopic, Resource, TopicRef};
use client::{Outcome, Producer, ProducerOptions, ProducerRecord, TopicPartition as Place};
use env::entropy::ChaCha8Rng;
use protocol::Str;
use serde::{Deserialize, Serialize};
use types::{Offset, TimestampMs};
use world::SimEnv;
use world::seed::Draw;

use super::start::Clients;
use super::{Client, Workload};
use crate::history::{Needs, partition_of};
use crate::oracles::about;
use crate::scenario::{self, Scenario};
use crate::swarm::Size;

/// An admin client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Admin {
    /// The number of operations.
    pub operations: u32,
    /// The longest pause between them, in ms.
    pub pause_ms_max: u64,
    /// Whether it deletes records of the load.
    pub deletes_records: bool,
}

pub(super) const WORKLOAD: Workload = Workload {
    draw,
    start,
    remove: |search| search.thin(|it| &mut it.admins),
    reduce: |search| search.halve(|it| &mut it.admins, |it| &mut it.operations),
    ..Workload::NOTHING
};

fn draw(rng: &mut ChaCha8Rng, scenario: &mut Scenario, size: Size) {
    if rng.chance(size.pick(150_000, 400_000)) {
        scenario.admins.push(Admin {
            operations: 5 + rng.below(size.pick(8, 30)) as u32,
            pause_ms_max: rng.magnitude(5, 400),
            deletes_records: rng.coin(),
        });
    }
}

fn start(clients: &mut Clients<'_>, scenario: &Scenario) {
    for (number, spec) in scenario.admins.iter().enumerate() {
        let (name, spec) = (format!("admin-{number}"), spec.clone());
        clients.add(name, Needs::Everything, move |client, process| {
            run(client, spec.clone(), process)
        });
    }
}

/// The topic of committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The setting that admin clients change.
pub const SETTING: &str = "max.message.bytes";
/// Its default value.
const DEFAULT: &str = "1048588";

struct Topic {
    name: String,
    partitions: usize,
}

/// Runs as many operations as `spec` says. `incarnation` makes the topic names of each process
/// unique.
pub async fn run(client: Client, spec: Admin, incarnation: u64) {
    let mut dice = client.dice();
    let mut admin = client::Admin::new(&client.env, client.options());
    let mut mine: Vec<Topic> = Vec::new();
    for number in 0..spec.operations {
        if client.history.is_draining() {
            break;
        }
        match dice.below(10) {
            0..4 => {
                let name = format!("{}-{incarnation}-{number}", client.name);
                let partitions = 1 + dice.index(3);
                if number.is_multiple_of(5) {
                    let trial = [NewTopic::new(name.as_str())];
                    if let Err(error) = admin.create_topics(&trial, true).await {
                        client.judge(&error);
                    }
                }
                mine.extend(create(&client, &mut admin, name, partitions).await);
            }
            4 => {
                if !mine.is_empty() {
                    let topic = mine.swap_remove(dice.index(mine.len()));
                    if dice.coin() {
                        mine.extend(renew(&client, &mut admin, topic, async {}).await);
                    } else {
                        delete(&client, &mut admin, &topic).await;
                    }
                }
            }
            5 => grow(&client, &mut admin, &mut dice, &mut mine).await,
            6..8 => set(&client, &mut admin, &mut dice, &mine).await,
            _ if spec.deletes_records => delete_records(&client, &mut admin, &mut dice).await,
            _ => {
                if let Err(error) = admin.list_topics().await {
                    client.judge(&error);
                }
            }
        }
        client.pause(&mut dice, spec.pause_ms_max).await;
    }
    client.history.finish(&client.name);
}

/// Creates the topics of the scenario, and retries until they exist.
pub async fn prepare(client: Client, topics: Vec<scenario::Topic>) {
    let mut admin = client::Admin::new(&client.env, client.options());
    for topic in topics {
        let mut new = NewTopic::new(topic.name.as_str()).partitions(topic.partitions);
        let durability = if topic.synced { "synced" } else { "replicated" };
        new = new.config("ottla.durability", durability);
        for (key, value) in &topic.configs {
            new = new.config(key.as_str(), value.as_str());
        }
        loop {
            let names = [Str::from(topic.name.as_str())];
            // If the answer was lost, the topic may exist.
            let there = admin.describe_topics(&names).await;
            if let Ok(found) = there
                && let Some((_, Ok(found))) = found.first()
                && found.partitions.len() == topic.partitions as usize
            {
                client.history.topic_created(crate::history::TopicFacts {
                    name: topic.name.clone(),
                    id: found.id,
                    partitions: topic.partitions,
                    synced: topic.synced,
                    retention: topic.has_retention(),
                });
                break;
            }
            match admin.create_topics(std::slice::from_ref(&new), false).await {
                Ok(answers) => {
                    for (_, answer) in answers {
                        if let Err(error) = answer {
                            client.judge(&error);
                            if error.code() == Some(types::ErrorCode::INVALID_CONFIG) {
                                client
                                    .history
                                    .violated("V1", format!("a topic of the scenario: {error}"));
                                return;
                            }
                        }
                    }
                }
                Err(error) => client.judge(&error),
            }
            client.sleep_ms(50).await;
        }
    }
    client.history.finish(&client.name);
}

/// Frees space on a full disk: deletes all records that some client has read or got acknowledged,
/// again and again, until all other clients have finished.
pub async fn clean_up(client: Client) {
    let mut admin = client::Admin::new(&client.env, client.options());
    loop {
        if client.history.count_of("disk-full-for-good") > 0 {
            for topic in client.history.topics() {
                for partition in 0..topic.partitions {
                    let at = partition_of(topic.id, partition);
                    let known = client.history.lock().known_end(&at);
                    // A power loss can take the end of a topic without syncs.
                    let committed = client.history.committed_end(at);
                    // With `acks=0` and without a consumer, no client knows of any record.
                    let before = known.map_or(committed, |it| it.min(committed));
                    delete_before(&client, &mut admin, &topic, partition, before).await;
                }
            }
        }
        let others = client.history.unfinished();
        if client.history.is_draining() && others.iter().all(|other| *other == client.name) {
            break;
        }
        client.sleep_ms(400).await;
    }
    client.history.finish(&client.name);
}

async fn create(
    client: &Client,
    admin: &mut client::Admin<SimEnv>,
    name: String,
    partitions: usize,
) -> Option<Topic> {
    client.history.lock().admin.creating(&name, partitions);
    let mut new = NewTopic::new(name.as_str()).partitions(partitions as i32);
    if let Some(bucket) = client.scenario.bucket {
        new = new.config(bucket.topic_key(), "true");
    }
    match admin.create_topics(&[new], false).await {
        Ok(answers) => {
            for (_, answer) in answers {
                match answer {
                    Ok(created) => {
                        client.history.exercised("topic-created");
                        client.history.lock().admin.created(&name, Some(created.id));
                        return Some(Topic { name, partitions });
                    }
                    Err(error) => client.judge(&error),
                }
            }
        }
        Err(error) => client.judge(&error),
    }
    None
}

/// Makes a topic, and renews it each time that a broker registers and begins to open its logs.
pub(super) async fn renew_at_starts(
    client: &Client,
    admin: &mut client::Admin<SimEnv>,
    dice: &mut ChaCha8Rng,
) {
    let epochs = || {
        let image = &client.history.lock().catalog.image;
        image.brokers().map(|it| it.epoch).max()
    };
    let name = format!("renewed-{}", client.env.now_ns());
    let mut next = create(client, admin, name, 3 + dice.index(4)).await;
    while let Some(topic) = next.filter(|_| !client.history.is_draining()) {
        let before = epochs();
        let start = async {
            while epochs() == before && !client.history.is_draining() {
                client.sleep_ms(10).await;
            }
            client.pause(dice, 20).await;
        };
        next = renew(client, admin, topic, start).await;
    }
}

/// Makes a topic with a record, and renews it after `moment`.
pub(super) async fn create_and_renew(
    client: &Client,
    admin: &mut client::Admin<SimEnv>,
    name: String,
    moment: impl Future<Output = ()>,
) {
    if let Some(topic) = create(client, admin, name, 1).await {
        renew(client, admin, topic, moment).await;
    }
}

/// After `moment`, deletes a topic and creates it again at once, while the old files are still being deleted. A
/// producer knows the old topic. Each partition of the new one must accept its record, or this client never finishes.
async fn renew(
    client: &Client,
    admin: &mut client::Admin<SimEnv>,
    topic: Topic,
    moment: impl Future<Output = ()>,
) -> Option<Topic> {
    let options = ProducerOptions {
        idempotent: false,
        delivery_timeout: Duration::from_millis(client.patience_ms),
        allow_auto_create: false,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(&client.env, client.options(), options).expect("valid options");
    write(client, &producer, &topic, 0).await;
    moment.await;
    // A late deletion would end a hang that the last renewal has caused.
    if client.history.is_draining() || !delete(client, admin, &topic).await {
        return None;
    }
    let topic = create(client, admin, topic.name, topic.partitions).await?;
    client.history.exercised("topic-renewed");
    for partition in 0..topic.partitions {
        while !write(client, &producer, &topic, partition).await {
            client.sleep_ms(100).await;
        }
    }
    let patience = Duration::from_millis(client.patience_ms);
    if let Err(error) = producer.close(patience).await {
        client.judge(&error);
    }
    Some(topic)
}

/// Sends one record. Returns whether it was acknowledged.
async fn write(
    client: &Client,
    producer: &Producer<SimEnv>,
    topic: &Topic,
    partition: usize,
) -> bool {
    let record = ProducerRecord {
        // The client's clock may be far ahead of the broker's.
        timestamp: Some(TimestampMs(0)),
        ..ProducerRecord::new(topic.name.as_str(), Bytes::from_static(b"new"))
    };
    let result = match producer.send(record.partition(partition as i32)).await {
        Ok(delivery) => delivery.await.map_err(|failed| failed.error),
        Err(error) => Err(error),
    };
    result.inspect_err(|error| client.judge(error)).is_ok()
}

/// Returns whether the topic is certainly deleted.
async fn delete(client: &Client, admin: &mut client::Admin<SimEnv>, topic: &Topic) -> bool {
    client.history.lock().admin.deleting(&topic.name);
    let named = TopicRef::Name(Str::from(topic.name.as_str()));
    match admin.delete_topics(&[named]).await {
        Ok(answers) => {
            for (_, answer) in answers {
                match answer {
                    Ok(()) => {
                        client.history.exercised("topic-deleted");
                        client.history.lock().admin.deleted(&topic.name);
                        return true;
                    }
                    Err(error) => client.judge(&error),
                }
            }
        }
        Err(error) => client.judge(&error),
    }
    false
}

async fn grow(
    client: &Client,
    admin: &mut client::Admin<SimEnv>,
    dice: &mut ChaCha8Rng,
    mine: &mut [Topic],
) {
    if mine.is_empty() {
        // The coordinator of a group depends on the number of partitions of this topic, so the
        // number must not change.
        client.history.exercised("offsets-topic-grown");
        let offsets = Str::from(OFFSETS_TOPIC);
        if let Err(error) = admin.create_partitions(&offsets, 9, &[], false).await {
            client.judge(&error);
        }
        return;
    }
    let index = dice.index(mine.len());
    let topic = &mut mine[index];
    let to = topic.partitions + 1;
    client.history.lock().admin.growing(&topic.name, to);
    let name = Str::from(topic.name.as_str());
    // Even without an answer, the next try uses a higher number.
    match admin.create_partitions(&name, to as i32, &[], false).await {
        Ok(()) => {
            client.history.exercised("partitions-added");
            client.history.lock().admin.grown(&topic.name, to);
        }
        Err(error) => client.judge(&error),
    }
    topic.partitions = to;
}

async fn set(
    client: &Client,
    admin: &mut client::Admin<SimEnv>,
    dice: &mut ChaCha8Rng,
    mine: &[Topic],
) {
    if mine.is_empty() {
        return;
    }
    let topic = &mine[dice.index(mine.len())];
    let value = (100_000 + dice.below(1_000_000)).to_string();
    client
        .history
        .lock()
        .admin
        .setting(&topic.name, SETTING, &value, DEFAULT);
    let resource = Resource::topic(topic.name.as_str());
    let change = (SETTING.to_owned(), ConfigChange::Set(value.clone()));
    let answers = admin
        .alter_configs(&[(resource, vec![change])], false)
        .await;
    match answers.and_then(|all| all.into_iter().try_for_each(|(_, answer)| answer)) {
        Ok(()) => {
            client.history.exercised("setting-changed");
            client
                .history
                .lock()
                .admin
                .set(&topic.name, SETTING, &value);
        }
        Err(error) => {
            client.judge(&error);
            if error.outcome() == Outcome::NotDone {
                client.history.lock().admin.not_set(&topic.name);
            }
        }
    }
}

async fn delete_records(client: &Client, admin: &mut client::Admin<SimEnv>, dice: &mut ChaCha8Rng) {
    let topics = client.history.topics();
    if topics.is_empty() {
        return;
    }
    let topic = &topics[dice.index(topics.len())];
    let partition = dice.below(topic.partitions as u64) as i32;
    let at = partition_of(topic.id, partition);
    let Some(last) = client.history.lock().reads.last_read(&at) else {
        return;
    };
    let before = dice.below(last as u64 + 2) as i64;
    delete_before(client, admin, topic, partition, before).await;
}

pub(super) async fn delete_before(
    client: &Client,
    admin: &mut client::Admin<SimEnv>,
    topic: &crate::history::TopicFacts,
    partition: i32,
    before: i64,
) {
    let at = partition_of(topic.id, partition);
    client.history.deleting_records(at, before);
    let place = Place::new(topic.name.as_str(), partition);
    let asked = BTreeMap::from([(place, Some(Offset(before)))]);
    let electable = client.history.lock().electable(at);
    for (place, answer) in admin.delete_records(asked).await {
        match answer {
            Ok(low) => {
                client.history.exercised("records-deleted");
                let mut inner = client.history.lock();
                inner.deletion_confirmed(at, before, &electable);
                inner.judge.check("X11", low.0 >= before, || {
                    let _about = about::partition((topic.name.as_str(), partition));
                    format!(
                        "{place} starts at {low:?} after everything before {before} was deleted"
                    )
                });
            }
            Err(error) => {
                client.judge(&error);
                if error.outcome() == Outcome::NotDone {
                    client.history.exercised("delete-records-refused");
                }
            }
        }
    }
}
