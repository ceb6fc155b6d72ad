//! Keeps a copy of the sources up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

/// In the copy, the names of the files that were written last time.
const WRITTEN: &str = "written.txt";

/// `texts` replace files, or are added. Leaves the files alone that are up to date, so that cargo builds little again.
pub(crate) fn write(
    root: &Path,
    files: &[String],
    texts: &BTreeMap<String, String>,
    copy: &Path,
) -> Result<()> {
    let files = BTreeSet::from_iter(files.iter().chain(texts.keys()).map(String::as_str));
    let before = fs::read_to_string(copy.join(WRITTEN)).unwrap_or_default();
    for file in before.lines().filter(|it| !files.contains(it)) {
        // Somebody may have deleted it already.
        let _ = fs::remove_file(copy.join(file));
    }
    for file in &files {
        let to = copy.join(file);
        write_file(root, file, texts.get(*file), &to).with_context(|| to.display().to_string())?;
    }
    fs::write(copy.join(WRITTEN), Vec::from_iter(files).join("\n")).context(WRITTEN)
}

fn write_file(root: &Path, file: &str, text: Option<&String>, to: &Path) -> Result<()> {
    fs::create_dir_all(to.parent().context("it has no folder")?)?;
    if let Ok(link) = fs::read_link(root.join(file)) {
        if fs::read_link(to).ok().as_ref() != Some(&link) {
            let _ = fs::remove_file(to);
            std::os::unix::fs::symlink(link, to)?;
        }
        return Ok(());
    }
    let bytes = match text {
        Some(text) => text.clone().into_bytes(),
        None => fs::read(root.join(file))?,
    };
    if fs::read(to).ok().as_ref() != Some(&bytes) {
        let _ = fs::remove_file(to);
        fs::write(to, bytes)?;
    }
    Ok(())
}
