//! Without faults, the metadata must explain every refusal.
//!
//! Clients go around a broker that refuses them, so they can finish although it has not recovered.
//! `workloads::survey` asks each broker itself.

use protocol::metadata_response::MetadataResponsePartition as Partition;
use types::{BrokerId, ErrorCode};

/// Whether `broker` may give this answer when a consumer asks for the end of the partition.
#[must_use]
pub fn fits_replica(broker: BrokerId, partition: &Partition, answer: ErrorCode) -> bool {
    let leads = partition.leader_id == broker.0;
    match answer {
        ErrorCode::NONE => leads,
        ErrorCode::NOT_LEADER_OR_FOLLOWER => !leads,
        ErrorCode::OFFSET_NOT_AVAILABLE => leads && lacks_a_replica(partition),
        _ => false,
    }
}

/// Whether `broker` may give this answer when it is asked about an unknown group or transactional id.
#[must_use]
pub fn fits_coordinator(broker: BrokerId, coordinator: BrokerId, answer: ErrorCode) -> bool {
    match answer {
        ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => {
            broker == coordinator
        }
        ErrorCode::NOT_COORDINATOR => broker != coordinator,
        _ => false,
    }
}

/// Then the high watermark may stand still.
#[must_use]
pub fn lacks_a_replica(partition: &Partition) -> bool {
    partition.isr_nodes.len() < partition.replica_nodes.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_leader_serves_and_the_others_say_that_they_do_not_lead() {
        let who_may = |isr: &[i32], answer| {
            let partition = Partition {
                leader_id: 1,
                replica_nodes: vec![1, 2],
                isr_nodes: isr.to_vec(),
                ..Partition::default()
            };
            [1, 2].map(|id| fits_replica(BrokerId(id), &partition, answer))
        };
        assert_eq!(who_may(&[1, 2], ErrorCode::NONE), [true, false]);
        assert_eq!(
            who_may(&[1, 2], ErrorCode::NOT_LEADER_OR_FOLLOWER),
            [false, true]
        );
        assert_eq!(who_may(&[1, 2], ErrorCode::KAFKA_STORAGE_ERROR), [false; 2]);
        assert_eq!(
            who_may(&[1, 2], ErrorCode::OFFSET_NOT_AVAILABLE),
            [false; 2]
        );
        assert_eq!(
            who_may(&[1], ErrorCode::OFFSET_NOT_AVAILABLE),
            [true, false]
        );
    }

    #[test]
    fn one_broker_coordinates_and_none_still_loads() {
        let who_may = |answer| [1, 2].map(|id| fits_coordinator(BrokerId(id), BrokerId(1), answer));
        assert_eq!(who_may(ErrorCode::GROUP_ID_NOT_FOUND), [true, false]);
        assert_eq!(who_may(ErrorCode::NOT_COORDINATOR), [false, true]);
        assert_eq!(who_may(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS), [false; 2]);
    }
}
