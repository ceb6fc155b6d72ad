//! The changes that are tried. Those that gain most, or make runs cheaper, come first.

use super::{Search, nodes};
use crate::scenario::{Ending, Scenario};
use crate::workloads::WORKLOADS;

/// Times below this are not made shorter.
const TIME_MS_MIN: u64 = 100;

pub(super) fn round(search: &mut Search<'_>) {
    // The faults begin after the warm-up, so nothing that is planned later than this has happened.
    let failed_ms = search.best.failure.at_ns / 1_000_000 + 1;
    search.attempt(|it| end_at(it, failed_ms));
    search.thin(|it| &mut it.faults);
    for workload in WORKLOADS.iter().rev() {
        (workload.remove)(search);
    }
    for switch in SWITCHES {
        search.attempt(switch);
    }
    knobs(search);
    for index in (0..search.best.scenario.cluster.nodes.len()).rev() {
        search.attempt(|it| nodes::remove(it, index));
    }
    topics(search);
    for workload in WORKLOADS {
        (workload.reduce)(search);
    }
    time(search);
}

const SWITCHES: [fn(&mut Scenario); 14] = [
    |it| it.world.network = false,
    |it| it.world.disk_errors = false,
    |it| it.world.disk_slow = false,
    |it| it.world.clocks = false,
    |it| it.world.scheduling = false,
    |it| it.world.buggify = false,
    |it| {
        if it.faults.iter().all(|planned| planned.fault.keeps_data()) {
            (it.world.damage, it.world.damage_hides) = (false, false);
        }
    },
    |it| (it.ending, it.last_jump_ms) = (Ending::Nothing, 0),
    |it| it.rests = false,
    |it| it.cluster.shards = 1,
    |it| it.cluster.second_log_dir &= it.operator.is_some(),
    |it| it.cluster.open_files_max = None,
    |it| it.cluster.journal_bytes = 0,
    |it| it.cluster.journal_bytes_max = 0,
];

fn knobs(search: &mut Search<'_>) {
    super::thin(
        search.best.scenario.knobs.len(),
        search.is_first_round,
        |part| {
            search.attempt(|it| {
                let mut indexes = 0..;
                it.knobs
                    .retain(|_, _| indexes.next().is_some_and(|it| !part.contains(&it)));
            })
        },
    );
}

fn topics(search: &mut Search<'_>) {
    for index in (0..search.best.scenario.topics.len()).rev() {
        if !search.attempt(|it| remove_topic(it, index)) {
            search.repeat(|it| {
                it.topics[index].partitions = (it.topics[index].partitions / 2).max(1)
            });
        }
    }
}

/// The clients of the topic move to the first one that is left.
fn remove_topic(scenario: &mut Scenario, index: usize) {
    if scenario.topics.len() == 1 {
        return;
    }
    scenario.topics.remove(index);
    for workload in WORKLOADS {
        for topic in (workload.topics)(scenario) {
            *topic = match *topic == index {
                true => 0,
                false => *topic - usize::from(*topic > index),
            };
        }
    }
}

fn time(search: &mut Search<'_>) {
    // Halve the wait before each fault. The later ones move with it.
    for index in 0..search.best.scenario.faults.len() {
        search.repeat(|it| {
            let before = index.checked_sub(1).map_or(0, |last| it.faults[last].at_ms);
            let wait = it.faults[index].at_ms.saturating_sub(before);
            // In a file that is not in order, the storm could then end before an earlier line.
            let may_move = wait > TIME_MS_MIN && it.faults.is_sorted_by_key(|it| it.at_ms);
            let gain = if may_move { wait / 2 } else { 0 };
            for planned in &mut it.faults[index..] {
                planned.at_ms = planned.at_ms.saturating_sub(gain);
            }
            it.storm_ms = it.storm_ms.saturating_sub(gain);
        });
    }
    search.repeat(|it| {
        let last = it.faults.iter().map(|it| it.at_ms).max().unwrap_or(0);
        let rest = it.storm_ms.saturating_sub(last);
        if rest > TIME_MS_MIN {
            end_at(it, last + rest / 2);
        }
    });
}

fn end_at(scenario: &mut Scenario, ms: u64) {
    scenario.storm_ms = scenario.storm_ms.min(ms);
    scenario.faults.retain(|planned| planned.at_ms <= ms);
}
