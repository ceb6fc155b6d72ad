//! The end of a run: reads all topics back, and retries until there is an answer.

use std::collections::BTreeMap;

use client::admin::Resource;
use client::{Admin, Cluster, Lane, TopicPartition as Place};
use env::{Clock, Env};
use protocol::Str;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use records::Batches;
use types::ErrorCode;
use world::SimEnv;

use super::{Client, consume, group, health, hostile};
use crate::history::{Audit, METADATA, TopicFacts, partition_of, stamps_of};
use crate::oracles::admin::Found;
use crate::oracles::producer::Sequenced;
use crate::oracles::replay;
use crate::oracles::retained::Kept;

/// Reads everything and checks it.
pub async fn run(client: Client) {
    let scenario = &client.scenario;
    if scenario.cluster.nodes.len() > 1 {
        health::until_replicated(&client).await;
    }
    let mut cluster = Cluster::new(&client.env, client.options());
    for topic in client.history.topics() {
        for partition in 0..topic.partitions {
            let at = partition_of(topic.id, partition);
            let read = read_back(&client, &mut cluster, &topic, partition);
            let Some(audit) = client.unless_damaged(at, read).await.flatten() else {
                // Damaged, and the broker has reported it.
                client.history.exercised("partition-reported");
                continue;
            };
            client.history.audited(at, &audit);
            if audit.log_start < i64::MAX {
                client.history.lock().check_start(at, audit.log_start);
            }
            check_lookups(&client, &mut cluster, &topic, partition, &audit).await;
            client.history.exercised("partition-audited");
        }
    }
    super::clerk::audit(&client, &mut cluster).await;
    'groups: for group in scenario.groups.iter().filter(|it| it.members > 0) {
        let Some(topic) = client.history.topic(&scenario.topics[group.topic].name) else {
            continue;
        };
        for partition in 0..topic.partitions {
            let mut tries = 0;
            while !group::look_at_commit(&client, &mut cluster, &group.id, &topic, partition).await
            {
                tries += 1;
                if tries > 3 && client.history.lock().harmed_groups().any {
                    client.history.exercised("commit-unreadable");
                    // Its other offsets are in the same log, and each would take as long to fail.
                    continue 'groups;
                }
                client.sleep_ms(100).await;
            }
        }
    }
    if !client.history.lock().harmed_metadata().any {
        look_at_topics(
            &client,
            scenario.cluster.number("offsets.topic.num.partitions"),
        )
        .await;
        look_for_the_deleted(&client, &mut cluster).await;
    }
    super::pipeline::run(&client, super::pipeline::Role::Auditor).await;
    super::queue::run(&client, super::queue::Role::Auditor).await;
    for spec in &scenario.tables {
        super::table::audit(&client, spec).await;
    }
    // Nobody frees space any more.
    if !crate::cluster::has_full_disk(scenario) {
        health::write_everywhere(&client).await;
    }
    if scenario.tenants.is_none() {
        hostile::one_answer_each(&client).await;
    }
    client.history.finish(&client.name);
}

/// Reads a partition from its start to its end.
async fn read_back(
    client: &Client,
    cluster: &mut Cluster<SimEnv>,
    topic: &TopicFacts,
    partition: i32,
) -> Option<Audit> {
    let mut audit = Audit {
        log_start: i64::MAX,
        ..Audit::default()
    };
    let at = partition_of(topic.id, partition);
    let (mut from, mut sizes) = (0, Vec::new());
    loop {
        let deleted = client.history.lock().deleted_for_sure(at);
        let answer = fetch(client, cluster, topic, partition, from).await;
        let is_behind = |high_watermark| high_watermark < client.history.end_to_audit(at);
        if !answer
            .as_ref()
            .is_ok_and(|it| it.error_code == 0 && !is_behind(it.high_watermark))
        {
            cluster
                .metadata_mut()
                .forget_leader(&Place::new(topic.name.as_str(), partition));
        }
        let is_repaired = client.history.lock().redundancy.covers_damage;
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) => {
                client.judge(&error);
                client.sleep_ms(150).await;
                continue;
            }
        };
        match ErrorCode(answer.error_code) {
            ErrorCode::NONE => {}
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                let ends = consume::look_at_ends(client, cluster, topic, partition).await;
                let start = ends.map_or(from, |(earliest, _)| earliest);
                if start > from {
                    // Retention has deleted records meanwhile. Start again.
                    audit.batches.clear();
                    audit.times.clear();
                }
                from = start;
                client.sleep_ms(20).await;
                continue;
            }
            // Damaged records. Continue after them.
            ErrorCode::CORRUPT_MESSAGE if !is_repaired => {
                let Some((earliest, latest)) =
                    consume::look_at_ends(client, cluster, topic, partition).await
                else {
                    client.sleep_ms(150).await;
                    continue;
                };
                let told = client.history.end_of_broken_range(at, from);
                let next = told.unwrap_or(from + 1).max(from + 1);
                audit.reported.push((from, next));
                client.history.exercised("hole-reported");
                from = next;
                audit.log_start = audit.log_start.min(earliest);
                if from >= latest {
                    return Some(audit);
                }
                continue;
            }
            error => {
                client.history.met(
                    &client.name,
                    &format!("{}-{partition}: {error}", topic.name),
                );
                client.sleep_ms(150).await;
                continue;
            }
        }
        audit.log_start = audit.log_start.min(answer.log_start_offset).max(0);
        (client.history.lock()).check_deleted(at, from.min(answer.log_start_offset), deleted);
        let high_watermark = answer.high_watermark;
        let bytes = answer
            .records
            .map(protocol::Records::into_bytes)
            .unwrap_or_default();
        let before = from;
        for batch in Batches::new(bytes) {
            let sound = batch.as_ref().is_ok_and(|batch| batch.verify_crc().is_ok());
            let stamps = match &batch {
                Ok(batch) if sound => stamps_of(batch),
                Ok(_) => Err(format!("a batch with a wrong checksum after offset {from}")),
                Err(error) => Err(error.to_string()),
            };
            let (Ok(batch), Ok(stamps)) = (batch, stamps.clone()) else {
                client
                    .history
                    .violated("L11", stamps.err().unwrap_or_default());
                return None;
            };
            let header = batch.header();
            let records = batch.records(16 << 20).into_iter().flatten().flatten();
            let times: Vec<_> = records.map(|it| (it.offset.0, it.timestamp.0)).collect();
            let claimed = header.max_timestamp.0;
            replay::judge_header(at, claimed, &times, &mut client.history.lock().judge);
            audit.times.extend(times);
            sizes.push((header.base_offset.0, batch.bytes().len() as u64));
            audit.records.extend(stamps);
            audit.batches.push(Sequenced {
                base_offset: header.base_offset.0,
                producer_id: header.producer_id.0,
                epoch: header.producer_epoch.0,
                base_sequence: header.base_sequence.0,
                count: header.last_offset_delta + 1,
                leader_epoch: header.leader_epoch.0,
            });
            from = header.base_offset.0 + i64::from(header.last_offset_delta) + 1;
        }
        if from >= high_watermark && !is_behind(from) {
            // The start may have advanced since the first answer.
            audit.log_start = audit.log_start.max(answer.log_start_offset);
            let kept = sizes.iter().filter(|(base, _)| *base >= audit.log_start);
            let (bytes, end) = (kept.map(|(_, bytes)| bytes).sum(), from);
            (client.history.lock()).check_retained(at, audit.log_start, Some(Kept { bytes, end }));
            return Some(audit);
        }
        if from == before {
            client.sleep_ms(150).await;
        }
    }
}

/// The first offset at or after a time. The faults are over, so it must come.
async fn search(
    client: &Client,
    cluster: &mut Cluster<SimEnv>,
    place: &Place,
    time: i64,
) -> Option<i64> {
    loop {
        let spec = client::OffsetSpec::Timestamp(types::TimestampMs(time));
        let (places, deadline) = (BTreeMap::from([(place.clone(), spec)]), cluster.deadline());
        let answer = cluster.list_offsets(places, client::Isolation::ReadUncommitted, deadline);
        if let Some(Ok(found)) = answer.await.remove(place) {
            return found.offset.map(|offset| offset.0);
        }
        client.sleep_ms(150).await;
    }
}

/// The batches before this offset are so old that their producers may have expired.
fn expired_end(client: &Client, at: types::TopicPartition, audit: &Audit) -> i64 {
    let inner = client.history.lock();
    if inner.ledger.has_expired_producers(&at) {
        return inner.expired_ends[&at];
    }
    // A scenario with a longer expiration must have exact clocks.
    let Some(ms) = client.scenario.cluster.number("producer.id.expiration.ms") else {
        return 0;
    };
    let until = client.env.clock().wall().0 - ms as i64;
    let last = audit.times.iter().rfind(|(_, time)| *time <= until);
    last.map_or(0, |(offset, _)| offset + 1)
}

/// Checks answers about a log against the log, if all of it was read and nothing is appended any
/// more.
async fn check_lookups(
    client: &Client,
    cluster: &mut Cluster<SimEnv>,
    topic: &TopicFacts,
    partition: i32,
    audit: &Audit,
) {
    let at = partition_of(topic.id, partition);
    let is_whole = audit.reported.is_empty() && !client.history.lock().harmed(at).any;
    let Some(last) = audit.batches.last().filter(|_| is_whole) else {
        return;
    };
    let end = last.base_offset + i64::from(last.count);
    let place = Place::new(topic.name.as_str(), partition);
    let epochs = epoch_ends(client, cluster, topic, partition, audit).await;
    let mut admin = Admin::new(&client.env, client.options());
    let producers = admin.describe_producers([place.clone()]).await;
    let expired_end = expired_end(client, at, audit);
    let mut times = Vec::new();
    for part in 0..4 {
        let Some((_, time)) = audit.times.get(audit.times.len() * part / 4) else {
            continue;
        };
        // A record without a timestamp has -1, for which nobody can search.
        let asked = (time + part as i64 % 2).max(0);
        let found = search(client, cluster, &place, asked);
        if let Some(offset) = client.unless_damaged(at, found).await {
            times.push((asked, offset));
        }
    }
    let ends = consume::look_at_ends(client, cluster, topic, partition).await;
    // A batch of a stopped producer may not be durable yet, but the broker already knows the
    // producer.
    if ends != Some((audit.log_start, end)) || !client.history.ends_at(at, end) {
        client.history.exercised("audit-overtaken");
        return;
    }
    let mut inner = client.history.lock();
    // The batch that stands for skipped records has only the last of their epochs, and none of their producers.
    let has_gaps = !inner.given_up(at).is_empty();
    let judge = &mut inner.judge;
    // The start can have moved during the read, and a log forgets the epochs before it.
    let is_deleted = |it: &Sequenced| it.base_offset + i64::from(it.count) <= audit.log_start;
    let batches = &audit.batches[audit.batches.partition_point(is_deleted)..];
    for (asked, answer) in epochs.into_iter().filter(|_| !has_gaps) {
        replay::judge_epoch_end(at, batches, asked, answer, judge);
    }
    for told in producers.into_values().flatten().filter(|_| !has_gaps) {
        let told = told
            .into_iter()
            .map(|p| (p.producer_id, (p.producer_epoch, p.last_sequence)))
            .collect();
        replay::judge_producers(at, &audit.batches, &told, expired_end, judge);
    }
    let mut kept = audit.times.clone();
    kept.retain(|(offset, _)| *offset >= audit.log_start);
    for (asked, found) in times {
        replay::judge_time(at, &kept, asked, found, judge);
    }
}

/// The ends of the leader epochs, as the broker returns them.
async fn epoch_ends(
    client: &Client,
    cluster: &mut Cluster<SimEnv>,
    topic: &TopicFacts,
    partition: i32,
    audit: &Audit,
) -> Vec<(i32, (i32, i64))> {
    let mut epochs: Vec<i32> = (audit.batches.iter())
        .flat_map(|batch| [batch.leader_epoch, batch.leader_epoch + 1])
        .collect();
    epochs.dedup();
    epochs.truncate(12);
    let mut answers = Vec::new();
    let at = partition_of(topic.id, partition);
    let Some((leader, leader_epoch)) = client.history.leader_and_epoch(at) else {
        return answers;
    };
    for asked in epochs {
        let deadline = cluster.deadline();
        let answer = cluster
            .call_node(
                leader.0,
                client::Repeat::Always,
                deadline,
                |_| OffsetForLeaderEpochRequest {
                    topics: vec![OffsetForLeaderTopic {
                        topic: Str::from(topic.name.as_str()),
                        partitions: vec![OffsetForLeaderPartition {
                            partition,
                            current_leader_epoch: [-1, leader_epoch][asked as usize % 2],
                            leader_epoch: asked,
                        }],
                    }],
                    // That of a tool, or of a consumer.
                    replica_id: [-2, -1][asked as usize % 2],
                },
                |_| Ok(()),
            )
            .await;
        match answer {
            Ok(answer) => {
                let found = answer.topics.iter().flat_map(|topic| &topic.partitions);
                let found = found.filter(|found| found.error_code == 0);
                answers.extend(found.map(|found| (asked, (found.leader_epoch, found.end_offset))));
            }
            Err(error) => client.judge(&error),
        }
    }
    let mut inner = client.history.lock();
    // A controller that has lost metadata uses its epochs again.
    if !inner.harmed_metadata().any && !inner.ledger.has_lost(&METADATA) {
        replay::judge_known_epochs(at, leader_epoch, &answers, &mut inner.judge);
    }
    answers
}

/// Fetching from deleted topics by their ids must fail, even if new topics have the same names.
async fn look_for_the_deleted(client: &Client, cluster: &mut Cluster<SimEnv>) {
    let ids = client.history.lock().admin.deleted_ids();
    for id in ids {
        let gone = TopicFacts {
            name: String::new(),
            id,
            partitions: 1,
            synced: false,
            retention: false,
        };
        let deadline = cluster.deadline();
        let Ok(connection) = cluster
            .node(
                Lane::Main,
                client.some_broker(&mut client.dice()).0,
                deadline,
            )
            .await
        else {
            continue;
        };
        let until = (client.env.clock().mono()).after(cluster.options().request_timeout);
        let answer = connection.call(|_| ask_for(&gone, 0, 0), until).await;
        let Ok(answer) = answer else {
            continue;
        };
        let found = answer.responses.iter().flat_map(|topic| &topic.partitions);
        let served = found.filter(|found| found.error_code == 0).count();
        client.history.judge("W9", served == 0, || {
            format!("a topic that was deleted, {id}, is read")
        });
    }
}

fn ask_for(topic: &TopicFacts, partition: i32, from: i64) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 0,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: Str::from(topic.name.as_str()),
            topic_id: topic.id,
            partitions: vec![FetchPartition {
                partition,
                current_leader_epoch: -1,
                fetch_offset: from,
                last_fetched_epoch: -1,
                log_start_offset: -1,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
        }],
        ..FetchRequest::default()
    }
}

pub(super) async fn fetch(
    client: &Client,
    cluster: &mut Cluster<SimEnv>,
    topic: &TopicFacts,
    partition: i32,
    from: i64,
) -> client::Result<protocol::fetch_response::PartitionData> {
    let deadline = cluster.deadline();
    let place = Place::new(topic.name.as_str(), partition);
    let (leader, _) = cluster.leader(&place, deadline).await?;
    let connection = cluster.node(Lane::Main, leader, deadline).await?;
    let build = |_| ask_for(topic, partition, from);
    let until = client
        .env
        .clock()
        .mono()
        .after(cluster.options().request_timeout);
    let answer = connection.call(build, until).await?;
    let error = ErrorCode(answer.error_code);
    if !error.is_none() {
        return Err(client::Error::server(error));
    }
    let mut partitions = answer
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions);
    partitions.next().ok_or_else(|| client::Error::Protocol {
        peer: "broker".to_owned(),
        detail: "an answer to Fetch without its partition".to_owned(),
    })
}

/// Checks the topics of the admin clients.
async fn look_at_topics(client: &Client, offsets_partitions: Option<usize>) {
    let mut admin = Admin::new(&client.env, client.options());
    let topics = loop {
        match admin.list_topics().await {
            Ok(topics) => break topics,
            Err(error) => client.judge(&error),
        }
        client.sleep_ms(150).await;
    };
    let named = client.history.lock().admin.may_be_there();
    let mut found = BTreeMap::new();
    for topic in topics {
        let name = topic.name.to_string();
        if let Some(expected) = offsets_partitions.filter(|_| name == super::admin::OFFSETS_TOPIC) {
            let there = topic.partitions.len();
            client.history.judge("G10", there == expected, || {
                format!("{name} was made with {expected} partitions and has {there}")
            });
        }
        let mut settings = BTreeMap::new();
        if named.contains(&name) {
            let resource = Resource::topic(name.as_str());
            let keys = [Str::from(super::admin::SETTING)];
            let described = loop {
                match admin
                    .describe_configs(std::slice::from_ref(&resource), Some(&keys), false, false)
                    .await
                {
                    Ok(described) => break described,
                    Err(error) => client.judge(&error),
                }
                client.sleep_ms(150).await;
            };
            for (_, entries) in described {
                for entry in entries.unwrap_or_default() {
                    settings.extend(
                        entry
                            .value
                            .map(|value| (entry.name.to_string(), value.to_string())),
                    );
                }
            }
        }
        let facts = Found {
            id: topic.id,
            partitions: topic.partitions.len(),
            settings,
        };
        found.insert(name, facts);
    }
    let mut inner = client.history.lock();
    let inner = &mut *inner;
    inner.admin.finish(&found, &mut inner.judge);
}
