//! Fetch (key 1): reads record batches, and waits for them if needed.
//!
//! The shards plan the reads during the wait (`long_poll`). Then the [`shard::Reader`] runs them.

mod long_poll;
mod reports;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use env::{Clock, Entropy, Env};
use metadata::Image;
use partition::Follower;
use protocol::fetch_request::FetchTopic;
use protocol::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
    PartitionData,
};
use protocol::{FetchRequest, FetchResponse, Records, Str};
use rand_core::Rng;
use security::quota;
use shard::{FetchAnswer, FetchPartition, Isolation, NextTurn, Read, Requester};
use tokio::sync::oneshot;
use types::{BrokerId, ErrorCode, LeaderEpoch, NextOffset, Offset, TopicPartition, Uuid};

use self::long_poll::Poll;
use super::leader_hints::LeaderHints;
use super::{Call, epoch_if_known};
use crate::cluster::confirmation::Led;
use crate::guard::needs;
use crate::guard::rejections::{Closing, Reason};
use crate::monitor::Recording;
use crate::net::answer::{Outcome, Reply};
use crate::net::fetch_session::{Answered, Kind, Wanted};

needs!(FetchRequest: Read on Topic, ClusterAction on Cluster);

/// A question, its answer, and whether the partition may rest.
type Told<'a> = (&'a Wanted, PartitionData, bool);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, mut request: FetchRequest) -> Reply {
    let (config, listener) = (&call.context.config, call.listener());
    let is_of_quorum = request.replica_state.replica_id >= 0
        && request
            .topics
            .iter()
            .any(|it| it.topic_id == Uuid::METADATA_TOPIC);
    if config.serves_quorum(listener) && (is_of_quorum || !config.serves_clients(listener)) {
        return super::quorum::replica(call, request).await;
    }
    let version = call.to.version;
    let uses_topic_ids = version >= 13;
    let arrived = call.context.env.clock().mono();
    let (requester, counts_as_copied) = requester(&call, &request);
    let is_follower = matches!(requester, Requester::Follower(_));
    if is_follower && !config.serves_nodes(listener) {
        let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED.0;
        return call.to.now(&FetchResponse {
            error_code,
            ..Default::default()
        });
    }
    let wanted = wanted(std::mem::take(&mut request.topics), is_follower);
    let takes_reports = is_follower && call.peer.is_node;
    if takes_reports && request.ottla_is_report {
        if counts_as_copied && let Requester::Follower(follower) = requester {
            reports::pass_on(call, follower, wanted).await;
        }
        return Reply::Now(Outcome::Nothing);
    }
    let (parked, superseded) = is_follower.then(oneshot::channel).unzip();
    let (asking, asked) = is_follower.then(oneshot::channel).unzip();
    call.peer.sessions.parked = parked;
    call.peer.sessions.asked = asked.or(call.peer.sessions.asked.take());
    let forgotten: Vec<(Str, Uuid, i32)> = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|p| (topic.topic.clone(), topic.topic_id, *p))
        })
        .collect();
    // The fetch may wait for long, so from here on it holds no more than it needs.
    let partitions = wanted.len() + call.peer.sessions.partitions(request.session_id);
    let bytes = partitions * Poll::<E>::PARTITION_BYTES;
    call.held.resize(call.frame_bytes + bytes).await;
    let connection = call.peer.id;
    let fresh_id = || {
        let mut stream = call
            .context
            .env
            .entropy()
            .stream("fetch-session", connection);
        (stream.next_u32() >> 1) as i32
    };
    let begun = call.peer.sessions.begin(
        request.session_id,
        request.session_epoch,
        uses_topic_ids,
        wanted,
        forgotten,
        fresh_id,
    );
    let kind = match begun {
        Ok(kind) => kind,
        Err(error) => {
            let response = FetchResponse {
                error_code: error.0,
                ..Default::default()
            };
            return call.to.now(&response);
        }
    };
    // Otherwise a deleted user could leave a fetch behind for days.
    let session_end = call.peer.sasl.as_ref().and_then(|it| it.end());
    let wait_ms_max = config.limits.fetch_wait_ms(request.max_wait_ms);
    let deadline = arrived.after_ms(wait_ms_max);
    let bucket_deadline =
        arrived.after_ms(call.context.image().broker_config().objects.fetch_wait_ms);
    if counts_as_copied && let Requester::Follower(follower) = requester {
        let contacts = &call.context.shards.replication.contacts;
        contacts.follower_fetches(follower.id, deadline, &call.context.image());
    }
    let quota_bytes_max = call.meter.fetch_bytes_max();
    let poll = Poll {
        context: call.context.clone(),
        access: call.access,
        version,
        listener: call.peer.listener,
        requester,
        counts_as_copied,
        bytes_min: usize::try_from(request.min_bytes)
            .unwrap_or(0)
            .min(quota_bytes_max),
        bytes_max: usize::try_from(request.max_bytes)
            .unwrap_or(0)
            .min(call.context.config.limits.fetch_bytes_max)
            .min(quota_bytes_max),
        overdraft: if is_follower {
            overdraft(&call.context.image(), request.max_bytes)
        } else {
            0
        },
        catch_up_bytes: usize::try_from(request.ottla_catch_up_bytes).unwrap_or(0),
        deadline: session_end.map_or(deadline, |end| end.min(deadline)),
        wait_ms_max,
        bucket_deadline: session_end.map_or(bucket_deadline, |end| end.min(bucket_deadline)),
        wanted: Vec::new(),
        rests_at: None,
        turns: call.peer.fetch_turns.clone(),
        held: call.held.take(),
        span: call.peer.span.clone(),
    };
    let (to, meter) = (call.to, call.meter.clone());
    let (context, is_node) = (call.context.clone(), call.peer.is_node);
    Reply::InTurn(Box::pin(async move {
        meter.wait().await;
        // A client that reads its earlier answers slowly decides when this one begins.
        if session_end.is_some_and(|end| context.env.clock().mono() >= end) {
            let why = "the session has expired before a fetch had its turn";
            return Outcome::Close(Closing::new(Reason::Authentication, why));
        }
        let polling = std::pin::pin!(poll.run(kind, superseded, asking));
        let (mut response, held) = meter.timed(polling).await;
        response.ottla_takes_reports =
            takes_reports && !context.env.buggify("leader takes no reports");
        let bytes = record_bytes(&response);
        match is_node {
            true => context.telemetry.counters.sent_to_node(bytes),
            false => context
                .telemetry
                .counters
                .sent_to_consumer(&context.image(), &response),
        }
        response.throttle_time_ms = meter.spend(quota::Kind::Fetch, bytes as f64);
        match to.frame(&response) {
            Outcome::Frame(chunks) => Outcome::Held(chunks, held),
            other => other,
        }
    }))
}

/// A follower asks for less than its setting allows while it copies tiny batches. That must not keep
/// out the large ones for which producers wait. They can have their usual quarter of the setting.
fn overdraft(image: &Image, asked: i32) -> usize {
    let setting = image.broker_config().replica_fetch_response_max_bytes;
    usize::try_from(setting.saturating_sub(asked).min(setting / 4)).unwrap_or(0)
}

fn record_bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    partitions
        .flat_map(|it| &it.records)
        .map(Records::len)
        .sum()
}

/// The sender, and whether it is a registered broker whose held offsets count as copied.
fn requester<E: Env>(call: &Call<'_, E>, request: &FetchRequest) -> (Requester, bool) {
    let id = BrokerId(request.replica_id.max(request.replica_state.replica_id));
    if id.0 < 0 {
        let isolation = match request.isolation_level {
            1 => Isolation::Committed,
            _ => Isolation::Uncommitted,
        };
        let rack = request.rack_id.clone();
        return (Requester::Consumer { isolation, rack }, false);
    }
    let (image, broker_epoch) = (call.context.image(), request.replica_state.replica_epoch);
    let broker = image.broker(id).filter(|it| it.epoch == broker_epoch);
    let follower = Follower {
        id,
        broker_epoch,
        is_active: broker.is_some_and(|broker| broker.is_active()),
    };
    (
        Requester::Follower(follower),
        call.peer.is_node && broker.is_some(),
    )
}

/// The partitions of a request. If it names a partition repeatedly, the last time counts, as in Kafka.
fn wanted(topics: Vec<FetchTopic>, is_follower: bool) -> Vec<Wanted> {
    let mut all = Vec::with_capacity(topics.iter().map(|it| it.partitions.len()).sum());
    let mut places = BTreeMap::new();
    for topic in &topics {
        for partition in &topic.partitions {
            let (log_start, high_watermark) = match is_follower {
                true => (partition.log_start_offset, partition.high_watermark),
                false => (-1, i64::MAX),
            };
            let wanted = Wanted {
                number: None,
                topic: topic.topic.clone(),
                topic_id: topic.topic_id,
                partition: partition.partition,
                fetch_offset: partition.fetch_offset,
                bytes_max: partition.partition_max_bytes,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start,
                high_watermark,
                held_offset: partition.ottla_held_offset.min(partition.fetch_offset),
                told_log_start: -1,
            };
            match places.entry((partition.partition, topic.topic_id, &topic.topic)) {
                Entry::Occupied(place) => all[*place.get()] = wanted,
                Entry::Vacant(place) => {
                    place.insert(all.len());
                    all.push(wanted);
                }
            }
        }
    }
    all
}

fn for_shard(wanted: &Wanted, index: usize, topic_id: Uuid) -> FetchPartition {
    FetchPartition {
        index,
        number: wanted.number,
        partition: TopicPartition::new(topic_id, wanted.partition),
        offset: Offset(wanted.fetch_offset),
        bytes_max: usize::try_from(wanted.bytes_max).unwrap_or(0),
        current_leader_epoch: epoch_if_known(wanted.current_leader_epoch),
        last_fetched_epoch: epoch_if_known(wanted.last_fetched_epoch),
        log_start: Offset(wanted.log_start),
        high_watermark: NextOffset(wanted.high_watermark),
        held_end: NextOffset(wanted.held_offset),
        told_log_start: Offset(wanted.told_log_start),
    }
}

impl<E: Env> Poll<E> {
    fn partition_of(&self, wanted: &Wanted) -> Option<TopicPartition> {
        let image = self.context.image();
        let topic = if self.version >= 13 {
            image.topic_by_id(wanted.topic_id)
        } else {
            image.topic(&wanted.topic)
        };
        topic.map(|topic| TopicPartition::new(topic.id, wanted.partition))
    }

    /// A replaced leader would make a consumer reset an offset that its successor has.
    async fn refuse_stale_ranges(&self, answers: &mut [FetchAnswer<E::Disk>]) {
        let cluster = &self.context.cluster;
        let out_of_range = |it: &FetchAnswer<E::Disk>| {
            (it.error == ErrorCode::OFFSET_OUT_OF_RANGE)
                .then(|| self.partition_of(&self.wanted[it.index]))?
        };
        let (mut led, mut doubtful) = (Led::new(), BTreeSet::new());
        for id in answers.iter().filter_map(out_of_range) {
            let image = cluster.image();
            let topic = image.topic_by_id(id.topic_id);
            match topic.and_then(|it| it.partition(id.partition.0)) {
                Some(it) if it.leader == image.node_id() => led.extend([(id, it.leader_epoch)]),
                _ => doubtful.extend([id]),
            }
        }
        if !led.is_empty() {
            // Most fetches do not get here, and their futures stay small.
            doubtful.extend(Box::pin(cluster.confirmation.doubtful(cluster, &led)).await);
        }
        for answer in answers {
            if out_of_range(answer).is_some_and(|id| doubtful.contains(&id)) {
                answer.error = ErrorCode::NOT_LEADER_OR_FOLLOWER;
            }
        }
    }

    async fn read(
        self,
        kind: Kind,
        mut answers: Vec<FetchAnswer<E::Disk>>,
        next_turn: NextTurn<E::Disk>,
    ) -> FetchResponse {
        let (reader, bytes_max) = (&self.context.reader, self.bytes_max + self.overdraft);
        let mut reads = reader.read_fetch(&mut answers, next_turn, bytes_max).await;
        if matches!(self.requester, Requester::Consumer { .. }) {
            self.refuse_stale_ranges(&mut answers).await;
        }
        let mut hints = LeaderHints::new(&self.context, self.listener);
        let reads_committed = matches!(
            self.requester,
            Requester::Consumer {
                isolation: Isolation::Committed,
                ..
            }
        );
        let mut out = Vec::with_capacity(answers.len());
        for mut answer in answers {
            let wanted = &self.wanted[answer.index];
            let mut data = PartitionData {
                partition_index: wanted.partition,
                error_code: answer.error.0,
                high_watermark: answer.high_watermark.0,
                last_stable_offset: answer.last_stable_offset.0,
                log_start_offset: answer.log_start.0,
                ottla_expired_end: answer.expired_end.0,
                preferred_read_replica: answer.preferred_replica.map_or(-1, |id| id.0),
                records: Some(Records::default()),
                ..Default::default()
            };
            if !answer.producers.is_empty() {
                data.ottla_producers = answer.encoded_producers();
            }
            if let Some((LeaderEpoch(epoch), end)) = answer.diverging {
                data.diverging_epoch = EpochEndOffset {
                    epoch,
                    end_offset: end.0,
                };
            }
            if self.version >= 16
                && !answer.error.is_none()
                && let Some(partition) = self.partition_of(wanted)
                && let Some((id, epoch)) = hints.after(answer.error, partition)
            {
                data.current_leader = LeaderIdAndEpoch {
                    leader_id: id.0,
                    leader_epoch: epoch.0,
                };
            }
            // `null` with `read_uncommitted`, a list with `read_committed` and for unknown topics
            // and partitions.
            let failed = [
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                ErrorCode::UNKNOWN_TOPIC_ID,
            ]
            .contains(&answer.error);
            data.aborted_transactions = (failed || reads_committed).then(Vec::new);
            match reads.take(&mut answer).await {
                Read::Batches(read) => {
                    data.records = Some(Records::from_chunks(read.chunks));
                    if let Some(list) = &mut data.aborted_transactions {
                        list.extend(read.aborted.iter().map(|it| AbortedTransaction {
                            producer_id: it.producer_id,
                            first_offset: it.first_offset,
                        }));
                    }
                }
                Read::Deferred => {}
                Read::Failed(error) => data.error_code = error.0,
            }
            if data.error_code == ErrorCode::CORRUPT_MESSAGE.0
                && (self.partition_of(wanted))
                    .is_some_and(|it| self.context.cluster.has_other_copy(&it))
            {
                // Consumers give up after a corrupt message. Here another replica will take over.
                data.error_code = ErrorCode::KAFKA_STORAGE_ERROR.0;
            }
            // Clients of these versions do not know this error, and give up.
            if self.version <= 5 && data.error_code == ErrorCode::KAFKA_STORAGE_ERROR.0 {
                data.error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER.0;
            }
            out.push((wanted, data, answer.may_rest));
        }
        if let Some(span) = &self.span {
            describe(span, &self.context.image(), &out);
        }
        let nodes = hints.nodes.into_iter().map(|(node_id, node)| NodeEndpoint {
            node_id,
            host: node.host,
            port: node.port,
            rack: node.rack,
        });
        FetchResponse {
            node_endpoints: nodes.collect(),
            ..respond(kind, out)
        }
    }
}

/// Adds the partitions that have records or an error to the span of a fetch.
fn describe(span: &Recording, image: &Image, answers: &[Told<'_>]) {
    for (wanted, data, _) in answers {
        let error = ErrorCode(data.error_code);
        if !error.is_none() || data.records.as_ref().is_some_and(|it| !it.is_empty()) {
            let (topic, offset) = ((wanted.topic_id, &*wanted.topic), Some(wanted.fetch_offset));
            span.add_partition(image, topic, wanted.partition, offset, error);
        }
    }
}

fn respond(kind: Kind, answers: Vec<Told<'_>>) -> FetchResponse {
    let mut response = FetchResponse::default();
    let mut session = kind.session();
    let incremental = matches!(kind, Kind::Incremental(_));
    let mut answers = answers.into_iter();
    while let Some((wanted, data, may_rest)) = answers.next() {
        if let Some(session) = &mut session {
            let answered = Answered {
                error: ErrorCode(data.error_code),
                has_records: data
                    .records
                    .as_ref()
                    .is_some_and(|records| !records.is_empty()),
                redirects: data.diverging_epoch.epoch >= 0 || data.preferred_read_replica >= 0,
                may_rest,
                high_watermark: data.high_watermark,
                log_start: data.log_start_offset,
            };
            if !session.must_answer(wanted, answered) && incremental {
                continue;
            }
        }
        let same = response
            .responses
            .last()
            .is_some_and(|last| last.topic == wanted.topic && last.topic_id == wanted.topic_id);
        if !same {
            let is_same =
                |(it, ..): &&Told<'_>| it.topic == wanted.topic && it.topic_id == wanted.topic_id;
            let more = answers.as_slice().iter().take_while(is_same).count();
            response.responses.push(FetchableTopicResponse {
                topic: wanted.topic.clone(),
                topic_id: wanted.topic_id,
                partitions: Vec::with_capacity(1 + more),
            });
        }
        let topic = response.responses.last_mut().expect("pushed just now");
        topic.partitions.push(data);
    }
    response.session_id = session.map_or(0, |session| session.id());
    response
}
