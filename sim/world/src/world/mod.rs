//! A simulated run: its state, its observers, and what can be asked about it.

mod disturbances;
mod failure;
mod main_loop;
mod processes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, MutexGuard};

use env::{Mono, Seen};

use crate::executor::Due;
use crate::node::NodeId;
use crate::profile::Profile;
use crate::seed::{ChaCha8Rng, Mixer};
use crate::shared::{Core, Shared};
use crate::tap::{AfterPoll, Tap};
use crate::trace::{Fingerprint, Trace, TraceOptions};

pub use self::failure::Failure;
pub use self::main_loop::panic_message;

/// An event that a node reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeenAt {
    /// The simulated time.
    pub now_ns: u64,
    /// The node.
    pub node: NodeId,
    /// The number of the process on this node, from 1.
    pub incarnation: u32,
    /// The event.
    pub seen: Seen,
}

/// Gets the events that nodes report, in order, after each poll.
pub trait Observer: Send {
    /// # Errors
    /// Returns what is wrong. Then the run ends.
    fn seen(&mut self, seen: &SeenAt) -> Result<(), String>;
}

impl<F: FnMut(&SeenAt) -> Result<(), String> + Send> Observer for F {
    fn seen(&mut self, seen: &SeenAt) -> Result<(), String> {
        self(seen)
    }
}

type Action = Box<dyn FnOnce(&mut World) + Send>;

/// A simulated run.
pub struct World {
    pub(crate) shared: Arc<Shared>,
    actions: Vec<Option<Action>>,
    observers: Vec<Box<dyn Observer>>,
    pub(crate) tap: Option<Tap>,
    pub(crate) client_tap: Option<crate::client_tap::ClientTap>,
    pub(crate) after_poll: Option<AfterPoll>,
    failure: Option<Failure>,
    polls: u64,
    moment: (u64, u64),
    recent: VecDeque<(u32, &'static str)>,
    profile: Profile,
    seed: u64,
}

impl World {
    /// A run with this seed.
    #[must_use]
    pub fn new(seed: u64, profile: Profile) -> World {
        World::traced(seed, profile, TraceOptions::default())
    }

    /// The same, with a trace as text.
    #[must_use]
    pub fn traced(seed: u64, profile: Profile, trace: TraceOptions) -> World {
        World {
            shared: Arc::new(Shared::new(Core::new(seed, profile.clone(), trace))),
            actions: Vec::new(),
            observers: Vec::new(),
            tap: None,
            client_tap: None,
            after_poll: None,
            failure: None,
            polls: 0,
            moment: (0, 0),
            recent: VecDeque::with_capacity(8),
            profile,
            seed,
        }
    }

    pub(crate) fn core(&self) -> MutexGuard<'_, Core> {
        self.shared.lock()
    }

    /// The seed.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The simulated time in nanoseconds.
    #[must_use]
    pub fn now_ns(&self) -> u64 {
        self.core().now
    }

    /// A random number generator for the user of this type.
    #[must_use]
    pub fn stream(&self, label: &str, id: u64) -> ChaCha8Rng {
        Mixer::new(self.seed)
            .with("owner")
            .with(label)
            .with(id)
            .stream()
    }

    /// Runs `action` at a simulated time.
    pub fn at(&mut self, at_ns: u64, action: impl FnOnce(&mut World) + Send + 'static) {
        let index = self
            .actions
            .iter()
            .position(Option::is_none)
            .unwrap_or_else(|| {
                self.actions.push(None);
                self.actions.len() - 1
            });
        self.actions[index] = Some(Box::new(action));
        let mut core = self.core();
        let at = at_ns.max(core.now);
        core.timers.insert(at, Due::Action(index as u32));
    }

    /// Adds an observer.
    pub fn observe(&mut self, observer: impl Observer + 'static) {
        self.observers.push(Box::new(observer));
    }

    /// How often each fault had an effect (see [`crate::strikes`]).
    #[must_use]
    pub fn strikes(&self) -> BTreeMap<&'static str, u64> {
        let core = self.core();
        let mut all = BTreeMap::new();
        core.strikes.add_to(&mut all);
        core.network.strikes.add_to(&mut all);
        for disk in &core.disks {
            disk.faults.strikes.add_to(&mut all);
        }
        all
    }

    /// The number of polls.
    #[must_use]
    pub fn polls(&self) -> u64 {
        self.polls
    }

    /// The number of events.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.core().trace.events()
    }

    /// The hash of all events.
    #[must_use]
    pub fn trace_hash(&self) -> u64 {
        self.core().trace.hash()
    }

    /// The data to compare this run with another.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        self.core().trace.fingerprint()
    }

    /// Reads the trace.
    pub fn with_trace<T>(&self, read: impl FnOnce(&Trace) -> T) -> T {
        read(&self.core().trace)
    }

    /// The wall clock of a node, in ms since the epoch.
    #[must_use]
    pub fn wall_ms(&self, node: NodeId) -> i64 {
        let core = self.core();
        core.nodes[node.index()].clock.wall_ms(core.now)
    }

    /// The monotonic clock of a node.
    #[must_use]
    pub fn mono(&self, node: NodeId) -> Mono {
        let core = self.core();
        Mono(core.nodes[node.index()].clock.mono(core.now))
    }

    /// The nodes.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        (0..self.core().nodes.len() as u32).map(NodeId)
    }

    /// The name of a node.
    #[must_use]
    pub fn node_name(&self, node: NodeId) -> Arc<str> {
        self.core().nodes[node.index()].name.clone()
    }
}
