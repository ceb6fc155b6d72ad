//! Chains of events that the general swarm almost never forms, and scenarios that one check needs.
//!
//! A story takes a random scenario that suits it, and plans its own faults and clients there. The settings, the
//! times and the schedule stay random, and the usual checks judge the run. The stories take turns in every eighth seed.

mod coordinators;
mod disks;
mod logs;
mod replication;
mod shared_faults;
mod steps;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use world::seed::{ChaCha8Rng, Draw, Mixer};

use super::features::BASICS;
use super::{Choices, draw_at_random};
use crate::scenario::Scenario;

/// A chain of events.
#[derive(Debug)]
pub struct Story {
    /// Its name for `--story`.
    pub name: &'static str,
    /// What happens, in one line.
    about: &'static str,
    /// The number of nodes.
    nodes: u8,
    /// Whether it can begin with this scenario. About one in a hundred must do.
    suits: fn(&Scenario) -> bool,
    tell: fn(&mut ChaCha8Rng, &mut Scenario),
}

impl PartialEq for Story {
    fn eq(&self, other: &Story) -> bool {
        self.name == other.name
    }
}

impl Eq for Story {}

fn all() -> impl Iterator<Item = &'static Story> {
    let lists = [
        replication::STORIES,
        disks::STORIES,
        coordinators::STORIES,
        logs::STORIES,
        shared_faults::STORIES,
    ];
    lists.into_iter().flatten()
}

/// Reads the name of a story.
pub(super) fn parser() -> impl TypedValueParser<Value = &'static Story> {
    PossibleValuesParser::new(all().map(|it| PossibleValue::new(it.name).help(it.about)))
        .map(|name| all().find(|it| it.name == name).expect("it is listed"))
}

/// The story that this seed tells in the general swarm, if any.
pub(super) fn of_seed(seed: u64) -> Option<&'static Story> {
    let turn = (seed % 8 == 4).then_some(seed / 8)?;
    all().nth((turn % all().count() as u64) as usize)
}

impl Story {
    pub(super) fn draw(&self, seed: u64) -> Scenario {
        let rng = &mut Mixer::new(seed).with("story").stream();
        let choices = Choices {
            nodes: Some(self.nodes),
            ..Choices::default()
        };
        let basics: Vec<_> = BASICS.iter().collect();
        let mut scenario = (0..100_000)
            .map(|_| draw_at_random(rng.below(u64::MAX), &choices, &basics, &[]).scenario)
            .find(self.suits)
            .expect("some scenarios suit each story");
        (scenario.seed, scenario.schedule) = (seed, seed);
        (self.tell)(rng, &mut scenario);
        let storm_ms = scenario.storm_ms;
        scenario.faults.retain(|planned| planned.at_ms <= storm_ms);
        scenario.faults.sort_by_key(|planned| planned.at_ms);
        scenario
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_story_can_be_written_to_a_file_and_read_again() {
        for (story, seed) in all().flat_map(|it| (0..5).map(move |seed| (it, seed))) {
            let scenario = story.draw(seed);
            let read = Scenario::from_toml(&scenario.to_toml());
            assert_eq!(read, Ok(scenario), "{}", story.name);
        }
    }
}
