//! Tells the controller in which directory each replica is (AssignReplicasToDirs).
//!
//! The task compares the placement with the image and sends the difference. So it needs no queue,
//! and a request that was lost or came late is corrected by the next one.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Env;
use flow::wait::within;
use metadata::{Image, PartitionRegistration};
use protocol::AssignReplicasToDirsRequest;
use protocol::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use storage::placement::Placement;
use types::{TopicPartition, Uuid, knob};

use super::LogDirs;

const INTERVAL_MS: i64 = 500;
/// Kafka's limit for one request.
const PARTITIONS_MAX: usize = 2_250;

pub(crate) async fn report<E: Env>(log_dirs: Arc<LogDirs<E>>) {
    loop {
        within(
            &log_dirs.env,
            INTERVAL_MS,
            log_dirs.moves.switched.notified(),
        )
        .await;
        if let Some(request) =
            difference(&log_dirs.cluster.image(), log_dirs.shards.logs.placement())
        {
            // The image shows the result.
            let _ = log_dirs.cluster.controller.ask(request).await;
        }
    }
}

/// The registration of a partition that has a replica on this node.
pub(crate) fn hosted(image: &Image, id: TopicPartition) -> Option<&PartitionRegistration> {
    let registration = image.topic_by_id(id.topic_id)?.partition(id.partition.0)?;
    registration
        .replicas
        .contains(&image.node_id())
        .then_some(registration)
}

fn difference(image: &Image, placement: &Placement) -> Option<AssignReplicasToDirsRequest> {
    let me = image.broker(image.node_id())?;
    let unreported = placement.logs().into_iter().filter_map(|(id, dir)| {
        let (registration, dir) = (hosted(image, id)?, placement.dirs()[dir].id?);
        // No leader can fill the new, empty log. If the old disk returns, its log must count again.
        let waits_for_disk =
            !registration.has_leader() && registration.lacks_directory(me.id, &me.log_dirs);
        (registration.directory(me.id) != Some(dir) && !waits_for_disk).then_some((dir, id))
    });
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
