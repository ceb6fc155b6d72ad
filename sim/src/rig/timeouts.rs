//! The timeouts of a service, as far as a run has shown them.

use std::collections::BTreeMap;

use metadata::configs::Value;
use protocol::{
    ApiKey, ConsumerGroupHeartbeatRequest, InitProducerIdRequest, JoinGroupRequest, Message,
    Reader, ShareGroupHeartbeatRequest, Str, StreamsGroupHeartbeatRequest,
};

use super::PATIENCE_MS;
use crate::history::History;

/// The task of the client that sends a producer's records.
const PRODUCER_TASK: &str = "producer";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timeout {
    Session,
    RecordLock,
    Transaction,
    Delivery,
    Poll,
}

impl Timeout {
    pub fn name(self) -> &'static str {
        match self {
            Timeout::Session => "session timeout",
            Timeout::RecordLock => "record lock",
            Timeout::Transaction => "transaction timeout",
            Timeout::Delivery => "delivery timeout",
            Timeout::Poll => "poll interval",
        }
    }

    /// Whether a broker lets others wait so long for a service that has died.
    pub fn blocks_others(self) -> bool {
        !matches!(self, Timeout::Delivery | Timeout::Poll)
    }
}

/// The longest timeout of each kind, over all clients and all processes of one service.
///
/// No request has the delivery timeout. Its entry is the longest timer that a producer has set, so
/// it is at least the request timeout. A producer that is cut off for that long takes its records
/// back, and sets a timer for their deadline: [`Timeouts::producer_wakes_ms`].
#[derive(Debug, Default)]
pub(super) struct Timeouts {
    lengths_ms: BTreeMap<Timeout, u64>,
    /// The latest simulated time for which a producer has set a timer.
    pub producer_wakes_ms: u64,
}

impl Timeouts {
    pub fn iter(&self) -> impl Iterator<Item = (Timeout, u64)> {
        self.lengths_ms.iter().map(|(timeout, ms)| (*timeout, *ms))
    }

    /// Learns from a request of the service, and from the settings of the group that it names.
    pub fn note_request(
        &mut self,
        api: ApiKey,
        body: &mut Reader,
        version: i16,
        checks: &History,
    ) -> Option<()> {
        let setting = |group: &Str, name| {
            let value = checks.lock().catalog.image.group_value(group, name);
            match value {
                Some(Value::Integer(ms)) => ms,
                _ => unreachable!("{name} is a number with a default"),
            }
        };
        match api {
            ApiKey::JOIN_GROUP => {
                let join = JoinGroupRequest::decode(body, version).ok()?;
                // Other joins only ask for a member id, and start no session.
                if !join.member_id.is_empty() || join.group_instance_id.is_some() {
                    self.note(Timeout::Session, join.session_timeout_ms);
                    self.note(Timeout::Poll, join.rebalance_timeout_ms);
                }
            }
            ApiKey::CONSUMER_GROUP_HEARTBEAT => {
                let beat = ConsumerGroupHeartbeatRequest::decode(body, version).ok()?;
                let session_ms = setting(&beat.group_id, "consumer.session.timeout.ms");
                self.note(Timeout::Session, session_ms);
                self.note(Timeout::Poll, beat.rebalance_timeout_ms);
            }
            ApiKey::SHARE_GROUP_HEARTBEAT => {
                let beat = ShareGroupHeartbeatRequest::decode(body, version).ok()?;
                let session_ms = setting(&beat.group_id, "share.session.timeout.ms");
                self.note(Timeout::Session, session_ms);
                let lock_ms = setting(&beat.group_id, "share.record.lock.duration.ms");
                self.note(Timeout::RecordLock, lock_ms);
            }
            ApiKey::STREAMS_GROUP_HEARTBEAT => {
                let beat = StreamsGroupHeartbeatRequest::decode(body, version).ok()?;
                let session_ms = setting(&beat.group_id, "streams.session.timeout.ms");
                self.note(Timeout::Session, session_ms);
            }
            ApiKey::INIT_PRODUCER_ID => {
                let init = InitProducerIdRequest::decode(body, version).ok()?;
                if init.transactional_id.is_some() {
                    self.note(Timeout::Transaction, init.transaction_timeout_ms);
                }
            }
            _ => {}
        }
        Some(())
    }

    /// Learns from a timer that a task of the service has set.
    pub fn note_timer(&mut self, task: &str, now_ns: u64, until_ns: u64) {
        let ms = until_ns.saturating_sub(now_ns) / 1_000_000;
        if task == PRODUCER_TASK && ms <= PATIENCE_MS {
            self.note(Timeout::Delivery, ms);
            self.producer_wakes_ms = self.producer_wakes_ms.max(until_ns / 1_000_000);
        }
    }

    /// A timeout of more than an hour stands for none, and so does -1.
    fn note(&mut self, timeout: Timeout, ms: impl TryInto<u64>) {
        if let Ok(ms @ 1..=PATIENCE_MS) = ms.try_into() {
            let longest = self.lengths_ms.entry(timeout).or_default();
            *longest = ms.max(*longest);
        }
    }
}
