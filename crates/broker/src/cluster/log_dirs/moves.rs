//! Moves replicas between the directories of this node. A directory takes part in one move at a time.
//! [`storage::dirs::relocation`] has the steps. A restart forgets the moves that are not finished.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::{Clock, Either, Env, Mutex, Spawner, race};
use flow::rate::Throttle;
use flow::wait::{pause, within};
use futures_util::stream::{FuturesUnordered, StreamExt};
use metadata::Image;
use shard::ShardMessage;
use storage::dirs::relocation::Relocation;
use storage::{LogIdentity, StorageError};
use tokio::sync::{Notify, RwLock, RwLockReadGuard, oneshot};
use types::{TopicPartition, sometimes};

use super::LogDirs;
use super::assignments::hosted;

/// How often to ask a shard to close a log. It ignores this while it is opening the log.
const CLOSE_INTERVAL_MS: i64 = 1_000;
/// How long a move waits until the controller knows the old directory.
const REPORT_TIMEOUT_MS: i64 = 30_000;

/// The replica is closed when so little is left to copy, or after so many rounds.
const REST_BYTES: u64 = 1 << 20;
const ROUNDS_MAX: u32 = 6;
/// The time for a closed segment to reach the disk. It doubles with each round that copies nothing.
const ROLL_MS: i64 = 50;
/// The throttle gets so much at a time, because it limits the wait for one charge.
const PACE_BYTES: usize = 128 << 10;

/// The unfinished moves.
#[derive(Default)]
pub(crate) struct Moves {
    pub targets: Mutex<BTreeMap<TopicPartition, Arc<Target>>>,
    added: Notify,
    /// A replica is closed until the controller knows its new directory.
    pub(super) switched: Notify,
    throttle: Throttle,
    /// A move reads this while its log is closed. A node that stops writes it, because it could not
    /// close such a log cleanly, and all its replicas would count as crashed.
    pub closing: RwLock<()>,
}

pub(crate) struct Target {
    /// The place of the directory in `log.dirs`.
    pub dir: usize,
    pub copied_bytes: AtomicU64,
    /// A later request names another directory.
    replaced: Notify,
}

impl Moves {
    pub fn add(&self, partition: TopicPartition, to: usize) {
        let mut targets = self.targets.lock();
        if targets.get(&partition).is_some_and(|it| it.dir == to) {
            return;
        }
        let target = Target {
            dir: to,
            copied_bytes: AtomicU64::new(0),
            replaced: Notify::new(),
        };
        if let Some(earlier) = targets.insert(partition, Arc::new(target)) {
            earlier.replaced.notify_one();
        }
        self.added.notify_one();
    }
}

#[derive(Debug, thiserror::Error)]
enum MoveError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the controller does not know where the replica is now")]
    Unreported,
    #[error("a later request names another directory")]
    Replaced,
}

pub(crate) async fn run<E: Env>(log_dirs: Arc<LogDirs<E>>) {
    let (moves, placement) = (&log_dirs.moves, log_dirs.shards.logs.placement());
    let (mut running, mut users) = (FuturesUnordered::new(), BTreeMap::new());
    loop {
        // With a part of a throttled rate, a move might never catch up with its producers.
        let runs_alone = rate(&log_dirs) < i64::MAX;
        for (&id, target) in moves.targets.lock().iter() {
            if runs_alone && !running.is_empty() {
                break;
            }
            let dirs = [placement.dir_of(id).unwrap_or(target.dir), target.dir];
            if (users.iter()).all(|(dir, user)| *user != id && !dirs.contains(dir)) {
                users.extend(dirs.map(|dir| (dir, id)));
                running.push(carry_out(&log_dirs, id, target.clone()));
            }
        }
        if running.is_empty() {
            moves.added.notified().await;
        } else if let Either::First(ended) = race(running.next(), moves.added.notified()).await {
            users.retain(|_, user| Some(*user) != ended);
            // Thousands of moves can end without a wait, for example if their topic was deleted.
            log_dirs.env.spawner().give_way().await;
        }
    }
}

/// Returns the partition when its move has ended.
async fn carry_out<E: Env>(
    log_dirs: &LogDirs<E>,
    id: TopicPartition,
    target: Arc<Target>,
) -> TopicPartition {
    if let Some(identity) = identity(&log_dirs.cluster.image(), id) {
        let log = identity.dir_name();
        let dir = log_dirs.shards.logs.placement().dirs()[target.dir]
            .path
            .display();
        match move_log(log_dirs, identity, &target).await {
            Ok(()) => {
                tracing::info!(log, %dir, "a replica is in the requested directory")
            }
            Err(MoveError::Replaced) => {}
            Err(error) => {
                tracing::error!(event = "replica_move_failed", log, %dir, %error,
                "moving a replica has failed: check where it is, and request the move again")
            }
        }
    }
    (log_dirs.moves.targets.lock()).retain(|_, other| !Arc::ptr_eq(other, &target));
    id
}

fn identity(image: &Image, id: TopicPartition) -> Option<LogIdentity> {
    Some(LogIdentity {
        cluster_id: Some(image.cluster_id().digest()),
        topic_id: id.topic_id,
        topic: image.topic_by_id(id.topic_id)?.name.to_string(),
        partition: id.partition,
    })
}

async fn move_log<E: Env>(
    log_dirs: &LogDirs<E>,
    identity: LogIdentity,
    target: &Target,
) -> Result<(), MoveError> {
    let (id, to) = (identity.topic_partition(), target.dir);
    let from = log_dirs
        .shards
        .logs
        .placement()
        .dir_of(id)
        .ok_or(MoveError::Unreported)?;
    if from == to {
        return Ok(());
    }
    // Otherwise a start that finds both copies could not choose.
    let reported = within(
        &log_dirs.env,
        REPORT_TIMEOUT_MS,
        assigned(log_dirs, id, from),
    );
    reported.await.ok_or(MoveError::Unreported)?;
    let mut relocation = log_dirs.shards.logs.relocate(identity, to).await?;
    let _closing = match copy(log_dirs, id, target, &mut relocation).await {
        Ok(closing) => closing,
        Err(error) => {
            sometimes!(Uncommon: "a move to another log directory is cancelled");
            relocation.cancel().await;
            return Err(error);
        }
    };
    sometimes!(Common: "a replica moves to another log directory");
    log_dirs.moves.switched.notify_one();
    assigned(log_dirs, id, to).await;
    Ok(relocation.finish().await?)
}

async fn copy<'a, E: Env>(
    log_dirs: &'a LogDirs<E>,
    id: TopicPartition,
    target: &Target,
    relocation: &mut Relocation<E::Disk>,
) -> Result<RwLockReadGuard<'a, ()>, MoveError> {
    let copying = copy_while_open(log_dirs, id, target, relocation);
    match race(copying, target.replaced.notified()).await {
        Either::First(copied) => copied?,
        Either::Second(()) => return Err(MoveError::Replaced),
    }
    let closing = log_dirs.moves.closing.read().await;
    let close = async {
        loop {
            super::reopen(log_dirs, id).await;
            pause(&log_dirs.env, CLOSE_INTERVAL_MS).await;
        }
    };
    let Either::First(locked) = race(relocation.lock(), close).await;
    locked?;
    relocation.switch().await?;
    Ok(closing)
}

/// Each round closes the active segment, and copies what was written during the round before.
async fn copy_while_open<E: Env>(
    log_dirs: &LogDirs<E>,
    id: TopicPartition,
    target: &Target,
    relocation: &mut Relocation<E::Disk>,
) -> Result<(), StorageError> {
    let rest_bytes = if log_dirs.env.buggify("move: leave no rest") {
        0
    } else {
        REST_BYTES
    };
    let mut roll_ms = ROLL_MS;
    for _ in 0..ROUNDS_MAX {
        let (before, (reply, is_much_left)) = (relocation.copied_bytes(), oneshot::channel());
        let roll = ShardMessage::RollAbove(id, before + rest_bytes, reply);
        let _ = log_dirs.shards.queue_of(&id).send(roll).await;
        // There is no answer while the log is being opened.
        if is_much_left.await == Ok(false) {
            break;
        }
        sometimes!(Uncommon: "a move copies segments while the log is open");
        pause(&log_dirs.env, roll_ms).await;
        relocation
            .copy_closed_segments(|bytes| pace(log_dirs, target, bytes))
            .await?;
        if relocation.copied_bytes() == before {
            roll_ms *= 2;
        }
    }
    Ok(())
}

async fn pace<E: Env>(log_dirs: &LogDirs<E>, target: &Target, bytes: usize) {
    let (clock, moves) = (log_dirs.env.clock(), &log_dirs.moves);
    (target.copied_bytes).fetch_add(bytes as u64, Ordering::Relaxed);
    for paid in (0..bytes).step_by(PACE_BYTES) {
        let (bytes, rate) = (
            (bytes - paid).min(PACE_BYTES),
            rate(log_dirs).unsigned_abs(),
        );
        moves.throttle.charge(clock.mono(), bytes, rate);
        if let Some(at) = moves.throttle.closed_until(clock.mono()) {
            clock.sleep_until(at).await;
        }
    }
}

fn rate<E: Env>(log_dirs: &LogDirs<E>) -> i64 {
    (log_dirs.cluster.image().broker_config()).replica_alter_log_dirs_io_max_bytes_per_second
}

/// Waits until the metadata has the replica in this directory, or in no directory that works.
async fn assigned<E: Env>(log_dirs: &LogDirs<E>, id: TopicPartition, dir: usize) {
    let (me, placement) = (
        log_dirs.cluster.config.node_id,
        log_dirs.shards.logs.placement(),
    );
    let is_assigned = |image: &Arc<Image>| {
        let working = image.broker(me).map_or(&[][..], |broker| &broker.log_dirs);
        hosted(image, id).is_none_or(|it| {
            it.directory(me) == placement.dirs()[dir].id || it.lacks_directory(me, working)
        })
    };
    if log_dirs
        .cluster
        .image
        .clone()
        .wait_for(is_assigned)
        .await
        .is_err()
    {
        // The node stops.
        std::future::pending().await
    }
}
