//! The supervisor of the simulated machines: starts what is down, restarts a node with an offline
//! partition, and replaces a damaged disk that restarts do not bring back.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use world::seed::Draw;
use world::{NodeId, World};

use super::Target;
use super::ambush::{Ambush, Cue, Mark};
use super::disks::{self, Spares};
use super::process::Server;
use crate::history::{History, METADATA};

const MS: u64 = 1_000_000;
/// How often the supervisor checks the machines.
const TICK_MS: u64 = 50;
/// How often it restarts a node because of offline partitions, after the last fault. Damaged
/// partitions can stay offline.
const RESTARTS_MAX: u32 = 6;
/// After so many failed processes, it replaces a damaged disk.
const FAILURES_MAX: u32 = 5;

#[derive(Debug, Default)]
struct Plan {
    /// Machines that stay down until this time.
    down_until: BTreeMap<NodeId, u64>,
    is_healing: bool,
    /// Each with the machines that can give its cue.
    ambushes: Vec<(Ambush, Vec<NodeId>)>,
    /// How often each point was reached.
    visits: BTreeMap<Mark, u64>,
}

/// The machines of a run.
#[derive(Clone)]
pub struct Site {
    /// The nodes.
    pub servers: Arc<[Server]>,
    clients: Arc<Mutex<Vec<NodeId>>>,
    /// The history of the run, with all checks.
    pub history: History,
    /// The other disks.
    pub spares: Spares,
    fragile: usize,
    plan: Arc<Mutex<Plan>>,
}

impl Site {
    /// `fragile` is the index of the server whose disk can be damaged.
    #[must_use]
    pub fn new(
        servers: Vec<Server>,
        fragile: usize,
        clients: Vec<NodeId>,
        spares: Spares,
        history: &History,
    ) -> Site {
        Site {
            servers: servers.into(),
            clients: Arc::new(Mutex::new(clients)),
            history: history.clone(),
            spares,
            fragile,
            plan: Arc::default(),
        }
    }

    fn plan(&self) -> MutexGuard<'_, Plan> {
        self.plan.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The clients' machines. A test can add more.
    pub(crate) fn clients(&self) -> MutexGuard<'_, Vec<NodeId>> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A client's machine. The index can be larger than the number of machines.
    #[must_use]
    pub fn client(&self, index: usize) -> NodeId {
        let clients = self.clients();
        clients[index % clients.len()]
    }

    /// The node whose disk can be damaged.
    #[must_use]
    pub fn fragile(&self) -> &Server {
        &self.servers[self.fragile]
    }

    /// The nodes that `target` names now.
    #[must_use]
    pub fn resolve(&self, target: &Target) -> Vec<Server> {
        let leader = |at| self.history.leader(at).unwrap_or(self.servers[0].id);
        let is_hit = |server: &&Server| match target {
            Target::Fragile => server.id == self.fragile().id,
            Target::Nodes(ids) => ids.contains(&server.id.0),
            Target::All => true,
            Target::Controller => server.id == leader(METADATA),
            Target::Leader(number) => {
                let at = self
                    .history
                    .lock()
                    .registers
                    .keys()
                    .cycle()
                    .nth(*number)
                    .copied();
                server.id == leader(at.unwrap_or(METADATA))
            }
        };
        self.servers.iter().filter(is_hit).cloned().collect()
    }

    /// Runs `action` after `ms`, unless the faults have ended by then.
    pub fn later(
        &self,
        world: &mut World,
        ms: u64,
        action: impl FnOnce(&mut World, &Site) + Send + 'static,
    ) {
        let site = self.clone();
        world.at(world.now_ns() + ms * MS, move |world| {
            if !site.plan().is_healing {
                action(world, &site);
            }
        });
    }

    /// The ambush waits for a cue of one of the `actors`, until the faults end.
    pub fn lay_ambush(&self, ambush: Ambush, actors: &[Server]) {
        let machines = actors.iter().map(|it| it.machine).collect();
        self.plan().ambushes.push((ambush, machines));
    }

    /// Whether an ambush waits for a sync.
    #[must_use]
    pub fn awaits_a_sync(&self) -> bool {
        (self.plan().ambushes.iter()).any(|(it, _)| matches!(it.cue, Cue::Sync(_)))
    }

    /// Removes and returns the ambushes that this cue starts.
    #[must_use]
    pub fn take_ambushes(&self, cue: Cue, actor: NodeId) -> Vec<Ambush> {
        let (mut plan, mut nth) = (self.plan(), 1);
        if let Cue::Point(mark) = cue {
            nth = *plan
                .visits
                .entry(mark)
                .and_modify(|it| *it += 1)
                .or_insert(1);
        }
        let is_client = actor.index() >= self.servers.len();
        let mut is_used_up = false;
        let is_due = |(it, actors): &mut (Ambush, Vec<NodeId>)| {
            let is_heard = actors.contains(&actor) || (is_client && it.hears_clients());
            let counts = is_heard && !is_used_up && it.cue.takes(cue, nth);
            is_used_up |= counts && matches!(cue, Cue::Sync(_));
            let is_due = counts && it.skip == 0;
            it.skip = it.skip.saturating_sub(u32::from(counts));
            is_due
        };
        let due = plan.ambushes.extract_if(.., is_due);
        due.map(|(it, _)| it).collect()
    }

    /// Whether each node has served. A cluster needs all its nodes once: to be founded, and to place replicas.
    #[must_use]
    pub fn is_founded(&self) -> bool {
        self.servers.iter().all(|it| it.state().has_served)
    }

    /// Keeps a machine down for `ms`.
    pub fn keep_down(&self, world: &World, machine: NodeId, ms: u64) {
        let mut plan = self.plan();
        let until = plan.down_until.entry(machine).or_default();
        *until = (*until).max(world.now_ns() + ms * MS);
    }

    /// Kills a node or takes its power, and starts it again after `down_ms`.
    pub fn crash(&self, world: &mut World, server: &Server, power: bool, down_ms: u64) {
        tracing::info!(node = server.id.0, power, down_ms, "crash");
        if power {
            self.history.power_lost(server.id);
            let garbage = |world: &World| world.strikes().remove("crash-garbage-in-new-sector");
            let before = garbage(world);
            world.lose_power(server.machine);
            if garbage(world) > before {
                self.history.garbage_left(server.id);
            }
        } else {
            world.kill(server.machine);
        }
        self.history.stopped(server.id, false);
        if std::mem::take(&mut server.state().is_serving) {
            self.history.lock().catalog.crashed(server.id);
        }
        self.keep_down(world, server.machine, down_ms);
    }

    /// Stops a node cleanly, and starts it again when it has ended and `down_ms` have passed. An old node
    /// is upgraded meanwhile.
    pub fn stop_cleanly(&self, world: &World, server: &Server, patience_ms: i64, down_ms: u64) {
        let is_founded = self.is_founded();
        let mut state = server.state();
        state.is_upgraded |= is_founded;
        (state.is_serving, state.patience_ms) = (false, patience_ms);
        state.stop.notify_one();
        let down_ms = u64::try_from(patience_ms).unwrap_or(0).min(50) + down_ms;
        self.keep_down(world, server.machine, down_ms);
    }

    /// Gives a node an empty disk for good.
    pub fn replace_disk(&self, world: &mut World, server: &Server, down_ms: u64) {
        tracing::info!(node = server.id.0, "the disk is replaced");
        self.crash(world, server, true, down_ms);
        world.empty_disk(server.machine);
        self.history.wiped(server.id, None);
        let mut state = server.state();
        (state.failures, state.restarts) = (0, 0);
    }

    /// Ends all faults and starts all machines.
    pub fn heal(&self, world: &mut World) {
        tracing::info!("the faults end");
        *self.plan() = Plan {
            is_healing: true,
            ..Plan::default()
        };
        disks::give_back(world, self, self.fragile());
        super::kinds::absent_directory::give_back(world, self, self.fragile());
        world.heal();
        self.history.lock().heal_bucket();
    }

    /// Moves a node's wall clock.
    pub fn jump_wall(&self, world: &mut World, server: &Server, by_ms: i64) {
        self.history.broker_wall(world.wall_ms(server.machine));
        world.jump_wall_clock(server.machine, by_ms);
        (self.history.lock().clock_jumps).add(server.machine, world.now_ns(), by_ms);
        self.history.broker_wall(world.wall_ms(server.machine));
    }

    /// Starts a machine that is down, unless it must stay down.
    pub fn start_if_due(&self, world: &mut World, machine: NodeId) {
        let is_lost = self
            .servers
            .get(machine.index())
            .is_some_and(|server| server.state().is_lost);
        let until = self.plan().down_until.get(&machine).copied();
        if !is_lost && !world.is_running(machine) && world.now_ns() >= until.unwrap_or(0) {
            world.start(machine);
        }
    }

    /// The nodes that should serve and do not, with their last errors.
    #[must_use]
    pub fn not_serving(&self) -> Vec<String> {
        let describe = |server: &Server| {
            let state = server.state();
            let error = state.last_error.as_deref().unwrap_or("no error");
            (!state.is_serving && !state.is_lost).then(|| format!("node {} ({error})", server.id.0))
        };
        self.servers.iter().filter_map(describe).collect()
    }

    /// Starts all machines, and looks after them from now on.
    pub fn supervise(&self, world: &mut World) {
        for server in self.servers.iter() {
            self.look_after(world, server);
        }
        for client in self.clients().iter() {
            self.start_if_due(world, *client);
        }
        let site = self.clone();
        world.at(world.now_ns() + TICK_MS * MS, move |world| {
            site.supervise(world)
        });
    }

    /// The node does not start, or a damaged `meta.properties` keeps its second directory offline.
    fn restarts_do_not_help(&self, server: &Server) -> bool {
        let is_directory_damaged = self.history.lock().harmed_whole().any;
        let state = server.state();
        let stays_offline = state.restarts >= RESTARTS_MAX / 2 && !state.offline.is_empty();
        state.failures >= FAILURES_MAX || (is_directory_damaged && stays_offline)
    }

    fn look_after(&self, world: &mut World, server: &Server) {
        self.history.broker_wall(world.wall_ms(server.machine));
        if server.id == self.fragile().id && self.restarts_do_not_help(server) {
            let is_covered = self.history.lock().redundancy.covers_damage;
            if is_covered && self.history.lock().has_damage() {
                self.history.exercised("damaged-disk-replaced");
                self.replace_disk(world, server, 10);
            }
        }
        self.start_if_due(world, server.machine);
        let must_restart = {
            let mut state = server.state();
            // In a cluster, a replica gets time to resign and to repair itself.
            let patience = if self.servers.len() > 1 {
                1_500 * MS
            } else {
                0
            };
            let is_offline = state
                .offline
                .values()
                .any(|since| since + patience <= world.now_ns());
            if is_offline {
                state.offline.clear();
            }
            state.restarts += u32::from(is_offline && self.plan().is_healing);
            is_offline && state.restarts <= RESTARTS_MAX
        };
        if must_restart
            && self.history.may_need_restart(server.id)
            && world.is_running(server.machine)
        {
            self.history.exercised("operator-restart");
            // Some operators stop the node cleanly, others kill it.
            if world.stream("operator", world.now_ns()).coin() {
                self.stop_cleanly(world, server, 2_000, 10);
            } else {
                self.crash(world, server, false, 10);
            }
        }
    }
}
