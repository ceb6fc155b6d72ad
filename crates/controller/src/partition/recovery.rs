//! Replicas whose logs may lack records: resignations, and elections that compare logs.
//!
//! **Source** The unclean recovery of KIP-966. There the controller asks; here the replicas report.

use std::cmp::Reverse;

use metadata::Durability;
use metadata::topic::DIRECTORY_LOST;
use partition::{Extent, Health, Report};
use types::{BrokerId, ErrorCode, LeaderEpoch, sometimes};

use super::{Awaited, Change};

impl Change<'_> {
    /// A replica says how its log is.
    ///
    /// # Errors
    /// The report is stale, or its sender is no replica.
    pub fn hear(&mut self, sender: BrokerId, report: Report) -> Result<(), ErrorCode> {
        self.check_epochs(report.leader_epoch, report.partition_epoch)?;
        if !self.before.replicas.contains(&sender) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let can_succeed = |id| id != sender && !self.brokers.is_fenced(id);
        let has_successor = self.complete_replicas().any(can_succeed);
        sometimes!(Common: "a replica reports a defect, and none can succeed it"
            if !matches!(report.health, Health::Sound | Health::Diverged) && !has_successor);
        match report.health {
            Health::Sound => self.reinstate(sender, report.extent),
            Health::Diverged => {
                self.dispute(sender);
                return Ok(());
            }
            Health::Lost => self.lose_log(sender),
            // It serves what it can.
            _ if !has_successor => {}
            Health::Unusable if report.extent.is_some() => {}
            Health::Unusable => self.distrust(sender),
            Health::Damaged => self.disqualify(sender),
        }
        // The replica may cut its log, so what it has fetched must not bring it back into the ISR.
        self.needs_leader_epoch |= report.health != Health::Sound;
        self.note(sender, report);
        Ok(())
    }

    /// Takes earlier reports of running processes into account. Logs do not grow without a leader,
    /// so those of this leader epoch are still true.
    pub fn recall(
        &mut self,
        reports: impl IntoIterator<Item = (BrokerId, Report)>,
        awaited: Awaited,
    ) {
        for (sender, report) in reports {
            self.note(sender, report);
        }
        self.awaited = Some(awaited);
    }

    fn note(&mut self, sender: BrokerId, report: Report) {
        if !self.before.has_leader() && report.leader_epoch == self.before.leader_epoch {
            self.reports.insert(sender, report);
        }
    }

    /// The replica had synced every committed record, and nothing was committed since.
    fn reinstate(&mut self, id: BrokerId, log: Option<Extent>) {
        // A node makes an empty log while its disk is absent. That one stays if the disk returns without the old log.
        let may_stand_in = log.is_some_and(|it| it.log_end.0 == 0) && !self.after.elr.is_empty();
        let is_complete = self.after.last_known_elr.contains(&id)
            && !may_stand_in
            && self.rules.durability == Durability::Synced
            && !self.has_uncertain_ends(id)
            && !self.lacks_directory(id);
        if is_complete {
            sometimes!(Common: "a last known replica is eligible again");
            self.after.last_known_elr.retain(|it| *it != id);
            self.after.elr.push(id);
        }
    }

    /// A replica without its log makes way for any replica that may have one.
    fn lose_log(&mut self, id: BrokerId) {
        let mut replicas = self.after.replicas.iter();
        let may_have_log = |id| !self.lacks_directory(id) || self.after.awaits_disk_of(id);
        if replicas.any(|other| *other != id && may_have_log(*other)) {
            sometimes!(Common: "a replica reports that its log is lost");
            self.disqualify(id);
            self.set_directory(id, DIRECTORY_LOST);
        }
    }

    /// The winner of an unclean election, if one is due and all running replicas have reported.
    pub(super) fn unclean_leader(&self) -> Option<BrokerId> {
        let (after, is_allowed) = (&self.after, self.rules.allows_unclean_election);
        let mut running = after.replicas.clone();
        running.retain(|id| !self.brokers.is_fenced(*id));
        if let [only] = after.replicas[..] {
            return running
                .pop()
                .filter(|_| is_allowed || !self.lacks_directory(only));
        }
        let has_reported = |id: &BrokerId| self.reports.contains_key(id);
        let is_due = running.iter().all(has_reported)
            && !after.replicas.iter().any(|id| self.is_starting(*id))
            && (is_allowed || self.is_waiting_useless());
        sometimes!(Common: "an election waits for reports of logs"
            if !is_due && !running.is_empty());
        sometimes!(Common: "an election compares several logs" if is_due && running.len() > 1);
        self.best_log(&running).filter(|_| is_due)
    }

    /// Whether every replica that may have more committed records than the others shows its log.
    fn is_waiting_useless(&self) -> bool {
        let after = &self.after;
        let mut awaited = match after.last_known_elr.is_empty() {
            true => after.replicas.clone(),
            false => after.last_known_elr.clone(),
        };
        awaited.retain(|id| !self.lacks_directory(*id));
        let is_back = |id: &BrokerId| !self.brokers.is_fenced(*id) && self.extent(*id).is_some();
        after.elr.is_empty() && awaited.iter().all(is_back) && !awaited.is_empty()
    }

    /// Whether a running replica cannot show a log that a restart may bring back.
    pub(super) fn has_hidden_log(&self) -> bool {
        self.reports.iter().any(|(id, it)| {
            let may_count = it.health == Health::Unusable || self.after.last_known_elr.contains(id);
            may_count
                && it.extent.is_none()
                && !self.brokers.is_fenced(*id)
                && !self.lacks_directory(*id)
        })
    }

    fn best_log(&self, running: &[BrokerId]) -> Option<BrokerId> {
        let logs = || {
            running
                .iter()
                .filter_map(|id| Some((*id, self.extent(*id)?)))
        };
        let is_last_known = |id: &BrokerId| self.after.last_known_elr.contains(id);
        let may_be_complete = |id: &BrokerId, it: &Extent| {
            logs().all(|(_, other)| {
                // An earlier unclean election may have given up what the older log calls committed.
                let is_older = (LeaderEpoch(0)..it.last_epoch).contains(&other.last_epoch);
                other.high_watermark <= it.log_end || is_older && is_last_known(id)
            })
        };
        // A later epoch outside the last known ELR can consist of records that a deposed leader wrote
        // in the place of committed ones (figure 8 of the Raft paper).
        let last_trusted = logs()
            .filter(|(id, it)| is_last_known(id) && may_be_complete(id, it))
            .map(|(_, it)| it.last_epoch)
            .filter(|epoch| *epoch != LeaderEpoch::NONE)
            .max();
        let best = logs().min_by_key(|(id, it)| {
            let is_trusted = last_trusted.is_none_or(|epoch| it.last_epoch <= epoch);
            let reach = (
                may_be_complete(id, it),
                is_trusted,
                it.last_epoch,
                it.log_end,
            );
            (
                Reverse(reach),
                self.lacks_directory(*id),
                self.reports[id].health,
                self.brokers.status(*id),
            )
        });
        best.map(|(id, _)| id)
    }

    pub(super) fn extent(&self, id: BrokerId) -> Option<Extent> {
        self.reports.get(&id)?.extent
    }
}
