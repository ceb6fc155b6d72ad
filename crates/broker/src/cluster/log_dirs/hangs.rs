//! Disks that hang without an error (docs/internals/replication.md).
//!
//! The replicas in such a directory leave their ISRs. If it is the first, the node cannot follow the
//! metadata either. So it asks to be fenced, gives up the lead of the quorum, and *withdraws*: it sends
//! its clients to other nodes.
//!
//! A hang shows only while a write waits. So a node also [probes] each directory now and then, and at
//! once when another of its directories stands still. A first directory whose probes fail makes way, too.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::{Env, Mutex};
use flow::stopping::{Stop, Stopping, stop};
use flow::wait::pause;
use futures_util::future::{join, join_all};
use metadata::Image;
use storage::Logs;
use storage::dirs::placement::DataDir;
use storage::write::pulse::Probed;
use tokio::sync::Notify;
use types::sometimes;

use super::{LogDirs, probes};
use crate::cluster::ClusterView;

/// A disk hangs after so many looks without progress, which take `broker.session.timeout.ms`.
/// A pause of the whole process counts as one.
const LOOKS: i64 = 8;
/// After so many of them, the other directories are probed.
const LOOKS_TO_PROBE: i64 = 2;

pub(crate) async fn watch<E: Env>(log_dirs: Arc<LogDirs<E>>) {
    let dirs = log_dirs.shards.logs.placement().dirs();
    let wakeups = Vec::from_iter(dirs.iter().map(|_| Notify::new()));
    let probes = (dirs.iter().zip(&wakeups).enumerate())
        .map(|(index, (dir, wakeup))| probes::run(&log_dirs.cluster, dir, index, wakeup));
    join(look(&log_dirs, &wakeups), join_all(probes)).await;
}

async fn look<E: Env>(log_dirs: &LogDirs<E>, wakeups: &[Notify]) {
    let limit_ms = log_dirs
        .cluster
        .image()
        .broker_config()
        .broker_session_timeout_ms;
    let dirs = log_dirs.shards.logs.placement().dirs();
    let mut still = vec![0; dirs.len()];
    loop {
        pause(&log_dirs.env, (limit_ms / LOOKS).max(1)).await;
        for (dir, looks) in dirs.iter().zip(&mut still) {
            *looks = if dir.pulse.has_stood_still() {
                *looks + 1
            } else {
                0
            };
            mark(dir, *looks >= LOOKS, limit_ms);
        }
        if still.contains(&LOOKS_TO_PROBE) {
            let others = wakeups.iter().zip(&still).filter(|(_, looks)| **looks == 0);
            others.for_each(|(wakeup, _)| wakeup.notify_one());
        }
        match still[0] {
            ..LOOKS => {}
            // An active controller can often still fence itself. That is faster than an election.
            LOOKS => log_dirs.cluster.withdrawal.is_due.notify_one(),
            _ => log_dirs.cluster.controller.quorum.step_down().await,
        }
    }
}

fn mark(watched: &DataDir, hangs: bool, limit_ms: i64) {
    let (dir, hung) = (watched.path.display(), watched.hangs());
    watched.set_hangs(hangs);
    if hangs && !hung {
        tracing::error!(event = "disk_hangs", %dir,
            "a disk has synced no records for {limit_ms} ms, so other replicas take over where they can: check the disk");
    } else if hung && !hangs {
        tracing::info!(event = "disk_responds", %dir, "the disk works again");
    }
}

/// Whether other brokers should take over from this one.
pub(crate) fn must_make_way<E: Env>(cluster: &ClusterView<E>, logs: &Logs<E::Disk>) -> bool {
    let first = &logs.placement().dirs()[0];
    // The next look can be a second away.
    let hangs = first.hangs() && first.pulse.stands_still();
    let fails = matches!(first.pulse.probed(), Probed::Failing | Probed::ReadOnly);
    (hangs || fails) && has_successor(&cluster.image())
}

/// Whether another broker is in sync in any partition of this one.
fn has_successor(image: &Image) -> bool {
    let me = image.node_id();
    let mut partitions = image.topics().flat_map(|it| it.partitions.values());
    partitions.any(|it| it.replicas.contains(&me) && it.isr.iter().any(|id| *id != me))
}

/// Whether the broker refuses clients. It would go on naming itself as their leader.
pub(crate) struct Withdrawal {
    /// Wakes the task of the heartbeats, which begins and ends a withdrawal.
    pub is_due: Notify,
    is_withdrawn: AtomicBool,
    connections: Mutex<(Stop, Stopping)>,
}

impl Withdrawal {
    pub fn new() -> Withdrawal {
        Withdrawal {
            is_due: Notify::new(),
            is_withdrawn: AtomicBool::new(false),
            connections: Mutex::new(stop()),
        }
    }

    pub fn is_withdrawn(&self) -> bool {
        self.is_withdrawn.load(Ordering::Relaxed)
    }

    /// A withdrawal closes all connections, because their requests may wait for the disk. Other nodes connect again.
    pub fn set(&self, is_withdrawn: bool) {
        let was_withdrawn = self.is_withdrawn.swap(is_withdrawn, Ordering::Relaxed);
        if is_withdrawn && !was_withdrawn {
            sometimes!(Uncommon: "a broker withdraws because its disk hangs");
            *self.connections.lock() = stop();
        }
    }

    /// Tells when the next withdrawal begins.
    pub fn next(&self) -> Stopping {
        self.connections.lock().1.clone()
    }
}
