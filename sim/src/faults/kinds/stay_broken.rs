//! The fault `stay-broken`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::World;
use world::seed::{ChaCha8Rng, Draw};

use crate::cluster::LOG_DIRS;
use crate::faults::Direction;
use crate::faults::kind::{Kind, MS, Strike};
use crate::faults::links;
use crate::faults::process::Server;
use crate::faults::supervisor::Site;
use crate::swarm::faults::{Class, Planner};

/// The node breaks, and stays broken when the other faults end. The others must work without it (V25).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StayBroken {
    /// What is wrong with it.
    pub state: Broken,
}

/// What is wrong with a node. Unless it is down, clients reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Broken {
    /// It does not run.
    Down,
    /// It neither hears nor reaches the other nodes.
    CutOff,
    /// It does not hear them.
    Deaf,
    /// It does not reach them.
    Mute,
    /// No call of its disk ends.
    Hung,
    /// No call for its second log directory ends.
    HungDirectory,
}

impl StayBroken {
    pub(crate) fn any(rng: &mut ChaCha8Rng, has_second_dir: bool) -> StayBroken {
        use Broken::{CutOff, Deaf, Down, Hung, HungDirectory, Mute};
        let states = [Down, CutOff, Deaf, Mute, Hung, HungDirectory, HungDirectory];
        let state = states[rng.index(if has_second_dir { 7 } else { 5 })];
        StayBroken { state }
    }
}

impl Kind for StayBroken {
    const NAME: &str = "stay-broken";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        let has_second_dir = plan.cluster.second_log_dir;
        plan.add(Class::Links, 40, 1, |rng| {
            StayBroken::any(rng, has_second_dir)
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_node(|world, site, server| {
            let until_ns = site
                .history
                .lock()
                .breaks(server.id, self.state, world.now_ns());
            self.state.strike(world, site, server, until_ns);
        });
        strike.count();
    }
}

impl Broken {
    pub(crate) fn hangs(self) -> bool {
        matches!(self, Broken::Hung | Broken::HungDirectory)
    }

    fn strike(self, world: &mut World, site: &Site, server: &Server, until_ns: u64) {
        let for_ns = until_ns.saturating_sub(world.now_ns());
        let direction = match self {
            Broken::Down if world.is_running(server.machine) => {
                return site.crash(world, server, false, for_ns / MS);
            }
            Broken::Down => return site.keep_down(world, server.machine, for_ns / MS),
            Broken::Hung => return world.stall_disk(server.machine, for_ns),
            Broken::HungDirectory => {
                return world.stall_directory(server.machine, LOG_DIRS[1].as_ref(), for_ns);
            }
            Broken::CutOff => Direction::Both,
            Broken::Deaf => Direction::In,
            Broken::Mute => Direction::Out,
        };
        let others = site.servers.iter().filter(|it| it.id != server.id);
        let others = Vec::from_iter(others.map(|it| it.machine));
        let links = links::between(std::slice::from_ref(server), &others, direction);
        links::cut(world, site, links, for_ns / MS);
    }
}

/// Ends all faults but this one.
pub(crate) fn heal_the_others(world: &mut World, site: &Site) {
    site.heal(world);
    let broken = site.history.lock().minority.broken.clone();
    for server in site.servers.iter() {
        if let Some((state, until_ns)) = broken.get(&server.id) {
            state.strike(world, site, server, *until_ns);
        }
    }
}

impl Display for StayBroken {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let state = match self.state {
            Broken::Down => "is down",
            Broken::CutOff => "is cut off from the other nodes",
            Broken::Deaf => "does not hear the other nodes",
            Broken::Mute => "does not reach the other nodes",
            Broken::Hung => "has a hung disk",
            Broken::HungDirectory => "has a hung second disk",
        };
        write!(f, "{state}, also after the other faults have ended")
    }
}
