//! Counts what runs have reached, and estimates how much more there is.
//!
//! A point is a line of text that begins with its family. Only the points of
//! [`crate::sometimes`] are declared. The others are observed from outside the nodes, so there is no
//! list of those that are possible.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::history::METADATA;
use crate::recording::{Message, Recording, Replica, Replicas, What};
use crate::run::Outcome;
use crate::sometimes::Reached;

/// The families of points, and what they count.
const FAMILIES: [(&str, &str); 7] = [
    ("branch", "places in the code that `sometimes!` marks"),
    ("answer", "API, version and error code of responses"),
    ("step", "two events of a replica in a row, by its role"),
    (
        "fault",
        "kind of fault, by the state of the node that it hit",
    ),
    ("log", "places in the code that wrote a log line"),
    ("event", "faults with an effect, and what clients met"),
    ("check", "invariants that were checked"),
];

/// The points that a run has reached.
#[must_use]
pub fn points(outcome: &Outcome, recording: &Recording) -> BTreeSet<String> {
    let mut points = BTreeSet::new();
    points.extend(outcome.exercised.keys().map(|name| format!("event {name}")));
    points.extend(outcome.evaluations.keys().map(|id| format!("check {id}")));
    let branches = outcome.reached.iter();
    points.extend(branches.map(|point| format!("branch {}", point.name)));
    let (mut answers, mut steps, mut sites) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let (mut replicas, mut last) = (Replicas::new(recording), BTreeMap::new());
    for entry in &recording.entries {
        let Some(machine) = entry.machine else {
            continue;
        };
        let mut step = |at, replica: &Replica| {
            let kind = entry.what.kind();
            let before = last.insert((at, machine), kind);
            steps.extend(before.map(|before| (role(at == METADATA, replica), before, kind)));
        };
        match &entry.what {
            What::Message(message) if message.request.is_some() => {
                let errors = Message::errors_in(&message.fields().unwrap_or_default());
                let names = errors.iter().map(|code| code.name());
                let names = names.chain(errors.is_empty().then_some("NONE"));
                answers.extend(names.map(|name| (message.api.name(), message.version, name)));
            }
            What::Replica(at, _) => {
                let blank = Replica::default();
                step(*at, replicas.all.get(&(*at, machine)).unwrap_or(&blank));
            }
            What::Stopped(_) => replicas.on(machine).for_each(|(at, it)| step(at, it)),
            What::Fault(name, _) => {
                let states = replicas
                    .on(machine)
                    .flat_map(|(at, it)| states(at == METADATA, it));
                points.extend(states.map(|state| format!("fault {name} on {state}")));
            }
            What::Log(site, _) => drop(sites.insert(site.name().trim_start_matches("event "))),
            _ => {}
        }
        replicas.apply(entry);
    }
    let answers = answers.into_iter();
    points.extend(answers.map(|(api, version, error)| format!("answer {api} v{version} {error}")));
    let steps = steps.into_iter();
    points.extend(steps.map(|(role, before, kind)| format!("step {role}: {before}, then {kind}")));
    points.extend(sites.into_iter().map(|site| format!("log {site}")));
    points
}

fn role(is_metadata: bool, replica: &Replica) -> &'static str {
    match (is_metadata, replica.is_open, replica.leads.is_some()) {
        (true, false, _) => "closed metadata log",
        (true, true, true) => "controller",
        (true, true, false) => "metadata follower",
        (false, false, _) => "closed log",
        (false, true, true) => "leader",
        (false, true, false) => "follower",
    }
}

fn states(is_metadata: bool, replica: &Replica) -> impl Iterator<Item = String> + use<> {
    let role = role(is_metadata, replica);
    let (is_open, end) = (replica.is_open, replica.end);
    let traits = [
        (true, ""),
        (is_open && replica.synced < end, " with unsynced records"),
        (
            is_open && replica.high_watermark < end,
            " with uncommitted records",
        ),
        (is_open && replica.is_under_replicated, " with a small ISR"),
    ];
    let traits = traits.into_iter().filter(|(holds, _)| *holds);
    traits.map(move |(_, text)| format!("{role}{text}"))
}

/// What many runs have reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// The number of runs.
    pub runs: u64,
    /// For each point: how many runs have reached it, and the number of the first.
    pub points: BTreeMap<String, (u64, u64)>,
}

impl Coverage {
    /// Adds the run with this number. Returns how many of its points are new.
    pub fn add(&mut self, number: u64, points: BTreeSet<String>) -> usize {
        let before = self.points.len();
        self.runs += 1;
        for point in points {
            self.points.entry(point).or_insert((0, number)).0 += 1;
        }
        self.points.len() - before
    }

    /// Adds other runs.
    pub fn merge(&mut self, other: Coverage) {
        self.runs += other.runs;
        for (point, (runs, first)) in other.points {
            let known = self.points.entry(point).or_insert((0, first));
            *known = (known.0 + runs, known.1.min(first));
        }
    }

    /// The chance that the next run reaches something new. It is estimated as the share of runs
    /// with a point that no other run has (Good and Turing).
    #[must_use]
    pub fn chance_of_news(&self) -> f64 {
        let lone = self.points.values().filter(|(runs, _)| *runs == 1);
        let runs: BTreeSet<_> = lone.map(|(_, first)| first).collect();
        runs.len() as f64 / self.runs.max(1) as f64
    }

    /// A line for each family.
    #[must_use]
    pub fn summary(&self) -> String {
        // Writing to a String cannot fail.
        let mut text = format!(
            "coverage of {} runs (points, those of one run only):\n",
            self.runs
        );
        for (family, about) in FAMILIES {
            let points = self.points.iter().filter(|(it, _)| it.starts_with(family));
            let lone = points.clone().filter(|(_, (runs, _))| *runs == 1).count();
            let _ = writeln!(
                text,
                "  {family:<7} {:>5} {lone:>5}  {about}",
                points.count()
            );
        }
        let chance = 100.0 * self.chance_of_news();
        let _ = writeln!(
            text,
            "the next run reaches a new point with a chance of about {chance:.1} %"
        );
        text
    }

    /// How many runs reached each point of `sometimes!`.
    #[must_use]
    pub fn branches(&self) -> Reached {
        let runs = |name: &str| Some(self.points.get(&format!("branch {name}"))?.0);
        Reached::from_fn(runs)
    }

    /// The summary, the APIs that never answered, the branches that no run reached, and each point
    /// with the number of its runs.
    #[must_use]
    pub fn table(&self) -> String {
        let mut text = self.summary();
        let is_silent = |name: &&str| {
            let start = format!("answer {name} ");
            !self.points.keys().any(|point| point.starts_with(&start))
        };
        let kafkas = protocol::API_TABLE
            .iter()
            .filter(|api| !api.key.is_ottlas());
        let names = kafkas.map(|api| api.name);
        let silent: Vec<_> = names.filter(is_silent).collect();
        let _ = writeln!(
            text,
            "\nKafka's APIs without an answer: {}\n",
            silent.join(", ")
        );
        let _ = writeln!(text, "{}", self.branches().table());
        for (point, (runs, _)) in &self.points {
            let _ = writeln!(text, "{runs:>8}  {point}");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_with_several_lone_points_counts_once() {
        let (mut all, mut halves) = (Coverage::default(), [(); 2].map(|()| Coverage::default()));
        let runs: [&[&str]; 4] = [&["a", "b", "c"], &["a"], &["a", "d"], &["a", "d"]];
        let mut news = Vec::new();
        for (number, run) in runs.into_iter().enumerate() {
            let points: BTreeSet<_> = run.iter().map(ToString::to_string).collect();
            halves[number % 2].add(number as u64, points.clone());
            news.push(all.add(number as u64, points));
        }
        assert_eq!(news, [3, 0, 1, 0]);
        assert_eq!(all.chance_of_news(), 0.25);
        let [even, mut odd] = halves;
        odd.merge(even);
        assert_eq!(odd, all);
    }
}
