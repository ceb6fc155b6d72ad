//! Makes each pair of features meet. Chances multiply, so two rare features would almost never meet by chance.
//!
//! A covering array has rows of features, and each pair that can meet is in one of them. Seeds come in blocks, and each
//! block gives each row one seed. Any 1,000 consecutive seeds contain ten whole blocks.

use std::sync::LazyLock;

use super::features::{self, COPY, GROUP, MIXED, PROTOCOLS, QUEUE, SECURE};
use super::stories;

const BLOCK_SEEDS: u64 = 88;
/// The smallest cluster that can have each feature.
const CLUSTER_NODES: u8 = 3;
/// Longer rows would leave more seeds to chance. But such a run is expensive, and its faults hide each other.
const ROW_FEATURES_MAX: u32 = 10;

const ONLY_ALONE: &[&str] = &["full-disk", "expiry", "busy-logs"];
#[rustfmt::skip]
const ONLY_IN_CLUSTERS: &[&str] = &["new-replicas", "dwindle", "moving-logs", "unclean", "absences", "late-messages"];
const COORDINATORS: &[&str] = &[GROUP, COPY, PROTOCOLS, QUEUE];
const DAMAGE: &[&str] = &["twins", "one-damage"];

/// No feature on the left can meet one on the right. The `suits` of a feature has the reason.
#[rustfmt::skip]
const APART: &[(&[&str], &[&str])] = &[
    (&["full-disk"], &[
        QUEUE, SECURE, "busy-logs", "calm", "wide", "flood", "crowd", "twins", "dense", "purger", "compaction",
        "tiny-segments", "retention", "idle-producers", "clerk", "busy-admin", "busy-operator", "one-damage", "points",
        "tiered", "settings", "reloads", "busy-journal", "absent-dir",
    ]),
    (&["expiry"], &[GROUP, COPY]),
    (&["compaction"], &["tiny-segments"]),
];

/// A set of features, with a bit for each in the order of their list.
type Set = u64;

/// What a seed must have.
#[derive(Debug)]
pub(super) struct Row {
    pub nodes: u8,
    pub features: Vec<&'static str>,
}

static ROWS: LazyLock<Vec<Row>> = LazyLock::new(|| Rules::new().cover());

/// The row of this seed in the general swarm. Most seeds have none.
pub(super) fn row_of(seed: u64) -> Option<&'static Row> {
    let (block, first) = (seed / BLOCK_SEEDS, seed - seed % BLOCK_SEEDS);
    let is_free = |it: &u64| stories::of_seed(first.wrapping_add(*it)).is_none();
    let free = (0..BLOCK_SEEDS).filter(is_free).count() as u64;
    let place = (0..seed - first).filter(is_free).count() as u64;
    // The rows are spread over the block. They move from block to block, because some choices depend on the
    // remainders of a seed. 31 is a prime, so each row gets a place.
    let index = (place * 31 + block) % free;
    ROWS.get(index as usize)
        .filter(|_| is_free(&(seed - first)))
}

fn set(names: &[&str]) -> Set {
    let bit = |name: &&str| features::all().position(|it| it.name == *name);
    (names.iter()).fold(0, |all, it| all | 1 << bit(it).expect("it is a feature"))
}

fn members(set: Set) -> impl Iterator<Item = usize> {
    (0..Set::BITS as usize).filter(move |bit| set >> bit & 1 == 1)
}

/// Which features need or exclude each other.
struct Rules {
    /// If a row has one of the first set and none of the second, it gets the third.
    needs: Vec<[Set; 3]>,
    /// A row must not have a feature of each set.
    apart: Vec<[Set; 2]>,
    only_alone: Set,
    /// A row that has a feature of each set needs a cluster.
    in_clusters: [[Set; 2]; 2],
}

impl Rules {
    fn new() -> Rules {
        let needs: [[&[&str]; 3]; 4] = [
            [&["diskless"], &[], &["tiered"]],
            [&["purger"], &[GROUP, COPY], &[PROTOCOLS]],
            [&[MIXED], COORDINATORS, &[PROTOCOLS]],
            // Most features need the plain clients.
            [COORDINATORS, &[], &[MIXED]],
        ];
        Rules {
            needs: needs.map(|it| it.map(set)).to_vec(),
            apart: APART.iter().map(|(a, b)| [set(a), set(b)]).collect(),
            only_alone: set(ONLY_ALONE),
            // The checks of security need metadata that survive the damage.
            in_clusters: [[set(ONLY_IN_CLUSTERS); 2], [set(&[SECURE]), set(DAMAGE)]],
        }
    }

    fn needs_cluster(&self, row: Set) -> bool {
        (self.in_clusters.iter()).any(|[a, b]| row & a != 0 && row & b != 0)
    }

    /// The features with all that they need, if a scenario can have them together.
    fn complete(&self, mut row: Set) -> Option<Set> {
        for [if_any, unless_any, needed] in &self.needs {
            if row & if_any != 0 && row & unless_any == 0 {
                row |= needed;
            }
        }
        let is_impossible = self.apart.iter().any(|[a, b]| row & a != 0 && row & b != 0)
            || (row & self.only_alone != 0 && self.needs_cluster(row));
        (!is_impossible).then_some(row)
    }

    /// For each feature, the others that it can meet.
    fn partners(&self) -> Vec<Set> {
        let count = features::all().count();
        let of = |a: usize| {
            let others = (0..count).filter(|b| *b != a && self.complete(1 << a | 1 << b).is_some());
            others.fold(0, |all, b| all | 1 << b)
        };
        (0..count).map(of).collect()
    }

    /// A cluster costs four times as much as a single node. So the first rows have the pairs that need one, and the
    /// others have all that is left.
    fn cover(&self) -> Vec<Row> {
        let (mut lacking, mut rows) = (self.partners(), Vec::new());
        for nodes in [CLUSTER_NODES, 1] {
            loop {
                let due = |(a, others): (usize, &Set)| {
                    let is_due = |b: &usize| nodes == 1 || self.needs_cluster(1 << a | 1 << b);
                    members(*others)
                        .filter(is_due)
                        .fold(0, |all, b| all | 1 << b)
                };
                let due = Vec::from_iter(lacking.iter().enumerate().map(due));
                let Some(row) = self.next_row(&due, nodes) else {
                    break;
                };
                members(row).for_each(|it| lacking[it] &= !row);
                let all = Vec::from_iter(features::all());
                let features = members(row).map(|it| all[it].name).collect();
                rows.push(Row { nodes, features });
            }
        }
        rows
    }

    /// Begins with the feature that lacks the most partners, and takes the one that adds the most of the `due` pairs.
    fn next_row(&self, due: &[Set], nodes: u8) -> Option<Set> {
        let first = (0..due.len()).max_by_key(|it| due[*it].count_ones());
        let mut row: Set = 1 << first.filter(|it| due[*it] != 0)?;
        let gain = |row: Set| -> u32 { members(row).map(|it| (due[it] & row).count_ones()).sum() };
        let [pipeline, queue] = [&[GROUP, COPY, PROTOCOLS][..], &[QUEUE]].map(set);
        let is_affordable = |row: &Set| match nodes {
            1 => !self.needs_cluster(*row),
            _ => row & pipeline == 0 || row & queue == 0,
        };
        while row.count_ones() < ROW_FEATURES_MAX {
            let longer = (0..due.len()).filter_map(|bit| self.complete(row | 1 << bit));
            match longer.filter(is_affordable).max_by_key(|it| gain(*it)) {
                Some(best) if gain(best) > gain(row) => row = best,
                _ => break,
            }
        }
        assert!(gain(row) > 0, "each pair that can meet fits into a row");
        Some(row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::Scenario;
    use crate::swarm::Choices;

    const WINDOW: usize = 1_000;
    const MEETINGS_MIN: usize = 10;

    /// Whether the scenario shows a feature that was added. A later one could have undone it.
    fn shows(name: &str, it: &Scenario) -> bool {
        let has_knob = |part| it.knobs.keys().any(|name| name.contains(part));
        let has_setting = |key| it.topics.iter().any(|it| it.configs.contains_key(key));
        match name {
            GROUP => it.pipeline.as_ref().is_some_and(|it| it.group.is_some()),
            COPY => (it.pipeline.iter().flat_map(|it| &it.group)).any(|it| it.copies),
            PROTOCOLS => it.pipeline.is_some(),
            QUEUE => it.queue.is_some(),
            SECURE => it.tenants.is_some(),
            MIXED => !it.producers.is_empty(),
            "full-disk" => crate::cluster::has_full_disk(it),
            "expiry" => it.last_jump_ms != 0,
            "purger" => it.pipeline.as_ref().is_some_and(|it| it.purger),
            "compaction" => !it.tables.is_empty(),
            "retention" => it.topics.iter().any(|it| it.has_retention()),
            "idle-producers" => it.cluster.configs.contains_key("producer.id.expiration.ms"),
            "clerk" => it.groups.iter().any(|it| it.members == 0),
            "busy-admin" => !it.admins.is_empty(),
            "new-replicas" | "moving-logs" => it.operator.is_some(),
            "unclean" => has_setting("unclean.leader.election.enable"),
            "busy-journal" => it.cluster.journal_bytes > 0,
            "tiered" => it.bucket.is_some(),
            "diskless" => it.bucket.is_some_and(|it| it.diskless),
            "dense" => has_knob("between two pauses"),
            "timeouts" => has_knob("clients' timeout"),
            "versions" => has_knob("clients' version"),
            _ => true,
        }
    }

    #[test]
    fn each_pair_meets_ten_times_in_any_thousand_seeds() {
        let (partners, names) = (
            Rules::new().partners(),
            Vec::from_iter(features::all().map(|it| it.name)),
        );
        for start in [0, 80_000_000, u64::from(u32::MAX)] {
            let drawn = (start..start + 1_200).map(|seed| {
                let mut drawn = Choices::default().draw_with_features(seed);
                if let Some(row) = row_of(seed) {
                    let lacks = drawn.lacks(&row.features);
                    assert_eq!(
                        lacks, [""; 0],
                        "{row:?} does not fit together; say why in APART"
                    );
                }
                drawn.features.retain(|it| shows(it, &drawn.scenario));
                set(&drawn.features)
            });
            let drawn = Vec::from_iter(drawn);
            for (a, b) in (0..names.len()).flat_map(|a| (0..a).map(move |b| (a, b))) {
                let both: Set = 1 << a | 1 << b;
                // How often they have met before each seed.
                let mut counts = vec![0];
                for features in &drawn {
                    counts.push(counts[counts.len() - 1] + usize::from(features & both == both));
                }
                let in_windows = counts.windows(WINDOW + 1).map(|it| it[WINDOW] - it[0]);
                let (least, pair) = (in_windows.min().unwrap(), (names[a], names[b]));
                match partners[a] >> b & 1 == 1 {
                    true => assert!(least >= MEETINGS_MIN, "{pair:?} meet in {least} seeds"),
                    false => assert_eq!(counts[drawn.len()], 0, "{pair:?} can meet"),
                }
            }
        }
    }

    #[test]
    fn a_third_of_the_seeds_is_left_to_chance() {
        let free =
            (0..BLOCK_SEEDS).filter(|it| row_of(*it).is_none() && stories::of_seed(*it).is_none());
        assert!(
            3 * free.count() as u64 >= BLOCK_SEEDS,
            "{} rows",
            ROWS.len()
        );
    }
}
