//! Changes the faults of a scenario. The run stays the same up to the first change.
//!
//! Only faults that damage no data are added or aimed elsewhere. The swarm chooses the others to fit
//! the cluster, and more of them could lose what no cluster can keep.

use world::seed::{ChaCha8Rng, Draw};

use crate::faults::ambush::{Cue, Mark};
use crate::faults::{Planned, Target};
use crate::scenario::Scenario;
use crate::swarm::{self, Choices};

/// Above this, faults are no longer added.
const FAULTS_MAX: usize = 40;

/// A scenario like this one, with a fault at one of its rare `marks`, or with one to three other changes.
pub(super) fn vary(scenario: &Scenario, marks: &[Mark], rng: &mut ChaCha8Rng) -> Scenario {
    let mut varied = scenario.clone();
    if !marks.is_empty() && varied.faults.len() < FAULTS_MAX && rng.coin() {
        // Nothing else changes, so the run reaches the point again.
        let cue = Cue::Point(marks[rng.index(marks.len())]);
        swarm::chains::plan_at_a_step(rng, &mut varied, 0, cue);
    } else {
        for _ in 0..1 + rng.below(3) {
            change(&mut varied, rng);
        }
    }
    varied.faults.sort_by_key(|planned| planned.at_ms);
    if varied == *scenario {
        varied.schedule = rng.word() >> 32;
    }
    varied
}

fn change(scenario: &mut Scenario, rng: &mut ChaCha8Rng) {
    let (nodes, storm_ms) = (scenario.cluster.nodes.len(), scenario.storm_ms);
    let faults = &mut scenario.faults;
    let mild: Vec<_> = (0..faults.len())
        .filter(|it| faults[*it].fault.keeps_data())
        .collect();
    let chosen = (!mild.is_empty()).then(|| mild[rng.index(mild.len())]);
    // Bugs hide where one fault strikes while the cluster recovers from another.
    let anchor = match faults.len() {
        0 => rng.below(storm_ms),
        count => faults[rng.index(count)].at_ms,
    };
    let at_ms = (anchor + rng.magnitude(1, 1_500)).min(storm_ms.saturating_sub(1));
    match (rng.below(6), chosen) {
        (0, Some(index)) => drop(faults.remove(index)),
        (1, Some(index)) => faults[index].at_ms = at_ms,
        (2, Some(index)) => faults[index].on = target(rng, nodes),
        _ if faults.len() >= FAULTS_MAX => {}
        (3, Some(index)) => faults.push(Planned {
            at_ms,
            ..faults[index].clone()
        }),
        _ => {
            let choices = Choices {
                nodes: u8::try_from(nodes).ok(),
                ..Choices::default()
            };
            let mut others = choices.draw(rng.word()).faults;
            others.retain(|planned| planned.fault.keeps_data());
            if !others.is_empty() {
                let other = others.swap_remove(rng.index(others.len()));
                faults.push(Planned { at_ms, ..other });
            }
        }
    }
}

fn target(rng: &mut ChaCha8Rng, nodes: usize) -> Target {
    match rng.below(3) {
        0 => Target::Controller,
        1 => Target::Leader(rng.index(16)),
        _ => Target::Nodes(vec![1 + rng.index(nodes) as i32]),
    }
}

#[cfg(test)]
mod tests {
    use world::seed::Mixer;

    use super::*;

    #[test]
    fn a_variation_is_valid_and_destroys_no_more() {
        let harsh = |it: &Scenario| {
            let faults = it
                .faults
                .iter()
                .filter(|planned| !planned.fault.keeps_data());
            faults.cloned().collect::<Vec<_>>()
        };
        let rng = &mut Mixer::new(1).stream();
        for first in (0..50).map(swarm::draw) {
            let mut scenario = first.clone();
            for _ in 0..10 {
                let varied = vary(&scenario, &[], rng);
                assert_ne!(varied, scenario);
                assert_eq!(harsh(&varied), harsh(&first));
                scenario = varied;
            }
            assert_eq!(Scenario::from_toml(&scenario.to_toml()), Ok(scenario));
        }
    }
}
