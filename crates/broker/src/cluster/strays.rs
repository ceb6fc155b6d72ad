//! Finds logs that this node should not have. The check runs once, after the metadata log is
//! replayed and before other logs are opened.
//!
//! If the metadata show that the node had the replica and has it no longer, the log is deleted: its
//! topic was deleted or it was moved, while the node was down. Any other log is only renamed to
//! `...-stray`, because its metadata could be lost. An operator can delete or restore it.

use std::path::Path;

use env::Disk;
use metadata::Image;
use quorum::History;
use storage::dirs::log_dir::{is_anothers, partitions};
use storage::error::StorageError;
use storage::{LogIdentity, Logs, PartitionDir};
use types::{Uuid, sometimes};

use crate::cluster::log_dirs::assignments::hosted;

/// If this fails, the error is logged and the directories stay.
pub(crate) async fn sweep<D: Disk>(disk: &D, logs: &Logs<D>, image: &Image, history: &History) {
    for dir in logs.placement().online() {
        if let Err(error) = try_sweep(disk, logs, &dir.path, image, history).await {
            tracing::error!(event = "leftover_log",
                %error, "directories that no topic owns could not be set aside");
        }
    }
}

/// Tells [`storage::dirs::known`] which logs the metadata expect on this node.
pub(crate) async fn review_known<D: Disk>(logs: &Logs<D>, image: &Image) {
    let (me, mut expected) = (image.node_id(), Vec::new());
    for topic in image.topics() {
        for (index, it) in topic.partitions.iter() {
            if it.directory(me).is_some()
                && it.candidates().any(|id| id == me)
                && !image.lacks_directory(it, me)
            {
                expected.push(LogIdentity {
                    cluster_id: None,
                    topic_id: topic.id,
                    topic: topic.name.to_string(),
                    partition: topic.id_of(*index).partition,
                });
            }
        }
    }
    logs.review_known(expected, |id| hosted(image, id).is_some())
        .await;
}

async fn try_sweep<D: Disk>(
    disk: &D,
    logs: &Logs<D>,
    log_dir: &Path,
    image: &Image,
    history: &History,
) -> Result<(), StorageError> {
    for dir in partitions(disk, log_dir).await? {
        if is_owned(disk, &dir, image).await? {
            continue;
        }
        if let Some(log) = removed(history, &dir, image) {
            sometimes!(Uncommon: "a start deletes a replica that has moved away");
            logs.delete_closed(&log).await?;
            tracing::info!(log = %dir.path.display(), "deleted a replica that this node no longer has");
            continue;
        }
        sometimes!(Uncommon: "a start sets a log without a topic aside");
        let to = logs.set_aside(&dir.path, dir.topic_id).await?;
        tracing::error!(
            event = "leftover_log",
            from = %dir.path.display(), to = %to.display(),
            topic_id = dir.topic_id.map(tracing::field::display),
            "no topic owns this log: set aside; remove it if the topic was deleted, or look with \
             `ottla log dump` what it holds"
        );
    }
    Ok(())
}

/// Whether the directory belongs to a topic of this node. A directory without a topic id (after a
/// crash, or from an old Kafka) is judged by its name.
async fn is_owned<D: Disk>(
    disk: &D,
    dir: &PartitionDir,
    image: &Image,
) -> Result<bool, StorageError> {
    let expected = if dir.topic == metadata::names::METADATA_TOPIC {
        Uuid::METADATA_TOPIC
    } else {
        let topic = image.topic(&dir.topic).filter(|topic| {
            let registration = topic.partition(dir.partition.0);
            registration.is_some_and(|partition| partition.replicas.contains(&image.node_id()))
        });
        let Some(topic) = topic else {
            return Ok(false);
        };
        topic.id
    };
    match dir.topic_id {
        Some(id) if id != expected => Ok(!is_anothers(disk, &dir.path, id).await?),
        _ => Ok(true),
    }
}

/// The log in `dir`, if its replica was taken from this node.
fn removed(history: &History, dir: &PartitionDir, image: &Image) -> Option<LogIdentity> {
    let log = LogIdentity {
        cluster_id: None,
        topic_id: dir.topic_id?,
        topic: dir.topic.clone(),
        partition: dir.partition,
    };
    let id = log.topic_partition();
    (history.contains(id) && hosted(image, id).is_none()).then_some(log)
}
