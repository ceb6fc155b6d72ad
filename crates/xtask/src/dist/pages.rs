//! The README and the docs. They keep their paths, because the program's hints name them so.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::Stage;
use crate::tidy::resolve;

/// The pages link to these files, such as the Compose files. So they are packed, too.
const EXAMPLES: &str = "crates/server/dist/";

pub(super) fn install(stage: &Stage, root: &Path) -> Result<()> {
    let mut files = vec!["README.md".to_owned(), "docs".to_owned()];
    while let Some(file) = files.pop() {
        let (from, to) = (root.join(&file), format!("usr/share/doc/ottla/{file}"));
        if from.is_dir() {
            for entry in fs::read_dir(from)? {
                files.push(format!("{file}/{}", entry?.file_name().display()));
            }
        } else if file.ends_with(".md") {
            let page = fs::read_to_string(from)?;
            stage.write(&to, &without_source_links(&file, &page, &mut files)?)?;
        } else if is_attachment(&file) || file.starts_with(EXAMPLES) {
            stage.copy(&from, &to)?;
        }
    }
    Ok(())
}

fn is_attachment(file: &str) -> bool {
    let ends = [".png", ".svg", ".properties"];
    ends.iter().any(|end| file.ends_with(end))
}

/// Replaces each link to a file that is not packed with its path. Adds linked examples to `files`.
fn without_source_links(file: &str, page: &str, files: &mut Vec<String>) -> Result<String> {
    let mut parts = page.split("](");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let broken = || format!("{file} has `](` outside a link");
        let (target, rest) = part.split_once(')').with_context(broken)?;
        let path = resolve(file, target.split('#').next().unwrap_or_default());
        let is_local = !target.contains("://") && !target.starts_with('#');
        let is_page = path == "README.md" || path.starts_with("docs/");
        if path.starts_with(EXAMPLES) {
            files.push(path);
        } else if is_local && !is_page {
            text.remove(text.rfind('[').with_context(broken)?);
            text += &format!(" (`{path}` in the sources){rest}");
            continue;
        }
        text += &format!("]({part}");
    }
    Ok(text)
}
