//! Replicas with a defect tell the controller, which takes them out of the ISR.
//!
//! `partition::Condition` decides for an open log, and `partition::Defect` for one that is not open.

use env::Env;
use metadata::PartitionRegistration;
use partition::{Defect, Membership, Remedy, Report};
use types::{NextOffset, TopicPartition, sometimes};

use super::{Node, PartitionState, assignment};

impl<E: Env> Node<E> {
    /// Reports `defect` if that is due. The periodic check repeats a report that gets lost.
    pub fn treat(
        &self,
        partition: TopicPartition,
        registration: &PartitionRegistration,
        defect: Defect,
    ) -> Remedy {
        let now = self.membership(registration);
        self.report(partition, registration, defect.report(now, None));
        defect.remedy(now)
    }

    /// If the first directory hangs too, the controller decides about the whole broker. And a report that
    /// waits for a controller can arrive when the disk works again.
    pub fn may_report_hangs(&self) -> bool {
        let first = &self.logs.placement().dirs()[0];
        !(first.hangs() || first.pulse.stands_still()) && !self.has_lost_session()
    }

    pub fn report(
        &self,
        partition: TopicPartition,
        registration: &PartitionRegistration,
        report: Option<Report>,
    ) {
        // The controller elects an only replica without looking at its log.
        let is_needed = registration.replicas.len() > 1 || registration.has_leader();
        if let Some(report) = report.filter(|_| is_needed) {
            (self.config.replication.isr_changes).report(partition, report);
        }
    }

    pub fn membership(&self, registration: &PartitionRegistration) -> Membership {
        let (me, image) = (self.config.me, self.config.replication.image());
        let may_have_log =
            |id| !image.lacks_directory(registration, id) || registration.awaits_disk_of(id);
        assignment(registration).membership(me, |id| image.is_active(id), may_have_log)
    }
}

impl<E: Env> PartitionState<E> {
    /// The disk hangs, or has refused records because it is full. Producers need not wait for this replica,
    /// if there are enough others. The next check or refusal repeats a report that gets lost.
    pub fn leave_isr_for_disk(&self) {
        // A hung leader cannot even help other replicas to catch up.
        let needed = match self.replica.is_leader() && self.hangs() {
            true => 1,
            false => self.min_isr(),
        };
        if self.registration.isr.len() > needed {
            sometimes!(Common: "a replica with a full disk leaves the ISR" if self.lacks_room());
            self.node
                .treat(self.id, &self.registration, Defect::Unusable);
        }
    }

    /// If the first directory hangs, the whole broker is fenced instead.
    pub fn hangs(&self) -> bool {
        self.node.logs.placement().hangs_in_further_dir(self.id)
    }

    /// The damaged range that has the last record before `end`.
    pub fn damage_before(&self, end: NextOffset) -> Option<&storage::format::state::FaultyRange> {
        let mut faulty = self.driver.log.faulty().iter();
        faulty.find(|range| range.from.is_before(end) && end <= range.to)
    }
}
