//! The fault `pause-client`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Aim, Kind, MS, Strike, Subject};
use crate::swarm::faults::{Class, Planner};

/// A client is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PauseClient {
    /// The client, modulo the number of clients.
    pub client: usize,
    /// How long it lasts.
    pub ms: u64,
}

impl Kind for PauseClient {
    const NAME: &str = "pause-client";
    const KEEPS_DATA: bool = true;
    const AIM: Aim = Aim::All;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Clients, 50, 4, |rng| PauseClient {
            client: rng.index(1_000),
            ms: rng.magnitude(1, 4_000),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        let machine = strike.site.client(self.client);
        strike.world.pause(machine, self.ms * MS, true);
        strike.count();
    }

    fn subject(&self) -> Subject {
        Subject::Client(self.client)
    }
}

impl Display for PauseClient {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "is paused for {} ms", self.ms)
    }
}
