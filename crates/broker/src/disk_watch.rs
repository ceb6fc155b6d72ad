//! Watches the free space of the disk, keeps a reserve, and refuses produce requests before the
//! disk is full.
//!
//! The reserve ([`storage::reserve`]) is for work that must continue when the disk is full:
//! offsets, metadata and checkpoints, and also retention and DeleteRecords, which free space but
//! must write something first.

use std::sync::Arc;

use env::{Clock, Disk, Env, Spawner, race3, watch};
use storage::placement::DataDir;
use storage::{Logs, Reserve};
use tokio::sync::Notify;

/// How often to check the free space.
const INTERVAL_MS: i64 = 2_000;

pub(crate) struct DiskWatch<E: Env> {
    pub task: <E::Spawner as Spawner>::Task,
    /// Notify this when a write fails because the disk is full.
    pub ran_out: Arc<Notify>,
    /// Whether to refuse produce requests, because a log directory is full.
    pub is_low: watch::Receiver<bool>,
}

impl<E: Env> DiskWatch<E> {
    /// Starts to watch, and keeps a reserve of `reserve_bytes` in each log directory.
    pub async fn start(env: &E, logs: &Logs<E::Disk>, reserve_bytes: u64) -> DiskWatch<E> {
        let mut watched = Vec::new();
        for (index, dir) in logs.placement().dirs().iter().enumerate() {
            if dir.is_online() {
                let reserve = Reserve::open(env.disk().clone(), &dir.path, reserve_bytes).await;
                watched.push(Watched {
                    index,
                    reserve,
                    is_low: false,
                });
            }
        }
        let ran_out = Arc::new(Notify::new());
        let (low, is_low) = watch::channel(false);
        let watch = run(env.clone(), logs.clone(), watched, ran_out.clone(), low);
        DiskWatch {
            task: env.spawner().spawn("disk-watch", watch),
            ran_out,
            is_low,
        }
    }
}

struct Watched<D> {
    /// The place of the directory in `log.dirs`.
    index: usize,
    reserve: Reserve<D>,
    is_low: bool,
}

/// Checks the free space every 2 seconds, and at once after `ran_out`. Sends the result to `low`.
/// Ends when `low` has no receivers.
async fn run<E: Env>(
    env: E,
    logs: Logs<E::Disk>,
    mut watched: Vec<Watched<E::Disk>>,
    ran_out: Arc<Notify>,
    low: watch::Sender<bool>,
) {
    let clock = env.clock().clone();
    let mut told_full = false;
    loop {
        let dirs = logs.placement().dirs();
        watched.retain(|it| dirs[it.index].is_online());
        for it in &mut watched {
            check(&dirs[it.index], it, told_full).await;
        }
        let is_low = watched.iter().any(|it| it.is_low);
        if is_low != *low.borrow() {
            low.send_replace(is_low);
        }
        let sleep = clock.sleep_until(clock.mono().after_ms(INTERVAL_MS));
        told_full = match race3(ran_out.notified(), sleep, low.closed()).await {
            env::Either3::First(()) => true,
            env::Either3::Second(()) => false,
            env::Either3::Third(()) => return,
        };
    }
}

async fn check<D: Disk>(dir: &DataDir, watched: &mut Watched<D>, told_full: bool) {
    let (dir, reserve) = (dir.path.display(), &mut watched.reserve);
    let room = match reserve.look(told_full).await {
        Ok(room) => room,
        Err(error) => {
            tracing::warn!(%dir, %error, "the disk does not say how much room it has, or the reserve \
                could not be changed");
            return;
        }
    };
    if room.is_low == watched.is_low {
        return;
    }
    if room.is_low {
        tracing::error!(
            %dir, free = room.free,
            reserve_given_back = !reserve.is_held(),
            "the disk is full: produce is refused, everything else goes on; make room, lower \
             retention.bytes, or delete records"
        );
    } else {
        tracing::info!(%dir, free = room.free, "the disk has room again");
    }
    watched.is_low = room.is_low;
}
