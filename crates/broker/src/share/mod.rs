//! Share groups (KIP-932).
//!
//! | Module | Contents |
//! |---|---|
//! | `registry` | the sessions of this node, and the way to the task of each share partition |
//! | `delivery` | that task: steps the share partition, and carries out its effects |
//! | `load` | reads its state, and compares it with the log |
//! | `patrol` | starts those tasks that have work without a member, and lets retention go on |
//! | `listing` | asks all share coordinators for the share partitions of this node |
//! | `basket` | collects the records of several tasks for one fetch |
//! | `log` | reads the partition through its shard |
//! | `settings` | finds the settings of a share partition in the metadata |
//! | `dead_letters` | writes records that were given up to another topic |
//! | `group_work` | initialises and deletes state for the group coordinator |
//! | `state` | requests to share coordinators, on this node or another |
//! | `state_wire` | these requests as Kafka's messages |

pub(crate) mod basket;
pub(crate) mod delivery;
pub(crate) mod listing;
mod load;
pub(crate) mod patrol;
pub(crate) mod registry;
pub(crate) mod services;
pub(crate) mod settings;

pub(crate) mod dead_letters;
pub(crate) mod log;

pub(crate) mod group_work;
pub(crate) mod state;
pub(crate) mod state_wire;

use metadata::{Image, TopicImage};
use types::{ErrorCode, LeaderEpoch, TopicPartition};

/// The topic and the leader epoch of a partition that this node leads.
pub(crate) fn led_here<'a>(
    image: &'a Image,
    partition: &TopicPartition,
) -> Result<(&'a TopicImage, LeaderEpoch), ErrorCode> {
    let topic = (image.topic_by_id(partition.topic_id)).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
    match topic.partition(partition.partition.0) {
        Some(it) if it.leader == image.node_id() => Ok((topic, it.leader_epoch)),
        Some(_) => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        None => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    }
}
