//! Tells the controller in which directory each replica is (AssignReplicasToDirs).
//!
//! The task compares the placement with the image and sends the difference. So it needs no queue,
//! and a request that was lost or came late is corrected by the next one.
//!
//! It also reports a missing log as lost. If that was the last copy, the partition goes offline.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Env;
use flow::wait::within;
use metadata::topic::DIRECTORY_LOST;
use metadata::{Image, PartitionRegistration};
use protocol::AssignReplicasToDirsRequest;
use protocol::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use storage::dirs::known::{KnownLogs, Presence};
use storage::dirs::placement::Placement;
use types::{TopicPartition, Uuid, knob};

use super::LogDirs;

const INTERVAL_MS: i64 = 500;
/// Kafka's limit for one request.
const PARTITIONS_MAX: usize = 2_250;

pub(crate) async fn report<E: Env>(log_dirs: Arc<LogDirs<E>>) {
    let logs = &log_dirs.shards.logs;
    loop {
        within(
            &log_dirs.env,
            INTERVAL_MS,
            log_dirs.moves.switched.notified(),
        )
        .await;
        let image = log_dirs.cluster.image();
        // With one directory, the controller knows where the replicas are, unless one is lost.
        if logs.placement().dirs().len() == 1
            && logs.known().unreported().is_empty()
            && !has_lost_replica(&image)
        {
            continue;
        }
        if let Some(request) = difference(&image, logs.placement(), logs.known()) {
            // The image shows the result.
            let _ = log_dirs.cluster.controller.ask(request).await;
        }
    }
}

/// The registration of a partition that has a replica on this node.
pub(crate) fn hosted(image: &Image, id: TopicPartition) -> Option<&PartitionRegistration> {
    let registration = image.registration(id)?;
    registration
        .replicas
        .contains(&image.node_id())
        .then_some(registration)
}

fn has_lost_replica(image: &Image) -> bool {
    let mut partitions = image.topics().flat_map(|it| it.partitions.values());
    partitions.any(|it| it.directories == [DIRECTORY_LOST])
}

fn difference(
    image: &Image,
    placement: &Placement,
    known: &KnownLogs,
) -> Option<AssignReplicasToDirsRequest> {
    let me = image.broker(image.node_id())?;
    let moved = placement.logs().into_iter().filter_map(|(id, dir)| {
        let (registration, dir) = (hosted(image, id)?, &placement.dirs()[dir]);
        let is_due =
            if !registration.has_leader() && registration.lacks_directory(me.id, &me.log_dirs) {
                // No leader can fill a new, empty log. If the old disk returns, its log must count again.
                // But an only replica gets no empty log, so this is the one that was taken for lost.
                registration.directories == [DIRECTORY_LOST]
                    && dir.is_online()
                    && known.presence(id) == Some(Presence::Found)
            } else {
                // The leader may lack its log, too. Until it joins the ISR, a new log must not look like a copy.
                let is_refilled = registration.lacks_directory(me.id, &me.log_dirs)
                    && registration.directory(me.id).is_none();
                placement.dirs().len() > 1
                    && registration.directory(me.id) != dir.id
                    && !known.is_lost(id)
                    && !is_refilled
            };
        is_due.then_some((dir.id?, id))
    });
    let is_trusted = |id: &TopicPartition| {
        hosted(image, *id).is_some_and(|it| !it.lacks_directory(me.id, &me.log_dirs))
    };
    let lost = known.unreported().into_iter().filter(is_trusted);
    let unreported = lost.map(|id| (DIRECTORY_LOST, id)).chain(moved);
    let mut dirs: BTreeMap<Uuid, BTreeMap<Uuid, Vec<PartitionData>>> = BTreeMap::new();
    for (dir, id) in unreported.take(knob!("directories reported at once": PARTITIONS_MAX)) {
        let partitions = dirs.entry(dir).or_default().entry(id.topic_id).or_default();
        partitions.push(PartitionData {
            partition_index: id.partition.0,
        });
    }
    let topic = |(topic_id, partitions)| TopicData {
        topic_id,
        partitions,
    };
    let directories = dirs.into_iter().map(|(id, topics)| DirectoryData {
        id,
        topics: topics.into_iter().map(topic).collect(),
    });
    (directories.len() > 0).then(|| AssignReplicasToDirsRequest {
        broker_id: me.id.0,
        broker_epoch: me.epoch,
        directories: directories.collect(),
    })
}
