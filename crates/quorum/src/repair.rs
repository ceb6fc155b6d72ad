//! Checks and repairs the files of the quorum on a stopped node, for `ottla log verify` and `repair`.
//!
//! A node with other voters repairs itself when it starts. It needs an operator only to give up
//! committed metadata (see `ahead`). The only voter needs one when its metadata cannot be read.

use std::path::{Path, PathBuf};

use env::{Disk, Env};
use metadata::Image;
use storage::Logs;
use storage::error::StorageError;
use storage::tools::Finding;
use storage::tools::verify::{Severity, Verified};
use types::{Offset, Uuid};

use super::open::{Found, directory, is_missing};
use super::owner::{self, Owner};
use super::recover::{OPEN_FILES_MAX, fresh_id};
use super::state_file::{self, StateFile};
use super::{Identity, QuorumError, ahead, checkpoint, committed, identity, marks};
use super::{salvage, voters};

/// What is wrong with the files that storage does not know. `log` is storage's view of the metadata
/// log in `log_dir`. The names of the files are relative to that log.
///
/// # Errors
/// The directory cannot be listed.
pub async fn verify_metadata(
    disk: &impl Disk,
    log_dir: &Path,
    log: &Verified,
) -> Result<Vec<Finding>, StorageError> {
    let (dir, mut findings) = (directory(log_dir), Vec::new());
    let mut add = |severity, file: &str, what: String| {
        let file = file.to_owned();
        findings.push(Finding {
            severity,
            file,
            what,
        });
    };
    if let Some(damage) = owner::examine(disk, log_dir).await? {
        // A log that was copied for a look has no owner, and never had one.
        if damage.copy.is_some() || marks::exists(disk, &log_dir.join(owner::NAME)).await {
            add(Severity::Damage, "../meta.properties", damage.what);
        }
    }
    if let Err(error) = identity::read(disk, log_dir).await {
        add(Severity::Damage, "../quorum-replica", reason(error));
    }
    match StateFile::new(disk.clone(), log_dir).read().await {
        Ok(None) if log.log_end > 0 => add(Severity::Damage, state_file::NAME, "is missing".into()),
        Ok(_) => {}
        Err(error) => add(Severity::Damage, state_file::NAME, reason(error)),
    }
    if let Err(error) = committed::load(disk, log_dir).await {
        add(Severity::Rebuildable, committed::NAME, reason(error));
    }
    if marks::exists(disk, &ahead::mark_path(log_dir)).await {
        let what =
            "this node has committed metadata that its cluster has lost; a repair sets them aside";
        add(Severity::Damage, ahead::MARK, what.into());
    }
    let mut covered = Offset(0);
    for id in checkpoint::list(disk, &dir).await? {
        let name = checkpoint::name(id);
        match checkpoint::load(disk, &dir, id, Image::new(Uuid::ZERO)).await {
            Ok(_) => covered = id.end.position(),
            // A running node deletes old snapshots.
            Err(_) if !checkpoint::list(disk, &dir).await?.contains(&id) => {}
            Err(error) => add(Severity::Damage, &name, reason(error)),
        }
    }
    if covered.0 < log.log_start {
        let what = format!(
            "no snapshot has the metadata before offset {}",
            log.log_start
        );
        add(Severity::Damage, "*.checkpoint", what);
    }
    Ok(findings)
}

/// What a repair can cost, for the question that comes before it.
pub const METADATA_REPAIR: &str = "if this node is alone and cannot read its metadata, rebuild them from \
    the intact records and the directories of the topics; changes in damaged records are lost, so deleted \
    users and ACLs can be back";

/// Makes a stopped node with its metadata in `log_dir` able to start. `data_dirs` are all its log
/// directories. Returns what was done. The caller has locked the directory.
///
/// # Errors
/// The disk fails, or another node has a better copy.
pub async fn repair_metadata<E: Env>(
    env: &E,
    log_dir: &Path,
    data_dirs: &[PathBuf],
) -> Result<Vec<String>, QuorumError> {
    let (disk, dir, fresh) = (env.disk(), directory(log_dir), fresh_id(env));
    owner::restore(disk, log_dir).await?;
    let Some(owner) = Owner::read(disk, log_dir).await? else {
        return Ok(Vec::new());
    };
    if marks::exists(disk, &ahead::mark_path(log_dir)).await {
        let to = storage::dirs::log_dir::set_aside(disk, &dir, Some(fresh)).await?;
        return Ok(vec![format!(
            "the metadata of this node are now in {}; it copies those of its cluster when it starts",
            to.display()
        )]);
    }
    let key = voters::key(owner.node_id.0, owner.directory_id);
    let identity = Identity::load(disk, log_dir, key, fresh).await?;
    if !identity.voters.is_empty() {
        return Ok(Vec::new());
    }
    let logs = Logs::new(disk.clone(), log_dir.into(), OPEN_FILES_MAX);
    let empty = Image::new(owner.cluster_id);
    if !is_missing(disk, &dir).await? {
        match Found::read(env, &logs, &empty, identity.clone()).await {
            Ok(mut found) if found.is_only_voter() || found.is_indispensable() => {
                found.mend(env, log_dir).await?;
                return Ok(Vec::new());
            }
            Ok(_) => return Ok(Vec::new()),
            Err(StorageError::Damaged { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    salvage::rebuild(env, &logs, data_dirs, identity, empty).await
}

fn reason(error: StorageError) -> String {
    match error {
        StorageError::Damaged { reason, .. } => reason,
        error => error.to_string(),
    }
}
