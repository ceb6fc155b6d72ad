//! Moves replicas between the directories of this node, one at a time. [`storage::relocation`] has
//! the steps. A restart forgets the moves that are not finished.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use env::{Env, race};
use metadata::Image;
use storage::relocation::Relocation;
use storage::{LogIdentity, StorageError};
use tokio::sync::Notify;
use types::TopicPartition;

use super::assignments::hosted;
use crate::context::Context;
use crate::wait::{pause, within};

/// How often to ask a shard to close a log. It ignores this while it is opening the log.
const CLOSE_INTERVAL_MS: i64 = 1_000;
/// How long a move waits until the controller knows the old directory.
const REPORT_TIMEOUT_MS: i64 = 30_000;

/// The unfinished moves, each with the index of its target directory.
#[derive(Default)]
pub(crate) struct Moves {
    targets: Mutex<BTreeMap<TopicPartition, usize>>,
    added: Notify,
}

impl Moves {
    pub fn add(&self, partition: TopicPartition, to: usize) {
        self.targets().insert(partition, to);
        self.added.notify_one();
    }

    pub fn targets(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, usize>> {
        self.targets.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug, thiserror::Error)]
enum MoveError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("the controller does not know where the replica is now")]
    Unreported,
}

pub(crate) async fn run<E: Env>(context: Arc<Context<E>>) {
    let moves = &context.moves;
    loop {
        let next = moves.targets().first_key_value().map(|(id, to)| (*id, *to));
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
                Err(error) => tracing::error!(log, %dir, %error,
                    "moving a replica has failed: check where it is, and request the move again"),
            }
        }
        moves
            .targets()
            .retain(|other, target| (*other, *target) != (id, to));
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
    if let Err(error) = copy(context, id, &mut relocation).await {
        relocation.cancel().await;
        return Err(error.into());
    }
    assigned(context, id, to).await;
    Ok(relocation.finish().await?)
}

async fn copy<E: Env>(
    context: &Context<E>,
    id: TopicPartition,
    relocation: &mut Relocation<E::Disk>,
) -> Result<(), StorageError> {
    // The second round copies what was written during the first.
    for _ in 0..2 {
        relocation.copy_closed_segments().await?;
    }
    let close = async {
        loop {
            super::reopen(context, id).await;
            pause(&context.env, CLOSE_INTERVAL_MS).await;
        }
    };
    race(relocation.lock(), close).await;
    relocation.switch().await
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
