//! Reads a compacted topic batch by batch, as a follower does. A consumer hides empty batches.

use client::admin::{ConfigChange, NewTopic, Resource};
use client::{Admin, Cluster, Error, Producer, ProducerOptions, ProducerRecord, TopicPartition};
use records::{Batch, Batches};
use types::ErrorCode;

use super::Client;
use super::audit::fetch;
use crate::history::TopicFacts;
use crate::oracles::about;

/// One empty answer is normal, because a pass can replace a segment during a read.
const EMPTY_ANSWERS_MAX: u32 = 30;

/// Reads partition 0 from its start, until an answer reaches its own high watermark.
pub(super) async fn read_batches(client: &Client, name: &str) -> client::Result<Vec<Batch>> {
    let mut cluster = Cluster::new(&client.env, client.options());
    let deadline = cluster.deadline();
    cluster
        .leader(&TopicPartition::new(name, 0), deadline)
        .await?;
    let id = cluster.metadata().topic(name).expect("it has a leader").id;
    let topic = TopicFacts {
        name: name.to_owned(),
        id,
        partitions: 1,
        synced: true,
        retention: false,
    };
    let at = crate::history::partition_of(id, 0);
    let start = client.history.lock().log_start(at);
    let (mut batches, mut position, mut empty_answers) = (Vec::new(), start, 0);
    while empty_answers < EMPTY_ANSWERS_MAX {
        let answer = fetch(client, &mut cluster, &topic, 0, position).await?;
        if answer.error_code != 0 {
            return Err(Error::server(ErrorCode(answer.error_code)));
        }
        match client.history.lock().may_await_bucket(at, position) {
            true => empty_answers = 1,
            false => empty_answers += 1,
        }
        let bytes = answer.records.unwrap_or_default().into_bytes();
        for batch in Batches::new(bytes).map_while(Result::ok) {
            (position, empty_answers) = (batch.header().next_offset().0, 0);
            batches.push(batch);
        }
        if position >= answer.high_watermark {
            break;
        }
        client.sleep_ms(u64::from(empty_answers)).await;
    }
    client
        .history
        .judge("X2", empty_answers < EMPTY_ANSWERS_MAX, || {
            let _about = about::partition((name, 0));
            format!("no reader of {name} gets from offset {position} to the high watermark")
        });
    Ok(batches)
}

/// Makes a topic of which compaction leaves no record: they have no keys and no producer id, and
/// were written before the topic was compacted. Returns `None` if a fault prevents that.
pub(super) async fn make_keyless_topic(client: &Client, name: String) -> Option<String> {
    let mut admin = Admin::new(&client.env, client.options());
    let topic = [NewTopic::new(name.as_str())
        .partitions(1)
        .config("max.compaction.lag.ms", "200")];
    admin
        .create_topics(&topic, false)
        .await
        .ok()?
        .into_iter()
        .next()?
        .1
        .ok()?;
    let options = ProducerOptions {
        idempotent: false,
        allow_auto_create: false,
        delivery_timeout: client.options().timeout,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(&client.env, client.options(), options).expect("valid options");
    for value in ["first", "last"] {
        let record = ProducerRecord::new(name.as_str(), value);
        producer.send(record).await.ok()?.await.ok()?;
    }
    let change = (
        "cleanup.policy".to_owned(),
        ConfigChange::Set("compact".to_owned()),
    );
    let changes = [(Resource::topic(name.as_str()), vec![change])];
    admin.alter_configs(&changes, false).await.ok()?;
    Some(name)
}
