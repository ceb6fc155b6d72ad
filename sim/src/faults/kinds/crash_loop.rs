//! The fault `crash-loop`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::World;
use world::seed::Draw;

use crate::faults::kind::{Kind, Strike};
use crate::faults::process::Server;
use crate::faults::supervisor::Site;
use crate::swarm::faults::{Class, Planner};

/// The node crashes several times, each time soon after its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CrashLoop {
    /// The number of crashes.
    pub times: u32,
    /// The time from a start to the next crash.
    pub up_ms: u64,
    /// Whether the machine loses power. Otherwise the process is killed.
    pub power: bool,
}

impl Kind for CrashLoop {
    const NAME: &str = "crash-loop";
    const KEEPS_DATA: bool = true;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Processes, 20, 2, |rng| CrashLoop {
            times: 2 + rng.below(5) as u32,
            up_ms: rng.magnitude(1, 300),
            power: rng.coin(),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_node(|world, site, server| self.crash(world, site, server.clone()));
    }
}

impl Display for CrashLoop {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let how = if self.power {
            "loses power"
        } else {
            "is killed"
        };
        write!(f, "{how} {} times, {} ms apart", self.times, self.up_ms)
    }
}

impl CrashLoop {
    /// It counts as a crash loop from the second crash on.
    fn crash(self, world: &mut World, site: &Site, server: Server) {
        let machine = server.machine;
        site.crash(world, &server, self.power, 1);
        // A service manager restarts a program at once, unlike the supervisor.
        site.later(world, 1, move |world, site| {
            site.start_if_due(world, machine)
        });
        if self.times > 1 {
            site.later(world, 1 + self.up_ms, move |world, site| {
                if world.is_running(machine) {
                    site.history.exercised(Self::NAME);
                }
                let times = self.times - 1;
                CrashLoop { times, ..self }.crash(world, site, server);
            });
        }
    }
}
