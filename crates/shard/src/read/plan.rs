//! Reads of a partition: records, offsets, leader epochs and sizes.

use std::sync::Weak;

use env::Env;
use partition::Readable;
use storage::Rest;
use storage::error::ReadError;
use storage::time_lookup::Search;
use tier::TimeGoal;
use types::{ErrorCode, LeaderEpoch, NextOffset, mutant};

use super::planned::PlannedRead;
use super::tails::Demand;
use crate::diskless::reads::Unresolved;
use crate::message::{
    Budget, EpochAnswer, EpochQuery, Fetch, FetchAnswer, FetchPartition, Isolation, OffsetFound,
    OffsetQuery, OffsetSpec, Requester,
};
use crate::partition::Partition;
use crate::task::work::Work;

impl<E: Env> Partition<E> {
    /// Plans the read for a fetch, and remembers the fetch for news.
    pub fn fetch(
        &mut self,
        work: &mut Work<E>,
        fetch: &Fetch<E::Disk>,
        wanted: &FetchPartition,
        mut budget: Budget,
    ) -> FetchAnswer<E::Disk> {
        let mut answer = match &fetch.requester {
            Requester::Follower(follower) if self.cannot_compare(follower.id, wanted) => {
                FetchAnswer::failed(wanted.index, ErrorCode::KAFKA_STORAGE_ERROR)
            }
            Requester::Follower(follower) => {
                if fetch.counts_as_copied {
                    self.follower_fetched(work, *follower, wanted);
                }
                let answer = self.read_for_follower(work, follower.id, wanted, budget);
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
                if let Some(refusal) = self.send_away(work, wanted, (*isolation).into()) {
                    return refusal;
                }
                if let Some(answer) =
                    self.read_tiered(work, &fetch.waiter, wanted, (*isolation).into(), budget)
                {
                    return answer;
                }
                let throttle = &work.config.replication.leader_throttle;
                let throttled = &self.config.leader_throttled_replicas;
                if throttled.contains(self.id.partition.0, work.config.me)
                    && mutant!("WIR-04")
                    && throttle.closed_until(work.now().mono).is_some()
                {
                    budget = Budget::default();
                }
                match work.config.followers_serve && !rack.is_empty() {
                    true => self.read_by_rack(work, rack, wanted, (*isolation).into(), budget),
                    false => self.read_as_leader(wanted, (*isolation).into(), budget),
                }
            }
        };
        // The other partitions of the fetch would wait for this read.
        let reads_file = answer
            .plan
            .as_ref()
            .is_some_and(|it| it.records.reads_file());
        if reads_file && self.hangs(work) && !mutant!("OWN-hung-disk/g") {
            return FetchAnswer::lasting_failure(wanted.index, ErrorCode::KAFKA_STORAGE_ERROR);
        }
        let is_consumer = matches!(fetch.requester, Requester::Consumer { .. });
        if is_consumer && let Some(plan) = &mut answer.plan {
            if let Some(unresolved) = &mut plan.unresolved {
                unresolved.waiter = fetch.waiter.clone();
            }
            self.driver.log.note_consumer(plan.records.size_hint());
        }
        answer.lacks_acknowledged =
            is_consumer && self.owed_to_readers().is_some() && answer.rest.is_none();
        let end = self.replica.log_end();
        // A follower needs more than one fetch to join the ISR.
        let is_joining = matches!(fetch.requester, Requester::Follower(it) if !self.registration.isr.contains(&it.id));
        answer.may_rest =
            wanted.offset == end.position() && answer.high_watermark == end && !is_joining;
        answer
    }

    /// A follower in the ISR serves the consumer. The leader sends it to a follower in its rack.
    fn read_by_rack(
        &mut self,
        work: &Work<E>,
        rack: &str,
        wanted: &FetchPartition,
        isolation: partition::Isolation,
        budget: Budget,
    ) -> FetchAnswer<E::Disk> {
        let (epoch, from) = (wanted.current_leader_epoch, wanted.offset);
        if self.is_known_in_sync(work)
            && let Some(end) = self.replica.readable_on_follower(isolation, epoch, from)
        {
            return self.read(wanted, Ok(Readable::UpTo(end)), isolation, budget);
        }
        let Some(follower) = self.follower_in_rack(work, rack, from) else {
            return self.read_as_leader(wanted, isolation, budget);
        };
        let answer = self.read_as_leader(wanted, isolation, Budget::default());
        FetchAnswer {
            preferred_replica: answer.error.is_none().then_some(follower),
            has_news: true,
            may_not_fit: false,
            ..answer
        }
    }

    pub fn read_as_leader(
        &mut self,
        wanted: &FetchPartition,
        isolation: partition::Isolation,
        budget: Budget,
    ) -> FetchAnswer<E::Disk> {
        let readable = self.replica.readable(
            isolation,
            wanted.current_leader_epoch,
            wanted.last_fetched_epoch,
            wanted.offset,
        );
        self.read(wanted, readable, isolation, budget)
    }

    fn read(
        &mut self,
        wanted: &FetchPartition,
        readable: Result<Readable, ErrorCode>,
        isolation: partition::Isolation,
        budget: Budget,
    ) -> FetchAnswer<E::Disk> {
        if readable.is_ok() {
            self.demand = Demand::Recent;
        }
        let mut answer = FetchAnswer::failed(wanted.index, ErrorCode::NONE);
        let end = match readable {
            Ok(Readable::UpTo(end)) => Some(end),
            // Damaged batches at the end of an epoch can hide a later epoch, which the reader has.
            Ok(Readable::Diverging(end)) if self.damage_before(end.end).is_some() => {
                return FetchAnswer::failed(wanted.index, ErrorCode::KAFKA_STORAGE_ERROR);
            }
            Ok(Readable::Diverging(end)) => {
                answer.diverging = Some((end.epoch, end.end));
                None
            }
            Err(error) => return FetchAnswer { error, ..answer },
        };
        answer.high_watermark = self.replica.high_watermark();
        answer.last_stable_offset = self.replica.last_stable_offset();
        answer.log_start = match isolation {
            partition::Isolation::LogEnd => self.replica.log_start(),
            _ => self.log_start(),
        };
        let Some(end) = end.filter(|end| wanted.offset.is_before(*end)) else {
            return answer;
        };
        if budget.bytes == 0 && !budget.min_one {
            (answer.may_not_fit, answer.rest) = (true, Some(Rest::BeyondLimit(0)));
            return answer;
        }
        let from = wanted.offset.max(answer.log_start);
        let bytes_max = budget.bytes.min(wanted.bytes_max);
        let resolves = match isolation {
            partition::Isolation::LogEnd => Some(false),
            _ => self.has_pointers(from),
        };
        let unresolved = (resolves == Some(true)).then(|| Unresolved {
            bytes_max,
            min_one: budget.min_one,
            waiter: Weak::new(),
        });
        let bytes_max = (unresolved.as_ref()).map_or(bytes_max, Unresolved::logged_bytes_max);
        self.driver.is_used = true;
        match (self.driver.log).read(from, end, bytes_max, budget.min_one) {
            Ok(plan) => {
                let aborted = (isolation == partition::Isolation::LastStable).then(|| {
                    // Transactions that start after the read are not needed.
                    let upto = plan.end_max().map_or(end, |read| read.min(end));
                    self.driver.log.aborted_between(wanted.offset, upto)
                });
                answer.may_not_fit = !budget.min_one && (plan.reads_file() || plan.is_empty());
                answer.rest = plan.rest();
                answer.plan = Some(Box::new(PlannedRead {
                    partition: self.id,
                    fence: self.replica.fence(),
                    records: plan,
                    unresolved,
                    may_find_pointers: resolves.is_none(),
                    aborted,
                }));
            }
            Err(error) => answer.error = read_error(&error),
        }
        answer
    }

    /// How far the log must be durable before readers see all acknowledged records (see
    /// [`partition::Replica::owed_to_readers`]). `None` if the disk is full or failed, so that
    /// nobody waits.
    pub fn owed_to_readers(&self) -> Option<NextOffset> {
        let owed = self.replica.owed_to_readers();
        owed.filter(|_| self.driver.is_sound())
    }

    /// Finds an offset for ListOffsets.
    pub fn look_up(
        &mut self,
        work: &mut Work<E>,
        query: &OffsetQuery,
    ) -> Result<OffsetFound<E::Disk>, ErrorCode> {
        let epoch = query.current_leader_epoch;
        let known = |offset, leader_epoch| OffsetFound::Known {
            offset,
            timestamp: -1,
            leader_epoch,
        };
        if let Some((offset, leader_epoch)) = self.end_of_tier(work, query.spec) {
            self.replica.check_leader(epoch)?;
            return Ok(known(offset.0, leader_epoch));
        }
        let end = self.replica.latest_offset(query.isolation.into(), epoch)?;
        if !query.accepts_stale && self.is_cut_off(work) {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let (log, decompressed_bytes_max) = (&self.driver.log, work.config.decompressed_bytes_max);
        let (goal, search) = match query.spec {
            OffsetSpec::Latest => return Ok(known(end.0, self.replica.leader_epoch())),
            OffsetSpec::MaxTimestamp => {
                let plan = log.offset_of_max_timestamp(end, decompressed_bytes_max);
                (
                    TimeGoal::Latest,
                    plan.map(|it| Search::MaxTimestamp(Box::new(it))),
                )
            }
            OffsetSpec::At(time) => {
                let plan = log.offset_for_timestamp(time, end, decompressed_bytes_max);
                (
                    TimeGoal::Since(time),
                    plan.map(|it| Search::Timestamp(Box::new(it))),
                )
            }
            // The bucket has no records of this partition.
            _ => return Ok(known(-1, LeaderEpoch::NONE)),
        };
        self.search_tiers(work, goal, search.map_err(|error| read_error(&error))?)
    }

    /// Finds the end of a leader epoch.
    pub fn epoch_end(&mut self, work: &Work<E>, query: &EpochQuery) -> EpochAnswer {
        let ended = self
            .replica
            .end_offset_for_leader_epoch(query.current_leader_epoch, query.leader_epoch);
        match ended {
            Ok(Some(end)) => EpochAnswer {
                index: query.index,
                error: ErrorCode::NONE,
                leader_epoch: end.epoch,
                end_offset: end.end,
                manifest: self.manifest_with_epoch(query.leader_epoch),
            },
            Ok(None) if self.is_cut_off(work) => {
                EpochAnswer::failed(query.index, ErrorCode::NOT_LEADER_OR_FOLLOWER)
            }
            Ok(None) => EpochAnswer::failed(query.index, ErrorCode::NONE),
            Err(error) => EpochAnswer::failed(query.index, error),
        }
    }
}

/// The error code for a failed read. Damaged records must not look like missing ones.
pub(crate) fn read_error(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::OutOfRange { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
        ReadError::Faulty { .. } => ErrorCode::CORRUPT_MESSAGE,
        // Retention or compaction has removed the segment meanwhile. The client tries again.
        ReadError::Gone | ReadError::Replaced => ErrorCode::OFFSET_NOT_AVAILABLE,
        ReadError::Io { .. } | ReadError::Starved | ReadError::Offline => {
            ErrorCode::KAFKA_STORAGE_ERROR
        }
    }
}

impl From<Isolation> for partition::Isolation {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::Uncommitted => partition::Isolation::HighWatermark,
            Isolation::Committed => partition::Isolation::LastStable,
        }
    }
}
