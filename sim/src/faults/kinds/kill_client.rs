//! The fault `kill-client`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Aim, Kind, Strike, Subject};
use crate::swarm::faults::{Class, Planner, down};

/// A client is killed and started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KillClient {
    /// The client, modulo the number of clients.
    pub client: usize,
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for KillClient {
    const NAME: &str = "kill-client";
    const KEEPS_DATA: bool = true;
    const AIM: Aim = Aim::All;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Clients, 50, 6, |rng| KillClient {
            client: rng.index(1_000),
            down_ms: down(rng),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        let machine = strike.site.client(self.client);
        strike.world.kill(machine);
        strike.site.keep_down(strike.world, machine, self.down_ms);
        strike.count();
    }

    fn subject(&self) -> Subject {
        Subject::Client(self.client)
    }
}

impl Display for KillClient {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "is killed, and down for {} ms", self.down_ms)
    }
}
