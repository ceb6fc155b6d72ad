//! The faults of a service's process, power, disk and network.

use world::{NodeId, World};

use crate::faults::supervisor::Site;
use crate::recording::{What, note};

const MS: u64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct ServiceFault {
    /// Simulated milliseconds after the start of the faults, or of the run for an outage.
    pub at_ms: u64,
    pub machine: NodeId,
    pub harm: Harm,
    pub ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    Pause,
    PowerLoss,
    CutOff,
    StalledDisk,
    FullDisk,
}

impl ServiceFault {
    pub fn apply(self, world: &mut World, site: &Site) {
        self.begin(world, site);
        if self.harm == Harm::CutOff {
            site.later(world, self.ms, move |world, site| self.end(world, site));
        }
    }

    /// A cut lasts until [`ServiceFault::end`]. The other faults end by themselves.
    pub fn begin(&self, world: &mut World, site: &Site) {
        let ServiceFault { machine, ms, .. } = *self;
        tracing::info!("{self:?}");
        let what = || What::Fault(self.describe().0, self.describe().1);
        note(world.now_ns(), Some(machine.index()), what);
        match self.harm {
            Harm::Pause => world.pause(machine, ms * MS, true),
            Harm::PowerLoss => {
                world.lose_power(machine);
                site.keep_down(world, machine, ms);
            }
            Harm::CutOff => {
                for server in site.servers.iter() {
                    world.cut_link(machine, server.machine);
                    world.cut_link(server.machine, machine);
                }
            }
            Harm::StalledDisk => world.stall_disk(machine, ms * MS),
            Harm::FullDisk => {
                world.set_free_bytes(machine, 0);
                let free = move |world: &mut World| world.set_free_bytes(machine, 8 << 30);
                world.at(world.now_ns() + ms * MS, free);
            }
        }
    }

    pub fn end(&self, world: &mut World, site: &Site) {
        if self.harm == Harm::CutOff {
            for server in site.servers.iter() {
                world.free_link(self.machine, server.machine);
                world.free_link(server.machine, self.machine);
            }
        }
    }

    pub fn takes_power(&self, machine: NodeId) -> bool {
        self.harm == Harm::PowerLoss && self.machine == machine
    }

    /// The fault with its simulated time, if the faults began at `start_ms`.
    pub fn words(&self, world: &World, start_ms: u64) -> String {
        let seconds = (start_ms + self.at_ms) as f64 / 1e3;
        let name = world.node_name(self.machine);
        format!("{seconds:>8.3}s  {name} {}", self.describe().1)
    }

    /// The name of the swarm's fault that is like it, and what happens.
    fn describe(&self) -> (&'static str, String) {
        let (name, words) = match self.harm {
            Harm::Pause => ("pause-client", "is paused"),
            Harm::PowerLoss => ("power-loss", "loses power"),
            Harm::CutOff => ("isolate", "is cut off from all brokers"),
            Harm::StalledDisk => ("stall-disk", "has a stalled disk"),
            Harm::FullDisk => ("disk-full", "has a full disk"),
        };
        (name, format!("{words} for {} ms", self.ms))
    }
}
