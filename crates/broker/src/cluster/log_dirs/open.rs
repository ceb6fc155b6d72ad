//! Opens the log directories at a start. It formats only those that are new to this node ([`super::roster`]).

use std::path::Path;

use env::entropy::fresh_id;
use env::{Disk, Entropy, Env};
use metadata::names::METADATA_TOPIC;
use storage::StorageError;
use storage::dirs::dir::LogDir;
use types::{ClusterId, Uuid};

use super::roster::{Content, Roster};
use super::{DataDir, format_command, report_absence, report_failure};
use crate::config::BrokerConfig;

/// Call this before the first directory is formatted. The others show whether the node has had one.
///
/// # Errors
/// The first directory is not the one with the metadata log.
pub(crate) async fn check_first(
    disk: &impl Disk,
    config: &BrokerConfig,
) -> Result<(), StorageError> {
    let refuse = |dir: &Path, reason| {
        let dir = dir.to_owned();
        Err(StorageError::ForeignDisk { dir, reason })
    };
    for path in &config.more_log_dirs {
        if has_metadata_log(disk, path).await {
            let reason = "has the metadata log, so it must be the first of log.dirs";
            return refuse(path, reason.to_owned());
        }
    }
    for path in &config.more_log_dirs {
        if let Ok(Some(cluster_id)) = LogDir::cluster_of(disk, path).await
            && let Ok(None) = LogDir::cluster_of(disk, &config.log_dir).await
        {
            let reason = format!(
                "has no meta.properties, although {} shows that this node has run before: mount its disk; if the \
                 disk is lost, accept that with `{}`, and add the --voters of the first start, if it had any",
                path.display(),
                format_command(config, &config.log_dir, cluster_id)
            );
            return refuse(&config.log_dir, reason);
        }
    }
    Ok(())
}

/// Opens the directories after `first`, and returns all. One whose disk fails or is absent is offline.
///
/// # Errors
/// A directory that is new to this node belongs to another, or the first disk fails.
pub(super) async fn all_dirs<E: Env>(
    env: &E,
    config: &BrokerConfig,
    first: &LogDir,
) -> Result<Vec<DataDir>, StorageError> {
    let (disk, cluster_id, paths) = (env.disk(), first.cluster_id(), &config.more_log_dirs);
    let mut random = env.entropy().stream("log-dirs", 0);
    let mut open = |path: &Path| {
        let ids = [fresh_id(&mut random); 2];
        LogDir::open(disk, path.into(), config.node_id, Some(cluster_id), ids)
    };
    let stored = Roster::load(disk, first.path()).await;
    let before = match &stored {
        Some(stored) => stored.clone(),
        None if has_metadata_log(disk, first.path()).await => Roster::assumed(paths),
        None => Roster::default(),
    };
    let mut found = Vec::new();
    for path in paths {
        found.push(match LogDir::cluster_of(disk, path).await {
            Ok(None) => Ok(None),
            Ok(Some(_)) => open(path).await.map(|it| Some(it.directory_id())),
            Err(error) => Err(error),
        });
    }
    let contents = paths.iter().zip(&found).map(|(path, found)| match found {
        Ok(Some(id)) => (&**path, Content::Own(*id)),
        Ok(None) => (&**path, Content::Unformatted),
        Err(_) => (&**path, Content::Unusable),
    });
    let expected = before.expected_at(&Vec::from_iter(contents));

    let mut dirs = vec![DataDir::new(
        first.path().into(),
        Some(first.directory_id()),
    )];
    let mut after = Roster::default();
    for ((path, mut found), expected) in paths.iter().zip(found).zip(expected) {
        if matches!(found, Ok(None)) && expected.is_none() {
            found = open(path).await.map(|it| Some(it.directory_id()));
            if found.is_ok() && !first.is_new() {
                tracing::info!(event = "log_dir_formatted", dir = %path.display(),
                    "a new log directory is formatted");
            }
        }
        let id = found.as_ref().ok().copied().flatten();
        let dir = DataDir::new(path.clone(), id);
        match found {
            Ok(Some(_)) => {}
            Ok(None) => set_absent(
                &dir,
                config,
                cluster_id,
                "is missing, or has no meta.properties",
            ),
            Err(StorageError::ForeignDisk { reason, .. }) if expected.is_some() => {
                set_absent(&dir, config, cluster_id, &reason);
            }
            Err(error @ StorageError::ForeignDisk { .. }) => return Err(error),
            Err(error) => report_failure(&error),
        }
        if let Some(id) = id.or(expected) {
            after.push(id, path);
        }
        dirs.push(dir);
    }
    if stored.as_ref() != Some(&after) {
        match after.store(disk, first.path()).await {
            // A full disk must not block the start. But the next one would not miss a directory that the file lacks.
            Err(error) if error.is_full() => {
                let is_unlisted = |id: Uuid| stored.as_ref().is_some_and(|it| !it.has(id));
                for dir in dirs[1..].iter().filter(|it| it.id.is_some_and(is_unlisted)) {
                    report_failure(&error);
                    dir.set_offline();
                }
            }
            result => result?,
        }
    }
    Ok(dirs)
}

fn set_absent(dir: &DataDir, config: &BrokerConfig, cluster_id: ClusterId, reason: &str) {
    dir.set_absent();
    report_absence(config, cluster_id, &dir.path, reason);
}

pub(super) fn metadata_log_in(dir: &Path) -> std::path::PathBuf {
    dir.join(format!("{METADATA_TOPIC}-0"))
}

async fn has_metadata_log(disk: &impl Disk, dir: &Path) -> bool {
    disk.list(&metadata_log_in(dir)).await.is_ok()
}
