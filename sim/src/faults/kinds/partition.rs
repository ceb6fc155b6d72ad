//! The fault `partition`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::Direction;
use crate::faults::kind::{Aim, Kind, Strike, Subject};
use crate::swarm::faults::{Class, Planner};

/// The connection between the node and a client is interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Partition {
    /// The client, modulo the number of clients.
    pub client: usize,
    /// How long it lasts.
    pub ms: u64,
    /// Whether the node receives nothing from the client.
    pub to_broker: bool,
    /// Whether the client receives nothing from the node.
    pub from_broker: bool,
}

impl Kind for Partition {
    const NAME: &str = "partition";
    const KEEPS_DATA: bool = true;
    const AIM: Aim = Aim::Any;

    fn draw(plan: &mut Planner<'_>) {
        plan.add(Class::Clients, 50, 5, |rng| Partition {
            client: rng.index(1_000),
            ms: rng.magnitude(10, 4_000),
            to_broker: rng.coin(),
            from_broker: rng.coin(),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        let direction = match (self.to_broker, self.from_broker) {
            (true, true) => Direction::Both,
            (true, false) => Direction::In,
            (false, true) => Direction::Out,
            (false, false) => return,
        };
        strike.cut(&[strike.site.client(self.client)], direction, self.ms);
    }

    fn subject(&self) -> Subject {
        match self.to_broker || self.from_broker {
            true => Subject::Nodes,
            false => Subject::Nobody,
        }
    }
}

impl Display for Partition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "has no link to a client for {} ms", self.ms)
    }
}
