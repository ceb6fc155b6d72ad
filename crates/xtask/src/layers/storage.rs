//! Checks the seams inside `storage`: the order of its top modules, and the size of its types.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;

use super::leaks::{files, leaks};

const STORAGE: &str = "crates/storage/src";

/// None may import a later one.
const ORDER: &[&str] = &[
    "error", "format", "config", "write", "segment", "contents", "read", "upkeep", "recovery",
    "jobs", "log", "dirs", "tools",
];
/// The root exports these, so a file could get them without the name of their module.
const JOINERS: &[(&str, &str)] = &[("Log", "log"), ("Logs", "dirs")];

/// For all `impl` blocks of a type together.
const METHODS_MAX: usize = 60;

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let (folder, mut problems, mut methods) = (root.join(STORAGE), Vec::new(), BTreeMap::new());
    files(&folder, &mut |path| {
        let (name, text) = (path.strip_prefix(&folder)?, std::fs::read_to_string(path)?);
        let found = upward_uses(name, &text).into_iter();
        problems.extend(found.map(|it| format!("{STORAGE}/{}:{it}", name.display())));
        count_methods(&text, &mut methods);
        Ok(())
    })?;
    let large = methods.iter().filter(|(_, count)| **count > METHODS_MAX);
    problems.extend(large.map(|(name, count)| {
        format!("{STORAGE}: `{name}` has {count} methods, and may have {METHODS_MAX}: split it")
    }));
    Ok(problems)
}

/// The lines in which a file names what is above its top module.
fn upward_uses(path: &Path, text: &str) -> Vec<String> {
    let path = path.with_extension("");
    let Some(place) = ORDER.iter().position(|it| path.starts_with(it)) else {
        let unknown = (path != Path::new("lib")).then(|| "1: add this module to the order".into());
        return Vec::from_iter(unknown);
    };
    let later = &ORDER[place + 1..];
    let modules = Vec::from_iter(later.iter().map(|it| format!("crate::{it}")));
    let joiners = JOINERS.iter().filter(|(_, module)| later.contains(module));
    let banned = (modules.iter().map(String::as_str)).chain(joiners.map(|it| it.0));
    let found = leaks(text, &Vec::from_iter(banned)).into_iter();
    found
        .map(|(line, word)| format!("{line}: `{word}` is above `{}`", ORDER[place]))
        .collect()
}

/// Adds the methods in formatted `text` to the counts of their types. Types with one name count as one.
fn count_methods(text: &str, counts: &mut BTreeMap<String, usize>) {
    let mut owner: Option<String> = None;
    let functions = leaks(text, &["fn"]);
    for (number, line) in (1..).zip(text.lines()) {
        if line.starts_with("impl") {
            owner = without_generics(line)
                .split_whitespace()
                .rfind(|it| !it.starts_with('{'))
                .map(str::to_owned);
        } else if line.starts_with('}') {
            owner = None;
        } else if let Some(owner) = &owner
            && functions.contains(&(number, "fn"))
            && !line.starts_with("     ")
        {
            *counts.entry(owner.clone()).or_default() += 1;
        }
    }
}

fn without_generics(line: &str) -> String {
    let mut depth = 0;
    let is_outside = |c: &char| {
        depth += i32::from(*c == '<') - i32::from(*c == '>');
        depth == 0 && *c != '>'
    };
    line.chars().filter(is_outside).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_imports_only_earlier_ones() {
        let text = "use crate::format::names;\nuse crate::upkeep::Upkeep;\nuse crate::Log;\n";
        let check = |path| upward_uses(Path::new(path), text);
        assert_eq!(
            check("contents.rs"),
            [
                "2: `crate::upkeep` is above `contents`",
                "3: `Log` is above `contents`"
            ]
        );
        assert_eq!(check("jobs/sync.rs"), ["3: `Log` is above `jobs`"]);
        assert!(check("log/mod.rs").is_empty());
        assert!(check("lib.rs").is_empty());
        assert_eq!(check("other.rs"), ["1: add this module to the order"]);
    }

    #[test]
    fn all_blocks_of_a_type_count() {
        let text = "impl<D: Disk> Jobs<'_, D> {\n    /// No fn.\n    pub async fn a() {\n        fn inner() {}\n    }\n}\n\
            fn free() {}\nimpl<D: Disk> Drop for Jobs<'_, D> {\n    fn drop() {}\n}\n";
        let mut counts = BTreeMap::new();
        count_methods(text, &mut counts);
        assert_eq!(counts, BTreeMap::from([("Jobs".to_owned(), 2)]));
    }
}
