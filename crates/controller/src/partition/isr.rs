//! Changes of the ISR that a replica asks for (KIP-497, KIP-841, KIP-903).

use metadata::topic::DIRECTORY_LOST;
use types::{BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch, mutant};

use super::Change;

/// One partition of an AlterPartition request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IsrRequest {
    pub sender: BrokerId,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// Each member with the broker epoch of its last fetch, or -1 if the sender does not say.
    pub isr: Vec<(BrokerId, i64)>,
    /// The sender resigns because its log is gone, and not only damaged.
    pub log_is_lost: bool,
}

impl IsrRequest {
    /// An ISR without the sender means that the sender's copy is damaged. Kafka refuses this.
    #[must_use]
    pub fn is_resignation(&self) -> bool {
        self.isr.iter().all(|(id, _)| *id != self.sender)
    }
}

impl Change<'_> {
    /// # Errors
    /// Kafka's codes: the request is stale or invalid, or a new member may not join.
    pub fn alter_isr(&mut self, request: &IsrRequest) -> Result<(), ErrorCode> {
        self.check_epochs(request)?;
        let before = self.before;
        if request.is_resignation() && before.replicas.contains(&request.sender) {
            if request.log_is_lost {
                self.lose_log(request.sender);
            } else {
                self.resign(request.sender);
            }
            // The replica will cut its log, so what it has fetched must not bring it back into the ISR.
            self.needs_leader_epoch = true;
            return Ok(());
        }
        // In the order of the replicas, without strangers and duplicates.
        let mut isr = before.replicas.clone();
        isr.retain(|id| request.isr.iter().any(|(member, _)| member == id));
        if request.sender != before.leader || request.log_is_lost || isr.len() != request.isr.len()
        {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let mut joining = request
            .isr
            .iter()
            .filter(|(id, _)| !before.isr.contains(id));
        if !joining.all(|(id, epoch)| self.may_join(*id, *epoch)) {
            return Err(ErrorCode::INELIGIBLE_REPLICA);
        }
        self.set_isr(isr);
        // Even if the ISR is the same: an earlier request that is still on its way must fail.
        self.needs_partition_epoch = true;
        Ok(())
    }

    fn check_epochs(&self, request: &IsrRequest) -> Result<(), ErrorCode> {
        let now = self.before;
        if request.leader_epoch > now.leader_epoch || request.partition_epoch > now.partition_epoch
        {
            // The sender has heard from a newer controller.
            Err(ErrorCode::NOT_CONTROLLER)
        } else if request.leader_epoch < now.leader_epoch {
            Err(ErrorCode::FENCED_LEADER_EPOCH)
        } else if request.partition_epoch < now.partition_epoch && !mutant!("CTL-02") {
            Err(ErrorCode::INVALID_UPDATE_VERSION)
        } else {
            Ok(())
        }
    }

    /// What an earlier process of a broker has fetched may be lost.
    fn may_join(&self, id: BrokerId, epoch: i64) -> bool {
        let is_current = self.brokers.0.get(&id).is_some_and(|it| it.epoch == epoch);
        (is_current || epoch == -1 || mutant!("REP-19"))
            && (!self.brokers.is_fenced(id) || mutant!("REP-21"))
    }

    /// A damaged replica stays unless another can lead now.
    fn resign(&mut self, id: BrokerId) {
        let can_succeed = |other| other != id && !self.brokers.is_fenced(other);
        if self.complete_replicas().any(can_succeed) {
            self.disqualify(id);
        }
    }

    /// A replica without its log makes way for any replica that may have one.
    fn lose_log(&mut self, id: BrokerId) {
        let mut others = self.after.replicas.clone();
        others.retain(|other| *other != id && !self.lacks_directory(*other));
        if others.is_empty() {
            return;
        }
        let was_candidate = self.after.candidates().any(|it| it == id);
        self.disqualify(id);
        self.set_directory(id, DIRECTORY_LOST);
        if was_candidate && self.after.candidates().next().is_none() {
            // There is no disk to wait for. Most likely the broker crashed before it created the log.
            self.after.last_known_elr = others;
        }
    }
}
