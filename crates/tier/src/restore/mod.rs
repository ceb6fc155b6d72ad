//! The metadata of a new cluster, made from a snapshot in the bucket.
//!
//! The new cluster has one node, which gets all partitions. Their logs begin where their chunks end, so offsets
//! stay the same. It writes to a space of its own, so the old cluster can go on beside it.
//!
//! | Module | Contents |
//! |---|---|
//! | [`tails`] | what the receipts prove about the logs after the chunks |
//! | [`logs`] | reads those records, and adds the gap |
//! | `unproven` | the batches for which the bucket lacks that proof |
//! | [`retention`] | lifts the limits that would delete restored records |

pub mod logs;
pub mod retention;
pub mod tails;
mod unproven;

use metadata::configs::resolve::family;
use metadata::configs::runtime;
use metadata::topic::DIRECTORY_UNASSIGNED;
use metadata::{ConfigResource, Image, ImageError, ResourceType, names};
use protocol::{AbortTransactionRecord, MetadataRecord, PartitionRecord, ProducerIdsRecord};
use types::{BrokerId, ClusterId, Uuid};

pub use self::unproven::Unproven;
use crate::copies::{Defaults, defaults_of};

const RETENTION: &str = "log.retention.ms";

/// The old cluster may have used more leader epochs and producer ids than the snapshot knows.
const EPOCHS_SKIPPED: i32 = 100_000;
const IDS_SKIPPED: i64 = 1_000_000_000;

/// Keeps topics, settings, users, ACLs and quotas. Drops the nodes with their own settings, and the internal
/// topics, whose records were only on the disks.
///
/// # Errors
/// The snapshot contradicts itself.
pub fn image(
    old: &Image,
    cluster_id: ClusterId,
    node: BrokerId,
    space: Uuid,
) -> Result<Image, ImageError> {
    let mut old = old.clone();
    if old.has_open_transaction() {
        old.apply(&AbortTransactionRecord::default().into())?;
    }
    let is_internal = |id| old.topic_by_id(id).is_some_and(|it| it.is_internal());
    let mut new = Image::new(cluster_id);
    for record in old
        .records()
        .filter_map(|it| Image::branch_record(it, space))
    {
        let record = match record {
            MetadataRecord::RegisterBrokerRecord(_)
            | MetadataRecord::RegisterControllerRecord(_) => continue,
            MetadataRecord::TopicRecord(it) if is_internal(it.topic_id) => continue,
            MetadataRecord::PartitionRecord(it) if is_internal(it.topic_id) => continue,
            MetadataRecord::PartitionRecord(it) => on_node(&it, node).into(),
            MetadataRecord::ConfigRecord(it) => match ResourceType::from_number(it.resource_type) {
                Some(ResourceType::Broker) if !it.resource_name.is_empty() => continue,
                Some(ResourceType::Topic) if names::is_internal(&it.resource_name) => continue,
                _ => it.into(),
            },
            // The new logs have none of these records.
            MetadataRecord::OttlaHeadRecord(mut it) => {
                it.at_stake = (it.tiered_end - it.log_start).max(0);
                it.into()
            }
            other => other,
        };
        new.apply(&record)?;
    }
    let ids = ProducerIdsRecord {
        broker_id: -1,
        broker_epoch: -1,
        next_producer_id: old.next_producer_id().saturating_add(IDS_SKIPPED),
    };
    new.apply(&ids.into())?;
    Ok(new)
}

/// Gives the topics of a restored cluster the `defaults` that they had, as settings of all brokers. `here` are the
/// defaults of the new node. Returns those that it has set.
///
/// If the old defaults are not known, no topic loses records by a default that nobody has chosen for the new node.
///
/// # Errors
/// As for [`image`].
pub fn keep_defaults(
    image: &mut Image,
    defaults: Option<Defaults>,
    here: &Image,
) -> Result<Defaults, ImageError> {
    let is_chosen = |it: &Image| {
        family(RETENTION)
            .iter()
            .any(|(key, _)| it.layers().is_set(key))
    };
    let unlimited = Defaults::from([(RETENTION.to_owned(), "-1".to_owned())]);
    let mut defaults = match defaults {
        Some(defaults) => defaults,
        None if is_chosen(image) || is_chosen(here) => Defaults::new(),
        None => unlimited,
    };
    let (usual, restored) = (defaults_of(here), image.layers().of_all_brokers());
    defaults.retain(|key, value| {
        let now = restored.get(key.as_str()).map(|it| it.as_str());
        now.or(usual.get(key).map(String::as_str)) != Some(value)
            && runtime::refusal(key, value).is_none()
    });
    let all = ConfigResource::new(ResourceType::Broker, "");
    for (key, value) in &defaults {
        image.apply(&all.record(key.as_str().into(), Some(value.as_str().into())))?;
    }
    Ok(defaults)
}

/// The controller elects the node when that has registered.
fn on_node(old: &PartitionRecord, node: BrokerId) -> PartitionRecord {
    PartitionRecord {
        topic_id: old.topic_id,
        partition_id: old.partition_id,
        replicas: vec![node.0],
        directories: vec![DIRECTORY_UNASSIGNED],
        eligible_leader_replicas: Some(vec![node.0]),
        leader: BrokerId::NONE.0,
        leader_epoch: old.leader_epoch.saturating_add(EPOCHS_SKIPPED),
        partition_epoch: old.partition_epoch.saturating_add(EPOCHS_SKIPPED),
        ..PartitionRecord::default()
    }
}
