//! Plans the read of one partition, and builds its answer, wherever its records are.

use std::sync::Weak;

use env::Env;
use metadata::bucket::Head;
use partition::{Isolation, Readable};
use records::pointer::POINTER_SIZE;
use storage::Rest;
use storage::error::ReadError;
use types::{BrokerId, ErrorCode, NextOffset, Offset, knob};

use super::planned::{Chunks, Limits, PlannedRead, Source};
use super::tails::Demand;
use crate::diskless::replica::{Content, Pointed};
use crate::message::{self, Budget, FetchAnswer, FetchPartition};
use crate::state::PartitionState;

/// How much is read of a log with pointers at once. No account has this memory yet.
const LOGGED_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Planner<'a, E: Env> {
    pub state: &'a mut PartitionState<E>,
    pub pointed: &'a Pointed,
    pub demand: &'a mut Demand,
}

/// Where a read begins.
enum Place {
    Log(Readable),
    /// Before the local log.
    Chunks(Head),
}

impl<E: Env> Planner<'_, E> {
    pub fn for_consumer(
        &mut self,
        rack: &str,
        wanted: &FetchPartition,
        isolation: Isolation,
        budget: Budget,
    ) -> FetchAnswer<E::Disk> {
        let (state, config) = (&*self.state, &self.state.node.config);
        // A consumer that has all records would wait here for more, or reset a valid offset.
        if !wanted.offset.is_before(state.replica.end_for(isolation)) && state.is_cut_off() {
            return FetchAnswer::lasting_failure(wanted.index, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        let wanted = &FetchPartition {
            last_fetched_epoch: wanted
                .last_fetched_epoch
                .filter(|it| !state.is_epoch_of_source(*it)),
            ..*wanted
        };
        // A consumer that comes from the source can be ahead of the copy. It waits, and keeps its offset.
        if state.registration.copy().is_some() && wanted.offset > state.replica.log_end().position()
        {
            let end = Place::Log(Readable::UpTo(state.replica.end_for(isolation)));
            let place = (state.replica.check_leader(wanted.current_leader_epoch)).map(|()| end);
            return self.read(wanted, place, isolation, budget);
        }
        if let Some(head) = state.head().filter(|_| config.tiers.is_some())
            && wanted.offset < local_start(state, head)
        {
            let place = state
                .replica
                .check_leader(wanted.current_leader_epoch)
                .and_then(|()| {
                    let place =
                        (wanted.offset >= state.log_start()).then_some(Place::Chunks(*head));
                    place.ok_or(ErrorCode::OFFSET_OUT_OF_RANGE)
                });
            return self.read(wanted, place, isolation, budget);
        }
        match config.followers_serve && !rack.is_empty() {
            true => self.by_rack(rack, wanted, isolation, budget),
            false => self.as_leader(wanted, isolation, budget),
        }
    }

    /// A follower in the ISR serves the consumer. The leader sends it to a follower in its rack.
    fn by_rack(
        &mut self,
        rack: &str,
        wanted: &FetchPartition,
        isolation: Isolation,
        budget: Budget,
    ) -> FetchAnswer<E::Disk> {
        let (epoch, from) = (wanted.current_leader_epoch, wanted.offset);
        if self.state.is_known_in_sync()
            && let Some(end) = self
                .state
                .replica
                .readable_on_follower(isolation, epoch, from)
        {
            return self.read(
                wanted,
                Ok(Place::Log(Readable::UpTo(end))),
                isolation,
                budget,
            );
        }
        let Some(follower) = follower_in_rack(self.state, rack, from) else {
            return self.as_leader(wanted, isolation, budget);
        };
        let answer = self.as_leader(wanted, isolation, Budget::default());
        FetchAnswer {
            preferred_replica: answer.error.is_none().then_some(follower),
            has_news: true,
            may_not_fit: false,
            ..answer
        }
    }

    pub fn as_leader(
        &mut self,
        wanted: &FetchPartition,
        isolation: Isolation,
        budget: Budget,
    ) -> FetchAnswer<E::Disk> {
        let readable = self.state.replica.readable(
            isolation,
            wanted.current_leader_epoch,
            wanted.last_fetched_epoch,
            wanted.offset,
        );
        self.read(wanted, readable.map(Place::Log), isolation, budget)
    }

    /// Builds the answer.
    fn read(
        &mut self,
        wanted: &FetchPartition,
        place: Result<Place, ErrorCode>,
        isolation: Isolation,
        budget: Budget,
    ) -> FetchAnswer<E::Disk> {
        if matches!(place, Ok(Place::Log(_))) {
            *self.demand = Demand::Recent;
        }
        let (state, mut answer) = (
            &*self.state,
            FetchAnswer::failed(wanted.index, ErrorCode::NONE),
        );
        let (end, head) = match place {
            Ok(Place::Log(Readable::UpTo(end))) => (Some(end), None),
            Ok(Place::Chunks(head)) => (Some(state.replica.end_for(isolation)), Some(head)),
            // Damaged batches at the end of an epoch can hide a later epoch, which the reader has.
            Ok(Place::Log(Readable::Diverging(end))) if state.damage_before(end.end).is_some() => {
                return FetchAnswer::failed(wanted.index, ErrorCode::KAFKA_STORAGE_ERROR);
            }
            Ok(Place::Log(Readable::Diverging(end))) => {
                answer.diverging = Some((end.epoch, end.end));
                (None, None)
            }
            Err(error) => return FetchAnswer { error, ..answer },
        };
        answer.high_watermark = state.replica.high_watermark();
        answer.last_stable_offset = state.replica.last_stable_offset();
        answer.log_start = match isolation {
            Isolation::LogEnd => state.replica.log_start(),
            _ => state.log_start(),
        };
        let Some(end) = end.filter(|end| wanted.offset.is_before(*end)) else {
            return answer;
        };
        if budget.bytes == 0 && !budget.min_one {
            (answer.may_not_fit, answer.rest) = (true, Some(Rest::BeyondLimit(0)));
            return answer;
        }
        let from = wanted.offset.max(answer.log_start);
        let limits = Limits {
            bytes_max: budget.bytes.min(wanted.bytes_max),
            min_one: budget.min_one,
            waiter: Weak::new(),
        };
        let plan = match head {
            Some(head) => Ok(self.plan_chunks(wanted, (head, end), isolation, limits)),
            None => self.plan_log(wanted, (from, end), isolation, limits),
        };
        match plan {
            Ok(plan) => {
                let local = plan.local();
                answer.may_not_fit =
                    !budget.min_one && local.is_none_or(|it| it.reads_file() || it.is_empty());
                answer.rest = local.map_or(Some(Rest::Elsewhere), |it| it.rest());
                answer.plan = Some(Box::new(plan));
            }
            Err(error) => answer.error = read_error(&error),
        }
        answer
    }

    fn plan_log(
        &mut self,
        wanted: &FetchPartition,
        (from, end): (Offset, NextOffset),
        isolation: Isolation,
        limits: Limits,
    ) -> Result<PlannedRead<E::Disk>, ReadError> {
        let content = match isolation {
            // A follower copies pointers as they are.
            Isolation::LogEnd => Content::Batches,
            _ => self.pointed.content_from(from),
        };
        let bytes_max = match content {
            // A pointer can be larger than its batch.
            Content::Pointers => {
                let most = knob!("bytes of pointers in a read": LOGGED_BYTES_MAX, 200..=1_000);
                limits.bytes_max.clamp(POINTER_SIZE, most)
            }
            Content::Batches | Content::Unknown => limits.bytes_max,
        };
        let driver = &mut self.state.driver;
        driver.is_used = true;
        let plan = driver
            .log
            .reads()
            .read(from, end, bytes_max, limits.min_one)?;
        let aborted = (isolation == Isolation::LastStable).then(|| {
            // Transactions that start after the read are not needed.
            let upto = plan.end_max().map_or(end, |read| read.min(end));
            driver.log.reads().aborted_between(wanted.offset, upto)
        });
        Ok(PlannedRead {
            partition: self.state.id,
            fence: self.state.replica.fence(),
            source: match content {
                Content::Batches => Source::Log(plan),
                Content::Unknown => Source::Unchecked(plan),
                Content::Pointers => Source::Pointers(plan, limits),
            },
            aborted,
        })
    }

    fn plan_chunks(
        &self,
        wanted: &FetchPartition,
        (head, end): (Head, NextOffset),
        isolation: Isolation,
        limits: Limits,
    ) -> PlannedRead<E::Disk> {
        let chunks = Chunks {
            head,
            offsets: wanted.offset..end.position(),
            local_start: local_start(self.state, &head),
            last_fetched_epoch: wanted.last_fetched_epoch,
            needs_aborted: isolation == Isolation::LastStable,
        };
        PlannedRead {
            partition: self.state.id,
            fence: self.state.replica.fence(),
            source: Source::Chunks(Box::new(chunks), limits),
            aborted: None,
        }
    }
}

/// Consumers get the records before this offset from chunks.
fn local_start<E: Env>(state: &PartitionState<E>, head: &Head) -> Offset {
    state.replica.log_start().max(head.local_start_min())
}

/// A follower in the consumer's rack, unless this broker is in it (KIP-392).
fn follower_in_rack<E: Env>(
    state: &PartitionState<E>,
    rack: &str,
    offset: Offset,
) -> Option<BrokerId> {
    // A new follower counts as if it had the records of the bucket, but it cannot serve them.
    if state.head().is_some_and(|it| offset.is_before(it.end)) {
        return None;
    }
    let image = state.node.config.replication.image();
    let is_near = |id: &BrokerId| {
        let broker = image.broker(*id).filter(|broker| broker.is_active());
        broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
    };
    let follower = state.replica.followers_with(offset).find(is_near);
    // Without a controller, the follower would soon send the consumer back.
    follower.filter(|_| !is_near(&state.node.config.me) && !state.node.lacks_controller())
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

impl From<message::Isolation> for Isolation {
    fn from(isolation: message::Isolation) -> Self {
        match isolation {
            message::Isolation::Uncommitted => Isolation::HighWatermark,
            message::Isolation::Committed => Isolation::LastStable,
        }
    }
}
