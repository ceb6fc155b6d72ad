//! Repairs a log without a broker, by opening it once: cuts off torn tails, marks damage, and
//! rebuilds index files. Damaged records cannot be restored, but they can be [given up](super::salvage).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk, Wall};

use crate::config::LogConfig;
use crate::dirs::dir::LogDir;
use crate::dirs::log_dir::read_state;
use crate::error::StorageError;
use crate::format::files;
use crate::format::identity::LogIdentity;
use crate::format::listing::read_metadata;
use crate::format::names::{self, parse_dir_name};
use crate::log::Log;
use crate::recovery::expectation::Trust;
use crate::recovery::open::Recovered;
use crate::tools::salvage::{GivenUp, salvage};
use crate::tools::verify::{Severity, Verified, verify};
use crate::write::directory::Directory;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Deletes a file so that opening the log rebuilds it.
    Rebuild(String),
    /// Opens the log, which recovers it, and closes it.
    Recover,
    /// Forgets all known damage and reads all batches again.
    Reread,
    /// Removes the damaged records, and keeps the intact ones before and after them.
    GiveUp,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairOptions {
    /// Only report what would be done.
    pub dry_run: bool,
    /// Forget all known damage and read everything again, because files were replaced by good
    /// copies. This accepts all batches with a correct checksum and fitting offsets, without a
    /// proof that they belong to this log.
    pub reread: bool,
    /// Give up what stays damaged. The metadata log is left as it is, because each of its records needs all
    /// earlier ones.
    pub give_up: bool,
}

/// The result of a repair or a dry run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repaired {
    /// The findings before the repair.
    pub before: Verified,
    pub actions: Vec<Action>,
    /// The result of the recovery. `None` for a dry run.
    pub recovered: Option<Recovered>,
    pub given_up: GivenUp,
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
    let identity = identity_of(disk, dir).await;
    let is_metadata = identity.as_ref().is_ok_and(LogIdentity::is_metadata);
    let gives_up = options.give_up && !is_metadata;
    if gives_up && !before.is_sound() {
        actions.push(Action::GiveUp);
    }
    if options.dry_run {
        return Ok(Repaired {
            before,
            actions,
            recovered: None,
            given_up: GivenUp::default(),
        });
    }
    let identity = identity?;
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
    let config = LogConfig {
        accepts_unreadable_end: gives_up,
        ..config
    };
    let open = async |trust| {
        let dir = Directory::new(disk.clone(), dir.to_path_buf(), identity.clone());
        let opened = Log::open_with(Arc::new(dir), config.clone(), trust, now).await;
        let (mut log, mut recovered) = opened?;
        log.recovery().check_indexes(&mut recovered.alarms).await?;
        Ok::<_, StorageError>((log, recovered))
    };
    let (mut log, mut recovered) = open(Trust::Proof).await?;
    if options.reread {
        let losses = log.contents().damage.losses;
        log.close(&recovered.state).await?;
        // The first open needs this file to tell a torn tail from damage.
        remove(dir.join(names::STATE)).await?;
        (log, recovered) = open(Trust::Checksums).await?;
        *log.losses_mut() = losses;
    }
    let mut given_up = GivenUp::default();
    let is_damaged =
        !before.is_sound() || !log.faulty().is_empty() || log.lost_producers().is_some();
    if gives_up && is_damaged {
        given_up = salvage(&mut log, &mut recovered.state, now).await?;
        given_up.producers = log.losses_mut().producers.take().is_some();
        recovered.faulty = log.faulty().to_vec();
    }
    log.close(&recovered.state).await?;
    Ok(Repaired {
        before,
        actions,
        recovered: Some(recovered),
        given_up,
    })
}

async fn identity_of<D: Disk>(disk: &D, dir: &Path) -> Result<LogIdentity, StorageError> {
    if let Some(state) = read_state(disk, dir).await? {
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
