//! Every decision about one partition: its leader, its ISR, its ELR and its replicas.
//!
//! The caller tells a [`Change`] what has happened. [`Change::finish`] draws the consequences and
//! returns the record. The models in `specs` step this type.
//!
//! | Set | Its members | They lead |
//! |---|---|---|
//! | ISR | have every committed record, and are not fenced | first |
//! | ELR (KIP-966) | left an ISR that is now below its minimum. The high watermark has not moved since, so they have every committed record | if the ISR is empty |
//! | last known ELR | would be in the ELR, but lost their directory, could not write, or crashed with `ottla.durability=replicated` | with `synced`: they return to the ELR when their log works again. Otherwise the best log leads, when the ELR is empty and all of them are back |
//! | other replicas | may lack committed records | if their log is better than that of the ELR's best, or in an unclean election |
//!
//! A disk can return from a snapshot. So a member of the ELR that has restarted leads only after a `comparison`.

mod comparison;
mod election;
mod isr;
mod reassignment;
mod recovery;

use std::collections::BTreeMap;

use metadata::topic::{DIRECTORY_LOST, NO_LEADER_CHANGE, numbers};
use metadata::{Durability, PartitionRegistration, TopicConfig};
use partition::Report;
use protocol::PartitionChangeRecord;
use types::{BrokerId, Uuid, sometimes};

pub use crate::brokers::{Broker, Brokers, Status};
pub use comparison::Awaited;
pub use isr::IsrRequest;

/// The settings of a topic that elections depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Rules {
    pub min_insync_replicas: usize,
    pub durability: Durability,
    pub allows_unclean_election: bool,
}

impl Rules {
    pub(crate) fn of(config: &TopicConfig) -> Rules {
        Rules {
            min_insync_replicas: usize::try_from(config.min_insync_replicas).unwrap_or(1),
            // `flush.messages=1` does not count here: brokers need not agree on it.
            durability: config.acks_all,
            allows_unclean_election: config.unclean_leader_election_enable,
        }
    }

    /// With a smaller ISR, the leader does not advance the high watermark.
    pub(crate) fn min_isr(self, replicas: usize) -> usize {
        self.min_insync_replicas.min(replicas)
    }
}

/// A change of one partition that is being decided.
#[derive(Debug)]
pub struct Change<'a> {
    before: &'a PartitionRegistration,
    after: PartitionRegistration,
    rules: Rules,
    brokers: &'a Brokers,
    /// What the replicas have said since the partition lost its leader.
    reports: BTreeMap<BrokerId, Report>,
    /// Whose reports a comparison of the logs still needs. `None` if the caller has not brought the reports.
    awaited: Option<Awaited>,
    avoided: Vec<BrokerId>,
    restarted: Option<BrokerId>,
    old_logs: Vec<BrokerId>,
    /// In a new leader epoch, the leader forgets what its followers have claimed.
    needs_leader_epoch: bool,
    /// In a new partition epoch, the leader cannot change the ISR until it has the new metadata.
    needs_partition_epoch: bool,
    is_unclean: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// The caller fills in the topic and the partition.
    pub record: PartitionChangeRecord,
    /// The new leader may lack committed records.
    pub is_unclean: bool,
    /// What the decision knew of the logs.
    pub reports: BTreeMap<BrokerId, Report>,
    /// The replicas that were eligible, and lack committed records.
    pub old_logs: Vec<BrokerId>,
}

impl<'a> Change<'a> {
    /// `rules` and `brokers` already include what has happened.
    #[must_use]
    pub fn new(
        before: &'a PartitionRegistration,
        rules: Rules,
        brokers: &'a Brokers,
    ) -> Change<'a> {
        Change {
            before,
            after: before.clone(),
            rules,
            brokers,
            reports: BTreeMap::new(),
            awaited: None,
            avoided: Vec::new(),
            restarted: None,
            old_logs: Vec::new(),
            needs_leader_epoch: false,
            needs_partition_epoch: false,
            is_unclean: false,
        }
    }

    /// The partition before this change.
    #[must_use]
    pub fn partition(&self) -> &'a PartitionRegistration {
        self.before
    }

    /// A new process of the broker has registered. `was_clean`: the old one synced all its logs.
    pub fn restarted(&mut self, id: BrokerId, was_clean: bool) {
        let may_lack_records = self.has_uncertain_ends(id)
            || !was_clean && self.rules.durability == Durability::Replicated;
        if may_lack_records {
            self.distrust(id);
        }
        // A clean stop proves nothing about a second disk, so it makes no exception.
        self.restarted = Some(id);
    }

    fn has_uncertain_ends(&self, id: BrokerId) -> bool {
        (self.brokers.0.get(&id)).is_some_and(|it| it.has_uncertain_ends)
    }

    /// A directory of the broker has failed, or the broker has come back without it.
    pub fn lost_a_directory(&mut self, id: BrokerId) {
        if self.after.directory(id).is_none() {
            self.set_directory(id, DIRECTORY_LOST);
        }
        if self.lacks_directory(id) {
            sometimes!(Common: "a replica has lost its directory");
            self.distrust(id);
            // A running broker keeps its epoch, so its earlier fetches would still count.
            self.needs_leader_epoch = true;
        }
    }

    /// The broker is back with one more directory. A sole replica that was too new to be reported
    /// when a directory failed may be there, and no other copy can suffer if it is not.
    pub fn regained_a_directory(&mut self, id: BrokerId) {
        if self.after.directories == [DIRECTORY_LOST] {
            self.set_directory(id, self.brokers.directory_for_new(id));
        }
    }

    /// The broker says in which directory its replica is.
    pub fn assign_directory(&mut self, id: BrokerId, directory: Uuid) {
        if self.after.directory(id) == Some(directory) {
            return;
        }
        if self.lacks_directory(id) {
            sometimes!(Uncommon: "a replica that had lost its directory gets another");
            // This is a new, empty copy.
            self.disqualify(id);
        }
        self.set_directory(id, directory);
        if self.lacks_directory(id) {
            self.lost_a_directory(id);
        }
    }

    /// The settings of the topic were `old` until now.
    pub fn rules_changed(&mut self, old: Rules) {
        // A leader that does not know the higher minimum yet could shrink the ISR below it, and
        // then commit records that the ELR lacks.
        let replicas = self.after.replication_factor();
        self.needs_partition_epoch |= self.rules.min_isr(replicas) > old.min_isr(replicas);
        if (old.durability, self.rules.durability) == (Durability::Replicated, Durability::Synced) {
            sometimes!(Rare: "a topic gets syncs while it has eligible replicas"
                if !self.after.elr.is_empty());
            // These may have crashed already. From now on that would not count as a loss.
            self.after.elr.clear();
            self.after.last_known_elr.clear();
        }
    }

    /// Takes fenced brokers out of the ISR, completes the reassignment if it can, and elects a
    /// leader if one is needed. Returns `None` if nothing changes.
    #[must_use]
    pub fn finish(mut self) -> Option<Outcome> {
        let mut isr = self.after.isr.clone();
        isr.retain(|id| !self.brokers.is_fenced(*id));
        self.set_isr(isr);
        self.mark_restarted();
        self.refill_empty_isr();
        self.complete_reassignment();
        self.choose_leader();
        if self.after.isr.len() >= self.rules.min_isr(self.after.replication_factor()) {
            self.after.elr.clear();
            self.after.last_known_elr.clear();
        }
        self.after.unmark_in_sync();
        self.outcome()
    }

    fn outcome(self) -> Option<Outcome> {
        let (before, after) = (self.before, &self.after);
        let is_renewed = self.needs_leader_epoch && after.has_leader();
        if before == after && !is_renewed && !self.needs_partition_epoch {
            return None;
        }
        sometimes!(Common: "a partition loses its last leader"
            if before.has_leader() && !after.has_leader());
        let changed = |old: &[BrokerId], new: &[BrokerId]| (old != new).then(|| numbers(new));
        let has_moved =
            before.replicas != after.replicas || before.directories != after.directories;
        let record = PartitionChangeRecord {
            leader: if is_renewed || before.leader != after.leader {
                after.leader.0
            } else {
                NO_LEADER_CHANGE
            },
            isr: changed(&before.isr, &after.isr),
            eligible_leader_replicas: changed(&before.elr, &after.elr),
            last_known_elr: changed(&before.last_known_elr, &after.last_known_elr),
            replicas: changed(&before.replicas, &after.replicas),
            adding_replicas: changed(&before.adding_replicas, &after.adding_replicas),
            removing_replicas: changed(&before.removing_replicas, &after.removing_replicas),
            ottla_uncompared: changed(&before.uncompared, &after.uncompared),
            ottla_given_up: changed(&before.given_up, &after.given_up),
            directories: has_moved.then(|| after.directories.clone()),
            ..Default::default()
        };
        Some(Outcome {
            record,
            is_unclean: self.is_unclean,
            reports: self.reports,
            old_logs: self.old_logs,
        })
    }

    /// Replicas that leave the ISR join the ELR. `finish` clears it if the ISR is large enough.
    fn set_isr(&mut self, isr: Vec<BrokerId>) {
        for id in &isr {
            let is_new = || self.lacks_directory(*id) || self.after.directory(*id).is_none();
            if !self.after.isr.contains(id) && is_new() {
                // The broker has made a new copy.
                self.set_directory(*id, self.brokers.directory_for_new(*id));
            }
        }
        let after = &mut self.after;
        after.elr.append(&mut after.isr);
        after.elr.retain(|id| !isr.contains(id));
        after.last_known_elr.retain(|id| !isr.contains(id));
        after.isr = isr;
    }

    /// The replicas that have every committed record.
    fn complete_replicas(&self) -> impl Iterator<Item = BrokerId> {
        self.after.isr.iter().chain(&self.after.elr).copied()
    }

    /// The replica may have lost committed records.
    fn distrust(&mut self, id: BrokerId) {
        if self.complete_replicas().any(|it| it == id) {
            sometimes!(Common: "a complete replica is only last known from now on");
            self.disqualify(id);
            self.after.last_known_elr.push(id);
        }
    }

    /// The replica must catch up with a leader before it can lead.
    fn disqualify(&mut self, id: BrokerId) {
        self.after.isr.retain(|it| *it != id);
        self.after.elr.retain(|it| *it != id);
        self.after.last_known_elr.retain(|it| *it != id);
    }

    fn lacks_directory(&self, id: BrokerId) -> bool {
        self.after.lacks_directory(id, self.brokers.log_dirs(id))
    }

    fn set_directory(&mut self, id: BrokerId, directory: Uuid) {
        if let Some(place) = self.after.replicas.iter().position(|it| *it == id) {
            self.after.directories[place] = directory;
        }
    }
}
