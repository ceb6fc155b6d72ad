//! Follows docs/internals/changing-replication.md in a copy of the sources, as a reader would.
//!
//! | A block of | Means |
//! |---|---|
//! | `sh` | Each line must succeed, or fail if it ends with `# fails`. |
//! | `sh simulator` | The same, but it builds the simulator. |
//! | `diff` | an edit |
//! | `text` | The last command must have printed this. |

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};

use crate::{as_from_a_shell, command, mirror, simulator, tidy};

const PAGE: &str = "docs/internals/changing-replication.md";

pub(crate) fn run(root: &Path, with_simulator: bool) -> Result<()> {
    let files = tidy::sources(root)?.context("this needs git, and a git repository")?;
    let copy = simulator::target(root).join("walkthrough");
    fs::create_dir_all(&copy)?;
    // The page uses git, which must not find the repository around the copy.
    command(&copy, "git", &["init", "--quiet"])?;
    command(&copy, "git", &["clean", "-dfxq", "-e", "/target"])?;
    mirror::write(root, &files, &BTreeMap::new(), &copy)?;
    command(&copy, "git", &["add", "--all"])?;

    let (page, mut printed) = (fs::read_to_string(root.join(PAGE))?, String::new());
    for (kind, body) in blocks(&page) {
        match kind {
            "sh simulator" if !with_simulator => {}
            "sh" | "sh simulator" => {
                for line in body.lines() {
                    printed = shell(&copy, line)?;
                }
            }
            "diff" => {
                fs::write(copy.join("edit.diff"), body)?;
                command(&copy, "git", &["apply", "--recount", "edit.diff"])
                    .with_context(|| format!("the edit in {PAGE} does not fit the sources"))?;
            }
            "text" => ensure!(
                printed.contains(body),
                "{PAGE} shows what was not printed:\n{body}"
            ),
            _ => {}
        }
    }
    Ok(())
}

/// The fenced blocks of a page, each with the words after its first fence.
fn blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let inside = page.split("```").skip(1).step_by(2);
    inside.filter_map(|it| it.split_once('\n'))
}

/// Returns the standard output of the line, and prints its CPU time.
fn shell(copy: &Path, line: &str) -> Result<String> {
    eprintln!("$ {line}");
    let mut bash = as_from_a_shell("bash");
    bash.args(["-c", &format!("time {line}")]).current_dir(copy);
    bash.env(
        "TIMEFORMAT",
        "   CPU: %0U s in user mode, %0S s in the kernel",
    );
    let output = (bash.env_remove("CARGO_TARGET_DIR"))
        .stderr(std::process::Stdio::inherit())
        .output()?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    print!("{printed}");
    ensure!(
        output.status.success() != line.ends_with("# fails"),
        "`{line}` ends otherwise than {PAGE} says ({})",
        output.status
    );
    Ok(printed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The whole walk builds a copy, so `cargo test` checks only this.
    #[test]
    fn the_edit_of_the_page_fits_the_sources() {
        let root = crate::root().unwrap();
        let page = fs::read_to_string(root.join(PAGE)).unwrap();
        let (_, diff) = blocks(&page).find(|(kind, _)| *kind == "diff").unwrap();
        let file = diff.lines().find_map(|it| it.strip_prefix("--- a/"));
        let old = diff
            .lines()
            .skip(3)
            .filter_map(|it| it.strip_prefix([' ', '-']));
        let source = fs::read_to_string(root.join(file.unwrap())).unwrap();
        assert!(source.contains(&Vec::from_iter(old).join("\n")));
    }
}
