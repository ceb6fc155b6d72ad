//! A partition as a leader: the fetches of its followers, and how far they lag.

use env::Env;
use partition::{FetchPosition, Follower, Input, Isolation};
use types::{BrokerId, ErrorCode, LeaderEpoch, Mono, NextOffset, Offset};

use crate::message::{Budget, FetchAnswer, FetchPartition};
use crate::read::plan::Planner;
use crate::state::PartitionState;
use crate::tiers::replica::{follower_start, start_for_new_follower};

/// An overdraft has room for only some hundred of these, so they stall no follower.
const LARGE_BATCH_BYTES: usize = 4_096;

/// Earlier log ends of this leader epoch, the newest first, half of `replica.lag.time.max.ms` apart.
///
/// They shift once per check. So a leader that was paused does not blame its followers for the pause.
#[derive(Default)]
pub(crate) struct PastEnds {
    ends: [Option<NextOffset>; 3],
    next_shift: Mono,
    /// The end of the first record that waited for a silent follower at the last check.
    stuck: Option<NextOffset>,
}

impl PastEnds {
    /// The input with which a leader asks for an ISR without the followers that lag.
    pub fn check<E: Env>(&mut self, state: &PartitionState<E>, lag_ms_max: i64) -> Input {
        let stuck = waits_for_silent_follower(state, lag_ms_max);
        let now = state.node.now().mono;
        if now >= self.next_shift {
            self.ends = [Some(state.replica.log_end()), self.ends[0], self.ends[1]];
            self.next_shift = now.after_ms(lag_ms_max / 2);
        }
        // After a pause of this process, all followers seem silent for a moment.
        let stuck_twice = std::mem::replace(&mut self.stuck, stuck).min(stuck);
        let required = self.ends[2].and(self.ends[2].max(stuck_twice));
        Input::CheckFollowers { required }
    }
}

/// The end of the first uncommitted record, if it waits only for followers that have long stopped
/// fetching. In a quiet partition, their lag only begins with that record.
fn waits_for_silent_follower<E: Env>(
    state: &PartitionState<E>,
    lag_ms_max: i64,
) -> Option<NextOffset> {
    let (contacts, replica) = (&state.node.config.replication.contacts, &state.replica);
    let end = NextOffset(replica.high_watermark().0 + 1);
    let has_it = |id| {
        id == state.node.config.me || replica.followers_with(end.position()).any(|it| it == id)
    };
    let mut lacking = state
        .registration
        .isr
        .iter()
        .filter(|id| !has_it(**id))
        .peekable();
    let waits = end <= replica.log_end()
        && lacking.peek().is_some()
        && lacking.all(|id| contacts.is_silent(*id, state.node.now().mono, lag_ms_max));
    waits.then_some(end)
}

/// Whether a follower from outside the ISR ends in damaged batches that can hide the start of an
/// epoch. It may have other records there, so it must neither count nor copy what follows.
pub(crate) fn cannot_compare<E: Env>(
    state: &PartitionState<E>,
    follower: BrokerId,
    wanted: &FetchPartition,
) -> bool {
    let Some(damage) = state.damage_before(wanted.offset.end_before()) else {
        return false;
    };
    let replica = &state.replica;
    let ends_there = |epoch| {
        let found = replica.end_offset_for_leader_epoch(wanted.current_leader_epoch, epoch);
        epoch < replica.leader_epoch() && matches!(found, Ok(Some(it)) if it.end <= damage.to)
    };
    wanted.last_fetched_epoch.is_some_and(ends_there) && !state.registration.isr.contains(&follower)
}

/// The input that tells the replica how far a follower is.
pub(crate) fn progress<E: Env>(
    state: &PartitionState<E>,
    mut follower: Follower,
    wanted: &FetchPartition,
) -> Input {
    if !state.registration.isr.contains(&follower.id) {
        // A shard learns that a stopping broker has left the ISR before the image says why.
        // Producers would wait for that follower until the controller has refused it.
        let image = state.node.config.replication.image();
        let topic = image.topic_by_id(state.id.topic_id);
        let known = topic.and_then(|it| it.partitions.get(&state.id.partition.0));
        follower.is_active &= image.is_active(follower.id)
            && known.is_some_and(|it| it.partition_epoch >= state.registration.partition_epoch);
    }
    let at = position_of(state, wanted);
    Input::FollowerFetched { follower, at }
}

/// Plans the read for a follower. It gets records before they are written here, so that all
/// replicas sync at the same time.
pub(crate) fn read_for_follower<E: Env>(
    planner: &mut Planner<'_, E>,
    follower: BrokerId,
    wanted: &FetchPartition,
    mut budget: Budget,
) -> FetchAnswer<E::Disk> {
    let state = &*planner.state;
    if follower == state.node.config.me || !state.registration.replicas.contains(&follower) {
        return FetchAnswer::failed(wanted.index, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    }
    let must_start_anew = state
        .replica
        .must_start_anew(follower, &position_of(state, wanted));
    if let Some(log_start) =
        start_for_new_follower(state, wanted).or(must_start_anew.then(|| state.replica.log_start()))
    {
        return FetchAnswer {
            log_start,
            producers: state.replica.producers_before(log_start),
            ..FetchAnswer::failed(wanted.index, ErrorCode::OFFSET_OUT_OF_RANGE)
        };
    }
    let is_catch_up = !is_awaited(state, follower);
    if is_catch_up {
        budget.bytes = budget.bytes.min(budget.catch_up.unwrap_or(0));
        budget.min_one &= budget.catch_up.is_some();
    }
    let rate = leader_rate(state, follower);
    if let Some(rate) = rate {
        budget.bytes = budget
            .bytes
            .min(usize::try_from(rate).unwrap_or(usize::MAX));
        let throttle = &state.node.config.replication.leader_throttle;
        if throttle.closed_until(state.node.now().mono).is_some() {
            budget = Budget::default();
        }
    }
    let mut answer = planner.as_leader(wanted, Isolation::LogEnd, budget);
    if answer.may_not_fit && !answer.has_records() && !is_catch_up {
        answer = read_large_batch(planner, wanted, budget).unwrap_or(answer);
    }
    let state = &*planner.state;
    answer.is_catch_up = is_catch_up;
    answer.expired_end = state.replica.expired_end();
    // An empty follower starts anew only when it gets a batch.
    let may_restart = match answer.error {
        ErrorCode::NONE => answer.plan.is_some() || wanted.last_fetched_epoch.is_some(),
        error => error == ErrorCode::OFFSET_OUT_OF_RANGE,
    };
    if may_restart {
        answer.producers = state.replica.producers_for_restart(wanted.offset);
    }
    // A partition that is held back must not take the first place from the others.
    answer.may_not_fit &= rate.is_none() && (!is_catch_up || budget.catch_up.is_some());
    if let Some(rate) = rate {
        let bytes = answer.record_bytes();
        let throttle = &state.node.config.replication.leader_throttle;
        answer.deposit = Some(throttle.charge_ahead(state.node.now().mono, bytes, rate));
    }
    // A follower that is out of range starts anew there.
    answer.log_start = state.replica.log_start();
    let committed = answer.high_watermark.min(wanted.offset.end_before());
    // A follower goes on fetching while its start moves. So only the first answer with a new
    // start comes at once. Without a session, none does.
    let is_told = wanted.number.is_none() || wanted.told_log_start == answer.log_start;
    let lacks_start = (Offset(0)..answer.log_start.min(wanted.offset)).contains(&wanted.log_start);
    answer.has_news = (lacks_start && !is_told)
        || (state.node.config.followers_serve && holds_up_consumers(wanted, committed));
    answer
}

/// One large batch from memory, if the overdraft has room for it.
fn read_large_batch<E: Env>(
    planner: &mut Planner<'_, E>,
    wanted: &FetchPartition,
    budget: Budget,
) -> Option<FetchAnswer<E::Disk>> {
    if budget.overdraft == 0 {
        return None;
    }
    let answer = planner.as_leader(wanted, Isolation::LogEnd, Budget::of(0));
    let plan = answer.plan.as_ref()?.local()?;
    let sizes = LARGE_BATCH_BYTES..=(budget.bytes + budget.overdraft).min(wanted.bytes_max);
    (!plan.reads_file() && sizes.contains(&plan.size_hint())).then_some(answer)
}

fn position_of<E: Env>(state: &PartitionState<E>, wanted: &FetchPartition) -> FetchPosition {
    FetchPosition {
        leader_epoch: wanted.current_leader_epoch.unwrap_or(LeaderEpoch::NONE),
        log_start: follower_start(state, wanted),
        log_end: wanted.offset.end_before(),
        held_end: wanted.held_end,
        last_epoch: wanted.last_fetched_epoch,
    }
}

/// Whether producers wait for this follower.
fn is_awaited<E: Env>(state: &PartitionState<E>, follower: BrokerId) -> bool {
    state.registration.isr.contains(&follower) || state.replica.is_about_to_join(follower)
}

/// The limit in bytes per second, if this follower is throttled.
fn leader_rate<E: Env>(state: &PartitionState<E>, follower: BrokerId) -> Option<u64> {
    let throttled = &state.config.leader_throttled_replicas;
    if is_awaited(state, follower)
        || !throttled.contains(state.id.partition.0, state.node.config.me)
    {
        return None;
    }
    let image = state.node.config.replication.image();
    u64::try_from(image.broker_config().leader_replication_throttled_rate).ok()
}

/// A follower serves consumers only after its first answer in an epoch, and up to the high watermark
/// that it knows.
fn holds_up_consumers(wanted: &FetchPartition, committed: NextOffset) -> bool {
    // A session forgets what it has told in a new epoch, and in some other cases.
    let may_be_first = wanted.number.is_some() && wanted.told_log_start == Offset(-1);
    may_be_first || (NextOffset(0)..committed).contains(&wanted.high_watermark)
}
