//! Produce requests: which batches go to which leader, and what its response means.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::{Clock, Env};
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{ProduceRequest, ProduceResponse, Records, Str};
use types::{ErrorCode, Mono, Offset, TimestampMs, Uuid, sometimes};

use super::{Event, Sender, Sent};
use crate::cluster::pause_ms;
use crate::producer::queues::Failed;
use crate::{Acks, Connection, Error, Result, TopicPartition};

impl Sender {
    pub(super) fn produce(&mut self, now: Mono) {
        let flush = !self.flushes.is_empty() || self.is_closed;
        loop {
            let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
            let mut sendable = self.queues.sendable(now, flush);
            if let Some(open) = &mut self.transaction {
                if let Some(added) = open.add(&sendable) {
                    self.work
                        .push(Box::pin(async { Event::PartitionsAdded(added.await) }));
                }
                sendable.retain(|at| open.may_write(at));
            }
            for at in sendable {
                match self.metadata.leader(&at) {
                    Ok((leader, _)) => by_leader.entry(leader).or_default().push(at),
                    Err(_) => self.metadata_wanted = true,
                }
            }
            let mut progress = false;
            for (node, partitions) in by_leader {
                if self.connected(node, now) {
                    progress |= self.produce_to(node, &partitions);
                }
            }
            if !progress {
                return;
            }
        }
    }

    /// Whether a request can be sent to `node` now. Connects if necessary.
    fn connected(&mut self, node: i32, now: Mono) -> bool {
        let broker = self.brokers.entry(node).or_default();
        if let Some(connection) = &broker.connection {
            if !connection.is_closed() {
                return broker.in_flight < self.options.in_flight_max;
            }
            broker.connection = None;
        }
        // Wait until all batches of the broken connection have a result.
        if broker.in_flight > 0 || !broker.connecting.may_start(now) {
            sometimes!(Common: "a producer waits for answers of a closed connection"
                if broker.in_flight > 0);
            return false;
        }
        let Some(address) = self.metadata.node(node) else {
            self.metadata_wanted = true;
            return false;
        };
        broker.connecting.under_way = true;
        let (env, options) = (self.env.clone(), self.client.clone());
        let (host, port) = (address.host.clone(), address.port);
        let deadline = now.after(options.connect_timeout);
        self.work.push(Box::pin(async move {
            let connect = Connection::connect(&env, &options, &host, port, deadline);
            Event::Connected(node, connect.await)
        }));
        false
    }

    /// Sends a request to a connected broker. Returns false if there was nothing to send.
    fn produce_to(&mut self, node: i32, partitions: &[TopicPartition]) -> bool {
        let Some(connection) = self.brokers.get(&node).and_then(|b| b.connection.clone()) else {
            return false;
        };
        let mut topics: BTreeMap<Str, TopicProduceData> = BTreeMap::new();
        let mut sent = Sent {
            node,
            at: self.now(),
            batches: BTreeMap::new(),
            names: BTreeMap::new(),
        };
        let mut bytes = 0;
        for at in partitions {
            let size = self.queues.next_size(at);
            if bytes > 0 && bytes + size > self.options.request_bytes_max {
                continue;
            }
            let Some(outgoing) = self.queues.start(at, node) else {
                continue;
            };
            bytes += outgoing.bytes.len();
            let id = self.metadata.topic(&at.topic).map_or(Uuid::ZERO, |t| t.id);
            let topic = topics
                .entry(at.topic.clone())
                .or_insert_with(|| TopicProduceData {
                    name: at.topic.clone(),
                    topic_id: id,
                    partition_data: Vec::new(),
                });
            topic.partition_data.push(PartitionProduceData {
                index: at.partition,
                records: Some(Records::from(outgoing.bytes)),
            });
            sent.names.insert(id, at.topic.clone());
            sent.batches.insert(at.clone(), outgoing.number);
        }
        if sent.batches.is_empty() {
            return false;
        }
        let (version_min, mut version_max) = match &mut self.transaction {
            Some(open) => {
                open.written.any = true;
                open.produce_versions()
            }
            None => (3, i16::MAX),
        };
        // Version 13 needs topic ids.
        if sent.names.contains_key(&Uuid::ZERO) {
            version_max = version_max.min(12);
        }
        let timeout = self.client.request_timeout;
        let request = ProduceRequest {
            transactional_id: self
                .transaction
                .as_ref()
                .map(|open| open.transactional_id.clone()),
            acks: self.options.acks as i16,
            // The broker must time out before the client does.
            timeout_ms: i32::try_from((timeout * 4 / 5).as_millis()).unwrap_or(i32::MAX),
            topic_data: topics.into_values().collect(),
        };
        let version = connection.version::<ProduceRequest>(version_min, version_max);
        let timed_out = self.time_out(node, timeout);
        let is_answered = self.options.acks != Acks::None;
        let started = version.and_then(|version| match is_answered {
            true => connection.send(&request, version),
            false => connection.send_unanswered(&request, version),
        });
        match started {
            Ok(pending) => {
                if let Some(broker) = self.brokers.get_mut(&node) {
                    broker.in_flight += 1;
                }
                self.work.push(Box::pin(async move {
                    let result = match is_answered {
                        true => pending.answer_before(timed_out).await.map(Some),
                        false => pending.frame_before(timed_out).await.map(|_| None),
                    };
                    Event::Produced(sent, result)
                }));
            }
            Err(error) => {
                for (at, number) in sent.batches {
                    self.batch_failed(&at, number, error.clone());
                }
            }
        }
        true
    }

    /// Ends `timeout` after now, or after the last wait for a quota of `node`.
    fn time_out(
        &mut self,
        node: i32,
        timeout: Duration,
    ) -> impl Future<Output = ()> + Send + use<> {
        let paused_until = self.brokers.entry(node).or_default().paused_until.clone();
        let (clock, mut from) = (self.env.clock().clone(), self.now());
        async move {
            loop {
                clock.sleep_until(from.after(timeout)).await;
                match Mono(paused_until.load(Ordering::Relaxed)) {
                    until if until > from => from = until,
                    _ => return,
                }
            }
        }
    }

    pub(super) fn on_produced(&mut self, mut sent: Sent, result: Result<Option<ProduceResponse>>) {
        let now = self.now();
        match result {
            Ok(None) => {
                for (at, number) in sent.batches {
                    self.queues.succeeded(&at, number, None, None);
                    self.queues.progressed(&at, now);
                }
            }
            Err(error) => {
                for (at, number) in sent.batches {
                    sometimes!(Common: "a producer gets no answer for a batch");
                    self.batch_failed(&at, number, error.clone());
                }
            }
            Ok(Some(response)) => {
                if response.throttle_time_ms > 0 {
                    sometimes!(Uncommon: "a producer is throttled");
                    let end = now.after_ms(response.throttle_time_ms.into());
                    self.queues.throttled(now, end);
                    if self.options.is_patient {
                        let broker = self.brokers.entry(sent.node).or_default();
                        broker.paused_until.store(end.0, Ordering::Relaxed);
                    }
                }
                for node in &response.node_endpoints {
                    if let Ok(port) = u16::try_from(node.port) {
                        let (id, rack) = (node.node_id, node.rack.as_deref());
                        self.metadata.set_node(id, &node.host, port, rack);
                    }
                }
                for topic in response.responses {
                    let name = match sent.names.get(&topic.topic_id) {
                        Some(name) if topic.name.is_empty() => name.clone(),
                        _ => topic.name.detached(),
                    };
                    for p in topic.partition_responses {
                        let at = TopicPartition::new(name.clone(), p.index);
                        let Some(number) = sent.batches.remove(&at) else {
                            continue;
                        };
                        let checked = Error::check(p.error_code, p.error_message.as_deref());
                        let Err(error) = checked else {
                            let offset = (p.base_offset >= 0).then_some(Offset(p.base_offset));
                            let time = (p.log_append_time_ms >= 0)
                                .then_some(TimestampMs(p.log_append_time_ms));
                            self.queues.succeeded(&at, number, offset, time);
                            self.queues.progressed(&at, now);
                            continue;
                        };
                        if !p.record_errors.is_empty() && !error.is_retriable() {
                            sometimes!(Uncommon: "a leader refuses single records of a batch");
                            let messages = p.record_errors.into_iter().filter_map(|record| {
                                let index = u32::try_from(record.batch_index).ok()?;
                                Some((index, record.batch_index_error_message?.to_string()))
                            });
                            let code = ErrorCode(p.error_code);
                            self.queues.refused(&at, number, code, &messages.collect());
                            continue;
                        }
                        let hint = p.current_leader;
                        let metadata = &mut self.metadata;
                        let has_moved = metadata.set_leader(&at, hint.leader_id, hint.leader_epoch);
                        self.batch_failed(&at, number, error);
                        if has_moved {
                            sometimes!(Common: "a producer follows a hint to the new leader");
                            self.queues.end_pause(&at);
                        }
                    }
                }
                for (at, number) in sent.batches {
                    let error =
                        Error::protocol("the leader", "the response does not contain a partition");
                    self.batch_failed(&at, number, error);
                }
            }
        }
    }

    fn batch_failed(&mut self, at: &TopicPartition, number: u64, error: Error) {
        tracing::debug!(%at, number, %error, "a batch was not written");
        self.metadata_wanted |= error.wants_metadata();
        let now = self.env.clock().mono();
        let (client, rng) = (&self.client, &mut self.rng);
        let pause = |tries| pause_ms(client, tries, rng);
        if self.queues.failed(at, number, error, now, pause) == Failed::ForGood {
            sometimes!(Common: "a producer gives up a batch");
            tracing::debug!(%at, number, "gave up a batch");
        }
    }
}
