//! Finds the logs that the arguments of a command stand for.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use admin::exit::{Exit, Failure};
use anyhow::{Context as _, Result};
use env::Env;
use env_tokio::TokioEnv;
use storage::dirs::log_dir::partitions;
use storage::format::names::{self, META_PROPERTIES, parse_dir_name, parse_segment_file};

/// The journal of a log is in its data directory. A link can lead into that directory, or out of it.
fn as_the_node_names_it(dir: &Path) -> io::Result<PathBuf> {
    let given = std::path::absolute(dir)?;
    match given.with_file_name(META_PROPERTIES).exists() {
        true => Ok(given),
        false => given.canonicalize(),
    }
}

/// The directories of logs. A data directory stands for all logs in it.
pub(super) async fn logs(env: &TokioEnv, dirs: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let mut logs = Vec::new();
    for dir in dirs {
        let is_dir = stat(dir)?.is_dir();
        let dir = as_the_node_names_it(dir).with_context(|| dir.display().to_string())?;
        if !is_dir {
            let text = format!("{} is not a directory", dir.display());
            return Err(Failure::usage(text)
                .next("write a data directory or the directory of a log (data/TOPIC-0); `ottla log dump` prints files")
                .into());
        }
        let is_data = dir.join(META_PROPERTIES).exists();
        let is_log = dir
            .file_name()
            .and_then(|name| name.to_str())
            .and_then(parse_dir_name)
            .is_some();
        if is_log && !is_data && holds_log(&dir)? {
            logs.push(dir);
            continue;
        }
        let before = logs.len();
        let found = partitions(env.disk(), &dir)
            .await
            .with_context(|| dir.display().to_string())?;
        for partition in found {
            // In a data directory, a log without files is one that a crash interrupted while it was created.
            if is_data || holds_log(&partition.path)? {
                logs.push(partition.path);
            }
        }
        logs[before..].sort_by_cached_key(|dir| {
            let name = dir.file_name().unwrap_or_default().to_string_lossy();
            let (topic, number) = name.rsplit_once('-').unwrap_or_default();
            (
                topic.starts_with("__"),
                topic.to_owned(),
                number.parse::<u32>().ok(),
            )
        });
        if logs.len() == before {
            let text = format!("there are no logs in {}", dir.display());
            return Err(Failure::new(Exit::NotFound, text)
                .next("write a data directory or the directory of a log (data/TOPIC-0)")
                .into());
        }
    }
    Ok(logs)
}

pub(super) fn data_dirs(logs: &[PathBuf]) -> BTreeSet<&Path> {
    logs.iter().filter_map(|dir| dir.parent()).collect()
}

pub(super) fn stat(path: &Path) -> Result<std::fs::Metadata> {
    std::fs::metadata(path).with_context(|| path.display().to_string())
}

/// Whether a directory contains a log. Its name alone, like `thing-1`, does not prove it.
fn holds_log(dir: &Path) -> Result<bool> {
    let failed = || format!("cannot read the directory {}", dir.display());
    for entry in std::fs::read_dir(dir).with_context(failed)? {
        let name = entry.with_context(failed)?.file_name();
        let name = name.to_str().unwrap_or_default();
        let is_segment = parse_segment_file(name).is_some_and(|(_, suffix)| suffix == names::LOG);
        if is_segment || name == names::STATE {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_does_not_part_a_log_from_its_journal() {
        let temporary = std::env::temp_dir().canonicalize().unwrap();
        let root = temporary.join(format!("ottla-links-{}", std::process::id()));
        let at = |path| root.join(path);
        for dir in ["data/near-0", "other/far-0"] {
            std::fs::create_dir_all(at(dir)).unwrap();
        }
        std::fs::write(at("data").join(META_PROPERTIES), "").unwrap();
        for (real, link, named) in [
            ("data/near-0", "other/near-0", "data/near-0"),
            ("other/far-0", "data/far-0", "data/far-0"),
        ] {
            std::os::unix::fs::symlink(at(real), at(link)).unwrap();
            assert_eq!(as_the_node_names_it(&at(link)).unwrap(), at(named));
        }
        std::fs::remove_dir_all(&root).unwrap();
    }
}
