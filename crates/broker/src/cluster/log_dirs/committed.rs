//! Stores how far the replicated logs are committed, and watches the committed records that were kept aside.

use std::sync::Arc;

use env::Env;
use flow::wait::pause;
use futures_util::future::join;
use storage::Logs;

use super::assignments::hosted;
use crate::cluster::ClusterView;

/// The shards note their logs once a second, each at its own time.
const STORE_PAUSE_MS: i64 = 500;
/// The alarm ends so long after the operator has removed the last directory.
const KEPT_PAUSE_MS: i64 = 2_000;

/// Runs until the node stops.
pub(crate) async fn run<E: Env>(cluster: Arc<ClusterView<E>>, logs: Logs<E::Disk>) {
    join(store(&cluster, &logs), watch_kept(&cluster.env, &logs)).await;
}

async fn store<E: Env>(cluster: &ClusterView<E>, logs: &Logs<E::Disk>) {
    let dir = &logs.placement().dirs()[0];
    loop {
        logs.committed.changed().await;
        // The last space of a full disk is for the deletions that free it.
        while dir.is_full() || !dir.is_online() {
            pause(&cluster.env, STORE_PAUSE_MS).await;
        }
        let image = cluster.image();
        // The logs report a failing disk.
        let _ = logs
            .store_committed_ends(|id| hosted(&image, id).is_some())
            .await;
        pause(&cluster.env, STORE_PAUSE_MS).await;
    }
}

async fn watch_kept<E: Env>(env: &E, logs: &Logs<E::Disk>) {
    loop {
        logs.kept.is_not_empty().await;
        pause(env, KEPT_PAUSE_MS).await;
        logs.look_for_kept().await;
    }
}
