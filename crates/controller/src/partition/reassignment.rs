//! Moves a partition to other brokers (KIP-455).
//!
//! During a reassignment, the replicas are the target followed by those to remove. Nothing is
//! removed before the new replicas are in the ISR (R15).

use types::{BrokerId, ErrorCode, sometimes};

use super::Change;

impl Change<'_> {
    /// Starts a reassignment, or gives the running one a new target. `target` is not empty and has
    /// no duplicates.
    pub fn reassign(&mut self, target: &[BrokerId]) {
        let after = &mut self.after;
        // A replica that only an earlier target added is in both lists: it goes in any case.
        let new = target.iter().filter(|id| !after.replicas.contains(id));
        after.adding_replicas.extend(new);
        after.removing_replicas = after.replicas.clone();
        after.removing_replicas.retain(|id| !target.contains(id));
        let replicas = [target, &after.removing_replicas].concat();
        self.set_replicas(replicas);
    }

    /// Goes back to the replicas from before the reassignment.
    ///
    /// # Errors
    /// There is no reassignment, or it could remove the last copy of committed records.
    pub fn cancel_reassignment(&mut self) -> Result<(), ErrorCode> {
        if !self.after.is_reassigning() {
            return Err(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS);
        }
        let mut original = self.after.replicas.clone();
        original.retain(|id| !self.after.adding_replicas.contains(id));
        // A member of the ELR is no proof of a copy: its broker may never come back.
        let stays = |id| original.contains(id);
        let is_safe = self.after.isr.iter().any(stays)
            || self.after.candidates().all(|id| original.contains(&id));
        // Even a replica that was never in sync has more than those without their logs.
        let has_log = |ids: &[BrokerId]| ids.iter().any(|id| !self.lacks_directory(*id));
        let removes_last_log = !has_log(&original) && has_log(&self.after.adding_replicas);
        if (!is_safe || removes_last_log) && !self.rules.allows_unclean_election {
            sometimes!(Rare: "a reassignment cannot be cancelled safely");
            return Err(ErrorCode::INVALID_REPLICA_ASSIGNMENT);
        }
        sometimes!(Uncommon: "a reassignment is cancelled");
        self.end_reassignment(original);
        Ok(())
    }

    pub(super) fn complete_reassignment(&mut self) {
        let after = &self.after;
        if !after.is_reassigning() {
            return;
        }
        let target: Vec<BrokerId> = after.target_replicas().collect();
        let is_in_sync = |id: &&BrokerId| after.isr.contains(id);
        let mut new = target
            .iter()
            .filter(|id| after.adding_replicas.contains(id));
        let in_sync = target.iter().filter(is_in_sync).count();
        // A replica in sync must not make way for one that lags.
        let old = (after.isr.iter()).filter(|id| !after.adding_replicas.contains(id));
        let needed = (old.count().min(target.len())).max(self.rules.min_isr(target.len()));
        if new.all(|id| is_in_sync(&id)) && in_sync >= needed {
            sometimes!(Common: "a reassignment is complete");
            sometimes!(Common: "a reassignment removes the leader"
                if !target.contains(&after.leader));
            self.end_reassignment(target);
        }
    }

    fn end_reassignment(&mut self, replicas: Vec<BrokerId>) {
        for id in self.after.replicas.clone() {
            if !replicas.contains(&id) {
                self.disqualify(id);
                // The broker deletes its copy. If it is added again, its old fetches must not count.
                self.needs_leader_epoch = true;
            }
        }
        self.after.adding_replicas.clear();
        self.after.removing_replicas.clear();
        self.set_replicas(replicas);
    }

    fn set_replicas(&mut self, replicas: Vec<BrokerId>) {
        let directory = |id: &BrokerId| match self.after.replicas.iter().position(|it| it == id) {
            Some(place) => self.after.directories[place],
            None => self.brokers.directory_for_new(*id),
        };
        self.after.directories = replicas.iter().map(directory).collect();
        self.after.replicas = replicas;
    }
}
