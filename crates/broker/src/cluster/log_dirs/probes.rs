//! Writes and syncs one byte in each log directory now and then, because an idle disk shows no trouble.
//!
//! A probe that does not return lets [`super::hangs`] notice a hang. One that fails or is slow is
//! repeated soon, and only several in a row count.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use env::{Clock, Disk, Env, File, OpenOptions, SyncKind};
use flow::wait::within;
use storage::StorageError;
use storage::dirs::dir::LogDir;
use storage::dirs::placement::DataDir;
use storage::write::pulse::Probed;
use tokio::sync::Notify;

use crate::cluster::ClusterView;

const FILE: &str = "disk-probe";
const INTERVAL_MS: i64 = 10_000;
const REPEAT_MS: i64 = 1_000;
/// So many probes in a row prove a trouble.
const PROOF: u32 = 5;
/// A working disk is much faster, even one that spins.
const SLOW: Duration = Duration::from_millis(200);

/// Probes the log directory with this index while it is online, and at once when `wakeup` is notified.
pub(super) async fn run<E: Env>(
    cluster: &ClusterView<E>,
    dir: &DataDir,
    index: usize,
    wakeup: &Notify,
) {
    let (env, mut last, mut count) = (&cluster.env, Probed::Sound, 0);
    loop {
        let wait_ms = match last {
            Probed::Sound => INTERVAL_MS,
            _ => REPEAT_MS,
        };
        within(env, wait_ms, wakeup.notified()).await;
        if !dir.is_online() {
            return;
        }
        let began = env.clock().mono();
        let result = probe(env.disk(), dir).await;
        let took = env.clock().mono().since(began);
        let found = judge(&result, took);
        count = if found == last { count + 1 } else { 1 };
        last = found;
        let before = dir.pulse.probed();
        if found == before || (found != Probed::Sound && count < PROOF) {
            continue;
        }
        dir.pulse.set_probed(found);
        let path = dir.path.display();
        match result {
            Ok(()) if found == Probed::Slow => tracing::warn!(event = "disk_slow",
                dir = %path, sync_ms = took.as_millis() as u64,
                "the disk is slow, and each write with acks=all waits for it: take load from it, or replace it"),
            Err(error) if found != Probed::Sound && index > 0 => {
                super::report_failure(&error);
                dir.set_offline();
            }
            Err(error) if found != Probed::Sound => {
                tracing::error!(event = "disk_fails", dir = %path, %error,
                    "the disk with the metadata log cannot be written: repair or replace it, then restart the node");
                cluster.withdrawal.is_due.notify_one();
            }
            _ => {
                tracing::info!(event = "disk_responds", dir = %path, "the disk works again")
            }
        }
    }
}

fn judge(result: &Result<(), StorageError>, took: Duration) -> Probed {
    match result {
        Ok(()) if took >= SLOW => Probed::Slow,
        Ok(()) => Probed::Sound,
        // Other checks report these.
        Err(error) if error.is_full() || error.is_starved() => Probed::Sound,
        Err(StorageError::Io { source, .. }) => match source.kind() {
            io::ErrorKind::ReadOnlyFilesystem => Probed::ReadOnly,
            _ => Probed::Failing,
        },
        Err(_) => Probed::Failing,
    }
}

/// A probe is no progress, because it can succeed while the syncs of logs hang.
async fn probe<D: Disk>(disk: &D, dir: &DataDir) -> Result<(), StorageError> {
    let (path, _wait) = (dir.path.join(FILE), dir.pulse.wait());
    let existing = OpenOptions {
        create: false,
        ..OpenOptions::CREATE
    };
    let file = match disk.open(&path, existing).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            // Nothing may be created where a disk was unmounted.
            LogDir::probe(disk, &dir.path).await?;
            disk.open(&path, OpenOptions::CREATE).await
        }
        opened => opened,
    };
    let syncing = async {
        let file = file?;
        file.write_at(0, vec![Bytes::from_static(b"\n")]).await?;
        file.sync(SyncKind::Data).await
    };
    syncing.await.map_err(StorageError::io(&path))
}
