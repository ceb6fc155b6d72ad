//! Pauses, wrong clocks and cut links, and the end of all faults.

use super::World;
use crate::executor::Due;
use crate::node::NodeId;
use crate::shared::{Core, NOBODY};
use crate::trace::Event;

impl World {
    /// Pauses a node. With `clock_goes_on`, its monotonic clock continues, as for a stopped
    /// process. Otherwise it stops, as for a suspended machine.
    pub fn pause(&mut self, node: NodeId, for_ns: u64, clock_goes_on: bool) {
        let mut core = self.core();
        let core = &mut *core;
        let state = &mut core.nodes[node.index()];
        if state.paused || !state.is_running() {
            return;
        }
        state.paused = true;
        state.clock.freeze(core.now, !clock_goes_on);
        core.trace(node.0, Event::Paused { paused: true });
        core.plan(for_ns, Due::Resume { node: node.0 });
    }

    /// Makes a node's clocks faster or slower, in millionths.
    pub fn set_clock_rate(&mut self, node: NodeId, ppm: i64) {
        let mut core = self.core();
        let core = &mut *core;
        core.nodes[node.index()].clock.set_rate(core.now, ppm);
        core.strikes.hit("clock-rate");
        core.trace(
            node.0,
            Event::Fault {
                kind: "clock-rate",
                a: ppm as u64,
                b: 0,
            },
        );
    }

    /// Moves a node's wall clock.
    pub fn jump_wall_clock(&mut self, node: NodeId, by_ms: i64) {
        let mut core = self.core();
        let core = &mut *core;
        core.nodes[node.index()].clock.jump_wall(core.now, by_ms);
        core.trace(node.0, Event::WallJumped { by_ms });
    }

    /// Interrupts one direction between two nodes, until [`World::free_link`].
    pub fn cut_link(&mut self, from: NodeId, to: NodeId) {
        let mut core = self.core();
        core.cut(from.0, to.0);
        core.trace(
            from.0,
            Event::Fault {
                kind: "cut",
                a: u64::from(to.0),
                b: 0,
            },
        );
    }

    /// Limits each connection from one node to another, until the world heals.
    pub fn limit_link(&mut self, from: NodeId, to: NodeId, bytes_per_second: u64) {
        let byte_ns = crate::network::SECOND / bytes_per_second.max(1);
        self.core().network.byte_ns.insert((from.0, to.0), byte_ns);
    }

    /// Ends an interruption.
    pub fn free_link(&mut self, from: NodeId, to: NodeId) {
        let mut core = self.core();
        core.free(from.0, to.0);
        core.trace(
            from.0,
            Event::Fault {
                kind: "free",
                a: u64::from(to.0),
                b: 0,
            },
        );
    }

    /// Ends all faults and prevents new ones. Stopped nodes stay stopped, damage remains, and
    /// connections that are half-open stay so.
    pub fn heal(&mut self) {
        let mut core = self.core();
        let core = &mut *core;
        for (from, to) in core.cuts() {
            core.free(from, to);
        }
        for disk in &mut core.disks {
            disk.faults.heal();
        }
        core.network.heal();
        core.buggify = false;
        core.trace(
            NOBODY,
            Event::Fault {
                kind: "heal",
                a: 0,
                b: 0,
            },
        );
    }
}

impl Core {
    pub(super) fn resume(&mut self, node: u32) {
        let now = self.now;
        let state = &mut self.nodes[node as usize];
        if !state.paused {
            return;
        }
        state.paused = false;
        state.clock.freeze(now, false);
        for key in std::mem::take(&mut state.parked) {
            self.scheduler.queue.push(key);
        }
        self.trace(node, Event::Paused { paused: false });
    }
}
