//! The options of the commands that restrict the swarm.

use std::fmt::{self, Display, Formatter};

use super::{Drawn, Story, features, pairs, stories};
use crate::cli::SimError;
use crate::scenario::Scenario;

/// What the seed does not choose.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub struct Choices {
    /// Number of nodes. Without it, each seed chooses 1 to 5.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    pub nodes: Option<u8>,
    /// Run transactions and the groups that read them in every seed.
    #[arg(long)]
    pub transactions: bool,
    /// Run a share group in every seed.
    #[arg(long)]
    pub queues: bool,
    /// Let a disk misdirect writes in every seed that allows it.
    #[arg(long)]
    pub misdirect: bool,
    /// Plan this chain of events in every seed, or add the features that lead to it.
    #[arg(long, value_name = "NAME", value_parser = stories::parser(), conflicts_with_all = ["nodes", "transactions", "queues", "misdirect", "secure"])]
    pub story: Option<&'static Story>,
    /// Run with authentication, ACLs and quotas in every seed that allows it.
    #[arg(long)]
    pub secure: bool,
    /// Run with a bucket and tiered topics in every seed.
    #[arg(long, conflicts_with = "story")]
    pub tiered: bool,
    /// Run with a bucket and diskless topics in every seed.
    #[arg(long, conflicts_with = "story")]
    pub diskless: bool,
    /// Add these features to every seed, with commas between their names.
    #[arg(long, value_name = "FEATURES", value_delimiter = ',', value_parser = features::parser(), conflicts_with = "story")]
    pub with: Vec<&'static str>,
    /// Draw every seed at random, and give none to a story.
    #[arg(long, conflicts_with = "story")]
    pub no_stories: bool,
}

impl Choices {
    /// Whether the seeds choose everything.
    pub(crate) fn is_general(&self) -> bool {
        *self == Choices::default()
    }

    /// Refuses features that no scenario has together.
    pub(crate) fn check(&self) -> Result<(), SimError> {
        let missing = self.draw_with_features(0).lacks(&self.required());
        if missing.is_empty() {
            return Ok(());
        }
        Err(SimError::Usage(format!(
            "no scenario with{self} can have the feature {}; leave an option out",
            missing.join(" or ")
        )))
    }

    /// Makes the scenario of a seed.
    #[must_use]
    pub fn draw(&self, seed: u64) -> Scenario {
        self.draw_with_features(seed).scenario
    }

    pub(super) fn draw_with_features(&self, seed: u64) -> Drawn {
        let in_turn = stories::of_seed(seed).filter(|_| self.is_general());
        if let Some(story) = self.story.or(in_turn) {
            let (scenario, features) = (story.draw(seed), Vec::new());
            return Drawn { scenario, features };
        }
        let with_stories = Choices {
            no_stories: false,
            ..self.clone()
        };
        match pairs::row_of(seed).filter(|_| with_stories.is_general()) {
            Some(row) => super::draw_row(seed, row),
            None => super::draw_having(seed, self, &self.required()),
        }
    }

    fn required(&self) -> Vec<&'static str> {
        let flags = [
            (self.tiered || self.diskless, "tiered"),
            (self.diskless, "diskless"),
        ];
        let mut required = self.with.clone();
        required.extend(flags.iter().filter(|it| it.0).map(|it| it.1));
        required
    }
}

/// The options as they are typed, each after a space.
impl Display for Choices {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let flag = |is_set: bool, name: &str| is_set.then(|| name.to_owned());
        let options = [
            self.nodes.map(|it| format!("nodes {it}")),
            flag(self.transactions, "transactions"),
            flag(self.queues, "queues"),
            flag(self.misdirect, "misdirect"),
            self.story.map(|it| format!("story {}", it.name)),
            flag(self.secure, "secure"),
            flag(self.tiered, "tiered"),
            flag(self.diskless, "diskless"),
            flag(self.no_stories, "no-stories"),
        ];
        let features = self.with.iter().map(|it| format!("with {it}"));
        (options.into_iter().flatten().chain(features)).try_for_each(|it| write!(f, " --{it}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_feature_can_be_required_unless_the_cluster_forbids_it() {
        let with = |feature, nodes| Choices {
            with: vec![feature],
            nodes,
            ..Choices::default()
        };
        for feature in features::all() {
            assert!(with(feature.name, None).check().is_ok(), "{}", feature.name);
        }
        let error = with("absences", Some(1)).check().unwrap_err().to_string();
        assert!(error.contains("--nodes 1 --with absences"), "{error}");
    }
}
