//! Checks the seams inside the node: the direction of its crates, and what each folder may name.

use std::path::Path;

use anyhow::Result;

use super::Package;
use super::leaks::{files, leaks};

/// No crate may depend on a later one.
const ORDER: &[&str] = &["flow", "storage", "shard", "broker"];

/// Crates that only some others may depend on.
const USERS: &[(&str, &[&str])] = &[
    ("shard", &["broker"]),
    ("quorum", &["broker"]),
    (
        "broker",
        &[
            // These run a node.
            "broker-sim",
            "broker-tokio",
            "connect-kit",
            "guest",
            "loopback",
            "node",
            "sim",
            "links-sim",
            // It plugs into one.
            "link",
            // These use its settings, findings and samples.
            "cli",
            "console",
            "kafka-scripts",
        ],
    ),
];

const TAKE_A_PART: &str = "take only the part of the node that the function needs";

/// A folder, a word that its code may not contain, and what to do instead.
const WORDS: &[(&str, &str, &str)] = &[
    (
        "crates/broker/src/api",
        "storage",
        "read through shard::Reader",
    ),
    ("crates/broker/src/admission", "Context", TAKE_A_PART),
    ("crates/broker/src/cluster", "Context", TAKE_A_PART),
    ("crates/broker/src/coordinators", "Context", TAKE_A_PART),
    ("crates/broker/src/guard", "Context", TAKE_A_PART),
    ("crates/broker/src/links", "Context", TAKE_A_PART),
    ("crates/broker/src/share", "Context", TAKE_A_PART),
];

const SHARD: &str = "crates/shard/src";

/// The concerns of a partition. None may import a later one, or the code that joins them.
const ROOMS: &[&str] = &[
    "state",
    "write",
    "maintain",
    "diskless",
    "tiers",
    "read",
    "replicate",
];
const JOINERS: &[&str] = &[
    "crate::partition",
    "crate::coordinator",
    "crate::task",
    "Shard",
];

pub(super) fn check_dependencies(package: &Package) -> Vec<String> {
    let used = package.dependencies.iter().filter(|it| it.kind.is_none());
    used.filter_map(|it| {
        judge(
            package.name.strip_prefix("ottla-")?,
            it.name.strip_prefix("ottla-")?,
        )
    })
    .collect()
}

fn judge(from: &str, to: &str) -> Option<String> {
    let place = |name| ORDER.iter().position(|it| *it == name);
    if place(from).is_some() && place(from) < place(to) {
        let order = ORDER.join(" < ");
        return Some(format!("{from} depends on {to}, against the order {order}"));
    }
    let (_, users) = USERS.iter().find(|(name, _)| *name == to)?;
    (!users.contains(&from)).then(|| {
        format!(
            "{from} depends on {to}, which is only for {}",
            users.join(", ")
        )
    })
}

pub(super) fn check_sources(root: &Path) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    let folders = WORDS.iter().map(|(folder, ..)| folder);
    for folder in folders.chain(&[SHARD]) {
        files(&root.join(folder), &mut |path| {
            let name = path.strip_prefix(root).unwrap_or(path);
            problems.extend(check_file(name, &std::fs::read_to_string(path)?));
            Ok(())
        })?;
    }
    Ok(problems)
}

fn check_file(path: &Path, text: &str) -> Vec<String> {
    let (name, mut problems) = (path.display(), Vec::new());
    for (_, word, advice) in WORDS.iter().filter(|(it, ..)| path.starts_with(it)) {
        for (line, _) in leaks(text, &[word]) {
            problems.push(format!("{name}:{line}: `{word}`: {advice}"));
        }
    }
    if let Ok(inside) = path.strip_prefix(SHARD) {
        for (line, word) in upward_uses(inside, text) {
            let advice = "take the PartitionState, and return what should happen";
            problems.push(format!("{name}:{line}: `{word}`: {advice}"));
        }
    }
    problems
}

/// The lines in which a file of the shard names what is above its room.
fn upward_uses(path: &Path, text: &str) -> Vec<(usize, String)> {
    let Some(room) = ROOMS.iter().position(|it| path.starts_with(it)) else {
        return Vec::new();
    };
    let later = ROOMS[room + 1..].iter().map(|it| format!("crate::{it}"));
    let banned = Vec::from_iter(later.chain(JOINERS.iter().map(ToString::to_string)));
    let found = leaks(text, &Vec::from_iter(banned.iter().map(String::as_str)));
    found
        .into_iter()
        .map(|(line, word)| (line, word.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crates_depend_in_one_direction() {
        for (from, to) in [
            ("shard", "storage"),
            ("quorum", "flow"),
            ("broker", "quorum"),
            ("node", "broker"),
            ("cli", "storage"),
        ] {
            assert_eq!(judge(from, to), None, "{from} -> {to}");
        }
        for (from, to) in [
            ("storage", "shard"),
            ("shard", "quorum"),
            ("quorum", "broker"),
            ("streams", "broker"),
        ] {
            assert!(judge(from, to).is_some(), "{from} -> {to}");
        }
        assert_eq!(
            judge("flow", "storage").unwrap(),
            "flow depends on storage, against the order flow < storage < shard < broker"
        );
        assert_eq!(
            judge("quorum", "shard").unwrap(),
            "quorum depends on shard, which is only for broker"
        );
    }

    #[test]
    fn a_folder_names_only_what_it_may_use() {
        let text = "// storage\nuse storage::read::ReadPlan;\nuse crate::context::Context;\n";
        let check = |path| check_file(Path::new(path), text);
        assert_eq!(
            check("crates/broker/src/api/fetch.rs"),
            ["crates/broker/src/api/fetch.rs:2: `storage`: read through shard::Reader"]
        );
        assert_eq!(
            check("crates/broker/src/share/log.rs"),
            [format!(
                "crates/broker/src/share/log.rs:3: `Context`: {TAKE_A_PART}"
            )]
        );
        assert!(check("crates/broker/src/node/start.rs").is_empty());
    }

    #[test]
    fn a_room_of_the_shard_imports_only_earlier_ones() {
        let text = "use crate::state::Node;\nuse crate::diskless::replica::Pointed;\n\
            use crate::read::plan::Planner;\nuse crate::task::work::Work;\nuse crate::{Shard, Shards};\n";
        let lines = |path| {
            Vec::from_iter(
                upward_uses(Path::new(path), text)
                    .into_iter()
                    .map(|it| it.0),
            )
        };
        assert_eq!(lines("replicate/leading.rs"), [4, 5]);
        assert_eq!(lines("tiers/replica.rs"), [3, 4, 5]);
        assert_eq!(lines("task/mod.rs"), [0; 0]);
    }
}
