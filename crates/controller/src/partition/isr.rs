//! Changes of the ISR that the leader asks for (KIP-497, KIP-841, KIP-903).

use types::{BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, sometimes};

use super::Change;

/// One partition of an AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IsrRequest {
    pub sender: BrokerId,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// Each member with the broker epoch of its last fetch, or -1 if the sender does not say.
    pub isr: Vec<(BrokerId, i64)>,
}

impl Change<'_> {
    /// # Errors
    /// Kafka's codes: the request is stale or invalid, or a new member may not join.
    pub fn alter_isr(&mut self, request: &IsrRequest) -> Result<(), ErrorCode> {
        self.check_epochs(request.leader_epoch, request.partition_epoch)?;
        let before = self.before;
        // In the order of the replicas, without strangers and duplicates.
        let mut isr = before.replicas.clone();
        isr.retain(|id| request.isr.iter().any(|(member, _)| member == id));
        if request.sender != before.leader
            || !isr.contains(&before.leader)
            || isr.len() != request.isr.len()
        {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let mut joining = request
            .isr
            .iter()
            .filter(|(id, _)| !before.isr.contains(id));
        if !joining.all(|(id, epoch)| self.may_join(*id, *epoch)) {
            sometimes!(Uncommon: "the controller keeps a replica out of the ISR");
            return Err(ErrorCode::INELIGIBLE_REPLICA);
        }
        self.set_isr(isr);
        // Even if the ISR is the same: an earlier request that is still on its way must fail.
        self.needs_partition_epoch = true;
        Ok(())
    }

    pub(super) fn check_epochs(
        &self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
    ) -> Result<(), ErrorCode> {
        let now = self.before;
        if leader_epoch > now.leader_epoch || partition_epoch > now.partition_epoch {
            sometimes!(Rare: "a leader knows a later epoch than the controller");
            // The sender has heard from a newer controller.
            Err(ErrorCode::NOT_CONTROLLER)
        } else if leader_epoch < now.leader_epoch {
            sometimes!(Common: "a replaced leader asks the controller for a change");
            Err(ErrorCode::FENCED_LEADER_EPOCH)
        } else if partition_epoch < now.partition_epoch {
            sometimes!(Common: "a change of the ISR has an old partition epoch");
            Err(ErrorCode::INVALID_UPDATE_VERSION)
        } else {
            Ok(())
        }
    }

    /// What an earlier process of a broker has fetched may be lost.
    fn may_join(&self, id: BrokerId, epoch: i64) -> bool {
        let is_current = self.brokers.0.get(&id).is_some_and(|it| it.epoch == epoch);
        (is_current || epoch == -1) && !self.brokers.is_fenced(id)
    }
}
