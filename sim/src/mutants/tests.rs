//! Compares the list with the sources.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::*;

/// The crates that name each bug.
type Places = BTreeMap<String, BTreeSet<String>>;

/// A test or a model names the bugs that it must find. So the sources prove `at` and `tests`.
#[test]
fn the_list_is_true() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let (mut planted, mut tested) = (Places::new(), Places::new());
    read(&root.join("specs"), "specs", &mut planted, &mut tested);
    for entry in std::fs::read_dir(root.join("crates")).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        // CI names bugs for the simulator, not for tests of its own.
        if name != "xtask" {
            read(&entry.path(), &name, &mut planted, &mut tested);
        }
    }
    let set = |crates: &str| BTreeSet::from_iter(crates.split_terminator(", ").map(str::to_owned));
    let take = |places: &mut Places, name| places.remove(name).unwrap_or_default();
    for bug in MUTANTS.iter() {
        assert_eq!(take(&mut planted, bug.name), set(bug.at), "{}", bug.name);
        assert_eq!(take(&mut tested, bug.name), set(bug.tests), "{}", bug.name);
        for id in bug.expected {
            assert_ne!(crate::oracles::name_of(id), "unknown", "{}", bug.name);
        }
    }
    // No scenario runs these parts. Tests of their own name their bugs, and find them.
    for kit in ["sim/connect", "sim/links", "sim/streams"] {
        read(&root.join(kit), kit, &mut planted, &mut tested);
    }
    let parts = [
        "connect-",
        "link-",
        "registry-",
        "streams-",
        "table-",
        "validation-",
    ];
    planted.retain(|name, _| {
        !(parts.iter().any(|part| name.starts_with(part)) && tested.contains_key(name))
    });
    assert_eq!(planted, Places::new(), "these are not in the list");
}

fn read(path: &Path, name: &str, planted: &mut Places, tested: &mut Places) {
    if path.is_dir() {
        for entry in std::fs::read_dir(path).unwrap() {
            read(&entry.unwrap().path(), name, planted, tested);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let text = std::fs::read_to_string(path).unwrap();
        let code = (text.lines()).filter(|line| !line.trim_start().starts_with("//"));
        for line in code {
            let parts: Vec<_> = line.split('"').collect();
            for pair in parts.windows(2) {
                let places = match pair[0].ends_with("mutant!(") {
                    true => &mut *planted,
                    false => &mut *tested,
                };
                (places.entry(pair[1].to_owned()).or_default()).insert(name.to_owned());
            }
        }
    }
}
