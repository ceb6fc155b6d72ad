//! The fault `lose-log`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::World;
use world::seed::Draw;

use crate::faults::kind::{Kind, Strike};
use crate::faults::process::Server;
use crate::faults::supervisor::Site;
use crate::history::partition_of;
use crate::swarm::faults::{Class, Planner, down};

/// The node is killed, and the directory of a partition vanishes while it is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoseLog {
    /// The time until the next start.
    pub down_ms: u64,
    /// The log, modulo the number of logs.
    pub log: usize,
}

impl Kind for LoseLog {
    const NAME: &str = "lose-log";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        // With two directories, the one that vanishes could be a copy that a move has left.
        let percent = if plan.cluster.second_log_dir { 0 } else { 20 };
        plan.add(Class::Losses, percent, 2, |rng| LoseLog {
            down_ms: down(rng),
            log: rng.index(64),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_node(|world, site, server| {
            site.crash(world, server, false, self.down_ms);
            lose_log(world, site, server, self.log);
        });
    }
}

impl Display for LoseLog {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("is killed, and loses a log")
    }
}

fn lose_log(world: &mut World, site: &Site, server: &Server, log: usize) {
    let load = site.history.topics().into_iter();
    let mut topics: Vec<_> = load.map(|it| (it.name, it.id, it.partitions)).collect();
    for name in crate::workloads::pipeline::TARGETS {
        let id = site
            .history
            .lock()
            .catalog
            .image
            .topic(name)
            .map(|it| it.id);
        topics.extend(id.map(|id| (name.to_owned(), id, 1)));
    }
    let all = topics
        .iter()
        .flat_map(|(name, id, count)| (0..*count).map(move |index| (name, *id, index)));
    if let Some((name, id, index)) = all.cycle().nth(log)
        && world.lose_directory(server.machine, format!("/data/{name}-{index}").as_ref())
    {
        site.history.wiped(server.id, Some(partition_of(id, index)));
        site.history.exercised(LoseLog::NAME);
    }
}
