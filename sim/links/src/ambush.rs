//! Holds a node that has reached a rare point of `sometimes!`, so that the next fault meets it there.
//!
//! All points of links are rare, because the seeds of `ottla sim` have no links.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use rand_core::Rng;
use types::coverage::{self, Rarity};
use world::{NodeId, World};

/// The first visit of a point is chosen in one of so many runs.
const FIRST_ONE_IN: u64 = 3;

#[derive(Default)]
struct State {
    /// The nodes that a fault may hit.
    targets: Vec<NodeId>,
    held: Option<NodeId>,
}

#[derive(Clone, Default)]
pub(crate) struct Ambush(Arc<Mutex<State>>);

impl Ambush {
    /// From here on, a chosen node stands still for `hold_ns` or longer.
    pub fn watch(&self, world: &mut World, hold_ns: u64) {
        let (ambush, mut rng) = (self.clone(), world.stream("ambush", 0));
        let mut visits = BTreeMap::<&str, u64>::new();
        coverage::watch();
        world.after_each_poll(move |world, node| {
            let points = coverage::take_fresh().into_iter();
            for point in points.filter(|it| it.rarity == Rarity::Rare) {
                let mut state = ambush.state();
                if !state.targets.contains(&node) {
                    return;
                }
                // The chance falls with each visit, so that frequent steps do not take all faults.
                let nth = visits.entry(point.name).or_default();
                *nth += 1;
                if rng.next_u64().is_multiple_of(FIRST_ONE_IN * *nth) {
                    tracing::info!(point = point.name, "a fault waits here");
                    state.targets.clear();
                    state.held = Some(node);
                    world.pause(node, hold_ns << (rng.next_u64() % 10), true);
                }
            }
        });
    }

    /// Waits for one of these nodes, and for no other.
    pub fn aim_at(&self, targets: Vec<NodeId>) {
        self.state().targets = targets;
    }

    /// The node that was held since the last call.
    pub fn take_held(&self) -> Option<NodeId> {
        self.state().held.take()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no holder has panicked")
    }
}
