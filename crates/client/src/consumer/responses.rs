//! What a fetch response means for each partition.

use std::time::Duration;

use env::Env;
use protocol::Records;
use protocol::fetch_response::PartitionData;
use types::{ErrorCode, Offset, sometimes};

use super::decode::{Reading, position, visit};
use super::{Asked, Consumer, Fetched, LogState, Reset, Start};
use crate::{Error, Isolation, OffsetSpec, Result, TopicPartition};

impl<E: Env> Consumer<E> {
    pub(super) fn on_fetched(&mut self, fetched: Fetched) -> Result<()> {
        let Fetched {
            broker: id,
            asked,
            result,
        } = fetched;
        let broker = self.brokers.of(id);
        broker.in_flight = false;
        let response = match result {
            Ok(response) => response,
            Err(error) => {
                let partitions: Vec<TopicPartition> = asked.into_keys().collect();
                return self.broker_failed(id, &partitions, error);
            }
        };
        let code = ErrorCode(response.error_code);
        if !code.is_none() {
            sometimes!(Uncommon: "a consumer's fetch session is refused");
            let mended = broker.session.refused(code);
            let pause = self.cluster.pause_ms(broker.tries);
            broker.tries += 1;
            broker.not_before = self.cluster.now().after_ms(pause);
            let passes = mended || code.is_retriable();
            return if passes {
                Ok(())
            } else {
                Err(Error::server(code))
            };
        }
        broker.tries = 0;
        let now = self.cluster.now();
        let partitions = response.responses.iter().flat_map(|it| &it.partitions);
        let bytes: usize = partitions
            .flat_map(|it| &it.records)
            .map(Records::len)
            .sum();
        broker.answered_at = Some(now);
        self.metrics.fetches += 1;
        self.metrics.fetched_bytes += bytes as u64;
        self.metrics.throttle_time +=
            Duration::from_millis(response.throttle_time_ms.max(0) as u64);
        for at in asked.keys() {
            if let Some(assigned) = self.partitions.get_mut(at) {
                assigned.fetched_at = Some(now);
            }
        }
        // The broker would hold the next fetch for so long, and it could time out (KIP-219).
        broker.not_before = (self.cluster.now())
            .after_ms(response.throttle_time_ms.max(0).into())
            .max(broker.not_before);
        if self.options.sessions {
            broker.session.answered(response.session_id);
        }
        for node in &response.node_endpoints {
            if let Ok(port) = u16::try_from(node.port) {
                let rack = node.rack.as_deref();
                let metadata = self.cluster.metadata_mut();
                metadata.set_node(node.node_id, &node.host, port, rack);
            }
        }
        let mut failed = None;
        for topic in response.responses {
            let name = if topic.topic.is_empty() {
                let broker = self.brokers.of(id);
                match broker.session.name_of(topic.topic_id) {
                    Some(name) => name.clone(),
                    None => continue,
                }
            } else {
                topic.topic.detached()
            };
            for data in topic.partitions {
                let at = TopicPartition::new(name.clone(), data.partition_index);
                let Some(asked) = asked.get(&at) else {
                    continue;
                };
                // Continue with the other partitions.
                if let Err(error) = self.on_partition(&at, *asked, data) {
                    failed = Some(error);
                }
            }
        }
        failed.map_or(Ok(()), Err)
    }

    fn on_partition(
        &mut self,
        at: &TopicPartition,
        asked: Asked,
        data: PartitionData,
    ) -> Result<()> {
        let current = self.partitions.get_mut(at);
        let Some(assigned) = current.filter(|a| a.waits_for(asked)) else {
            sometimes!(Common: "a consumer drops an answer for an old position");
            return Ok(());
        };
        let mut code = ErrorCode(data.error_code);
        let refuses_position =
            code == ErrorCode::OFFSET_OUT_OF_RANGE || data.diverging_epoch.end_offset >= 0;
        let is_replaced = (code.is_none() || refuses_position)
            && (asked.topic.zip(assigned.topic)).is_some_and(|(new, old)| new.replaces(old));
        let is_final = is_replaced || refuses_position || !(code.is_none() || code.is_retriable());
        if is_final && !assigned.buffer.is_empty() {
            // The buffered records come before a reset or an error.
            assigned.is_stalled = true;
            return Ok(());
        }
        if is_replaced {
            return self.topic_replaced(at);
        }
        if refuses_position && asked.is_leader_outdated {
            sometimes!(Rare: "a consumer doubts out of range of an old leader");
            // Its log lacks what its successor has committed. A reset would repeat or skip records.
            code = ErrorCode::UNKNOWN_LEADER_EPOCH;
        }
        if !asked.is_leader && (!code.is_none() || data.diverging_epoch.end_offset >= 0) {
            sometimes!(Uncommon: "a consumer returns from a follower to the leader");
            // A follower can lag. Only the leader can say that a position is wrong.
            assigned.preferred = None;
            self.hold_back(at, None);
            return Ok(());
        }
        if code == ErrorCode::OFFSET_OUT_OF_RANGE {
            return self.out_of_range(at, asked.position);
        }
        if !code.is_none() {
            let hint = data.current_leader;
            let metadata = self.cluster.metadata_mut();
            if metadata.set_leader(at, hint.leader_id, hint.leader_epoch) {
                sometimes!(Common: "a consumer follows a hint to the new leader");
                return Ok(());
            }
            let error = Error::server_with(code, Some(&format!("{at}: {}", code.message())));
            if error.wants_metadata() {
                metadata.forget_leader(at);
            }
            self.hold_back(at, Some(&error));
            return if error.is_retriable() {
                Ok(())
            } else {
                Err(error)
            };
        }
        if data.diverging_epoch.end_offset >= 0 {
            sometimes!(Rare: "a consumer finds its position truncated");
            // The leader's log does not contain the last record that was read: it was truncated.
            let end = Offset(data.diverging_epoch.end_offset).min(asked.position);
            tracing::warn!(%at, position = asked.position.0, end = end.0, "the log was truncated");
            if self.options.reset == Reset::Fail {
                self.hold_back(at, None);
                let text = format!(
                    "{at} was truncated to offset {end}, below the position {}.",
                    asked.position
                );
                return Err(Error::server_with(
                    ErrorCode::OFFSET_OUT_OF_RANGE,
                    Some(&text),
                ));
            }
            return self.seek(at, Start::Offset(end, None));
        }
        if data.preferred_read_replica >= 0 {
            sometimes!(Uncommon: "a consumer is sent to a follower");
            let until = self
                .cluster
                .now()
                .after(self.cluster.options().metadata_max_age);
            assigned.preferred = Some((data.preferred_read_replica, until));
            if self
                .cluster
                .metadata()
                .node(data.preferred_read_replica)
                .is_none()
            {
                // New metadata contain its address.
                self.cluster.metadata_mut().forget_leader(at);
            }
            return Ok(());
        }
        assigned.topic = asked.topic.or(assigned.topic);
        assigned.tries = 0;
        assigned.trouble = None;
        let log_start = Offset(data.log_start_offset);
        assigned.log = Some(LogState {
            // Buffered records are not missing, even if the log has dropped them since.
            log_start: match assigned.start {
                Start::Offset(position, _) => log_start.min(position),
                Start::Place(_) => log_start,
            },
            high_watermark: Offset(data.high_watermark),
            last_stable: Offset(data.last_stable_offset),
        });
        let bytes = data.records.map(Records::into_bytes).unwrap_or_default();
        if bytes.is_empty() {
            return Ok(());
        }
        let committed = self.options.isolation == Isolation::ReadCommitted;
        let aborted = data.aborted_transactions.unwrap_or_default();
        let reading = Reading {
            at,
            position: asked.position,
            aborted: committed.then_some(&aborted),
            check_crc: self.options.check_crc,
            decompressed_bytes_max: 0,
        };
        let mut batches = Vec::new();
        let end = visit(bytes, reading, |batch| {
            batches.push(batch);
            Ok(())
        });
        let damage = match end {
            Ok(Some((end, epoch))) => {
                let (end, was_empty) = (position(end, epoch), assigned.buffer.is_empty());
                if was_empty && batches.is_empty() {
                    sometimes!(Common: "a consumer gets only markers and aborted records");
                    assigned.start = Start::Offset(end.0, end.1);
                    return Ok(());
                }
                assigned.buffer.extend(batches, end);
                if was_empty && !assigned.paused {
                    self.turns.add(at);
                }
                return Ok(());
            }
            _ if !assigned.buffer.is_empty() => {
                assigned.is_stalled = true;
                return Ok(());
            }
            Ok(None) => format!(
                "{at}: the response has no complete batch for offset {}",
                asked.position
            ),
            Err(error) => format!("{at} at offset {}: {error}", asked.position),
        };
        self.hold_back(at, None);
        Err(Error::protocol("the leader", damage))
    }

    /// All records of the new topic came after the consumer had started, so even [`Reset::Latest`] reads them.
    fn topic_replaced(&mut self, at: &TopicPartition) -> Result<()> {
        if self.options.reset == Reset::Fail {
            self.hold_back(at, None);
            let text = format!("The topic of {at} was deleted and created again.");
            return Err(Error::server_with(
                ErrorCode::OFFSET_OUT_OF_RANGE,
                Some(&text),
            ));
        }
        tracing::warn!(%at, "the topic was deleted and created again; reading it from its start");
        if let Some(assigned) = self.partitions.get_mut(at) {
            (assigned.first_returned, assigned.log) = (None, None);
        }
        self.seek(at, Start::Place(OffsetSpec::Earliest))
    }

    fn out_of_range(&mut self, at: &TopicPartition, position: Offset) -> Result<()> {
        let Some(place) = self.options.reset.place() else {
            self.hold_back(at, None);
            let text = format!("{at} does not contain the offset {position}.");
            return Err(Error::server_with(
                ErrorCode::OFFSET_OUT_OF_RANGE,
                Some(&text),
            ));
        };
        sometimes!(Uncommon: "a consumer resets its position");
        tracing::debug!(%at, %position, ?place, "position out of range");
        self.seek(at, Start::Place(place))
    }
}
