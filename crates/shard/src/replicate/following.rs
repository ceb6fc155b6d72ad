//! A partition as a follower: the pauses, throttles and queues around the decisions of [`Fetching`].

use std::collections::VecDeque;

use env::Env;
use partition::{
    Ask, Cut, EpochEnd, FetchPosition, Fetching, IsrView, LeaderAnswer, LeaderOffsets, Obstacles,
    ProducerRow, Role,
};
use protocol::fetch_response::PartitionData;
use storage::format::producer_snapshot;
use types::{BrokerId, ErrorCode, LeaderEpoch, Mono, NextOffset, Offset, sometimes};

use super::{Demand, Fetchers, Lane, Waiting, backoff_ms};
use crate::state::PartitionState;

/// How often a paused follower checks whether the throttle lets it go on.
const RECHECK_MS: i64 = 500;
/// A partition that cannot be copied is logged after so many failures in a row.
const FAILURES_TO_REPORT: u32 = 12;

#[derive(Default)]
pub(crate) struct Following {
    /// The leader whose fetcher has this partition.
    leader: Option<BrokerId>,
    paused_until: Option<Mono>,
    failures: u32,
    pub fetching: Fetching,
    /// Until then, its fetches do not count for the ISR.
    joins_after: Option<Mono>,
    /// The producers in the answer that has caused a cut.
    pub producers: Vec<ProducerRow>,
    /// The cut takes committed records, so they are copied first.
    pub keeps_tail: bool,
    /// The bytes of all copied answers.
    copied_bytes: usize,
    /// Where each answer ends that waits for the disk, and `copied_bytes` before it.
    waiting: VecDeque<(NextOffset, usize)>,
}

/// What a partition has made of an answer of its leader.
pub(crate) struct Copied {
    pub result: Result<(), ErrorCode>,
    /// The end of the log before the answer.
    pub from: NextOffset,
    pub bytes: usize,
    /// Whether the answer has caused a cut of the log.
    pub cuts: bool,
}

impl Following {
    /// When a pause or the delay before the ISR ends.
    pub fn deadline(&self) -> Option<Mono> {
        self.paused_until.into_iter().chain(self.joins_after).min()
    }

    pub fn tick(&mut self, now: Mono) {
        self.paused_until.take_if(|at| *at <= now);
    }

    /// Fetches again without a pause.
    pub fn resume(&mut self) {
        (self.paused_until, self.failures) = (None, 0);
    }

    /// Tells the fetchers what this partition needs now.
    pub fn update_fetcher<E: Env>(
        &mut self,
        state: &mut PartitionState<E>,
        fetchers: &mut Fetchers<E>,
    ) {
        let leader = match state.replica.role() {
            Role::Follower { leader } if *leader != BrokerId::NONE => Some(*leader),
            _ => None,
        };
        let before = std::mem::replace(&mut self.leader, leader);
        if let Some(before) = before.filter(|before| Some(*before) != leader) {
            sometimes!(Common: "a follower changes its leader");
            fetchers.remove(before, state.id);
        }
        let isr = state.isr();
        self.joins_after = leader.and_then(|_| self.join_delayed_until(state, isr));
        state.driver.set_catches_up(leader.is_some() && !isr.has_me);
        if let Some(leader) = leader {
            let (ask, config) = (self.ask(state, isr), &state.node.config);
            let is_active = || config.replication.image().is_active(config.me);
            self.fetching.asked(ask, isr, is_active);
            let demand = Demand {
                ask,
                waiting: Waiting {
                    bytes: self.waiting_bytes(state.replica.held_end()),
                    catches_up: self.fetching.catches_up(isr),
                },
                lane: if self.fetching.has_backlog(isr) {
                    Lane::Backlog
                } else {
                    Lane::Current
                },
            };
            fetchers.set(leader, state.id, demand);
        }
    }

    /// An answer of the leader has arrived with so many bytes of records.
    pub fn arrived<E: Env>(state: &PartitionState<E>, data: &PartitionData, bytes: usize) {
        let shared = &state.node.config.replication;
        if data.error_code == ErrorCode::FENCED_LEADER_EPOCH.0 {
            shared.contacts.epoch_was_fenced(state.node.now().mono);
        }
        if let Some(rate) = follower_rate(state) {
            sometimes!(Common: "a follower is throttled");
            (shared.follower_throttle).charge(state.node.now().mono, bytes, rate);
        }
    }

    /// Decides how the follower goes on after the answer to its fetch at `asked`.
    pub fn answered<E: Env>(
        &mut self,
        state: &PartitionState<E>,
        asked: FetchPosition,
        data: &PartitionData,
        copied: Copied,
    ) {
        let (node, end) = (&state.node, state.replica.log_end());
        if copied.result.is_ok() {
            (self.fetching).answered(&state.replica, asked, NextOffset(data.high_watermark));
            // A throttled replica leaves the disk to the others.
            if self.fetching.has_backlog(state.isr()) && follower_rate(state).is_none() {
                (node.config.replication.backlog).note(node.now().mono, join_delay_ms_max(state));
            }
        }
        if copied.from < end {
            self.copied(end, copied.bytes);
        }
        if copied.cuts {
            self.producers = producer_snapshot::decode(&data.ottla_producers).unwrap_or_default();
        }
        match copied.result {
            _ if asked.leader_epoch != state.replica.leader_epoch() => {}
            Ok(()) if node.env.buggify("follower falls behind") => {
                self.paused_until = Some(node.now().mono.after_ms(30))
            }
            Ok(()) => self.failures = 0,
            Err(error) => {
                let pause_ms = backoff_ms(self.failures, &node.config.replication.image());
                self.paused_until = Some(node.now().mono.after_ms(pause_ms));
                self.failures = self.failures.saturating_add(1);
                if self.failures == FAILURES_TO_REPORT {
                    tracing::warn!(event = "replication_failed",
                        topic = &*state.topic, partition = state.id.partition.0,
                        offset = asked.log_end.0, %error, "cannot copy the leader's log: trying again. If it is damaged there, see \
                        \"The only copy is damaged\" in docs/operating/cluster.md");
                }
            }
        }
    }

    fn ask<E: Env>(&mut self, state: &PartitionState<E>, isr: IsrView) -> Option<Ask> {
        if self.paused_until.is_none() {
            self.paused_until = throttled_until(state);
        }
        (self.fetching).check_disk(isr, || state.lacks_room() || state.hangs());
        let obstacles = Obstacles {
            is_paused: self.paused_until.is_some(),
            delays_join: self.joins_after.is_some(),
            is_cutting: state.cut.is_some(),
            has_failed_disk: !state.driver.is_sound(),
        };
        (self.fetching).ask(&state.replica, &state.condition, obstacles)
    }

    fn join_delayed_until<E: Env>(&self, state: &PartitionState<E>, isr: IsrView) -> Option<Mono> {
        if !self.fetching.is_unawaited(isr) {
            return None;
        }
        let (can_wait, shared) = (isr.can_wait(), &state.node.config.replication);
        let until = (shared.backlog).delays_until(state.node.now().mono, join_delay_ms_max(state));
        sometimes!(Uncommon: "a backlog keeps a replica out of the ISR" if can_wait && until.is_some());
        until.filter(|_| can_wait)
    }

    fn copied(&mut self, end: NextOffset, bytes: usize) {
        self.waiting.push_back((end, self.copied_bytes));
        self.copied_bytes += bytes;
    }

    fn waiting_bytes(&mut self, held_end: NextOffset) -> usize {
        let held = self.waiting.partition_point(|(end, _)| *end <= held_end);
        self.waiting.drain(..held);
        self.waiting
            .front()
            .map_or(0, |(_, before)| self.copied_bytes - before)
    }
}

fn throttled_until<E: Env>(state: &PartitionState<E>) -> Option<Mono> {
    let shared = &state.node.config.replication;
    follower_rate(state)?;
    // The leader's high watermark may wait for it. Below min ISR it stands still, and says nothing.
    let has_min_isr = state.registration.isr.len() >= state.min_isr();
    if has_min_isr && state.replica.has_committed() {
        return None;
    }
    let now = state.node.now().mono;
    let opens = shared.follower_throttle.closed_until(now)?;
    Some(opens.min(now.after_ms(RECHECK_MS)))
}

/// The limit in bytes per second, if this replica is throttled.
fn follower_rate<E: Env>(state: &PartitionState<E>) -> Option<u64> {
    let me = state.node.config.me;
    let throttled = &state.config.follower_throttled_replicas;
    if state.registration.isr.contains(&me) || !throttled.contains(state.id.partition.0, me) {
        return None;
    }
    let image = state.node.config.replication.image();
    u64::try_from(image.broker_config().follower_replication_throttled_rate).ok()
}

fn join_delay_ms_max<E: Env>(state: &PartitionState<E>) -> i64 {
    let image = state.node.config.replication.image();
    image.broker_config().replica_join_delay_max_ms
}

/// Whether the records that the leader lacks must be copied before the cut. Only an unclean election gives up
/// committed records.
pub(crate) fn must_keep_tail<E: Env>(state: &PartitionState<E>, cut: Cut) -> bool {
    if !state.replica.cuts_committed(cut) {
        return false;
    }
    let is_given_up = state.registration.given_up.contains(&state.node.config.me);
    if is_given_up {
        tracing::warn!(
            event = "committed_records_lost",
            topic = &*state.topic,
            partition = state.id.partition.0,
            from = cut.end().0,
            to = state.replica.high_watermark().0,
            "committed records are dropped, because the winner of an unclean election does not have them"
        );
    }
    !is_given_up
}

pub(crate) fn leader_answer(data: &PartitionData) -> Result<LeaderAnswer, ErrorCode> {
    let log_start = Offset(data.log_start_offset);
    match ErrorCode(data.error_code) {
        ErrorCode::NONE if data.diverging_epoch.epoch >= 0 => {
            Ok(LeaderAnswer::Diverging(EpochEnd {
                epoch: LeaderEpoch(data.diverging_epoch.epoch),
                end: NextOffset(data.diverging_epoch.end_offset),
            }))
        }
        ErrorCode::NONE => Ok(LeaderAnswer::Agreed(LeaderOffsets {
            log_start,
            high_watermark: NextOffset(data.high_watermark),
        })),
        ErrorCode::OFFSET_OUT_OF_RANGE => Ok(LeaderAnswer::OutOfRange { log_start }),
        error => Err(error),
    }
}
