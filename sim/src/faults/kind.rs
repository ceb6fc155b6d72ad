//! What a kind of fault must say about itself, and what it can do to the machines.

use std::fmt::{Debug, Display};

use world::{NodeId, World};

use super::process::{DiskIn, Server};
use super::supervisor::Site;
use super::{Direction, Fault, links};
use crate::swarm::faults::Planner;

/// Nanoseconds in a millisecond.
pub(super) const MS: u64 = 1_000_000;

/// A kind of fault. Its `Display` says what happens, without the subject: "is paused for 20 ms".
pub(crate) trait Kind: Debug + Display + Into<Fault> {
    /// The name in scenario files and reports.
    const NAME: &str;
    /// Whether it only stops, delays or cuts off. Every cluster must survive any number of these.
    const KEEPS_DATA: bool;
    /// The events that show that it had an effect. A campaign without one of them has a hole.
    /// A fault that only arms the simulated world names what that counts, from [`world::STRIKES`].
    const EFFECTS: &[&str] = &[Self::NAME];
    /// Which nodes the swarm chooses.
    const AIM: Aim = Aim::One;

    /// Adds it to some seeds, with [`Planner::add`]. Without this, only stories and ambushes plan it.
    fn draw(_plan: &mut Planner<'_>) {}

    /// Makes it happen. [`Site::later`] plans a further step.
    fn apply(&self, strike: &mut Strike<'_>);

    /// The machines for which reports show it.
    fn subject(&self) -> Subject {
        Subject::Nodes
    }
}

/// Which nodes of a cluster the swarm chooses. Damage and losses always hit the fragile node.
#[derive(Clone, Copy)]
pub(crate) enum Aim {
    /// A random node, the leader of a partition, or the controller.
    One,
    /// One, or now and then half of the nodes.
    OneOrHalf,
    /// One, or now and then half or all of them.
    Any,
    /// The same, but all of them in half of the cases.
    OftenAll,
    /// Always all.
    All,
}

/// The machines for which reports show a fault.
pub(crate) enum Subject {
    Nodes,
    Client(usize),
    Nobody,
}

/// A fault that happens now.
pub(crate) struct Strike<'a> {
    pub world: &'a mut World,
    pub site: &'a Site,
    /// The nodes that it hits.
    pub hit: &'a [Server],
    pub name: &'static str,
}

impl Strike<'_> {
    /// Notes that the fault had an effect.
    pub fn count(&self) {
        self.site.history.exercised(self.name);
    }

    pub fn each_node(&mut self, action: impl Fn(&mut World, &Site, &Server)) {
        for server in self.hit {
            action(self.world, self.site, server);
        }
    }

    /// The fault counts for each node that runs.
    pub fn each_process(&mut self, action: impl Fn(&mut World, &Site, &Server)) {
        for server in self.hit {
            let was_running = self.world.is_running(server.machine);
            action(self.world, self.site, server);
            if was_running {
                self.count();
            }
        }
    }

    /// The checks learn that each disk may fail from now on.
    pub fn each_failing_disk(&mut self, action: impl Fn(&mut World, &Site, &Server)) {
        self.each_node(|world, site, server| {
            site.history.disk_may_fail(server.id);
            action(world, site, server);
        });
    }

    /// The checks learn that each disk may be full from now on.
    pub fn each_full_disk(&mut self, action: impl Fn(&mut World, &Site, &Server)) {
        self.each_node(|world, site, server| {
            site.history.disk_may_be_full(server.id);
            action(world, site, server);
        });
    }

    /// Runs `crash`, and then damages the node's own disk. The fault counts if `harm` returns true.
    pub fn damage(
        &mut self,
        crash: impl Fn(&mut World, &Site, &Server),
        harm: impl Fn(&mut World, NodeId) -> bool,
    ) {
        let name = self.name;
        self.each_failing_disk(|world, site, server| {
            crash(world, site, server);
            let has_own_disk = server.state().disk_in == DiskIn::Own;
            if has_own_disk && harm(world, server.machine) {
                site.history.exercised(name);
            }
        });
    }

    /// The machines of the nodes that are not hit.
    pub fn other_nodes(&self) -> Vec<NodeId> {
        let all = self.site.servers.iter().map(|server| server.machine);
        all.filter(|other| self.hit.iter().all(|server| server.machine != *other))
            .collect()
    }

    /// Interrupts the links to other machines for `ms`. The fault counts.
    pub fn cut(&mut self, others: &[NodeId], direction: Direction, ms: u64) {
        let links = links::between(self.hit, others, direction);
        links::cut(self.world, self.site, links, ms);
        self.count();
    }
}

/// The value of a kind: the fields of its variant, or the struct without fields.
macro_rules! value {
    ($kind:ident) => {
        $kind
    };
    ($kind:ident, $it:ident: $fields:ident) => {
        (*$it)
    };
}

/// Makes the enum [`Fault`] from a list of kinds, and passes each call on to the kind.
macro_rules! faults {
    ($($kind:ident $(($fields:ident))?,)*) => {
        /// A fault.
        #[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Fault {
            $(#[doc = concat!("See [`", stringify!($kind), "`].")] $kind $(($fields))?,)*
        }

        $(impl From<$kind> for Fault {
            fn from(_it: $kind) -> Fault {
                Fault::$kind $(($fields { .._it }))?
            }
        })*

        impl Fault {
            /// The names of all faults.
            pub const NAMES: &[&str] = &[$($kind::NAME),*];
            pub(super) const EFFECTS: &[&[&str]] = &[$($kind::EFFECTS),*];

            /// The name in reports.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self { $(Fault::$kind { .. } => $kind::NAME,)* }
            }

            pub(super) fn kind_keeps_data(&self) -> bool {
                match self { $(Fault::$kind { .. } => $kind::KEEPS_DATA,)* }
            }

            pub(crate) fn draw_each_kind(plan: &mut Planner<'_>) {
                $($kind::draw(plan);)*
            }

            pub(super) fn apply(&self, strike: &mut Strike<'_>) {
                match self { $(Fault::$kind $((it @ $fields { .. }))? => value!($kind $(, it: $fields)?).apply(strike),)* }
            }

            pub(super) fn subject(&self) -> Subject {
                match self { $(Fault::$kind $((it @ $fields { .. }))? => value!($kind $(, it: $fields)?).subject(),)* }
            }
        }

        impl Display for Fault {
            fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
                match self { $(Fault::$kind $((it @ $fields { .. }))? => Display::fmt(&value!($kind $(, it: $fields)?), f),)* }
            }
        }

        impl Debug for Fault {
            fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
                match self { $(Fault::$kind $((it @ $fields { .. }))? => Debug::fmt(&value!($kind $(, it: $fields)?), f),)* }
            }
        }
    };
}

pub(super) use {faults, value};
