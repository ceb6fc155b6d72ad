//! Seeds that fail because of a known bug: the file `sim/known.toml`.
//!
//! A change of the broker's schedules gives every seed another run, so an old bug may show where it never did. Then the
//! seed is listed with what was found, the change goes on, and the bug is next.

use std::path::Path;

use serde::Deserialize;

use crate::campaign::Report;
use crate::failure::Failed;

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Known {
    /// The bugs.
    #[serde(default, rename = "bug")]
    pub bugs: Vec<Bug>,
}

/// A bug that is known and not yet fixed.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bug {
    /// The seeds that show it.
    pub seeds: Vec<u64>,
    /// The id of the invariant that it breaks. If a seed breaks another one, that is another bug.
    pub invariant: String,
    /// What was found out about it.
    pub found: String,
}

impl Known {
    /// Reads the file.
    ///
    /// # Errors
    /// It cannot be read, or is not such a list.
    pub fn read(path: &Path) -> std::io::Result<Known> {
        let text = std::fs::read_to_string(path)?;
        toml::from_str(&text).map_err(std::io::Error::other)
    }

    /// The bug that a seed shows when it breaks this invariant.
    #[must_use]
    pub fn bug(&self, seed: u64, invariant: &str) -> Option<&Bug> {
        let mut bugs = self.bugs.iter();
        bugs.find(|bug| bug.invariant == invariant && bug.seeds.contains(&seed))
    }

    /// Every seed of the list.
    pub fn seeds(&self) -> impl Iterator<Item = u64> {
        self.bugs.iter().flat_map(|bug| &bug.seeds).copied()
    }

    /// The failures of a report that are news.
    #[must_use]
    pub fn news<'a>(&self, report: &'a Report) -> Vec<&'a Failed> {
        let failed = report.failed.iter();
        failed
            .filter(|failed| self.bug(failed.seed, &failed.invariant).is_none())
            .collect()
    }

    /// The seeds of the list that did not fail, if the report is of all of them.
    #[must_use]
    pub fn pass_again(&self, report: &Report) -> Vec<u64> {
        let fails = |seed: &u64| report.failed.iter().any(|failed| failed.seed == *seed);
        self.seeds().filter(|seed| !fails(seed)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(seed: u64, invariant: &str) -> Failed {
        Failed {
            seed,
            invariant: invariant.to_owned(),
            ..Failed::default()
        }
    }

    #[test]
    fn a_known_seed_is_no_news_until_it_breaks_something_else() {
        let text = "[[bug]]\nseeds = [7, 0x1eb]\ninvariant = \"L11\"\nfound = \"strays\"\n";
        let known: Known = toml::from_str(text).expect("a list");
        assert_eq!(known.bug(491, "L11"), Some(&known.bugs[0]));
        let report = Report {
            failed: vec![failed(7, "L11"), failed(7, "V1"), failed(8, "L11")],
            ..Report::default()
        };
        let news = known.news(&report);
        let news: Vec<_> = (news.iter())
            .map(|failed| (failed.seed, failed.invariant.as_str()))
            .collect();
        assert_eq!(news, [(7, "V1"), (8, "L11")]);
        assert_eq!(known.pass_again(&report), [491]);
        assert!(toml::from_str::<Known>("[[bug]]\nseeds = [7]\n").is_err());
    }
}
