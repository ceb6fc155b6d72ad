//! Chooses the leader of a partition.

use metadata::Durability;
use types::{BrokerId, ErrorCode, sometimes};

use super::{Awaited, Change, Status};

impl Change<'_> {
    /// Makes the first replica the leader.
    ///
    /// # Errors
    /// It leads already, or it cannot lead.
    pub fn elect_preferred(&mut self) -> Result<(), ErrorCode> {
        let preferred = self.after.replicas[0];
        if self.after.leader == preferred {
            return Err(ErrorCode::ELECTION_NOT_NEEDED);
        }
        if !self.after.isr.contains(&preferred) || self.brokers.status(preferred) != Status::Active
        {
            return Err(ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE);
        }
        sometimes!(Common: "the preferred replica is elected");
        self.after.leader = preferred;
        Ok(())
    }

    /// The leader leaves the ISR, as if it were fenced, if another replica has all committed records.
    pub fn leader_is_unreachable(&mut self) {
        let after = &self.after;
        let successor = (self.best(|id| id != after.leader && after.isr.contains(&id)))
            .or_else(|| self.best(|id| after.isr == [after.leader] && self.is_trusted(id)));
        if let Some(successor) = successor {
            self.hand_over_to(successor);
        } else if after.isr == [after.leader] && self.best(|id| after.elr.contains(&id)).is_some() {
            self.step_down_for_comparison();
        }
    }

    /// The leader leaves the ISR. `successor` is a member of the ISR, or of the ELR if no other is left.
    pub(crate) fn hand_over_to(&mut self, successor: BrokerId) {
        let mut isr = self.after.isr.clone();
        isr.retain(|id| *id != self.after.leader);
        if isr.is_empty() {
            assert!(self.after.elr.contains(&successor));
            isr.push(successor);
        }
        assert!(isr.contains(&successor));
        self.set_isr(isr);
        self.after.leader = successor;
    }

    /// Allows one unclean election.
    ///
    /// # Errors
    /// The partition has a leader, all its brokers are fenced, or a running one does not show its log.
    pub fn elect_unclean(&mut self) -> Result<(), ErrorCode> {
        if self.after.has_leader() {
            return Err(ErrorCode::ELECTION_NOT_NEEDED);
        }
        sometimes!(Uncommon: "an operator asks for an unclean election");
        self.rules.allows_unclean_election = true;
        self.awaited = Some(Awaited::Nobody);
        self.unclean_leader()
            .filter(|_| !self.has_hidden_log())
            .ok_or(ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE)?;
        Ok(())
    }

    /// If the ISR is empty, the best replica that may lead becomes its only member.
    pub(super) fn refill_empty_isr(&mut self) {
        let after = &self.after;
        if !after.isr.is_empty() {
            return;
        }
        if let Some(trusted) = self.best(|id| self.is_trusted(id)) {
            sometimes!(Common: "an eligible replica is elected from outside the ISR");
            return self.set_isr(vec![trusted]);
        }
        if let Some(eligible) = self.best(|id| after.elr.contains(&id)) {
            return self.elect_by_comparison(eligible);
        }
        if let Some(chosen) = self.unclean_leader() {
            sometimes!(Common: "a replica is elected that may lack records");
            self.set_isr(vec![chosen]);
            // From now on, the log of this replica says what is committed.
            self.after.elr.clear();
            self.after.last_known_elr.clear();
            if self.rules.allows_unclean_election {
                self.after.given_up = self.after.replicas.clone();
            }
            self.mark_uncompared(chosen);
            // An only replica that gets its directory back has all that it had synced.
            self.is_unclean = self.rules.allows_unclean_election
                || self.after.replicas.len() > 1
                || self.rules.durability != Durability::Synced
                || self.has_uncertain_ends(chosen);
            self.needs_leader_epoch = true;
        }
    }

    /// Whether the replica is in the ELR, and has run ever since it had all committed records. An only replica has
    /// nothing to be compared with, and sends no report.
    fn is_trusted(&self, id: BrokerId) -> bool {
        let after = &self.after;
        after.elr.contains(&id) && (after.replicas == [id] || !after.uncompared.contains(&id))
    }

    /// The leader stays, unless it has left the ISR, or is drained and can be replaced.
    pub(super) fn choose_leader(&mut self) {
        let (leader, isr) = (self.after.leader, &self.after.isr);
        let best = self.best(|id| isr.contains(&id)).unwrap_or(BrokerId::NONE);
        if !isr.contains(&leader) || self.brokers.status(best) < self.brokers.status(leader) {
            self.after.leader = best;
        }
    }

    /// The first candidate that is active, or else the first that is drained.
    fn best(&self, is_candidate: impl Fn(BrokerId) -> bool) -> Option<BrokerId> {
        (self.after.replicas.iter().copied())
            .filter(|id| is_candidate(*id) && !self.brokers.is_fenced(*id))
            .min_by_key(|id| self.brokers.status(*id))
    }
}
