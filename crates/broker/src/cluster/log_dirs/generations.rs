//! Advances the [generations](storage::dirs::generations) of the further log directories.

use std::sync::Arc;

use env::{Disk, Env};
use flow::wait::pause;
use futures_util::future::join_all;
use storage::Logs;
use storage::dirs::generations::ROUNDS;

use super::LogDirs;

const PAUSE_MS: i64 = 1_000;

/// Runs for the directory with this index, until the node stops. Idle disks get no writes.
pub(crate) async fn run<E: Env>(log_dirs: Arc<LogDirs<E>>, index: usize) {
    let logs = &log_dirs.shards.logs;
    let dirs = logs.placement().dirs();
    let (mut seen, mut due) = ([0; 2], 1);
    loop {
        let progress = [0, index].map(|it| dirs[it].pulse.progress());
        if std::mem::replace(&mut seen, progress) != progress {
            due = ROUNDS;
        }
        // The probes report a failing disk.
        if due > 0 && logs.advance_generation(index).await.is_ok() {
            due -= 1;
        }
        pause(&log_dirs.env, PAUSE_MS).await;
    }
}

/// Call this when the logs are closed.
pub(crate) async fn finish<D: Disk>(logs: &Logs<D>) {
    let finishing = (1..logs.placement().dirs().len()).map(|index| async move {
        for _ in 0..ROUNDS {
            let _ = logs.advance_generation(index).await;
        }
    });
    join_all(Vec::from_iter(finishing)).await;
}
