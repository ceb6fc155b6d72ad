//! Watches the free space of each log directory, keeps a reserve there, and tells the logs what the
//! disk lacks before a write fails.
//!
//! As a disk fills up, the logs preallocate less and the journal pauses. Then the directory counts as
//! full, and refuses produce requests. The reserve ([`storage::dirs::reserve`]) is for what must go on:
//! offsets and metadata for a while, and deletions, which must write something first, for good.

use env::{Disk, Env};
use flow::wait::{pause, within};
use futures_util::future::join_all;
use shard::{ShardMessage, Shards};
use storage::dirs::placement::DataDir;
use storage::{Logs, Pressure, Reserve, Room};

use crate::config::Limits;

/// How often to check the free space.
const INTERVAL_MS: i64 = 2_000;
/// Writes that fail within this time have one cause, and get one answer.
const FAILURES_MS: i64 = 50;

pub(crate) struct DiskWatch<E: Env>(Vec<Watched<E>>);

struct Watched<E: Env> {
    env: E,
    logs: Logs<E::Disk>,
    /// The place of the directory in `log.dirs`.
    index: usize,
    reserve: Reserve<E::Disk>,
    reserve_bytes: u64,
    journal_bytes: u64,
    total_bytes: u64,
    is_journal_paused: bool,
}

impl<E: Env> DiskWatch<E> {
    /// Keeps a reserve in each log directory.
    pub async fn open(env: &E, logs: &Logs<E::Disk>, limits: &Limits) -> DiskWatch<E> {
        let (mut all, reserve_bytes) = (Vec::new(), limits.disk_reserve_bytes);
        for (index, dir) in logs.placement().dirs().iter().enumerate() {
            if dir.is_online() {
                let mut watched = Watched {
                    env: env.clone(),
                    logs: logs.clone(),
                    index,
                    reserve: Reserve::open(env.disk().clone(), &dir.path, reserve_bytes).await,
                    reserve_bytes,
                    journal_bytes: limits.journal_bytes,
                    total_bytes: u64::MAX,
                    is_journal_paused: false,
                };
                watched.measure().await;
                watched.apply(watched.reserve.room());
                all.push(watched);
            }
        }
        DiskWatch(all)
    }

    pub async fn run(self, shards: &Shards<E::Disk>) {
        join_all(self.0.into_iter().map(|it| it.run(shards))).await;
    }
}

impl<E: Env> Watched<E> {
    fn dir(&self) -> &DataDir {
        &self.logs.placement().dirs()[self.index]
    }

    async fn run(mut self, shards: &Shards<E::Disk>) {
        let (mut ran_out, mut has_failed) = (false, false);
        while self.dir().is_online() {
            let looked = self.reserve.look(ran_out).await;
            match &looked {
                Ok(room) => self.apply(*room),
                Err(_) if has_failed => {}
                Err(error) => tracing::warn!(event = "disk_reserve_failed",
                    dir = %self.dir().path.display(), %error,
                    "the disk does not say how much room it has, or the reserve could not be changed"),
            }
            has_failed = looked.is_err();
            if self.dir().is_full() || self.dir().space.wants_space_back() {
                for queue in &shards.queues {
                    // If the queue is full, the next look tells the shard.
                    let _ = queue.try_send(ShardMessage::MakeRoom);
                }
            }
            if ran_out {
                pause(&self.env, FAILURES_MS).await;
            }
            let failure = self.dir().ran_out.notified();
            ran_out = within(&self.env, INTERVAL_MS, failure).await.is_some();
            if !ran_out {
                self.measure().await;
            }
        }
    }

    /// A disk can grow.
    async fn measure(&mut self) {
        if let Ok(bytes @ 1..) = self.env.disk().total_bytes(&self.dir().path).await {
            self.total_bytes = bytes;
        }
    }

    fn apply(&mut self, room: Room) {
        let dir = &self.logs.placement().dirs()[self.index];
        // The directories may share a disk.
        let dirs = self.logs.placement().dirs().len() as u64;
        let spare = match room.pressure.lacks_bytes() {
            true => 0,
            false => room.free.saturating_sub(self.reserve_bytes / 4),
        };
        (dir.space).limit_preallocation(self.total_bytes / dirs, spare / dirs);
        let needed = match (&dir.journal_dir, self.is_journal_paused) {
            (Some(_), _) => 0,
            // Otherwise it would start again with the space that it has just given back.
            (None, true) => self.reserve_bytes / 2 + self.journal_bytes,
            (None, false) => self.reserve_bytes / 2,
        };
        self.is_journal_paused = room.free < needed;
        (self.logs).pause_journal(self.index, self.is_journal_paused || room.is_low());
        if room.pressure != dir.space.pressure() {
            dir.space.set_pressure(room.pressure);
            report(dir, room);
        }
    }
}

fn report(dir: &DataDir, Room { free, pressure }: Room) {
    let dir = dir.path.display();
    match pressure {
        Pressure::None => {
            tracing::info!(event = "disk_has_room", %dir, free, "the disk has room again");
        }
        Pressure::Full => tracing::error!(event = "disk_full", %dir, free,
            "the disk is full, so produce is refused: make room, delete or trim topics, or lower their \
             retention; on a tiny disk, or one that tells no size, set ottla.disk.reserve.bytes=0"),
        Pressure::Exhausted => {
            tracing::error!(event = "disk_exhausted", %dir, free,
            "the disk is full, and the rest of its reserve is kept for deletions, so produce, offset commits, \
             transactions and new logs are refused: make room, delete or trim topics, or lower their retention")
        }
        Pressure::NoInodes => {
            tracing::error!(event = "disk_lacks_inodes", %dir, free,
            "the file system has no free inodes, so produce and new logs are refused: delete files or topics, \
             or lower the retention of topics with many segments")
        }
    }
}
