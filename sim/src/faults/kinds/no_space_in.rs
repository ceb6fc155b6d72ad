//! The fault `no-space-in`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use world::seed::Draw;

use crate::faults::kind::{Aim, Kind, Strike};
use crate::swarm::faults::{Class, Planner};

/// The next write to a segment of a topic finds no space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoSpaceIn {
    /// How the name of the topic begins.
    pub topic: String,
}

impl Kind for NoSpaceIn {
    const NAME: &str = "no-space-in";
    const KEEPS_DATA: bool = false;
    const EFFECTS: &[&str] = &["disk-no-space"];
    const AIM: Aim = Aim::OftenAll;

    fn draw(plan: &mut Planner<'_>) {
        let topics = ["load", "load", "__cluster_metadata", "__consumer_offsets"];
        plan.add(Class::Disks, 50, 2, |rng| NoSpaceIn {
            topic: topics[rng.index(4)].to_owned(),
        });
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_full_disk(|world, _, server| {
            world.deny_space_in(server.machine, [&self.topic, ".log"])
        });
    }
}

impl Display for NoSpaceIn {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "has no disk space for the next write to {}", self.topic)
    }
}
