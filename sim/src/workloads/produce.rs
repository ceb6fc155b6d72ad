//! Producers. Each record contains its writer and a number, so it can be checked wherever it is
//! found.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use client::{Acks, Cluster, Outcome, ProducerOptions, ProducerRecord, TopicPartition as Place};
use env::entropy::ChaCha8Rng;
use env::{Clock, Entropy, Env};
use futures_util::FutureExt;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{InitProducerIdRequest, Str};
use records::{BatchBuilder, Codec};
use serde::{Deserialize, Serialize};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, TimestampMs, knob};
use world::seed::Draw;

use super::start::Clients;
use super::{Client, Workload, wrong_headers};
use crate::damage::Hidden;
use crate::history::{Needs, TopicFacts, partition_of};
use crate::oracles::about;
use crate::oracles::producer::{LATE_START, after, may_refuse};
use crate::payload::{self, Stamp};
use crate::scenario::Scenario;
use crate::shrink::Search;
use crate::swarm::Size;

/// How records are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Sending {
    /// Our producer, idempotent, with `acks=all`.
    Idempotent,
    /// Our producer, not idempotent, with `acks=all`.
    All,
    /// Our producer, with `acks=1`.
    Leader,
    /// Our producer, with `acks=0`.
    None,
    /// A producer that sometimes sends acknowledged batches again.
    Insistent,
    /// A producer that sends each record once, in any version, and believes every refusal.
    Once,
    /// Our producer, idempotent. It is replaced by a new one after each burst of records.
    Fleeting,
}

/// A producer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Producer {
    /// The index in [`Scenario::topics`].
    pub topic: usize,
    /// How it sends records.
    pub sending: Sending,
    /// The number of the codec: none, gzip, snappy, lz4, zstd.
    pub codec: i8,
    /// Whether records have keys.
    pub keyed: bool,
    /// The number of records.
    pub records: u32,
    /// The size of the largest value.
    pub value_bytes_max: u64,
    /// The longest pause between records, in ms.
    pub pause_ms_max: u64,
    /// How long a batch waits for more records, in ms.
    pub linger_ms: u64,
    /// The number of requests at the same time.
    pub in_flight: usize,
}

pub(super) const WORKLOAD: Workload = Workload {
    draw,
    start,
    remove: |search| search.thin(|it| &mut it.producers),
    reduce,
    topics: |it| it.producers.iter_mut().map(|it| &mut it.topic).collect(),
};

fn draw(rng: &mut ChaCha8Rng, scenario: &mut Scenario, size: Size) {
    let topics = scenario.topics.len();
    scenario.producers = (0..1 + rng.index(size.pick(2, 4)))
        .map(|_| producer(rng, topics, size))
        .collect();
}

fn producer(rng: &mut ChaCha8Rng, topics: usize, size: Size) -> Producer {
    let sending = match rng.below(14) {
        0..3 => Sending::Idempotent,
        3..6 => Sending::Insistent,
        6..8 => Sending::Fleeting,
        8..10 => Sending::Once,
        10 => Sending::All,
        11 | 12 => Sending::Leader,
        _ => Sending::None,
    };
    Producer {
        topic: rng.index(topics),
        sending,
        codec: if rng.coin() { 0 } else { rng.below(5) as i8 },
        keyed: rng.coin(),
        records: rng.magnitude(20, size.pick(50, 200)) as u32,
        value_bytes_max: rng.magnitude(16, 3_000),
        pause_ms_max: rng.magnitude(10, 300),
        linger_ms: rng.below(20),
        in_flight: 1 + rng.index(5),
    }
}

fn start(clients: &mut Clients<'_>, scenario: &Scenario) {
    for (number, spec) in scenario.producers.iter().enumerate() {
        let (spec, topic) = (spec.clone(), scenario.topics[spec.topic].name.clone());
        let needs = Needs::Topic(topic.clone());
        clients.add(format!("producer-{number}"), needs, move |client, _| {
            run(client, spec.clone(), topic.clone())
        });
    }
}

fn reduce(search: &mut Search<'_>) {
    for index in 0..search.scenario().producers.len() {
        search.repeat(|it| it.producers[index].records = it.producers[index].records.div_ceil(2));
    }
}

/// The number of records of a fleeting producer.
const BURST: u32 = 5;

/// Writes until all records are written or the run ends.
pub async fn run(client: Client, spec: Producer, topic: String) {
    let topic = client.topic(&topic).await;
    let mut dice = client.dice();
    match spec.sending {
        Sending::Insistent => insist(&client, &spec, &topic, dice).await,
        Sending::Once => send_once(&client, &spec, &topic, dice).await,
        Sending::Fleeting => {
            let burst = Producer {
                records: BURST,
                pause_ms_max: spec.linger_ms,
                linger_ms: 0,
                in_flight: 5,
                ..spec
            };
            for _ in (0..spec.records / BURST).take_while(|_| !client.history.is_draining()) {
                produce(&client, &burst, &topic, &mut dice).await;
                client
                    .pause(&mut dice, spec.pause_ms_max * u64::from(BURST))
                    .await;
            }
        }
        _ => produce(&client, &spec, &topic, &mut dice).await,
    }
    client.history.finish(&client.name);
}

fn codec(spec: &Producer) -> Codec {
    [
        Codec::None,
        Codec::Gzip,
        Codec::Snappy,
        Codec::Lz4,
        Codec::Zstd,
    ][usize::try_from(spec.codec).unwrap_or(0) % 5]
}

/// Uses the producer of the client library.
async fn produce(client: &Client, spec: &Producer, topic: &TopicFacts, dice: &mut ChaCha8Rng) {
    let acks = match spec.sending {
        Sending::Leader => Acks::Leader,
        Sending::None => Acks::None,
        _ => Acks::All,
    };
    let idempotent = matches!(spec.sending, Sending::Idempotent | Sending::Fleeting);
    let batch_bytes = knob!("clients' bytes in a batch": 4_096, 1_000..=65_536);
    let options = ProducerOptions {
        acks,
        idempotent,
        codec: codec(spec),
        linger: Duration::from_millis(spec.linger_ms),
        batch_bytes: (client.scenario.cluster.segment_bytes_max as usize / 2).min(batch_bytes),
        in_flight_max: spec.in_flight.clamp(1, 5),
        delivery_timeout: Duration::from_millis(client.patience_ms),
        allow_auto_create: false,
        ..ProducerOptions::default()
    };
    let producer =
        client::Producer::new(&client.env, client.options(), options).expect("valid options");
    let writer = client
        .history
        .lock()
        .ledger
        .new_writer(topic.id, idempotent);
    let mut waiting = VecDeque::new();
    let at_once = knob!("clients' records between two pauses": 1_u32, 2..=100);
    let mut left = spec.records.saturating_mul(at_once);
    while left > 0 && !client.history.is_draining() {
        left -= 1;
        let stamp = client.history.lock().ledger.attempt(writer);
        let len = dice.magnitude(1, spec.value_bytes_max) as usize;
        let mut record = ProducerRecord::new(topic.name.as_str(), payload::encode(stamp, len));
        if spec.keyed {
            record = record.key(Bytes::from(format!("key-{}", dice.below(7))));
        } else if dice.coin() {
            record = record.partition(dice.below(topic.partitions as u64) as i32);
        }
        match producer.send(record).await {
            Ok(delivery) => waiting.push_back((stamp, delivery)),
            Err(error) => {
                client.judge(&error);
                client.history.lock().ledger.refused(stamp);
            }
        }
        while let Some((stamp, delivery)) = waiting.front_mut() {
            let Some(result) = delivery.now_or_never() else {
                break;
            };
            settle(client, topic, *stamp, result, acks);
            waiting.pop_front();
        }
        if left.is_multiple_of(at_once) {
            client.pause(dice, spec.pause_ms_max).await;
        }
    }
    for (stamp, delivery) in waiting {
        let result = delivery.await;
        settle(client, topic, stamp, result, acks);
    }
    if let Err(error) = producer
        .close(Duration::from_millis(client.patience_ms))
        .await
    {
        client.judge(&error);
    }
}

/// The result of a record is known.
fn settle(
    client: &Client,
    topic: &TopicFacts,
    stamp: Stamp,
    result: Result<client::Delivered, client::DeliveryError>,
    acks: Acks,
) {
    match result {
        Ok(delivered) => {
            client.history.exercised("record-delivered");
            if acks != Acks::None {
                // The broker remembers the last five batches of a producer, so it must know the
                // offset of each batch that can be sent again.
                let at = partition_of(topic.id, delivered.partition);
                let mut inner = client.history.lock();
                let hides = inner.harmed(at).hides > Hidden::Nothing;
                (inner.judge).check("W3", delivered.offset.is_some() || hides, || {
                    format!("{stamp} is said to be in the log, and nobody knows where")
                });
            }
            if let Some(offset) = delivered.offset {
                let at = partition_of(topic.id, delivered.partition);
                client.history.acked(at, offset.0, stamp, acks == Acks::All);
            }
        }
        Err(failed) => {
            client.judge(&failed.error);
            if let Some(code) = failed.error.code() {
                // The client library itself refuses batches that follow a failed one, with the
                // error of a broker that has lost the producer's state.
                client.history.judge("W3", may_refuse(code, true), || {
                    format!("{stamp}, of a good batch, was refused: {}", code.name())
                });
            }
            client.history.exercised("record-failed");
            if failed.outcome == Outcome::NotDone {
                client.history.lock().ledger.refused(stamp);
            }
        }
    }
}

/// Sends each batch once, without a producer id. So an error that means "not written" must be true.
async fn send_once(client: &Client, spec: &Producer, topic: &TopicFacts, mut dice: ChaCha8Rng) {
    let (history, mut cluster) = (&client.history, Cluster::new(&client.env, client.options()));
    let writer = history.lock().ledger.new_writer(topic.id, false);
    for _ in (0..spec.records).take_while(|_| !history.is_draining()) {
        let place = Place::new(
            topic.name.as_str(),
            dice.below(topic.partitions as u64) as i32,
        );
        let stamps: Vec<_> = (0..1 + dice.below(4))
            .map(|_| history.lock().ledger.attempt(writer))
            .collect();
        let mut batch = BatchBuilder::new(Codec::None);
        for stamp in &stamps {
            let value = payload::encode(*stamp, dice.magnitude(1, spec.value_bytes_max) as usize);
            batch.append(
                TimestampMs(client.env.clock().wall().0),
                None,
                Some(&value),
                &[],
            );
        }
        // Version 3 has to report an error of the disk as NOT_LEADER_OR_FOLLOWER.
        let version = 4 + dice.below(10) as i16;
        match send_to_leader(client, &mut cluster, topic, &place, &batch.build(), version).await {
            Ok((ErrorCode::NONE, first)) => {
                for (offset, stamp) in (first..).zip(stamps) {
                    history.acked(partition_of(topic.id, place.partition), offset, stamp, true);
                }
            }
            failed => {
                if let Ok((ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::NOT_ENOUGH_REPLICAS, _)) =
                    failed
                {
                    for stamp in stamps {
                        history.lock().ledger.refused(stamp);
                    }
                }
                cluster.metadata_mut().forget_leader(&place);
            }
        }
        client.pause(&mut dice, spec.pause_ms_max).await;
    }
}

/// A batch of the insistent producer.
struct Sent {
    bytes: Bytes,
    stamps: Vec<Stamp>,
    offset: Option<i64>,
    /// An earlier try with the same sequence number was refused.
    refused: bool,
}

/// Sends requests without the client library, to one partition. Sends each batch until it is
/// acknowledged, and sometimes sends one of the last five again.
async fn insist(client: &Client, spec: &Producer, topic: &TopicFacts, mut dice: ChaCha8Rng) {
    let mut cluster = Cluster::new(&client.env, client.options());
    let partition = dice.below(topic.partitions as u64) as i32;
    let place = Place::new(topic.name.as_str(), partition);
    let Some((id, epoch)) = identity(client, &mut cluster).await else {
        return;
    };
    let writer = client.history.lock().ledger.new_writer(topic.id, true);
    // Some start shortly before the sequence numbers wrap around, and some also send broken
    // batches.
    let mut sequence = if id % 3 == 1 { LATE_START } else { 0 };
    let mut sent_so_far = 0;
    let mut header_dice = client.env.entropy().stream("wrong headers", 0);
    let mut recent: VecDeque<Sent> = VecDeque::new();
    let mut left = spec.records;
    while left > 0 && !client.history.is_draining() {
        let count = (1 + dice.below(4)).min(u64::from(left)) as u32;
        left -= count;
        let empty = BatchBuilder::new(codec(spec)).producer(
            ProducerId(id),
            ProducerEpoch(epoch),
            Sequence(sequence),
        );
        let (mut stamps, mut values) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let stamp = client.history.lock().ledger.attempt(writer);
            let len = dice.magnitude(1, spec.value_bytes_max) as usize;
            values.push(payload::encode(stamp, len));
            stamps.push(stamp);
        }
        let now = TimestampMs(client.env.clock().wall().0);
        let bytes = match id % 2 {
            0 => wrong_headers::without_maximum(&empty, &values, now),
            _ => wrong_headers::draw(&mut header_dice, &empty, &values, now),
        };
        sent_so_far += 1;
        let breaks = id % 2 == 1 && sent_so_far % 4 == 0;
        if breaks {
            let sequence = Sequence(sequence);
            send_broken(
                client,
                &mut cluster,
                topic,
                &place,
                (id, epoch, sequence),
                writer,
            )
            .await;
        }
        sequence = after(sequence, count as i32);
        recent.push_back(Sent {
            bytes,
            stamps,
            offset: None,
            refused: breaks,
        });
        if recent.len() > 5 {
            recent.pop_front();
        }
        if !until_acknowledged(client, &mut cluster, topic, &place, &mut recent, &mut dice).await {
            return;
        }
        client.pause(&mut dice, spec.pause_ms_max).await;
    }
}

/// Gets a new producer id.
async fn identity(client: &Client, cluster: &mut Cluster<world::SimEnv>) -> Option<(i64, i16)> {
    loop {
        let deadline = cluster.deadline();
        let answer = cluster
            .call_any(
                client::Repeat::Always,
                deadline,
                |_| InitProducerIdRequest {
                    transactional_id: None,
                    // Java sends its default, and librdkafka none.
                    transaction_timeout_ms: [60_000, -1][client.scenario.seed as usize % 2],
                    producer_id: -1,
                    producer_epoch: -1,
                    ..InitProducerIdRequest::default()
                },
                |answer| client::Error::check(answer.error_code, None),
            )
            .await;
        match answer {
            Ok(answer) => {
                let mut inner = client.history.lock();
                let inner = &mut *inner;
                if inner.harmed_metadata().hides == Hidden::Nothing {
                    inner
                        .producer_ids
                        .given(answer.producer_id, &mut inner.judge);
                }
                return Some((answer.producer_id, answer.producer_epoch));
            }
            Err(error) => client.judge(&error),
        }
        if client.history.is_draining() {
            return None;
        }
        client.sleep_ms(100).await;
    }
}

/// Sends the newest batch until it is acknowledged, and sometimes an older one again. Returns false
/// if a new producer id is needed.
async fn until_acknowledged(
    client: &Client,
    cluster: &mut Cluster<world::SimEnv>,
    topic: &TopicFacts,
    place: &Place,
    recent: &mut VecDeque<Sent>,
    dice: &mut ChaCha8Rng,
) -> bool {
    loop {
        let newest = recent.len() - 1;
        // Older batches are acknowledged, and must be acknowledged with the same offset again.
        let which = if newest > 0 && dice.chance(250_000) {
            client.history.exercised("batch-sent-again");
            dice.index(newest)
        } else {
            newest
        };
        match send_batch(client, cluster, topic, place, &recent[which].bytes).await {
            Ok((ErrorCode::NONE, offset)) => {
                let sent = &mut recent[which];
                if sent.refused && sent.offset.is_none() {
                    client.history.judge("P6", true, String::new);
                }
                if newest > 0 && sent.offset.is_none() {
                    client.history.judge("P7", true, String::new);
                }
                sent.offset = Some(offset);
                for (index, stamp) in sent.stamps.iter().enumerate() {
                    let at = partition_of(topic.id, place.partition);
                    client
                        .history
                        .acked(at, offset + index as i64, *stamp, true);
                }
                if which == newest {
                    return true;
                }
            }
            // The broker knows the batch, but not its offset any more.
            Ok((ErrorCode::DUPLICATE_SEQUENCE_NUMBER, _)) if which != newest => {}
            Ok((error, _))
                if error != ErrorCode::CORRUPT_MESSAGE
                    && (error.is_retriable() || error == ErrorCode::KAFKA_STORAGE_ERROR) =>
            {
                recent[which].refused = true;
                client.history.met(&client.name, &error);
            }
            Ok((error, _)) => {
                // Committed records are not lost, so their sequence numbers must be known.
                let at = partition_of(topic.id, place.partition);
                let has_lost = client.history.lock().ledger.has_lost(&at);
                let has_expired = client.history.lock().ledger.has_expired_producers(&at);
                let forgets = has_lost
                    || has_expired
                    || topic.retention
                    || client.history.lock().harmed(at).any;
                let sent = &recent[which];
                // The same is true for all batches in the log. After a restart these can be others.
                let is_gone = |offset| client.history.may_be_deleted(at, offset);
                let forgets = forgets || sent.offset.is_some_and(is_gone);
                // After an unclean election, a leader takes its producers from the bucket. That does not
                // know a predecessor that was deleted before its upload, although no record counts as lost.
                let predecessor = recent.iter().take(which).next_back();
                let is_forgotten = |offset| client.history.lock().ledger.may_forget(&at, offset);
                let forgets = forgets
                    || predecessor
                        .and_then(|it| it.offset)
                        .is_some_and(is_forgotten);
                let invariant = match error {
                    ErrorCode::UNKNOWN_PRODUCER_ID => "P7",
                    ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER | ErrorCode::INVALID_PRODUCER_EPOCH
                        if sent.refused =>
                    {
                        "P6"
                    }
                    _ => "W3",
                };
                let honest = may_refuse(error, forgets);
                client.history.judge(invariant, honest, || {
                    let _about = about::partition(place);
                    format!(
                        "{place} refused a good batch whose predecessors were acknowledged (so was it: {}): {}",
                        sent.offset.is_some(),
                        error.name()
                    )
                });
                return false;
            }
            Err(error) => client.judge(&error),
        }
        client.pause(dice, 200).await;
    }
}

/// Sends a broken batch with the sequence number of the next one. It must be refused and must not
/// be in the log.
async fn send_broken(
    client: &Client,
    cluster: &mut Cluster<world::SimEnv>,
    topic: &TopicFacts,
    place: &Place,
    (id, epoch, sequence): (i64, i16, Sequence),
    writer: u32,
) {
    let stamp = {
        let mut inner = client.history.lock();
        let stamp = inner.ledger.attempt(writer);
        inner.ledger.broken(stamp);
        stamp
    };
    let mut batch =
        BatchBuilder::new(Codec::None).producer(ProducerId(id), ProducerEpoch(epoch), sequence);
    let now = TimestampMs(client.env.clock().wall().0);
    batch.append(now, None, Some(&payload::encode(stamp, 100)), &[]);
    let mut bytes = batch.build().to_vec();
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    match send_batch(client, cluster, topic, place, &bytes.into()).await {
        Ok((error, offset)) => {
            client.history.judge("L13", !error.is_none(), || {
                let _about = about::partition(place);
                format!("{place} took a broken batch at {offset}")
            });
        }
        Err(error) => client.judge(&error),
    }
}

/// Sends a batch once, with `acks=all`. After an error, the next call looks for the leader again.
pub async fn send_batch(
    client: &Client,
    cluster: &mut Cluster<world::SimEnv>,
    topic: &TopicFacts,
    place: &Place,
    bytes: &Bytes,
) -> client::Result<(ErrorCode, i64)> {
    let result = send_to_leader(client, cluster, topic, place, bytes, i16::MAX).await;
    if !matches!(result, Ok((ErrorCode::NONE, _))) {
        cluster.metadata_mut().forget_leader(place);
    }
    result
}

async fn send_to_leader(
    client: &Client,
    cluster: &mut Cluster<world::SimEnv>,
    topic: &TopicFacts,
    place: &Place,
    bytes: &Bytes,
    version_max: i16,
) -> client::Result<(ErrorCode, i64)> {
    let deadline = cluster.deadline();
    let (leader, _) = cluster.leader(place, deadline).await?;
    let connection = cluster.node(client::Lane::Main, leader, deadline).await?;
    let request = request(topic, place, bytes);
    let until = client
        .env
        .clock()
        .mono()
        .after(cluster.options().request_timeout);
    let version = connection.version::<ProduceRequest>(3, version_max)?;
    let answer = connection.send(&request, version)?.answer(until).await?;
    for answered in &answer.responses {
        client
            .history
            .is_of(topic, &answered.name, answered.topic_id);
    }
    let partition = answer
        .responses
        .first()
        .and_then(|topic| topic.partition_responses.first())
        .ok_or_else(|| client::Error::Protocol {
            peer: "broker".to_owned(),
            detail: "an answer to Produce without its partition".to_owned(),
        })?;
    Ok((ErrorCode(partition.error_code), partition.base_offset))
}

/// A request with one batch and `acks=all`.
pub(super) fn request(topic: &TopicFacts, place: &Place, bytes: &Bytes) -> ProduceRequest {
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: knob!("clients' timeout of a write in ms": 1_500, 300..=30_000),
        topic_data: vec![TopicProduceData {
            name: Str::from(topic.name.as_str()),
            topic_id: topic.id,
            partition_data: vec![PartitionProduceData {
                index: place.partition,
                records: Some(bytes.clone().into()),
            }],
        }],
    }
}
