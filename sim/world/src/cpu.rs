//! Lets computing take simulated time, so that tests can find stalls.
//!
//! Usually a poll takes no time, however much it does. With a meter, the time advances by what the
//! tasks of one node use. The world has one thread, so all other tasks wait meanwhile.

use crate::World;
use crate::node::NodeId;
use crate::shared::{Core, Handle};

pub(crate) struct Meter {
    node: u32,
    used_ns: fn() -> u64,
    /// The last reading, while a task of the node is polled.
    reading: Option<u64>,
}

impl World {
    /// From now on, the tasks of `node` take time. `used_ns` returns how much this thread has computed
    /// so far. It must be deterministic: it can count allocations, but must not read a real clock.
    pub fn meter_cpu(&mut self, node: NodeId, used_ns: fn() -> u64) {
        self.core().meter = Some(Meter {
            node: node.0,
            used_ns,
            reading: None,
        });
    }
}

impl Handle {
    /// Runs `work` while the time stands still. Also returns how long it would take.
    pub(crate) fn on_another_thread<T>(&self, work: impl FnOnce() -> T) -> (T, u64) {
        self.lock().stop_meter();
        let before = self.lock().meter_of(self.node).map(|it| (it.used_ns)());
        let result = work();
        let after = self.lock().start_meter(self.node);
        (
            result,
            after
                .zip(before)
                .map_or(0, |(after, before)| after - before),
        )
    }
}

impl Core {
    fn meter_of(&mut self, node: u32) -> Option<&mut Meter> {
        self.meter.as_mut().filter(|it| it.node == node)
    }

    /// Returns the first reading.
    pub(crate) fn start_meter(&mut self, node: u32) -> Option<u64> {
        let meter = self.meter_of(node)?;
        meter.reading = Some((meter.used_ns)());
        meter.reading
    }

    /// Advances the time by what the running task has used.
    pub(crate) fn charge_cpu(&mut self) {
        if let Some(Meter {
            used_ns,
            reading: Some(reading),
            ..
        }) = &mut self.meter
        {
            let used = used_ns();
            self.now += used - std::mem::replace(reading, used);
        }
    }

    pub(crate) fn stop_meter(&mut self) {
        self.charge_cpu();
        if let Some(meter) = &mut self.meter {
            meter.reading = None;
        }
    }
}
