//! The periodic check of a partition: followers that lag, its own disk, and its links to the other nodes.

use env::Env;
use types::{Mono, sometimes};

use super::Partition;
use crate::replicate::repair;
use crate::task::work::Work;

impl<E: Env> Partition<E> {
    pub fn check_health(&mut self, work: &mut Work<E>, lag_ms_max: i64) {
        if self.state.replica.is_leader() {
            let input = self.past_ends.check(&self.state, lag_ms_max);
            self.step(work, input, None);
        }
        self.review_condition(work);
        if self.state.registration.replicas.len() > 1 {
            (work.node.logs.committed).note(self.state.id, self.state.replica.committed());
        }
        if self.state.hangs() && work.node.may_report_hangs() {
            self.state.leave_isr_for_disk();
        }
        if self.state.is_cut_off() {
            self.release_clients(work);
        } else if work.node.config.followers_serve && work.node.has_lost_session() {
            self.consumers.wake();
        }
    }

    pub(super) fn review_condition(&mut self, work: &mut Work<E>) {
        // Nothing else tells a follower that stays out of the ISR that its disk works again.
        if self.state.cut.is_none()
            && (repair::review(&mut self.state) || self.following.fetching.stays_out())
        {
            work.dirty.push(self.state.id);
        }
    }

    /// Answers the clients that were already waiting.
    fn release_clients(&mut self, work: &mut Work<E>) {
        sometimes!(Uncommon: "a leader is cut off, and sends its clients away");
        let now = work.node.now().mono;
        if work.cut_off_warning.rings(now) {
            tracing::warn!(
                event = "leader_cut_off",
                topic = &*self.state.topic,
                partition = self.state.id.partition.0,
                "a leader hears neither from the controller nor from a follower, so it sends clients away: check the network and the other nodes"
            );
        }
        self.consumers.wake();
        self.time_out_requests(work, Mono(u64::MAX));
    }
}
