//! M5: producers of one transactional id, the coordinator, and two partitions with their gates.
//!
//! The network delivers messages in any order, so each can be late for any time. A decision of the
//! coordinator commits at once: the runtime lets nothing out before the commit, so a decision that
//! is lost looks like a request that is late.

mod batches;
mod client;
mod scenarios;
mod stable_offset;
mod world;

use std::fmt;

use kit::Models;
use kit::parts::{Bounds, describe, invariants};
use kit::run::{CORE_CHECKS, survives};
use stateright::{Model, Property};

use world::{Message, World};

#[must_use]
pub fn models() -> Models {
    Models::new(
        env!("CARGO_MANIFEST_DIR"),
        [scenarios::all(), stable_offset::scenarios()],
    )
}

const ATOMIC: &str = "T1, T11: all markers and answers of a transaction agree";
const SEPARATE: &str = "T2: a marker ends one transaction";
const KNOWN: &str = "T4: the coordinator knows of every open transaction";
const FENCED: &str = "T8: neither a replaced producer nor an invented epoch is served";
const ASKED: &str = "T12: only its producer commits a transaction";
const EPOCH: &str = "T16: no producer gets the last epoch";
const ENDS: &str = "V7: a timer or an order of markers will end the transaction";
const SERVED: &str = "V7: a producer fails only after a timeout or for a successor";

#[derive(Clone)]
pub(crate) struct Transactions {
    /// The transaction version of the producers.
    version: u8,
    /// How many the first producer runs.
    transactions: u8,
    first_epoch: i16,
    bounds: Bounds<Event>,
}

impl fmt::Display for Transactions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Transactions {
            version,
            transactions,
            first_epoch,
            bounds,
        } = self;
        write!(
            f,
            "version {version}, {transactions} in a row from epoch {first_epoch}; {}",
            describe(bounds)
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Event {
    /// A request arrives, and a copy stays in the network.
    Duplicate,
    /// A request arrives, but its answer does not. The producer sends it again.
    LoseAnswer,
    /// The coordinator stops waiting for a marker, which stays in the network.
    LateMarker,
    /// Another leader appends a marker. Then the first one leads again.
    Elect,
    /// The producer aborts while its batch is under way.
    GiveUp,
    Timeout,
    /// A second producer starts, and the first goes on.
    Successor,
    /// The coordinator is loaded again in a new epoch.
    FailOver,
    /// The same without a new epoch, as after a refused append.
    Reload,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Deliver(Message),
    Disturb(Message, Event),
    Happen(Event),
    /// A short timer of the coordinator fires.
    Tick,
}

impl Model for Transactions {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World::new(self)]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        actions.push(Action::Tick);
        actions.extend(world.network.iter().cloned().map(Action::Deliver));
        for event in world.spent.left(self.bounds) {
            let is_hit: fn(&&Message) -> bool = match event {
                Event::Duplicate | Event::LoseAnswer => |it| matches!(it, Message::Request(_)),
                Event::LateMarker | Event::Elect => {
                    |it| matches!(it, Message::Order(it) if !it.missing.is_empty())
                }
                _ => {
                    actions.push(Action::Happen(event));
                    continue;
                }
            };
            actions.extend(
                world
                    .network
                    .iter()
                    .filter(is_hit)
                    .map(|it| Action::Disturb(it.clone(), event)),
            );
        }
    }

    fn next_state(&self, last: &World, action: Action) -> Option<World> {
        let (mut world, mut is_possible) = (last.clone(), true);
        if let Action::Disturb(_, event) | Action::Happen(event) = action {
            world.spent.spend(self.bounds, event);
        }
        let has_survived = survives(|| match action {
            Action::Deliver(message) => world.deliver(message, None),
            Action::Disturb(message, event) => world.deliver(message, Some(event)),
            Action::Happen(event) => is_possible = world.happen(event),
            Action::Tick => is_possible = world.tick(false),
        });
        world.broken.unless(has_survived, CORE_CHECKS);
        world.network.sort();
        world.check();
        is_possible.then_some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = invariants![
            ATOMIC,
            SEPARATE,
            KNOWN,
            FENCED,
            ASKED,
            EPOCH,
            ENDS,
            SERVED,
            CORE_CHECKS
        ];
        all.push(Property::<Self>::sometimes(
            "all events happen, and all transactions end",
            |model, it| it.spent.left(model.bounds).next().is_none() && it.has_ended(),
        ));
        all
    }
}
