//! Opens the disk of the journals, if they have one of their own.

use env::entropy::fresh_id;
use env::{Entropy, Env};
use flow::wait::pause;
use storage::dirs::dir::LogDir;
use storage::write::journal::{OwnDisk, Owner};

use super::DataDir;
use crate::config::BrokerConfig;

/// A start waits so long for a disk that no log needs.
const PATIENCE_MS: i64 = 10_000;

/// If the disk cannot be used, the node runs without journals.
pub(super) async fn attach<E: Env>(
    env: &E,
    config: &BrokerConfig,
    first: &LogDir,
    dirs: &mut [DataDir],
) {
    let Some(path) = config.journal_dir() else {
        return;
    };
    let owner = Owner {
        node_id: config.node_id,
        cluster_id: first.cluster_id(),
        fresh_id: fresh_id(&mut env.entropy().stream("journal-disk", 0)),
    };
    let late = pause(env, PATIENCE_MS);
    if OwnDisk::attach(env.disk(), &path, owner, dirs, late).await && !first.is_new() {
        tracing::info!(event = "journal_dir_formatted", dir = %path.display(),
            "the directory of ottla.disk.journal.dir is new to this node, and is formatted");
    }
}
