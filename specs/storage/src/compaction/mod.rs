//! M12: compaction, truncation and transactions on one log.
//!
//! The model runs the shipped log on a disk in memory. A log cannot be copied, so a state is the
//! list of its events, and each step runs them again.

#[path = "../../../../crates/storage/tests/common/disk.rs"]
#[allow(
    dead_code,
    clippy::unwrap_used,
    reason = "it belongs to the tests of storage"
)]
mod disk;
mod node;
mod world;

use std::fmt;

use kit::Scenario;
use kit::parts::{Bounds, Broken, Spent, describe, invariants};
use kit::run::{CORE_CHECKS, survives};
use stateright::{Model, Property};

use world::World;

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Event {
    /// A value for the first key.
    Put,
    /// A value for the second key.
    PutOther,
    /// A tombstone for the first key.
    Delete,
    /// The same, copied from a leader that has compacted it long ago.
    CopyDelete,
    /// A record from before the topic was compacted.
    Keyless,
    /// A value for the first key, in a transaction.
    Transact,
    Commit,
    Abort,
    /// A tick passes, the active segment is closed, and a pass runs.
    Clean,
    /// The same, but the last batch stays in the active segment.
    CleanOlder,
    Crash,
    /// The high watermark stops, until the next truncation.
    Stall,
    /// The last batch is cut off. If it was committed, the election was unclean.
    Truncate,
    /// The same, while a pass has a new segment ready.
    TruncateInPass,
    /// A follower leaves the ISR with all that is committed.
    Leave,
}

#[rustfmt::skip]
pub(crate) fn scenarios() -> Vec<Scenario> {
    use Event::*;
    let model = |merges, retention, bounds| Compaction { merges, retention, bounds };
    const MIXED: Bounds<Event> = &[
        (2, Put), (1, PutOther), (1, Delete), (2, Transact), (2, Commit), (2, Abort), (3, Clean),
        (1, CleanOlder), (1, Crash), (1, Stall), (1, Truncate), (1, TruncateInPass), (1, Leave),
    ];
    const FULL: Bounds<Event> = &[
        (2, Put), (1, PutOther), (1, Delete), (1, Transact), (1, Commit), (1, Abort), (2, Clean), (1, Truncate),
    ];
    vec![
        Scenario::new("m12-tombstones", model(true, 2, &[(1, Put), (1, Delete), (1, PutOther), (1, Keyless), (3, Clean)]))
            .kills(&["compaction-horizon-counts-from-record", "compaction-renews-horizon", "compaction-drops-last-batch-of-pass"]),
        Scenario::new("m12-markers", model(false, 1, &[(2, Transact), (1, Commit), (1, Abort), (1, Put), (2, Clean)]))
            .kills(&["compaction-treats-marker-as-record", "compaction-forgets-open-transactions", "compaction-drops-last-batch-of-producer", "compaction-marker-key-replaces-record"]),
        Scenario::new("m12-aborted", model(true, 1, &[(1, Put), (1, Transact), (1, Abort), (1, PutOther), (1, CleanOlder), (1, Crash)]))
            .kills(&["compaction-short-pass-forgets-aborts", "compaction-misses-aborts-after-start"]),
        Scenario::new("m12-truncation", model(true, 1, &[(2, Put), (1, PutOther), (2, Clean), (1, Stall), (1, Truncate)]))
            .kills(&["compaction-offset-survives-truncation", "compaction-takes-uncommitted-records"]),
        Scenario::new("m12-cut-marker", model(false, 1, &[(1, Put), (1, Transact), (2, Commit), (2, Clean), (1, TruncateInPass)]))
            .kills(&["compaction-result-survives-truncation"]),
        Scenario::new("m12-follower", model(true, 1, &[(1, Put), (1, Delete), (1, PutOther), (2, Clean), (1, Leave)]))
            .kills(&["compaction-drops-tombstones-while-replica-lags"]),
        Scenario::new("m12-copied", model(true, 2, &[(1, Put), (1, CopyDelete), (1, PutOther), (3, Clean), (1, Crash)]))
            .kills(&["compaction-trusts-copied-horizon"]),
        Scenario::new("m12-walks", model(true, 1, MIXED)).by_walks(150),
        Scenario::new("m12-full", model(true, 1, FULL)).by_walks(100),
    ]
}

#[derive(Clone)]
struct Compaction {
    /// Each batch gets its own segment. Whether a pass merges them.
    merges: bool,
    /// `delete.retention.ms`, in ticks.
    retention: i64,
    bounds: Bounds<Event>,
}

impl fmt::Display for Compaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe(self.bounds))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
struct State {
    events: Vec<Event>,
    spent: Spent,
    has_removed: bool,
    broken: Broken,
}

impl Model for Compaction {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Event>) {
        actions.extend(state.spent.left(self.bounds));
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        state.spent.spend(self.bounds, event);
        state.events.push(event);
        let mut is_possible = true;
        let survived = survives(|| {
            let mut events = state.events.iter().copied();
            match events.try_fold(World::new(self), World::step) {
                Some(world) => state.has_removed = world.check(&mut state.broken),
                None => is_possible = false,
            }
        });
        state.broken.unless(survived, CORE_CHECKS);
        is_possible.then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        use world::{COMPLETE, FOLLOWER, LATEST, OFFSETS, OUTCOMES, PRODUCER, TOMBSTONES};
        let mut all = invariants![
            CORE_CHECKS,
            LATEST,
            OFFSETS,
            TOMBSTONES,
            OUTCOMES,
            PRODUCER,
            FOLLOWER,
            COMPLETE
        ];
        all.push(Property::<Self>::sometimes(
            "a record is removed",
            |_, it| it.has_removed,
        ));
        all
    }
}
