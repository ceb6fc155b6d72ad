//! A leader that is cut off from the other nodes, and may have a successor
//! (docs/decisions/0095-leaders-that-are-cut-off.md).
//!
//! It still serves its committed records. But it takes no batches, and answers no question about the end of the log.

use env::{Clock, Env};
use types::{ErrorCode, Mono, sometimes};

use super::message::{FetchAnswer, FetchPartition};
use super::partition::Partition;
use super::work::Work;

/// How often a shard logs that it is cut off.
const REPORT_MS: i64 = 60_000;

impl<E: Env> Partition<E> {
    pub fn is_cut_off(&self, work: &Work<E>) -> bool {
        let contacts = &work.config.replication.contacts;
        self.registration.replicas.len() > 1
            && self.replica.is_leader()
            && contacts.may_be_replaced(work.env.clock().mono(), &self.registration)
    }

    /// The refusal for a consumer that has all records. It would wait here for more, or reset a valid offset.
    pub fn send_away(
        &self,
        work: &Work<E>,
        wanted: &FetchPartition,
        isolation: partition::Isolation,
    ) -> Option<FetchAnswer<E::Disk>> {
        let is_due =
            self.is_cut_off(work) && !wanted.offset.is_before(self.replica.end_for(isolation));
        is_due
            .then(|| FetchAnswer::lasting_failure(wanted.index, ErrorCode::NOT_LEADER_OR_FOLLOWER))
    }

    /// Answers the clients that were already waiting.
    pub fn release_clients(&mut self, work: &mut Work<E>) {
        sometimes!(Uncommon: "a leader is cut off, and sends its clients away");
        let now = work.now().mono;
        if now >= work.next_cut_off_report {
            work.next_cut_off_report = now.after_ms(REPORT_MS);
            tracing::warn!(
                event = "leader_cut_off",
                topic = &*self.topic,
                partition = self.id.partition.0,
                "a leader hears neither from the controller nor from a follower, so it sends clients away: check the network and the other nodes"
            );
        }
        self.consumers.wake();
        self.time_out_requests(work, Mono(u64::MAX));
    }
}
