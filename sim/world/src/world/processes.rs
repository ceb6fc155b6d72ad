//! Adds nodes, and starts and ends their processes.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::World;
use crate::clock::NodeClock;
use crate::disk::DiskState;
use crate::env::SimEnv;
use crate::executor::task::BoxedTask;
use crate::faults::power_loss::{Keep, Leaves, Piece};
use crate::network::connection::FIRST_PORT;
use crate::node::{NodeId, NodeState, Power, Stop};
use crate::seed::{ChaCha8Rng, Draw, Mixer};
use crate::shared::Handle;
use crate::trace::Event;

/// What remains after a power loss.
pub(super) enum Rule<'a> {
    Drawn,
    Leaves(Leaves),
    Pieces(Keep<'a>),
}

impl World {
    /// Adds a node with its own disk, but does not start it. Each process calls `main`, and ends
    /// when the returned future ends.
    ///
    /// # Panics
    /// If there is a node with this name.
    pub fn add_node<F>(
        &mut self,
        name: &str,
        main: impl Fn(SimEnv) -> F + Send + Sync + 'static,
    ) -> NodeId
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut core = self.shared.lock();
        let core = &mut *core;
        assert!(
            core.nodes.iter().all(|node| &*node.name != name),
            "there is a node {name}"
        );
        let node = core.nodes.len() as u32;
        let rate_max = i64::from(self.profile.clock_rate_ppm_max);
        let offset_max = self.profile.wall_offset_ms_max as i64;
        let mut rng = Mixer::new(self.seed).with("clock").with(name).stream();
        let around = |rng: &mut ChaCha8Rng, max: i64| rng.below(2 * max as u64 + 1) as i64 - max;
        let rate = around(&mut rng, rate_max);
        let offset = around(&mut rng, offset_max);
        if rate != 0 {
            core.strikes.hit("clock-rate");
        }
        if offset != 0 {
            core.strikes.hit("clock-off");
        }
        let disk = core.disks.len() as u32;
        let rng = Mixer::new(self.seed).with("disk").with(name).stream();
        let mut state = DiskState::new(&self.profile.disk, rng);
        state.permit(self.profile.disk.damage.permits(self.seed, disk));
        core.disks.push(state);
        core.nodes.push(NodeState {
            name: name.into(),
            main: Arc::new(move |env| Box::pin(main(env))),
            power: Power::Idle,
            incarnation: 0,
            last_stop: None,
            clock: NodeClock::new(core.now, rate, 0, offset),
            paused: false,
            parked: Vec::new(),
            main_task: None,
            disk,
            next_port: FIRST_PORT,
            env: None,
        });
        NodeId(node)
    }

    /// Switches the machine on if needed, and starts a process.
    ///
    /// # Panics
    /// If a process is running there.
    pub fn start(&mut self, node: NodeId) {
        let (env, main) = {
            let mut core = self.core();
            let core = &mut *core;
            let state = &mut core.nodes[node.index()];
            assert!(!state.is_running(), "{} runs already", state.name);
            let was_off = state.power == Power::Off;
            state.power = Power::Running;
            state.incarnation += 1;
            let incarnation = state.incarnation;
            // Monotonic times of different processes cannot be compared.
            let mono = Mixer::new(core.seed)
                .with("boot")
                .with(node.0)
                .with(incarnation)
                .stream()
                .below(1 << 40);
            state.clock.restart(core.now, mono);
            let main = state.main.clone();
            if was_off {
                core.network_power_on(node.0);
            }
            core.trace(node.0, Event::Started { incarnation });
            let handle = Handle {
                shared: self.shared.clone(),
                node: node.0,
                incarnation,
            };
            (SimEnv::new(handle, core.seed), main)
        };
        // `main` must run without the lock.
        let future = main(env.clone());
        let mut core = self.core();
        let core = &mut *core;
        let key = core.tasks.spawn(node.0, "main", future, &self.shared.queue);
        let state = &mut core.nodes[node.index()];
        (state.main_task, state.env) = (Some(key), Some(env));
    }

    /// Adds a node and starts it.
    pub fn start_node<F>(
        &mut self,
        name: &str,
        main: impl Fn(SimEnv) -> F + Send + Sync + 'static,
    ) -> NodeId
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let node = self.add_node(name, main);
        self.start(node);
        node
    }

    /// The environment of the process on a node.
    ///
    /// # Panics
    /// If no process is running there.
    #[must_use]
    pub fn env(&self, node: NodeId) -> SimEnv {
        self.core().nodes[node.index()]
            .env
            .clone()
            .expect("a process runs")
    }

    /// Whether a process runs on a node.
    #[must_use]
    pub fn is_running(&self, node: NodeId) -> bool {
        self.core().nodes[node.index()].is_running()
    }

    /// How the last process on a node ended.
    #[must_use]
    pub fn last_stop(&self, node: NodeId) -> Option<Stop> {
        self.core().nodes[node.index()].last_stop
    }

    /// Kills the process on a node. Finished disk operations remain. Operations in progress may or
    /// may not take effect. Does nothing if no process is running.
    pub fn kill(&mut self, node: NodeId) {
        self.stop(node, Stop::Killed, Rule::Drawn);
    }

    /// Switches a machine off without warning. The seed decides which unsynced changes remain. The
    /// machine is off until [`World::start`].
    pub fn lose_power(&mut self, node: NodeId) {
        self.stop(node, Stop::PowerLost, Rule::Drawn);
    }

    /// The same, with a rule for what remains.
    pub fn lose_power_leaving(&mut self, node: NodeId, leaves: Leaves) {
        self.stop(node, Stop::PowerLost, Rule::Leaves(leaves));
    }

    /// The same, with a decision for each name, length and sector that is not durable. For tests
    /// that try all possible crashes. Operations in progress count as done.
    pub fn lose_power_keeping(&mut self, node: NodeId, mut keep: impl FnMut(Piece<'_>) -> bool) {
        self.stop(node, Stop::PowerLost, Rule::Pieces(&mut keep));
    }

    /// The number of disk operations that took effect on a node. Each is a possible crash point.
    #[must_use]
    pub fn disk_calls(&self, node: NodeId) -> u64 {
        self.core().disk_of(node.0).executed
    }

    pub(super) fn stop(&mut self, node: NodeId, how: Stop, rule: Rule<'_>) {
        let (tasks, env) = {
            let mut core = self.core();
            let core = &mut *core;
            let state = &mut core.nodes[node.index()];
            let was_running = state.is_running();
            if !was_running && (how != Stop::PowerLost || state.power == Power::Off) {
                return;
            }
            state.power = if how == Stop::PowerLost {
                Power::Off
            } else {
                Power::Idle
            };
            state.paused = false;
            state.parked.clear();
            state.main_task = None;
            let env = state.env.take();
            if was_running {
                state.last_stop = Some(how);
            }
            let (now, disk) = (core.now, state.disk as usize);
            core.trace(node.0, Event::Stopped { how });
            core.network_stop(node.0, how);
            let disk = &mut core.disks[disk];
            let timers = match rule {
                _ if how != Stop::PowerLost => disk.kill(now),
                Rule::Drawn => {
                    let leaves = Leaves::draw(&mut disk.rng);
                    disk.lose_power(now, leaves)
                }
                Rule::Leaves(leaves) => disk.lose_power(now, leaves),
                Rule::Pieces(keep) => disk.lose_power_keeping(now, keep),
            };
            let struck = disk.faults.strikes.take_fresh();
            for timer in timers {
                core.timers.cancel(timer);
            }
            for kind in struck {
                core.trace(node.0, Event::Struck { kind });
            }
            (core.tasks.take(Some(node.0)), env)
        };
        // The destructors need the lock.
        drop_all(tasks);
        drop(env);
    }
}

/// Drops tasks one by one, so that a panic in a destructor does not affect the others.
fn drop_all(tasks: Vec<BoxedTask>) {
    for task in tasks {
        let _ = catch_unwind(AssertUnwindSafe(|| drop(task)));
    }
}

impl Drop for World {
    fn drop(&mut self) {
        // Tasks and the shared state refer to each other, so drop the tasks here.
        let (tasks, envs) = {
            let mut core = self.core();
            let core = &mut *core;
            let mut envs = Vec::new();
            for node in &mut core.nodes {
                node.power = Power::Off;
                envs.extend(node.env.take());
            }
            (core.tasks.take(None), envs)
        };
        drop_all(tasks);
        drop(envs);
        let core = &mut *self.core();
        core.nodes.clear();
    }
}
