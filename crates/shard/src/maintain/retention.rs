//! Closes segments, deletes old ones, and moves the start of a log.

use env::Env;
use storage::Pressure;
use types::{NextOffset, Offset, Wall, knob};

use crate::state::PartitionState;

/// The smallest segment of an internal topic that is closed for compaction.
const INTERNAL_SEGMENT_BYTES_MIN: u64 = 8 << 20;
/// The same on a full disk, where all internal partitions share half of the reserve.
const INTERNAL_SEGMENT_BYTES_MIN_WHEN_FULL: u64 = 128 << 10;

/// The start to which a log will move when it has its turn.
#[derive(Default)]
pub(crate) struct NextStart(Option<Offset>);

impl NextStart {
    pub fn offset(&self) -> Option<Offset> {
        self.0
    }

    /// Returns whether the log must queue for a turn.
    pub fn set<E: Env>(&mut self, state: &mut PartitionState<E>, to: Offset) -> bool {
        let is_new = self.0.replace(to).is_none();
        // Producers wait for the space.
        if state.lacks_room() || !state.driver.is_sound() {
            self.move_now(state);
        }
        is_new
    }

    /// Returns the new start, if one was waiting. The caller marks the partition as dirty.
    pub fn move_now<E: Env>(&mut self, state: &mut PartitionState<E>) -> Option<Offset> {
        let to = self.0.take()?;
        state.driver.log.maintenance().delete_records_before(to);
        Some(to)
    }
}

/// Saves the indexes that reads have rebuilt, or else frees the memory of an idle log. Returns whether it saves some.
pub(crate) fn save_or_release<E: Env>(state: &mut PartitionState<E>) -> bool {
    let saves = state.driver.log.maintenance().save_rebuilt_indexes();
    if !saves {
        state.driver.release_idle();
    }
    if state.driver.log.can_roll() && state.node.env.buggify("roll an idle segment") {
        (state.driver.log).roll(state.replica.log_state(), state.node.now().wall);
    }
    saves
}

/// Deletes old segments before `upto`, and closes a segment that is too old. Returns whether it does either.
pub(crate) fn apply<E: Env>(state: &mut PartitionState<E>, upto: NextOffset) -> bool {
    let now = state.node.now().wall;
    let lead_ms = (state.node).clock_lead_ms(state.driver.log.config().retention_ms);
    let upto = held_end(state, upto, now, lead_ms).unwrap_or(upto);
    let log = &mut state.driver.log;
    let retained = log
        .maintenance()
        .apply_retention(state.replica.log_state(), upto, now, lead_ms);
    retained.segments_removed > 0 || retained.has_rolled
}

/// Whether this replica must ask [`super::holds::Holds`] before its retention takes records from readers.
pub(crate) fn waits_for_dead_letters<E: Env>(state: &PartitionState<E>) -> bool {
    let (log, config) = (&state.driver.log, &state.node.config);
    state.replica.is_leader()
        && log.pressure() == Pressure::None
        && !log.contents().borrows_reserve()
        && !metadata::names::is_internal(&state.topic)
        && config.holds.are_needed(&config.replication.image())
}

/// Where retention must stop, if some of its records may still need dead letters.
fn held_end<E: Env>(
    state: &PartitionState<E>,
    upto: NextOffset,
    now: Wall,
    lead_ms: i64,
) -> Option<NextOffset> {
    let uploads = state.config.tiering.is_some_and(|it| it.uploads);
    // Then the disk gives up only what the bucket has.
    if uploads || state.head().is_some_and(|it| it.has_records()) {
        return None;
    }
    let (log, holds) = (&state.driver.log, &state.node.config.holds);
    if !waits_for_dead_letters(state) {
        return None;
    }
    let ms = match log.config().retention_ms {
        ..0 => -1,
        ms => ms.saturating_add(lead_ms),
    };
    let wanted =
        log.contents()
            .start_after_retention((ms, log.config().retention_bytes), upto, now);
    if wanted <= log.requested_start() {
        holds.end(state.id);
        return None;
    }
    let led = (state.id, state.replica.leader_epoch());
    let cleared = holds.limit(led, wanted, state.node.now().mono);
    (cleared < wanted).then(|| cleared.end_before())
}

/// The size from which a pass over the log of a coordinator is worth it. A new coordinator reads its whole
/// log while its clients wait, and only closed segments are compacted.
pub(crate) fn bytes_worth_compacting<E: Env>(state: &PartitionState<E>) -> Option<u64> {
    let pressure = state.driver.log.pressure();
    let is_compacted = metadata::names::is_internal(&state.topic) && state.config.compacts();
    (is_compacted && pressure != Pressure::NoInodes).then(|| {
        let closed = state.driver.log.contents().closed_bytes();
        let least = knob!("bytes of an internal segment": INTERNAL_SEGMENT_BYTES_MIN, 300..=4_000);
        let least = match pressure.lacks_bytes() {
            true => least.min(INTERNAL_SEGMENT_BYTES_MIN_WHEN_FULL),
            false => least,
        };
        closed + closed.max(least)
    })
}

/// Starts a new segment if the log can. Returns whether it does.
pub(crate) fn roll<E: Env>(state: &mut PartitionState<E>) -> bool {
    let rolls = state.driver.is_sound() && state.cut.is_none() && state.driver.log.can_roll();
    if rolls {
        (state.driver.log).roll(state.replica.log_state(), state.node.now().wall);
    }
    rolls
}
