//! What a seed chooses.

use rand_core::Rng;
use world::{Profile, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Promotion,
    /// The source dies, or the sites are cut apart. Later it comes back.
    Failover,
    /// The source loses records that it has committed, as Kafka does in an unclean election.
    Loss,
    /// The source deletes records before they are copied. The operator accepts that, and promotes.
    Deletion,
    /// The operator rehearses, abandons, fails over and reverses, several times.
    Drills,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Plan {
    pub seed: u64,
    pub ending: Ending,
    pub source_nodes: usize,
    pub target_nodes: usize,
    /// The source knows no links, so an ACL is its lockout.
    pub is_like_kafka: bool,
    pub forwards: bool,
    /// Some applications stay at the source until its lockout stops them.
    pub has_stragglers: bool,
    /// Then no member of a group loses its session there.
    pub spares_source: bool,
    /// The source loses its records by going back to a snapshot, so it uses its leader epochs again.
    pub is_restored: bool,
    /// Many short-lived producers write on both sides while the target forwards.
    pub has_scripts: bool,
    /// The group `copier` uses no transactions, so nothing ties its offsets to its results.
    pub copies_plainly: bool,
    /// Faults also wait for marked branches of the code.
    pub has_ambushes: bool,
}

impl Plan {
    #[must_use]
    pub fn draw(seed: u64) -> Plan {
        let mut rng = World::new(seed, Profile::calm()).stream("plan", 0);
        let mut one_in = |count: u64| rng.next_u64().is_multiple_of(count);
        let ending = match seed % 10 {
            0..4 => Ending::Promotion,
            4..6 => Ending::Drills,
            6..8 => Ending::Failover,
            8 => Ending::Loss,
            _ => Ending::Deletion,
        };
        let has_scripts = seed % 10 == 3;
        Plan {
            seed,
            ending,
            source_nodes: if one_in(3) || ending == Ending::Loss {
                1
            } else {
                3
            },
            target_nodes: if one_in(3) { 1 } else { 3 },
            is_like_kafka: one_in(2) && (ending != Ending::Drills || seed % 20 == 4),
            forwards: (!one_in(3) || has_scripts)
                && matches!(ending, Ending::Promotion | Ending::Failover),
            has_stragglers: one_in(2),
            spares_source: one_in(4),
            is_restored: one_in(2) && ending == Ending::Loss,
            has_scripts,
            copies_plainly: seed % 20 == 7,
            has_ambushes: seed / 10 % 7 >= 4,
        }
    }
}
