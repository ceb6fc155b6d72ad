//! Steps the Raft replica, and carries out its effects.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::{Entropy, Env, Seen};
use partition::Cut;
use raft::{Effect, ElectionState, Input, QuorumConfig, QuorumReplica, ReplicaKey, Timer};
use rand_core::Rng;
use records::Batches;
use records::control::{ControlRecord, LeaderChange, Voter};
use storage::log::driver::{Done, Event, LogDriver};
use types::{LogPosition, Mono, NextOffset, TimestampMs};

use super::open::Opened;
use super::serve::Served;
use super::store::{Change, Store};
use super::{METADATA_PARTITION, Quorum, voters};

/// An open metadata log with its replica. It is dropped as a whole if a full disk rolls appends back.
pub(crate) struct MetadataLog<E: Env> {
    pub replica: QuorumReplica,
    pub store: Store<E>,
    pub served: Served,
    timers: BTreeMap<Timer, Mono>,
    /// The next content of the file `quorum-state`, if it is not written yet.
    pub to_store: Option<ElectionState>,
    /// The end of the first record of this replica's leadership, once it is committed.
    pub leads_since: Option<NextOffset>,
    /// Why the replica stopped.
    pub failure: Option<String>,
}

impl<E: Env> MetadataLog<E> {
    /// The position of the next record.
    pub fn position(&self) -> LogPosition {
        LogPosition {
            leader_epoch: self.replica.epoch(),
            log_end: self.replica.log_end(),
        }
    }

    /// The next time to call [`Quorum::tick`].
    pub fn deadline(&self) -> Option<Mono> {
        let of_driver = self.store.driver.as_ref().and_then(LogDriver::deadline);
        let timers = self.timers.values().copied();
        timers.chain(of_driver).chain(self.served.deadline()).min()
    }
}

impl<E: Env> Quorum<E> {
    /// Starts the replica of a log that was just opened.
    pub(crate) fn begin(&mut self, opened: Opened<E>) {
        self.generation += 1;
        // No disk operation of an earlier replica is still running.
        let fence = raft::Fence::default();
        let recovered = raft::Recovered {
            fence,
            election: self.stored,
            snapshot: opened.snapshot.id,
            epochs: opened.epochs.clone(),
            log_end: opened.log.log_end_offset(),
            durable_end: opened.log.log_end_offset(),
            voters: opened.voters,
            committed: self.committed.end,
            may_be_old: self.may_be_old,
        };
        let config = QuorumConfig {
            me: self.me,
            voters: opened.snapshot.voters,
            founders: self.founders.clone(),
            election_timeout_ms: self.settings.controller_quorum_election_timeout_ms.max(1),
            fetch_timeout_ms: self.settings.controller_quorum_fetch_timeout_ms.max(1),
            retry_backoff_ms: self.settings.controller_quorum_retry_backoff_ms.max(1),
            seed: self
                .env
                .entropy()
                .stream("quorum", self.generation)
                .next_u64(),
        };
        if let Some(observer) = &self.observer {
            observer.quorum_opened(&config, &recovered);
        }
        self.log = Some(MetadataLog {
            replica: QuorumReplica::new(config, recovered),
            store: Store::new(opened.log, opened.epochs, fence),
            served: Served::default(),
            timers: BTreeMap::new(),
            to_store: None,
            leads_since: None,
            failure: None,
        });
        self.step(Input::Start);
    }

    pub(crate) fn step(&mut self, input: Input) {
        self.step_with(input, &Bytes::new());
    }

    /// `records` are the batches of a proposal or of a fetch.
    pub(crate) fn step_with(&mut self, input: Input, records: &Bytes) {
        let (now, mut effects) = (self.now(), Vec::new());
        if let Some(log) = &mut self.log {
            let end = log.replica.log_end();
            let observed = E::SIM.then(|| input.clone());
            log.replica.step(now.mono, input, &mut effects);
            if let (Some(input), Some(observer)) = (observed, &self.observer) {
                observer.quorum_stepped(self.me, &log.replica, &input, &effects);
            }
            self.counts.stepped(now.mono, end, &log.replica);
        }
        for effect in effects {
            self.carry_out(effect, records, TimestampMs::from(now.wall));
        }
        self.apply_changes();
    }

    pub(crate) fn apply_changes(&mut self) {
        if let Some(log) = self.log.as_mut().filter(|log| log.failure.is_none())
            && let Err(error) = log.store.apply(&self.env)
        {
            self.fail(error.to_string());
        }
    }

    /// Stops the replica.
    pub(crate) fn fail(&mut self, reason: String) {
        if let Some(log) = &mut self.log {
            log.failure.get_or_insert_with(|| reason.clone());
            let fence = log.replica.fence();
            self.step(Input::IoFailed { fence, reason });
        }
    }

    fn carry_out(&mut self, effect: Effect, records: &Bytes, now: TimestampMs) {
        let log = self.log.as_mut().expect("effects come from its replica");
        match effect {
            Effect::PersistElection(state) => log.to_store = Some(state),
            Effect::AppendLeaderChange {
                base_offset,
                epoch,
                leader,
                voters,
                granting,
                ..
            } => {
                let change = ControlRecord::LeaderChange(LeaderChange {
                    // Kafka always writes and reads the layout of version 0.
                    version: 0,
                    leader_id: leader,
                    voters: voters.into_iter().map(voter).collect(),
                    granting_voters: granting.into_iter().map(voter).collect(),
                });
                let batch = change.batch(base_offset, epoch, now);
                log.store.push(Change::Append(batch, base_offset, epoch));
            }
            Effect::AppendVoters {
                base_offset,
                epoch,
                voters,
                ..
            } => {
                let batch = voters::record(&voters).batch(base_offset, epoch, now);
                log.store.push(Change::Append(batch, base_offset, epoch));
            }
            Effect::Append {
                base_offset, epoch, ..
            } => log
                .store
                .push(Change::Append(records.clone(), base_offset, epoch)),
            Effect::AppendFetched { batches, .. } => {
                for batch in Batches::new(records.clone()).flatten().take(batches) {
                    let (bytes, header) = (batch.bytes().clone(), batch.header());
                    log.store.push(Change::Append(
                        bytes,
                        header.base_offset,
                        header.leader_epoch,
                    ));
                }
            }
            Effect::Truncate { to, fence } => {
                self.generation += 1;
                log.store.push(Change::Cut(Cut::Truncate { to }, fence));
            }
            Effect::Sync { upto, .. } => log.store.push(Change::Sync(upto)),
            Effect::SetTimer { timer, at } => {
                log.timers.insert(timer, at);
            }
            Effect::Send { to, request } => self.send(to, request),
            Effect::FetchSnapshot { from, snapshot } => self.download(from, snapshot),
            Effect::Answer { token, reply } => self.answer_replica(token, reply),
            Effect::AnswerRecords {
                token,
                epoch,
                from,
                upto,
                high_watermark,
            } => {
                self.answer_records(token, epoch, from..upto, high_watermark);
            }
            Effect::VotersChanged { token, result } => log.served.voters_changed(token, result),
            // The end of each turn applies what is committed and in the files.
            Effect::CommittedUpto(_) => {}
            Effect::BecameLeader { epoch, start } => {
                log.leads_since = Some(start.next());
                self.env.observe(Seen::BecameLeader {
                    partition: METADATA_PARTITION,
                    leader_epoch: epoch,
                    log_end: log.replica.log_end(),
                });
            }
            Effect::LostLeadership { .. } => log.leads_since = None,
            Effect::Resigned { reason, .. } => log.failure = reason,
            // The caller sees that the log has not grown.
            Effect::Rejected { reason, .. } => {
                tracing::warn!(
                    event = "decision_refused",
                    ?reason,
                    "the quorum refused what the controller decided"
                );
            }
        }
    }

    /// A write or a sync has ended.
    pub(crate) fn written(&mut self, done: Done<E>) {
        let Some(driver) = self.log.as_mut().and_then(|log| log.store.driver.as_mut()) else {
            return;
        };
        for event in driver.finish(&self.env, &self.ran_out, done) {
            match event {
                Event::Synced { fence, upto } => self.step(Input::Synced { fence, upto }),
                Event::Failed { reason, .. } => self.fail(reason),
                Event::LogStartMoved { to, .. } => self.env.observe(Seen::LogStart {
                    partition: METADATA_PARTITION,
                    log_start: to,
                    by_request: false,
                }),
                // Raft counts only durable records.
                Event::Written { .. } => {}
            }
        }
        // A leader with a full disk makes way for another voter.
        if let Some(log) = &mut self.log
            && log.replica.is_leader()
            && !log.replica.voters().latest().is_only(self.me)
            && let Some(driver) = log
                .store
                .driver
                .as_mut()
                .filter(|driver| !driver.is_sound())
        {
            driver.reopen();
            self.fail("the disk is full".into());
        }
    }

    /// Runs the timers that are due.
    pub(crate) fn tick(&mut self, now: Mono) {
        if let Some(driver) = self.log.as_mut().and_then(|log| log.store.driver.as_mut()) {
            driver.tick(now);
        }
        while let Some(log) = &mut self.log {
            let timer = log.timers.extract_if(.., |_, at| *at <= now).next();
            let timer = timer.map(|(timer, _)| Input::TimerFired(timer));
            match timer.or_else(|| log.served.next_expired(now)) {
                Some(Input::TimerFired(Timer::Comparison)) => self.end_wait(),
                Some(input) => self.step(input),
                None => break,
            }
        }
    }

    /// The replica has waited for the logs of the other voters. It skips epochs if it gives up on one.
    fn end_wait(&mut self) {
        let Some(log) = &self.log else { return };
        let epoch = log.replica.epoch();
        let silent = Vec::from_iter(log.replica.uncompared_voters().map(|id| id.0));
        self.step(Input::TimerFired(Timer::Comparison));
        if (self.log.as_ref()).is_some_and(|log| log.replica.epoch() > epoch) {
            tracing::warn!(
                event = "voters_not_compared",
                ?silent,
                "the quorum elects a leader without some voters: if this node's disk is an old snapshot, \
                 metadata that only they have are lost"
            );
        }
    }
}

fn voter(key: ReplicaKey) -> Voter {
    Voter {
        id: key.id,
        directory_id: key.directory_id,
    }
}
