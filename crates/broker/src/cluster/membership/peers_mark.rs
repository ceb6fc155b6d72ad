//! A node that has had peers founds no cluster, even if its data directory is empty.
//!
//! The first node of a grown cluster has no setting that names the others, and an emptied disk has lost
//! all that it knew. So the node keeps a small file on another disk while its cluster has other nodes.
//! If that file is gone, too, the others stop the node when they call it (`quorum::missed`).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk, Either, Env, race};
use quorum::{Found, QuorumError, voters};
use storage::format::files;

use crate::cluster::ClusterView;
use crate::config::address;

/// Refuses to found a cluster if the mark exists. It must run before the directory is formatted.
pub(crate) async fn check(
    disk: &impl Disk,
    log_dir: &Path,
    mark: &Path,
) -> Result<(), QuorumError> {
    let Some(voters) = read(disk, mark).await else {
        return Ok(());
    };
    let voters = voters.trim();
    let next = match quorum::has_metadata_log(disk, log_dir).await? {
        false if voters.is_empty() => {
            "recover the quorum from a broker (`ottla cluster quorum recover --help`)".to_owned()
        }
        false => format!("start it with --join {voters}"),
        true => return Ok(()),
    };
    let mark = mark.display().to_string();
    Err(QuorumError::HadPeers { next, mark })
}

/// Refuses a disk that has gone back to a time before other voters joined. It would lead alone.
pub(crate) async fn check_voters<E: Env>(
    env: &E,
    found: &Found<E>,
    mark: &Path,
) -> Result<(), QuorumError> {
    let has_always_been_alone = found.is_only_voter() && !found.identity.is_stored;
    match read(env.disk(), mark).await.as_deref().map(str::trim) {
        Some(voters) if has_always_been_alone && !voters.is_empty() => Err(QuorumError::HadPeers {
            next: format!("move its directory aside, and start it with --join {voters}"),
            mark: mark.display().to_string(),
        }),
        _ => Ok(()),
    }
}

/// Keeps the mark while the cluster has other nodes. It has the addresses of the other voters.
pub(crate) async fn keep<E: Env>(cluster: Arc<ClusterView<E>>, mark: PathBuf) {
    let (disk, me) = (cluster.env.disk(), cluster.config.node_id);
    let mut status = cluster.controller.quorum.status.clone();
    let mut images = cluster.image.clone();
    // Before that, the image can be one from before the others joined.
    let _ = cluster.is_ready.clone().wait_for(|it| *it).await;
    let mut stored = read(disk, &mark).await;
    loop {
        let others = voters::others(&status.borrow_and_update().voters, me);
        let has_brokers = images.borrow_and_update().brokers().any(|it| it.id != me);
        let addresses = Vec::from_iter(others.iter().map(|(host, port)| address(host, *port)));
        let wanted = (has_brokers || !others.is_empty()).then(|| addresses.join(",") + "\n");
        if wanted != stored {
            if let Err(error) = store(disk, &mark, wanted.clone()).await {
                tracing::warn!(event = "metadata_write_failed", %error,
                    "cannot update {}, so this node would found a new cluster on an empty disk: start it with \
                     --join, or set XDG_STATE_HOME to a directory that it may write", mark.display());
            }
            stored = wanted;
        }
        if let Either::First(Err(_)) | Either::Second(Err(_)) =
            race(status.changed(), images.changed()).await
        {
            return;
        }
    }
}

async fn read(disk: &impl Disk, mark: &Path) -> Option<String> {
    let bytes = files::read_whole(disk, mark).await.ok()??;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

async fn store(disk: &impl Disk, mark: &Path, text: Option<String>) -> std::io::Result<()> {
    let Some(text) = text else {
        return disk.remove_file(mark).await;
    };
    if let Some(dir) = mark.parent() {
        disk.create_dir_all(dir).await?;
        for above in dir.ancestors().skip(1) {
            // A directory that this user may not read was not created here.
            let _ = disk.sync_dir(above).await;
        }
    }
    files::replace_durably(disk, mark, text.into()).await
}
