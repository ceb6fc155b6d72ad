//! The fault `lose-journal`.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};

use crate::faults::ambush::FileKind;
use crate::faults::kind::{Kind, Strike};
use crate::swarm::faults::{Class, Planner, down};

/// The node is killed, and its journals vanish while it is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoseJournal {
    /// The time until the next start.
    pub down_ms: u64,
}

impl Kind for LoseJournal {
    const NAME: &str = "lose-journal";
    const KEEPS_DATA: bool = false;

    fn draw(plan: &mut Planner<'_>) {
        if !plan.is_cluster() && plan.cluster.journal_bytes > 0 {
            plan.add(Class::Damage, 30, 1, |rng| LoseJournal {
                down_ms: down(rng),
            });
        }
    }

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_node(|world, site, server| {
            site.crash(world, server, false, self.down_ms);
            for path in world.files(server.machine).into_keys() {
                if FileKind::of(&path) == Some(FileKind::Journal)
                    && world.lose_directory(server.machine, path.as_ref())
                {
                    site.history.lost_journal();
                    site.history.exercised(LoseJournal::NAME);
                }
            }
        });
    }
}

impl Display for LoseJournal {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("is killed, and loses its journal")
    }
}
