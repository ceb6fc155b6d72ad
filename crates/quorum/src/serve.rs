//! Answers other replicas, and requests about the voters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use env::{Clock, Env};
use protocol::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use protocol::{DescribeQuorumResponse, Str};
use raft::{ChangeRefusal, Input, Outcome, ReplicaKey, Request, VoterChange};
use types::{BrokerId, ErrorCode, LeaderEpoch, Mono, NextOffset, Now, TimestampMs};

use super::handle::Reply;
use super::replay::{READ_BYTES, read};
use super::wire::{Answered, Asked, TOPIC};
use super::{Job, Quorum, voters};

/// A fetch waits at most this long, whatever it asks for.
const WAIT_MS_MAX: i32 = 5_000;
/// DescribeQuorum leaves out observers that have not fetched for this long, as in Kafka.
const OBSERVER_MS: i64 = 300_000;
const CONTACTS_MAX: usize = 10_000;

/// Requests that the replica has not answered yet, by token.
#[derive(Default)]
pub(crate) struct Served {
    last_token: u64,
    /// Each with the most bytes that its answer may have.
    waiting: BTreeMap<u64, (Reply<Answered>, usize, Mono)>,
    expiries: BTreeSet<(Mono, u64)>,
    changes: BTreeMap<u64, Reply<Result<(), ChangeRefusal>>>,
    contacts: BTreeMap<ReplicaKey, Contact>,
    has_dropped_contacts: bool,
}

#[derive(Clone, Copy)]
struct Contact {
    at: Option<Mono>,
    fetched: TimestampMs,
    caught_up: TimestampMs,
}

const NEVER: Contact = Contact {
    at: None,
    fetched: TimestampMs::NONE,
    caught_up: TimestampMs::NONE,
};

impl Served {
    pub fn deadline(&self) -> Option<Mono> {
        self.expiries.first().map(|(at, _)| *at)
    }

    pub fn next_expired(&mut self, now: Mono) -> Option<Input> {
        self.deadline().filter(|at| *at <= now)?;
        let (_, token) = self.expiries.pop_first()?;
        Some(Input::FetchExpired { token })
    }

    pub fn voters_changed(&mut self, token: u64, result: Result<(), ChangeRefusal>) {
        if let Some(reply) = self.changes.remove(&token) {
            let _ = reply.send(Ok(result));
        }
    }

    pub fn last_fetch(&self, replica: ReplicaKey) -> Option<Mono> {
        self.contacts.get(&replica)?.at
    }

    pub fn may_have_met(&self, node: BrokerId) -> bool {
        self.has_dropped_contacts || self.contacts.keys().any(|it| it.id == node)
    }

    fn next_token(&mut self) -> u64 {
        self.last_token += 1;
        self.last_token
    }

    fn take(&mut self, token: u64) -> Option<(Reply<Answered>, usize)> {
        let (reply, bytes_max, expiry) = self.waiting.remove(&token)?;
        self.expiries.remove(&(expiry, token));
        Some((reply, bytes_max))
    }

    fn note_fetch(&mut self, replica: ReplicaKey, now: Now, is_caught_up: bool) {
        if self.contacts.len() >= CONTACTS_MAX {
            // Live replicas are back with their next fetch.
            self.contacts.clear();
            self.has_dropped_contacts = true;
        }
        let contact = self.contacts.entry(replica).or_insert(NEVER);
        contact.at = Some(now.mono);
        contact.fetched = now.wall.into();
        if is_caught_up {
            contact.caught_up = contact.fetched;
        }
    }
}

impl<E: Env> Quorum<E> {
    pub(crate) fn serve(&mut self, asked: Asked, reply: Reply<Answered>) {
        let (now, request) = (self.now(), asked.request);
        if asked.cluster_id.as_deref() != Some(self.replay.image.cluster_id().as_str()) {
            if self.network.warning.rings(now.mono) {
                tracing::error!(event = "other_cluster", its_cluster = ?asked.cluster_id,
                    "a node of another cluster takes this node for a controller; if this node has lost \
                     its disk, move its directory aside and start it with --join");
            }
            let _ = reply.send(Err(ErrorCode::INCONSISTENT_CLUSTER_ID));
            return;
        }
        let Some(log) = &mut self.log else {
            let _ = reply.send(Err(ErrorCode::KAFKA_STORAGE_ERROR));
            return;
        };
        let token = log.served.next_token();
        let expiry = now
            .mono
            .after_ms(asked.wait_ms.clamp(0, WAIT_MS_MAX).into());
        match request {
            Request::Fetch { replica, from, .. } => {
                let is_caught_up = from >= log.replica.high_watermark();
                log.served.note_fetch(replica, now, is_caught_up);
                log.served.expiries.insert((expiry, token));
            }
            // Nobody can be elected without the only voter, so nobody may end its epoch.
            _ if log.replica.voters().latest().is_only(self.me) && log.replica.is_leader() => {
                if self.network.warning.rings(now.mono) {
                    tracing::error!(
                        event = "other_cluster",
                        ?request,
                        "this node is the only voter, but another quorum has the same cluster id; if this node \
                         has lost its disk, move its directory aside and start it with --join"
                    );
                }
                let _ = reply.send(Err(ErrorCode::INCONSISTENT_VOTER_SET));
                return;
            }
            Request::BeginEpoch { epoch, leader, .. } if epoch >= log.replica.epoch() => {
                self.network.told = asked.sender.map(|it| (leader, (it.host, it.port)));
            }
            _ => {}
        }
        let bytes_max = usize::try_from(asked.bytes_max)
            .unwrap_or(0)
            .min(8 * READ_BYTES);
        log.served.waiting.insert(token, (reply, bytes_max, expiry));
        self.step(Input::Request { token, request });
    }

    pub(crate) fn answer_replica(&mut self, token: u64, reply: raft::Reply) {
        if let Some((to, _)) = self.log.as_mut().and_then(|log| log.served.take(token)) {
            let _ = to.send(Ok(self.answered(reply)));
        }
    }

    fn answered(&self, reply: raft::Reply) -> Answered {
        Answered {
            leader_address: self.address_of(reply.leader),
            reply,
            records: Bytes::new(),
        }
    }

    pub(crate) fn answer_records(
        &mut self,
        token: u64,
        epoch: LeaderEpoch,
        range: Range<NextOffset>,
        high_watermark: NextOffset,
    ) {
        // The same step may have appended these records.
        self.apply_changes();
        let outcome = Outcome::Records {
            high_watermark,
            batches: Vec::new(),
        };
        let answered = self.answered(raft::Reply {
            epoch,
            leader: self.me.id,
            outcome,
        });
        let Some(log) = &mut self.log else { return };
        let Some((to, bytes_max)) = log.served.take(token) else {
            return;
        };
        if range.is_empty() {
            let _ = to.send(Ok(answered));
            return;
        }
        // Without an answer the follower tries again.
        let Some(log) = log.store.log() else { return };
        let reading = read(log, range.start.position(), range.end, bytes_max);
        let generation = self.generation;
        self.jobs.push(Box::pin(async move {
            let answered = reading.await.map(|records| Answered {
                records,
                ..answered
            });
            Job::Served {
                generation,
                to,
                answered,
            }
        }));
    }

    pub(crate) fn change_voters(
        &mut self,
        change: VoterChange,
        reply: Reply<Result<(), ChangeRefusal>>,
    ) {
        let Some(log) = self.log.as_mut().filter(|log| log.replica.is_leader()) else {
            let _ = reply.send(Err(ErrorCode::NOT_CONTROLLER));
            return;
        };
        if matches!(change, VoterChange::Add(..))
            && voters::address(log.replica.voters().latest(), self.me.id).is_none()
        {
            // The new voter could not ask this one for its vote.
            let _ = reply.send(Err(ErrorCode::LISTENER_NOT_FOUND));
            return;
        }
        // A change counts at once. Without a majority of the new voters nobody could take it back.
        let (now, silence_ms) = (
            self.env.clock().mono(),
            self.settings.controller_quorum_fetch_timeout_ms,
        );
        let contacts = log.served.contacts.iter();
        let running =
            contacts.filter(|(_, it)| it.at.is_some_and(|at| now < at.after_ms(silence_ms)));
        let running = running.map(|(key, _)| *key).chain([self.me]).collect();
        let changed = log.replica.voters().latest().changed(&change);
        if changed.is_some_and(|voters| !voters.is_empty() && !voters.is_majority(&running)) {
            let _ = reply.send(Ok(Err(ChangeRefusal::NotCaughtUp)));
            return;
        }
        let token = log.served.next_token();
        log.served.changes.insert(token, reply);
        self.step(Input::ChangeVoters { token, change });
    }

    pub(crate) fn describe(&self) -> Result<DescribeQuorumResponse, ErrorCode> {
        let log = self.log.as_ref().filter(|log| log.replica.is_leader());
        let log = log.ok_or(ErrorCode::NOT_CONTROLLER)?;
        let (voters, now) = (
            log.replica.voters().latest(),
            TimestampMs::from(self.now().wall),
        );
        let ends: BTreeMap<_, _> = log.replica.progress().collect();
        let state = |key: ReplicaKey| {
            let contact = match key == self.me {
                true => Contact {
                    at: None,
                    fetched: now,
                    caught_up: now,
                },
                false => *log.served.contacts.get(&key).unwrap_or(&NEVER),
            };
            ReplicaState {
                replica_id: key.id.0,
                replica_directory_id: key.directory_id,
                log_end_offset: ends.get(&key).map_or(-1, |end| end.0),
                last_fetch_timestamp: contact.fetched.0,
                last_caught_up_timestamp: contact.caught_up.0,
            }
        };
        let observers = ends
            .keys()
            .copied()
            .filter(|key| !voters.contains(*key))
            .map(state);
        let partitions = vec![PartitionData {
            leader_id: self.me.id.0,
            leader_epoch: log.replica.epoch().0,
            high_watermark: log.replica.high_watermark().0,
            current_voters: voters.iter().map(state).collect(),
            observers: observers
                .filter(|it| now.0 - it.last_fetch_timestamp < OBSERVER_MS)
                .collect(),
            ..Default::default()
        }];
        let listener = |it: &raft::Endpoint| Listener {
            name: Str::from(&it.listener),
            host: Str::from(&it.host),
            port: it.port,
        };
        let node = |key: ReplicaKey| Node {
            node_id: key.id.0,
            listeners: voters.endpoints(key).iter().map(listener).collect(),
        };
        Ok(DescribeQuorumResponse {
            topics: vec![TopicData {
                topic_name: TOPIC,
                partitions,
            }],
            nodes: voters.iter().map(node).collect(),
            ..Default::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use types::{Uuid, Wall};

    use super::*;

    #[test]
    fn a_node_whose_contact_was_dropped_is_no_stranger() {
        let now = Now {
            mono: Mono(0),
            wall: Wall(0),
        };
        let replica = |id| ReplicaKey {
            id: BrokerId(id),
            directory_id: Uuid::ZERO,
        };
        let mut served = Served::default();
        assert!(!served.may_have_met(BrokerId(0)));
        for id in 0..=CONTACTS_MAX as i32 {
            served.note_fetch(replica(id), now, false);
        }
        assert_eq!(served.last_fetch(replica(0)), None);
        assert!(served.may_have_met(BrokerId(0)));
    }
}
