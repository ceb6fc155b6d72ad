//! The copy differs from the sources in four ways:
//!
//! * Each place of a bug has its wrong text.
//! * `#[cfg(planted)]` holds. A compiler flag would be lost whenever `RUSTFLAGS` is set.
//! * The crates with one of these changes depend on `sim/switches`.
//! * The simulator has the list of bugs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::Result;

use super::catalogue::{self, Bug, Testers};
use super::places;
use crate::mirror;

const LIST: &str = "sim/src/planted_bugs.rs";
const ATTRIBUTES: [(&str, &str); 2] = [
    ("#[cfg(planted)]\n", "#[cfg(true)]\n"),
    ("#[cfg(not(planted))]\n", "#[cfg(false)]\n"),
];

pub(super) struct Changes {
    pub bugs: Vec<Bug>,
    /// The names of the packages with tests that switch bugs on.
    pub tested: BTreeSet<String>,
    /// The files that differ, with their texts in the copy.
    texts: BTreeMap<String, String>,
}

impl Changes {
    pub fn new(root: &Path, files: &[String], problems: &mut Vec<String>) -> Changes {
        let bugs = catalogue::read(root, files, problems);
        let read = |file: &str| fs::read_to_string(root.join(file)).ok();
        let mut texts = places::plant(&bugs, read, problems);
        let packages = Vec::from_iter(files.iter().filter_map(|it| it.strip_suffix("/Cargo.toml")));
        let (mut testers, mut tested) = (Testers::new(&bugs), BTreeSet::new());
        let mut changed = BTreeSet::new();
        for file in files.iter().filter(|it| it.ends_with(".rs")) {
            let owners = packages.iter().filter(|it| Path::new(file).starts_with(it));
            let (Some(&package), Some(text)) = (owners.max(), read(file)) else {
                continue;
            };
            testers.note(package, &text);
            if ATTRIBUTES.iter().any(|(it, _)| text.contains(it)) {
                if has_tests(file, &text, problems) || file.contains("/tests/") {
                    tested.insert(package);
                }
                let text = texts.entry(file.clone()).or_insert(text);
                for (attribute, in_copy) in ATTRIBUTES {
                    *text = text.replace(attribute, in_copy);
                }
            }
            changed.extend(texts.contains_key(file).then_some(package));
        }
        testers.check(&bugs, problems);
        let manifest = |package: &str| read(&format!("{package}/Cargo.toml")).unwrap_or_default();
        for package in changed {
            let up = "../".repeat(package.split('/').count());
            let text = format!(
                "{}\n[dependencies.switches]\npackage = \"ottla-switches\"\npath = \"{up}sim/switches\"\n",
                manifest(package)
            );
            texts.insert(format!("{package}/Cargo.toml"), text);
        }
        texts.insert(LIST.to_owned(), catalogue::for_simulator(root, &bugs));
        let name = |package| {
            let manifest: toml::Table = toml::from_str(&manifest(package)).ok()?;
            Some(manifest.get("package")?.get("name")?.as_str()?.to_owned())
        };
        Changes {
            tested: tested.into_iter().filter_map(name).collect(),
            bugs,
            texts,
        }
    }

    pub fn write(&self, root: &Path, files: &[String], copy: &Path) -> Result<()> {
        mirror::write(root, files, &self.texts, copy)
    }
}

/// Whether a file has tests or modules that only the copy compiles. Only those run that have `planted`
/// in their names.
fn has_tests(file: &str, text: &str, problems: &mut Vec<String>) -> bool {
    let items = text.split(ATTRIBUTES[0].0).skip(1).map(str::trim_start);
    let tests = items.filter(|it| it.starts_with("#[test]") || it.starts_with("mod "));
    let heads = Vec::from_iter(tests.filter_map(|it| it.split(['(', '{', ';']).next()));
    for head in heads.iter().filter(|it| !it.contains("planted")) {
        let name = head.split_whitespace().last().unwrap_or_default();
        problems.push(format!(
            "{file}: {name} never runs; put `planted` in its name"
        ));
    }
    !heads.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_the_filter_would_miss_is_reported() {
        let gate = ATTRIBUTES[0].0;
        let mut problems = Vec::new();
        assert!(!has_tests(
            "a.rs",
            &format!("{gate}fn hunt() {{}}"),
            &mut problems
        ));
        let text = format!("{gate}mod planted;\n{gate}    #[test]\n    fn finds_it() {{}}");
        assert!(has_tests("a.rs", &text, &mut problems));
        assert_eq!(
            problems,
            ["a.rs: finds_it never runs; put `planted` in its name"]
        );
    }
}
