//! M10: two members of a share group, the share partition on each leader, and the share coordinator.
//!
//! A deposed leader goes on until the coordinator refuses one of its writes. A member can acknowledge
//! a record at any time after it has got it, also when its lock has long ended. A decision of the
//! coordinator commits at once, as in M5.

mod coordinator;
mod scenarios;
mod world;

use std::fmt;

use kit::Models;
use kit::parts::{Bounds, describe, invariants};
use kit::run::{CORE_CHECKS, survives};
use stateright::{Model, Property};

use world::{Grant, World};

#[must_use]
pub fn models() -> Models {
    Models::new(env!("CARGO_MANIFEST_DIR"), [scenarios::all()])
}

const ONE_HOLDER: &str = "SH2: a leader lets one member hold a record, and only that one end it";
const COUNTED: &str = "SH3: each stored delivery counts, and none is beyond the limit";
const FINAL: &str = "SH4: the stored start offset never goes back, and a finished record stays so";
const DURABLE: &str = "SH5: an acknowledgement is answered when it is stored";
const NONE_SKIPPED: &str =
    "SH6: a record is finished only by its member, the limit or its deletion";
const FENCED: &str = "SH7: only the newest leader of the newest state writes";
const BOUNDED: &str = "SH8: no more records are unfinished than the window allows";
const LETTER: &str = "SH10: a record that was given up is archived after its dead letter";
const TRACED: &str = "SH10: a record that was given up is counted in the same write";
const ORDERED: &str = "SH11: a record is delivered after the earlier ones with its key are over";
const WAITS: &str = "SH12: a record is delivered after its time, and again after its back-off";
const DRAINS: &str = "V12: a member that accepts everything empties the queue";

const DELIVERY_LIMIT: i16 = 2;
const UNFINISHED_MAX: i64 = 3;

#[derive(Clone)]
pub(crate) struct Shares {
    /// One letter for each record. With different letters, the group orders by key.
    keys: &'static str,
    /// Whether the log begins empty, and the group at `latest`.
    starts_late: bool,
    has_dead_letters: bool,
    /// Whether the first record has a time, and the group a back-off.
    waits: bool,
    bounds: Bounds<Event>,
}

impl fmt::Display for Shares {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records", self.keys.len())?;
        for (is_set, text) in [
            (self.is_ordered(), " ordered by key"),
            (self.starts_late, " after `latest`"),
            (self.has_dead_letters, " with dead letters"),
            (self.waits, " with a delay and a back-off"),
        ] {
            f.write_str(if is_set { text } else { "" })?;
        }
        write!(f, "; {}", describe(self.bounds))
    }
}

impl Shares {
    fn is_ordered(&self) -> bool {
        self.keys.contains('y')
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Event {
    Release,
    Reject,
    Renew,
    /// Half the time of a lock passes.
    Tick,
    /// Time passes until the next lock, back-off or delay of a leader ends.
    Expire,
    /// The session of a member ends.
    Leave,
    /// A write times out, and reaches the coordinator at any later time.
    LateWrite,
    /// The next leader is elected.
    FailOver,
    /// Retention deletes the first record.
    Delete,
    /// A leader looks at the start of the log, although no member fetches.
    Visit,
    /// The request that has initialised the state arrives again.
    Initialize,
    /// An operator resets the group to offset 0.
    Reset,
}

/// Numbers are those of leaders and of members.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Produce,
    Load(usize),
    Fetch(usize, usize),
    Accept(Grant),
    Say(Grant, Event),
    Store(usize),
    StoreLate(usize),
    WriteLetters(usize),
    HappenAt(usize, Event),
    Happen(Event),
}

impl Model for Shares {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        let (leaders, grants) = (0..world.leaders.len(), || world.grants.iter().copied());
        actions.push(Action::Produce);
        for leader in leaders.clone() {
            actions
                .extend([Action::Load, Action::Store, Action::WriteLetters].map(|it| it(leader)));
            actions.extend([0, 1].map(|member| Action::Fetch(leader, member)));
        }
        actions.extend(grants().map(Action::Accept));
        actions.extend((0..world.late_writes.len()).map(Action::StoreLate));
        for event in world.spent.left(self.bounds) {
            match event {
                Event::Release | Event::Reject | Event::Renew => {
                    actions.extend(grants().map(|grant| Action::Say(grant, event)));
                }
                Event::Tick | Event::Expire | Event::Leave | Event::LateWrite | Event::Visit => {
                    actions.extend(leaders.clone().map(|it| Action::HappenAt(it, event)));
                }
                _ => actions.push(Action::Happen(event)),
            }
        }
    }

    fn next_state(&self, last: &World, action: Action) -> Option<World> {
        let (mut world, mut is_possible) = (last.clone(), true);
        if let Action::Say(_, event) | Action::HappenAt(_, event) | Action::Happen(event) = action {
            world.spent.spend(self.bounds, event);
        }
        let has_survived = survives(|| is_possible = world.act(self, action).is_some());
        world.broken.unless(has_survived, CORE_CHECKS);
        is_possible.then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = invariants![
            ONE_HOLDER,
            COUNTED,
            FINAL,
            DURABLE,
            NONE_SKIPPED,
            FENCED,
            BOUNDED,
            LETTER,
            TRACED,
            ORDERED,
            WAITS,
            CORE_CHECKS
        ];
        all.push(Property::<Self>::always(DRAINS, |model, it| {
            let mut drains = false;
            it.broken.0.is_some() || (survives(|| drains = it.drains(model)) && drains)
        }));
        all.push(Property::<Self>::sometimes(
            "all events happen, and all records are finished",
            |model, it| it.spent.left(model.bounds).next().is_none() && it.is_empty(model),
        ));
        all
    }
}
