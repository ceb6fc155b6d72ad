//! Moves replicas between the directories of this node, one at a time. [`storage::relocation`] has
//! the steps. A restart forgets the moves that are not finished.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use env::{Clock, Either, Env, race};
use metadata::Image;
use storage::relocation::Relocation;
use storage::{LogIdentity, StorageError};
use tokio::sync::{Notify, oneshot};
use types::{TopicPartition, sometimes};

use super::assignments::hosted;
use crate::context::Context;
use crate::replication::Throttle;
use crate::shard::ShardMessage;
use crate::wait::{pause, within};

/// How often to ask a shard to close a log. It ignores this while it is opening the log.
const CLOSE_INTERVAL_MS: i64 = 1_000;
/// How long a move waits until the controller knows the old directory.
const REPORT_TIMEOUT_MS: i64 = 30_000;

/// The replica is closed when so little is left to copy, or after so many rounds.
const REST_BYTES: u64 = 1 << 20;
const ROUNDS_MAX: u32 = 6;
/// The time for a closed segment to reach the disk. It doubles with each round that copies nothing.
const ROLL_MS: i64 = 50;

/// The unfinished moves.
#[derive(Default)]
pub(crate) struct Moves {
    targets: Mutex<BTreeMap<TopicPartition, Arc<Target>>>,
    added: Notify,
    /// A replica is closed until the controller knows its new directory.
    pub(super) switched: Notify,
    throttle: Throttle,
}

pub(crate) struct Target {
    /// The place of the directory in `log.dirs`.
    pub dir: usize,
    pub copied_bytes: AtomicU64,
}

impl Moves {
    pub fn add(&self, partition: TopicPartition, to: usize) {
        if !self.is_wanted(partition, to) {
            let target = Target {
                dir: to,
                copied_bytes: AtomicU64::new(0),
            };
            self.targets().insert(partition, Arc::new(target));
            self.added.notify_one();
        }
    }

    fn is_wanted(&self, partition: TopicPartition, to: usize) -> bool {
        self.targets()
            .get(&partition)
            .is_some_and(|it| it.dir == to)
    }

    pub fn targets(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, Arc<Target>>> {
        self.targets.lock().unwrap_or_else(PoisonError::into_inner)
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

pub(crate) async fn run<E: Env>(context: Arc<Context<E>>) {
    let moves = &context.moves;
    loop {
        let next = moves
            .targets()
            .first_key_value()
            .map(|(id, to)| (*id, to.dir));
        let Some((id, to)) = next else {
            moves.added.notified().await;
            continue;
        };
        if let Some(identity) = identity(&context.image(), id) {
            let (log, dir) = (
                identity.dir_name(),
                context.logs.placement().dirs()[to].path.display(),
            );
            match move_log(&context, identity, to).await {
                Ok(()) => tracing::info!(log, %dir, "a replica is in the requested directory"),
                Err(MoveError::Replaced) => continue,
                Err(error) => tracing::error!(event = "replica_move_failed", log, %dir, %error,
                    "moving a replica has failed: check where it is, and request the move again"),
            }
        }
        moves
            .targets()
            .retain(|other, target| (*other, target.dir) != (id, to));
    }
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
    context: &Context<E>,
    identity: LogIdentity,
    to: usize,
) -> Result<(), MoveError> {
    let id = identity.topic_partition();
    let from = context
        .logs
        .placement()
        .dir_of(id)
        .ok_or(MoveError::Unreported)?;
    if from == to {
        return Ok(());
    }
    // Otherwise a start that finds both copies could not choose.
    let reported = within(&context.env, REPORT_TIMEOUT_MS, assigned(context, id, from));
    reported.await.ok_or(MoveError::Unreported)?;
    let mut relocation = context.logs.relocate(identity, to).await?;
    if let Err(error) = copy(context, id, to, &mut relocation).await {
        sometimes!(Uncommon: "a move to another log directory is cancelled");
        relocation.cancel().await;
        return Err(error);
    }
    sometimes!(Common: "a replica moves to another log directory");
    context.moves.switched.notify_one();
    assigned(context, id, to).await;
    Ok(relocation.finish().await?)
}

async fn copy<E: Env>(
    context: &Context<E>,
    id: TopicPartition,
    to: usize,
    relocation: &mut Relocation<E::Disk>,
) -> Result<(), MoveError> {
    let replaced = async {
        while context.moves.is_wanted(id, to) {
            context.moves.added.notified().await;
        }
    };
    match race(copy_while_open(context, id, relocation), replaced).await {
        Either::First(copied) => copied?,
        Either::Second(()) => return Err(MoveError::Replaced),
    }
    let close = async {
        loop {
            super::reopen(context, id).await;
            pause(&context.env, CLOSE_INTERVAL_MS).await;
        }
    };
    let Either::First(locked) = race(relocation.lock(), close).await;
    locked?;
    Ok(relocation.switch().await?)
}

/// Each round closes the active segment, and copies what was written during the round before.
async fn copy_while_open<E: Env>(
    context: &Context<E>,
    id: TopicPartition,
    relocation: &mut Relocation<E::Disk>,
) -> Result<(), StorageError> {
    let rest_bytes = if context.env.buggify("move: leave no rest") {
        0
    } else {
        REST_BYTES
    };
    let mut roll_ms = ROLL_MS;
    for _ in 0..ROUNDS_MAX {
        let (before, (reply, is_much_left)) = (relocation.copied_bytes(), oneshot::channel());
        let roll = ShardMessage::RollAbove(id, before + rest_bytes, reply);
        let _ = context.shards[context.shard_of(&id)].send(roll).await;
        // There is no answer while the log is being opened.
        if is_much_left.await == Ok(false) {
            break;
        }
        sometimes!(Uncommon: "a move copies segments while the log is open");
        pause(&context.env, roll_ms).await;
        relocation
            .copy_closed_segments(|bytes| pace(context, id, bytes))
            .await?;
        if relocation.copied_bytes() == before {
            roll_ms *= 2;
        }
    }
    Ok(())
}

async fn pace<E: Env>(context: &Context<E>, id: TopicPartition, bytes: usize) {
    let (clock, moves) = (context.env.clock(), &context.moves);
    if let Some(target) = moves.targets().get(&id) {
        target
            .copied_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }
    let rate = context
        .image()
        .broker_config()
        .replica_alter_log_dirs_io_max_bytes_per_second;
    moves
        .throttle
        .charge(clock.mono(), bytes, rate.unsigned_abs());
    if let Some(at) = moves.throttle.closed_until(clock.mono()) {
        clock.sleep_until(at).await;
    }
}

/// Waits until the metadata has the replica in this directory, or in no directory that works.
async fn assigned<E: Env>(context: &Context<E>, id: TopicPartition, dir: usize) {
    let (me, placement) = (context.config.node_id, context.logs.placement());
    let is_assigned = |image: &Arc<Image>| {
        let working = image.broker(me).map_or(&[][..], |broker| &broker.log_dirs);
        hosted(image, id).is_none_or(|it| {
            it.directory(me) == placement.dirs()[dir].id || it.lacks_directory(me, working)
        })
    };
    if context.image.clone().wait_for(is_assigned).await.is_err() {
        // The node stops.
        std::future::pending().await
    }
}
