//! A partition serves fetches and lookups.

use env::Env;
use partition::{Fence, Follower};
use storage::error::ReadError;
use types::ErrorCode;

use super::Partition;
use crate::maintain::syncs;
use crate::message::{
    Budget, Fetch, FetchAnswer, FetchPartition, OffsetFound, OffsetQuery, Requester,
};
use crate::read::offsets;
use crate::read::plan::Planner;
use crate::replicate::leading;
use crate::replicate::repair::{self, Finding};
use crate::task::work::Work;
use crate::tiers::replica::has_outdated_records;

impl<E: Env> Partition<E> {
    /// Plans the read for a fetch, and remembers the fetch for news.
    pub fn fetch(
        &mut self,
        work: &mut Work<E>,
        fetch: &Fetch<E::Disk>,
        wanted: &FetchPartition,
        budget: Budget,
    ) -> FetchAnswer<E::Disk> {
        let mut answer = match &fetch.requester {
            Requester::Follower(follower)
                if leading::cannot_compare(&self.state, follower.id, wanted) =>
            {
                FetchAnswer::failed(wanted.index, ErrorCode::KAFKA_STORAGE_ERROR)
            }
            Requester::Follower(follower) => {
                if fetch.counts_as_copied {
                    let progress = leading::progress(&self.state, *follower, wanted);
                    self.step(work, progress, None);
                }
                let answer =
                    leading::read_for_follower(&mut self.planner(), follower.id, wanted, budget);
                // Such a follower waits for a throttle or for its disk. Appends would wake it in vain.
                let has_backlog =
                    answer.is_catch_up && wanted.offset.is_before(answer.high_watermark);
                if !has_backlog {
                    self.followers.add(&fetch.waiter, wanted.number);
                }
                answer
            }
            Requester::Consumer { isolation, rack } => {
                // The records may already be there and only need a sync.
                self.sync_for_readers(work);
                (self.consumers.with(*isolation)).add(&fetch.waiter, wanted.number);
                self.planner()
                    .for_consumer(rack, wanted, (*isolation).into(), budget)
            }
        };
        // The other partitions of the fetch would wait for this read.
        let reads_file = answer.plan.as_ref().is_some_and(|it| !it.is_in_memory());
        if reads_file && self.state.hangs() {
            return FetchAnswer::lasting_failure(wanted.index, ErrorCode::KAFKA_STORAGE_ERROR);
        }
        let is_consumer = matches!(fetch.requester, Requester::Consumer { .. });
        if is_consumer && let Some(plan) = &mut answer.plan {
            if let Some(limits) = plan.limits_mut() {
                limits.waiter = fetch.waiter.clone();
            }
            if let Some(local) = plan.local() {
                self.state.driver.log.note_consumer(local.size_hint());
            }
        }
        answer.lacks_acknowledged = is_consumer
            && self.state.owed_to_readers().is_some()
            && answer.rest.is_none()
            && !answer.is_lasting_error;
        let end = self.state.replica.log_end();
        // A follower needs more than one fetch to join the ISR.
        let is_joining = matches!(fetch.requester, Requester::Follower(it) if !self.state.registration.isr.contains(&it.id));
        answer.may_rest =
            wanted.offset == end.position() && answer.high_watermark == end && !is_joining;
        answer
    }

    fn planner(&mut self) -> Planner<'_, E> {
        Planner {
            state: &mut self.state,
            pointed: &self.pointed,
            demand: &mut self.demand,
        }
    }

    /// Takes the position of a follower that wants no records.
    pub fn follower_synced(
        &mut self,
        work: &mut Work<E>,
        follower: Follower,
        wanted: &FetchPartition,
    ) {
        if !leading::cannot_compare(&self.state, follower.id, wanted) {
            self.step(work, leading::progress(&self.state, follower, wanted), None);
        }
    }

    /// Starts a delayed sync, because a reader waits for the records.
    pub fn sync_for_readers(&mut self, work: &mut Work<E>) {
        if syncs::start_for_readers(&mut self.state) {
            work.dirty.push(self.state.id);
        }
    }

    /// Finds an offset for ListOffsets.
    pub fn look_up(
        &mut self,
        work: &mut Work<E>,
        query: &OffsetQuery,
    ) -> Result<OffsetFound<E::Disk>, ErrorCode> {
        let found = offsets::look_up(&self.state, query)?;
        if matches!(found, OffsetFound::Search(_) | OffsetFound::Tiered(..)) {
            self.follow_head_start(work);
            if has_outdated_records(&self.state) {
                // The search could find a deleted record.
                return Err(ErrorCode::OFFSET_NOT_AVAILABLE);
            }
        }
        Ok(found)
    }

    pub fn read_failed(&mut self, work: &mut Work<E>, fence: Fence, error: &ReadError) {
        if fence == self.state.replica.fence()
            && let Some(finding) = repair::note_failed_read(&mut self.state, error)
        {
            if finding == Finding::Damage {
                work.dirty.push(self.state.id);
            }
            self.review_condition(work);
        }
    }
}
