//! The licence files that go with the program.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::Stage;
use crate::workspaces;

pub(super) fn install(stage: &Stage, root: &Path) -> Result<()> {
    stage.copy(&root.join("LICENSE"), "usr/share/doc/ottla/copyright")?;
    stage.copy(&root.join("NOTICE"), "usr/share/doc/ottla/NOTICE")?;
    stage.write("usr/share/doc/ottla/NOTICE.crates", &crates(stage, root)?)?;
    if !stage.is_static()? {
        return Ok(());
    }
    let package = stage.architecture.glibc_package();
    let glibc = stage.run(&format!("dpkg-query --show {package}"))?;
    let notice = fs::read_to_string(stage.dir.join("source/NOTICE.glibc"))?
        .replace("@GLIBC@", &glibc.trim().replace('\t', " "));
    stage.write("usr/share/doc/ottla/NOTICE.glibc", &notice)?;
    let licence = Path::new("/usr/share/common-licenses/LGPL-2.1");
    stage.copy(licence, "usr/share/doc/ottla/LGPL-2.1")
}

/// Each licence text once, below the names of the crates that have it.
fn crates(stage: &Stage, root: &Path) -> Result<String> {
    let target = stage.architecture.target();
    let options = ["--locked", "--filter-platform", &target];
    let metadata = workspaces::metadata(root, "Cargo.toml", &options)?;
    let mut crates_by_text = BTreeMap::<String, String>::new();
    for package in metadata.packages.iter().filter(|it| it.source.is_some()) {
        let folder = package.manifest_path.parent().context("no folder")?;
        let mut texts = licence_texts(folder)?;
        if texts.is_empty() {
            // Only as a last resort: zstd has the GPL in this file, as an alternative that we do not take.
            let copying = fs::read_to_string(folder.join("COPYING"));
            texts.push(copying.unwrap_or("These crates have no licence file.\n".to_owned()));
        }
        texts.sort();
        texts.dedup();
        let licence = package.license.as_deref().unwrap_or_default();
        let line = format!("{} {} ({licence})\n", package.name, package.version);
        for text in texts {
            crates_by_text.entry(text).or_default().push_str(&line);
        }
    }
    let mut notice =
        "The licences of the crates with which Ottla is built and tested.\n".to_owned();
    for (text, crates) in crates_by_text {
        notice += &format!("\n{}\n{crates}\n{text}", "=".repeat(80));
    }
    Ok(notice)
}

/// Searches subfolders, too: crates keep their C libraries there.
fn licence_texts(folder: &Path) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if entry.file_type()?.is_dir() {
            texts.extend(licence_texts(&entry.path())?);
        } else if ["LICEN", "NOTICE", "COPYRIGHT"]
            .iter()
            .any(|it| name.starts_with(it))
        {
            texts.push(String::from_utf8_lossy(&fs::read(entry.path())?).into_owned());
        }
    }
    Ok(texts)
}
