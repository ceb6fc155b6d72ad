//! Finds log directories without a topic. A crash between the deletion of a topic and of its files
//! leaves them, or somebody put them there. The check runs once, after the metadata log is replayed
//! and before other logs are opened.
//!
//! Like Kafka, the node renames such a directory to `...-stray`, so that a new topic with the same
//! name does not find these files. It does not delete the directory, because the metadata could be
//! lost instead. An operator can delete or restore it.

use std::path::Path;

use env::Disk;
use metadata::Image;
use storage::PartitionDir;
use storage::error::StorageError;
use storage::log_dir::{is_anothers, partitions, set_aside};
use storage::placement::Placement;
use types::Uuid;

/// Renames directories without a topic, and logs it. If this fails, the error is logged and the
/// directories stay.
pub(crate) async fn sweep<D: Disk>(disk: &D, placement: &Placement, image: &Image) {
    for dir in placement.online() {
        if let Err(error) = try_sweep(disk, &dir.path, image).await {
            tracing::error!(%error, "directories that no topic owns could not be set aside");
        }
    }
}

async fn try_sweep<D: Disk>(disk: &D, log_dir: &Path, image: &Image) -> Result<(), StorageError> {
    for dir in partitions(disk, log_dir).await? {
        if is_owned(disk, &dir, image).await? {
            continue;
        }
        let to = set_aside(disk, &dir.path, dir.topic_id).await?;
        tracing::error!(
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
            if types::mutant!("STO-47") {
                return false;
            }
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
