//! Repairs a log without a broker, by opening it once: cuts off torn tails, marks damage, and
//! rebuilds index files. Damaged records cannot be restored.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk, Wall};
use types::NextOffset;

use crate::config::{LogConfig, LogIdentity};
use crate::dirs::dir::LogDir;
use crate::dirs::directory::Directory;
use crate::dirs::log_dir::parse_dir_name;
use crate::error::StorageError;
use crate::format::files;
use crate::format::names;
use crate::format::state::StateFile;
use crate::log::Log;
use crate::recovery::expectation::Trust;
use crate::recovery::open::{Recovered, read_metadata};
use crate::tools::verify::{Severity, Verified, verify};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Deletes a file so that opening the log rebuilds it.
    Rebuild(String),
    /// Opens the log, which recovers it, and closes it.
    Recover,
    /// Forgets all known damage and reads all batches again.
    Reread,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairOptions {
    /// Only report what would be done.
    pub dry_run: bool,
    /// Forget all known damage and read everything again, because files were replaced by good
    /// copies. This accepts all batches with a correct checksum and fitting offsets, without a
    /// proof that they belong to this log.
    pub reread: bool,
}

/// The result of a repair or a dry run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repaired {
    /// The findings before the repair.
    pub before: Verified,
    pub actions: Vec<Action>,
    /// The result of the recovery. `None` for a dry run.
    pub recovered: Option<Recovered>,
}

/// Repairs the log in `dir`, which is named `topic-partition`.
///
/// # Errors
/// The disk fails, or [`StorageError::Damaged`] if the directory does not contain the id of the
/// topic.
pub async fn repair<D: Disk>(
    disk: &D,
    dir: &Path,
    config: LogConfig,
    now: Wall,
    options: RepairOptions,
) -> Result<Repaired, StorageError> {
    let before = verify(disk, dir).await?;
    let mut actions = Vec::new();
    let segment = |file: &str| names::parse_segment_file(file).map(|(base, _)| base);
    let damage = (before.findings.iter()).filter(|it| it.severity == Severity::Damage);
    let damaged: Vec<i64> = damage.filter_map(|it| segment(&it.file)).collect();
    for finding in &before.findings {
        // Only the index of a damaged segment proves its other batches.
        if finding.file.ends_with("index")
            && segment(&finding.file).is_some_and(|base| damaged.contains(&base))
        {
            continue;
        }
        let rebuilt = finding.severity == Severity::Rebuildable
            && finding.file != names::STATE
            && finding.file != names::PARTITION_METADATA;
        let action = Action::Rebuild(finding.file.clone());
        if rebuilt && !actions.contains(&action) {
            actions.push(action);
        }
    }
    actions.push(Action::Recover);
    if options.reread {
        actions.push(Action::Reread);
    }
    if options.dry_run {
        return Ok(Repaired {
            before,
            actions,
            recovered: None,
        });
    }
    let identity = identity_of(disk, dir).await?;
    let remove = async |path: PathBuf| {
        files::remove(disk, &path)
            .await
            .map_err(StorageError::io(&path))
    };
    for action in &actions {
        // The tags of its segment stay: they prove the batches and the aborted transactions.
        if let Action::Rebuild(name) = action {
            remove(dir.join(name)).await?;
        }
    }
    // Without these files, recovery checks everything.
    remove(dir.join(names::CLEAN)).await?;
    remove(dir.join(names::CHECKPOINT)).await?;
    let open = async |trust| {
        let dir = Arc::new(Directory::new(
            disk.clone(),
            dir.to_path_buf(),
            identity.clone(),
        ));
        let (mut log, mut recovered) = Log::open_with(dir, config.clone(), trust, now).await?;
        log.check_indexes(&mut recovered.alarms).await?;
        if options.reread && trust == Trust::Proof {
            // The second open replays the log from its first segment.
            log.flush().await?;
            let first = log.segments.rows().next().map(|row| row.base);
            let first = NextOffset(first.unwrap_or(log.segments.active().base()));
            log.save_deleted_producers(first, first).await?;
        }
        log.close(&recovered.state).await?;
        Ok(recovered)
    };
    let mut recovered = open(Trust::Proof).await?;
    if options.reread {
        // The first open needs this file to tell a torn tail from damage.
        remove(dir.join(names::STATE)).await?;
        recovered = open(Trust::Checksums).await?;
    }
    Ok(Repaired {
        before,
        actions,
        recovered: Some(recovered),
    })
}

async fn identity_of<D: Disk>(disk: &D, dir: &Path) -> Result<LogIdentity, StorageError> {
    let path = dir.join(names::STATE);
    let bytes = files::read_whole(disk, &path)
        .await
        .map_err(StorageError::io(&path))?;
    if let Some(state) = bytes.and_then(|bytes| StateFile::decode(&bytes).ok()) {
        return Ok(state.identity);
    }
    let name = dir
        .file_name()
        .and_then(|name| name.to_str())
        .and_then(parse_dir_name);
    let (Some((topic, partition)), Some(topic_id)) = (name, read_metadata(disk, dir).await?) else {
        return Err(StorageError::damaged(dir, "does not say whose log it is"));
    };
    // The cluster id is part of all checksums. With a wrong one, the broker would not accept the
    // log.
    let cluster = match dir.parent() {
        Some(parent) => LogDir::cluster_of(disk, parent).await?,
        None => None,
    };
    Ok(LogIdentity {
        cluster_id: cluster.map(|cluster| cluster.digest()),
        topic_id,
        topic,
        partition,
    })
}
