//! A partition carries out its maintenance.

use env::Env;
use types::{NextOffset, Offset, ProducerId};

use super::Partition;
use crate::maintain::{expiry, retention};
use crate::task::work::Work;
use crate::tiers::replica::{Backlog, deletable_end, expire_backlog, start_after_head};

impl<E: Env> Partition<E> {
    /// Checks a part of the producers. Returns the first one of the next part.
    pub fn expire_producers(
        &mut self,
        work: &mut Work<E>,
        from: Option<ProducerId>,
    ) -> Option<ProducerId> {
        let (input, next) = expiry::check(&self.state, from);
        self.step(work, input, None);
        (self.producer_claims).release(self.state.replica.producers(), from, next);
        (self.state.driver.log)
            .maintenance()
            .set_expired_end(self.state.replica.expired_end());
        next
    }

    /// Takes over the expired end of the leader, or the one that the log has stored.
    pub(super) fn expire_before(&mut self, work: &mut Work<E>, end: NextOffset) {
        if let Some(input) = expiry::take_over(&self.state, end) {
            self.step(work, input, None);
        }
        expiry::keep(&mut self.state, end);
    }

    /// Deletes old segments, and closes a segment that is too old. Returns whether it does either.
    pub fn clean_up(&mut self, work: &mut Work<E>) -> bool {
        self.demand = self.demand.older();
        if retention::save_or_release(&mut self.state) {
            work.dirty.push(self.state.id);
        }
        self.delete_old_records(work)
    }

    /// The part of [`Partition::clean_up`] that frees disk space.
    pub fn delete_old_records(&mut self, work: &mut Work<E>) -> bool {
        self.follow_head_start(work);
        expire_backlog(&self.state);
        // The leader decides what is deleted. Followers only free the space.
        let upto = match self.state.replica.is_leader() {
            true => deletable_end(&self.state),
            false => self.state.replica.log_start().end_before(),
        };
        retention::apply(&mut self.state, upto)
            || retention::bytes_worth_compacting(&self.state)
                .is_some_and(|bytes| self.roll_above(work, bytes))
    }

    /// Returns whether the log has more than `bytes`.
    pub fn roll_above(&mut self, work: &mut Work<E>, bytes: u64) -> bool {
        let is_above = self.state.driver.log.size_bytes() > bytes;
        if is_above && retention::roll(&mut self.state) {
            work.dirty.push(self.state.id);
        }
        is_above
    }

    /// Moves the start of a leader's log past the deleted, the compacted and the merged records.
    pub(super) fn follow_head_start(&mut self, work: &mut Work<E>) {
        let to = start_after_head(&self.state);
        if let Some(to) = to.filter(|to| Some(*to) > self.next_start.offset()) {
            self.move_start_in_turn(work, to);
            work.dirty.push(self.state.id);
        }
    }

    pub(super) fn move_start_in_turn(&mut self, work: &mut Work<E>, to: Offset) {
        if self.next_start.set(&mut self.state, to) {
            work.maintenance.queue_move_of_start(self.state.id);
        }
    }

    pub fn backlog(&self) -> Option<Backlog> {
        Backlog::of(&self.state, &self.pointed, self.next_start.offset())
    }
}
