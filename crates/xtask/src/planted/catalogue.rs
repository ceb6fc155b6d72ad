//! The entries of `sim/planted`. docs/internals/planted-bugs.md describes their fields.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result};
use serde::Deserialize;

const FOLDER: &str = "sim/planted/";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    bug: Vec<Bug>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Bug {
    pub name: String,
    what: String,
    origin: Option<String>,
    breaks: Vec<String>,
    #[serde(default)]
    tests: BTreeSet<String>,
    pub scenario: Option<String>,
    pub swarm: Option<Swarm>,
    unmasked: Option<String>,
    no_input: Option<String>,
    harmless: Option<String>,
    two_versions: Option<String>,
    #[serde(default, rename = "place")]
    pub places: Vec<Place>,
    /// The file that has this entry.
    #[serde(skip)]
    pub entry: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Swarm {
    /// Few seeds find the bug. If they miss it, a fault or a check has gone silent.
    Easy,
    /// No scenario runs this code, so the scoreboard leaves the bug out.
    Absent,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Place {
    #[serde(default)]
    pub file: String,
    pub function: Option<String>,
    pub right: String,
    pub wrong: String,
}

impl Bug {
    /// The start of a message about it.
    pub fn label(&self) -> String {
        format!("{}: {}", self.entry, self.name)
    }
}

/// All bugs, in the order of their files.
pub(super) fn read(root: &Path, files: &[String], problems: &mut Vec<String>) -> Vec<Bug> {
    let entries = BTreeSet::from_iter(files.iter().filter(|it| it.starts_with(FOLDER)));
    let mut bugs = Vec::new();
    for entry in entries {
        match read_file(root, entry) {
            Ok(more) => bugs.extend(more),
            Err(error) => problems.push(format!("{entry}: {error:#}")),
        }
    }
    let mut names = BTreeSet::new();
    for bug in &bugs {
        let mut check = |holds: bool, problem: &str| {
            problems.extend((!holds).then(|| format!("{}: {problem}", bug.label())));
        };
        check(names.insert(&bug.name), "another bug has this name");
        check(!bug.breaks.is_empty(), "it breaks no invariant");
        let has_scenario = bug.scenario.as_ref().is_none_or(|it| files.contains(it));
        check(has_scenario, "its scenario is missing");
        let is_sought = bug.swarm != Some(Swarm::Absent) || !bug.tests.is_empty();
        check(is_sought, "neither the swarm nor a test looks for it");
    }
    bugs
}

fn read_file(root: &Path, entry: &str) -> Result<Vec<Bug>> {
    let stem = entry[FOLDER.len()..].strip_suffix(".toml");
    let (package, path) = (stem.and_then(|it| it.split_once('/')))
        .with_context(|| format!("its name must be {FOLDER}CRATE/FILE.toml"))?;
    let mut bugs = toml::from_str::<File>(&std::fs::read_to_string(root.join(entry))?)?.bug;
    for bug in &mut bugs {
        bug.entry = entry.to_owned();
        for place in bug.places.iter_mut().filter(|it| it.file.is_empty()) {
            place.file = format!("crates/{package}/src/{path}.rs");
        }
    }
    Ok(bugs)
}

/// For each bug, the packages whose code has its name as a string.
pub(super) struct Testers<'a>(BTreeMap<&'a str, BTreeSet<String>>);

impl<'a> Testers<'a> {
    pub fn new(bugs: &'a [Bug]) -> Testers<'a> {
        Testers((bugs.iter().map(|it| (it.name.as_str(), BTreeSet::new()))).collect())
    }

    /// The simulator's own tests and examples do not count. All models count as `specs`, the program that has them.
    pub fn note(&mut self, package: &str, text: &str) {
        let package = match package.starts_with("specs/") {
            true => "specs",
            false => package,
        };
        for string in text.split('"').filter(|_| package != "sim") {
            if let Some(testers) = self.0.get_mut(string) {
                testers.insert(package.trim_prefix("crates/").to_owned());
            }
        }
    }

    /// A test or a model names the bugs that it must find. So the sources prove the field `tests`.
    pub fn check(&self, bugs: &[Bug], problems: &mut Vec<String>) {
        for bug in bugs {
            let testers = &self.0[bug.name.as_str()];
            if *testers != bug.tests {
                let (label, testers) = (bug.label(), Vec::from_iter(testers));
                problems.push(format!(
                    "{label}: `tests` must be {testers:?}, which name it"
                ));
            }
        }
    }
}

/// The code that `sim/src/planted.rs` includes in the copy.
pub(super) fn for_simulator(root: &Path, bugs: &[Bug]) -> String {
    let mut bugs = Vec::from_iter(bugs.iter().filter(|it| it.swarm != Some(Swarm::Absent)));
    bugs.sort_by_key(|it| &it.name);
    let mut text = format!(
        "pub(crate) const SOURCES: &str = {:?};\n/// The planted bugs.\npub const BUGS: &[Bug] = &[\n",
        root.join("sim")
    );
    for bug in bugs {
        let arguments = [
            ("Unmasked", &bug.unmasked),
            ("NoInput", &bug.no_input),
            ("Harmless", &bug.harmless),
            ("TwoVersions", &bug.two_versions),
        ];
        let why = (arguments.iter())
            .find_map(|(kind, it)| Some(format!("Some(Why::{kind}({:?}))", it.as_ref()?)));
        let _ = writeln!(
            text,
            "    Bug {{ name: {:?}, what: {:?}, origin: {:?}, expected: &{:?}, tests: &{:?}, why: {} }},",
            bug.name,
            bug.what,
            bug.origin,
            bug.breaks,
            Vec::from_iter(&bug.tests),
            why.as_deref().unwrap_or("None"),
        );
    }
    text + "];\n"
}
