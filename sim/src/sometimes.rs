//! Counts the runs that reach each point of `sometimes!`, and lists the points that none reaches.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Serialize;
use types::coverage::{POINTS, Point, Rarity};

const RARITIES: [(Rarity, &str); 3] = [
    (Rarity::Common, "common"),
    (Rarity::Uncommon, "uncommon"),
    (Rarity::Rare, "rare"),
];

/// For the name of each point that was reached, the number of runs.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Reached(BTreeMap<&'static str, u64>);

impl Reached {
    /// `runs` gets the name of each point.
    pub fn from_fn(runs: impl Fn(&str) -> Option<u64>) -> Reached {
        let names = POINTS.iter().map(|point| point.name);
        Reached(names.filter_map(|it| Some((it, runs(it)?))).collect())
    }

    /// Adds the points of one run.
    pub fn add(&mut self, points: &[&Point]) {
        for point in points {
            *self.0.entry(point.name).or_default() += 1;
        }
    }

    /// Adds other runs.
    pub fn merge(&mut self, other: Reached) {
        for (name, runs) in other.0 {
            *self.0.entry(name).or_default() += runs;
        }
    }

    /// The common points that no run has reached.
    pub fn holes(&self) -> impl Iterator<Item = String> + use<> {
        let missed = self.missed(Rarity::Common).into_iter();
        missed.map(|point| format!("point {}", place(point)))
    }

    /// One line: how many of the declared points were reached.
    #[must_use]
    pub fn summary(&self) -> String {
        let parts = RARITIES.map(|(rarity, word)| {
            let declared = POINTS.iter().filter(|it| it.rarity == rarity).count();
            let reached = declared - self.missed(rarity).len();
            format!("{reached} of {declared} {word}")
        });
        let (reached, declared, parts) = (self.0.len(), POINTS.len(), parts.join(", "));
        format!("marked branches of the code: {reached} of {declared} were reached ({parts})\n")
    }

    /// The summary, and the points that no run has reached.
    #[must_use]
    pub fn table(&self) -> String {
        let mut text = self.summary();
        for (rarity, word) in RARITIES {
            for point in self.missed(rarity) {
                // Writing to a String cannot fail.
                let _ = writeln!(text, "   never  {word}: {}", place(point));
            }
        }
        text
    }

    fn missed(&self, rarity: Rarity) -> Vec<&'static Point> {
        let is_missed = |it: &&Point| it.rarity == rarity && !self.0.contains_key(it.name);
        let mut missed: Vec<_> = POINTS.iter().filter(is_missed).collect();
        missed.sort_unstable();
        missed
    }
}

fn place(point: &Point) -> String {
    format!("{} ({}:{})", point.name, point.file, point.line)
}
