//! Elections after a restart, in which a replica's disk can have returned from a snapshot.
//!
//! Such a replica is still in the ELR, although it lacks committed records. So a member of the ELR that has restarted is
//! *uncompared*, and leads only when the running replicas have reported, and none has a better log.
//!
//! The replicas that do not run are uncompared from then on. If one returns with records that the leader lacks, it
//! reports [`Health::Diverged`]. The partition then loses its leader, and the same comparison chooses the next.
//!
//! A log is *better* than another if it has all of it and more, or if only the other lacks records that are known
//! to be committed. Without an old disk, only the first can happen, and either log has every committed record.

use std::cmp::Reverse;

use partition::{Extent, Health};
use types::{BrokerId, sometimes};

use super::Change;

/// Whose reports a comparison waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// Those of all brokers that are not fenced, and of these fenced ones, which are opening their logs.
    Running { starting: Vec<BrokerId> },
    /// The partition has waited long enough.
    Nobody,
}

impl Change<'_> {
    /// A replica that has left an ISR with enough members must catch up anyway.
    pub(super) fn mark_restarted(&mut self) {
        let after = &self.after;
        let is_eligible = |id: &BrokerId| after.candidates().any(|it| it == *id);
        if let Some(id) = self.restarted.filter(is_eligible)
            && after.replicas.len() > 1
            && after.isr.len() < self.rules.min_isr(after.replication_factor())
            && !after.uncompared.contains(&id)
        {
            self.after.uncompared.push(id);
        }
    }

    /// An uncompared replica has records that the leader lacks.
    pub(super) fn dispute(&mut self, sender: BrokerId) {
        if self.after.has_leader()
            && self.after.uncompared.contains(&sender)
            && !self.brokers.is_fenced(sender)
        {
            self.step_down_for_comparison();
        }
    }

    pub(super) fn step_down_for_comparison(&mut self) {
        sometimes!(Rare: "a leader steps down for a comparison of the logs");
        self.set_isr(Vec::new());
        self.after.uncompared = self.after.replicas.clone();
    }

    /// Other brokers have not reached these lately. So they win a comparison only to save committed records.
    pub fn avoid(&mut self, brokers: Vec<BrokerId>) {
        self.avoided = brokers;
    }

    /// Elects `eligible`, which is a running member of the ELR, or a replica with a better log, if the reports are in.
    pub(super) fn elect_by_comparison(&mut self, eligible: BrokerId) {
        let Some(awaited) = &self.awaited else { return };
        let is_running = |id: &BrokerId| !self.brokers.is_fenced(*id) || self.is_starting(*id);
        let running = Vec::from_iter(self.after.replicas.iter().copied().filter(is_running));
        let is_complete = running == [eligible]
            || *awaited == Awaited::Nobody
            || running.iter().all(|id| self.reports.contains_key(id));
        let chosen = self.best_log_of(&running).unwrap_or(eligible);
        if !is_complete || self.brokers.is_fenced(chosen) {
            return sometimes!(Common: "an eligible replica waits for a comparison of the logs");
        }
        sometimes!(Uncommon: "a replica outside the ELR has the best log"
            if !self.after.elr.contains(&chosen));
        if let Some(best) = self.sound_log(chosen) {
            let lacks = |id: &BrokerId| {
                *id != chosen
                    && (self.sound_log(*id)).is_some_and(|it| it.lacks_committed_of(&best))
            };
            self.old_logs = self.after.elr.iter().copied().filter(lacks).collect();
            self.after.elr.retain(|id| !self.old_logs.contains(id));
        }
        self.mark_uncompared(chosen);
        self.set_isr(vec![chosen]);
    }

    /// Notes the replicas that this election has not seen.
    pub(super) fn mark_uncompared(&mut self, chosen: BrokerId) {
        let best = self.sound_log(chosen);
        let is_seen = self.extent(chosen).is_some();
        let is_open = |id: &BrokerId| {
            let Some(log) = (self.extent(*id)).filter(|it| is_seen && it.lineage.is_some()) else {
                return true;
            };
            best.is_some_and(|best| {
                // A shorter log can be an old one, and so must not lead next without a comparison.
                (self.after.elr.contains(id) && best.extends(&log))
                    || (self.brokers.is_fenced(*id) && self.is_better(*id, &log, &best))
            })
        };
        let replicas = self.after.replicas.iter().copied();
        let counted = replicas.filter(|id| !self.after.given_up.contains(id));
        self.after.uncompared = counted.filter(is_open).collect();
    }

    /// Whether the broker is fenced only because it is opening its logs, and the election waits for it.
    pub(super) fn is_starting(&self, id: BrokerId) -> bool {
        matches!(&self.awaited, Some(Awaited::Running { starting }) if starting.contains(&id))
    }

    fn best_log_of(&self, running: &[BrokerId]) -> Option<BrokerId> {
        let logs = || (running.iter()).filter_map(|id| Some((*id, self.sound_log(*id)?)));
        let eligible = logs().filter(|(id, _)| self.after.elr.contains(id));
        let mut best = eligible.min_by_key(|(id, it)| {
            let reach = Reverse((it.last_epoch, it.log_end));
            (self.avoided.contains(id), reach, self.brokers.status(*id))
        })?;
        for _ in running {
            let mut others = logs().filter(|(id, _)| !self.after.given_up.contains(id));
            match others.find(|(id, it)| self.is_better(*id, it, &best.1)) {
                Some(better) => best = better,
                None => break,
            }
        }
        Some(best.0)
    }

    /// Damage can hide the start of an epoch, so only sound logs are compared.
    fn sound_log(&self, id: BrokerId) -> Option<Extent> {
        let report = self.reports.get(&id)?;
        (report.extent).filter(|_| report.health == Health::Sound && !self.lacks_directory(id))
    }

    fn is_better(&self, id: BrokerId, log: &Extent, than: &Extent) -> bool {
        (log.extends(than) && !self.avoided.contains(&id))
            || (log.lineage.is_some()
                && than.lacks_committed_of(log)
                && !log.lacks_committed_of(than))
    }
}
