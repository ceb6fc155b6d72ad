//! The shared state of a run.
//!
//! One lock guards it. Tasks and other values of nodes must not be polled or dropped with the lock
//! held, because their code takes the lock, too.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::client_tap::ClientEvent;
use crate::cpu::Meter;
use crate::disk::DiskState;
use crate::executor::{Due, ReadyQueue, Scheduler, Tasks, Timers};
use crate::listen::{Heard, Listener};
use crate::network::NetworkState;
use crate::node::{NodeId, NodeState};
use crate::profile::Profile;
use crate::seed::{Draw, Mixer};
use crate::strikes::Strikes;
use crate::tap::Tapped;
use crate::trace::{Event, Trace, TraceOptions};

/// The node index for events without a node.
pub(crate) const NOBODY: u32 = u32::MAX;

pub(crate) struct Core {
    pub(crate) seed: u64,
    pub(crate) now: u64,
    pub(crate) profile: Profile,
    pub(crate) tasks: Tasks,
    pub(crate) scheduler: Scheduler,
    pub(crate) timers: Timers,
    pub(crate) meter: Option<Meter>,
    pub(crate) nodes: Vec<NodeState>,
    pub(crate) disks: Vec<DiskState>,
    pub(crate) network: NetworkState,
    pub(crate) trace: Trace,
    pub(crate) listener: Option<Listener>,
    /// What the observers and the tap get after this poll.
    pub(crate) tapped: Vec<Tapped>,
    pub(crate) tapped_nodes: u32,
    /// What the tap of the clients gets after this poll.
    pub(crate) client_events: Vec<ClientEvent>,
    pub(crate) first_client: u32,
    /// Whether [`env::Env::buggify`] is still active. It ends with
    /// [`World::heal`](crate::World::heal).
    pub(crate) buggify: bool,
    /// Counts the faults of nodes and processes. Disks and the network have their own counts.
    pub(crate) strikes: Strikes,
}

impl Core {
    pub(crate) fn new(seed: u64, profile: Profile, trace: TraceOptions) -> Core {
        let stream = |label: &str| Mixer::new(seed).with(label).stream();
        Core {
            seed,
            now: 0,
            tasks: Tasks::default(),
            scheduler: Scheduler::new(profile.schedule, stream("schedule")),
            timers: Timers::default(),
            meter: None,
            nodes: Vec::new(),
            disks: Vec::new(),
            network: NetworkState::new(profile.network.clone(), stream("network")),
            trace: Trace::new(trace),
            listener: None,
            tapped: Vec::new(),
            tapped_nodes: 0,
            client_events: Vec::new(),
            first_client: NOBODY,
            buggify: profile.buggify,
            strikes: Strikes::default(),
            profile,
        }
    }

    /// Records an event in the trace.
    #[inline]
    pub(crate) fn trace(&mut self, node: u32, event: Event) {
        self.trace_with(node, event, None);
    }

    /// The same for an event that has bytes.
    #[inline]
    pub(crate) fn trace_with(&mut self, node: u32, event: Event, bytes: Option<&Bytes>) {
        if let Some(listener) = &mut self.listener {
            listener(Heard {
                now_ns: self.now,
                node: (node != NOBODY).then_some(NodeId(node)),
                event,
                bytes,
            });
        }
        let name = self.nodes.get(node as usize).map_or("-", |node| &node.name);
        self.trace.event(self.now, name, node, event);
    }

    /// Sets a timer for `after` nanoseconds from now.
    pub(crate) fn plan(&mut self, after: u64, due: Due) -> crate::executor::TimerId {
        self.timers.insert(self.now.saturating_add(after), due)
    }

    /// Whether this process of a node is running.
    pub(crate) fn is_alive(&self, node: u32, incarnation: u32) -> bool {
        self.nodes
            .get(node as usize)
            .is_some_and(|node| node.incarnation == incarnation && node.is_running())
    }

    /// A random number from 0 to `max`. Uses no random number if `max` is 0.
    #[inline]
    pub(crate) fn jitter(&mut self, max: u64) -> u64 {
        if max == 0 {
            0
        } else {
            self.scheduler.rng().below(max + 1)
        }
    }
}

pub(crate) struct Shared {
    core: Mutex<Core>,
    pub(crate) queue: Arc<ReadyQueue>,
}

impl Shared {
    pub(crate) fn new(core: Core) -> Shared {
        Shared {
            queue: core.scheduler.queue.clone(),
            core: Mutex::new(core),
        }
    }

    #[inline]
    pub(crate) fn lock(&self) -> MutexGuard<'_, Core> {
        // A panic with the lock held ends the run, but destructors still need the state.
        self.core.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The access of a process to the shared state.
#[derive(Clone)]
pub(crate) struct Handle {
    pub(crate) shared: Arc<Shared>,
    pub(crate) node: u32,
    pub(crate) incarnation: u32,
}

impl Handle {
    #[inline]
    pub(crate) fn lock(&self) -> MutexGuard<'_, Core> {
        self.shared.lock()
    }
}
