//! A follower passes the answers of its leader to the replica.

use bytes::Bytes;
use env::Env;
use partition::{FetchPosition, Input, LeaderAnswer};
use protocol::fetch_response::PartitionData;
use records::Batches;
use storage::format::batch_meta;
use types::{ErrorCode, LogPosition, NextOffset, sometimes};

use super::Partition;
use crate::replicate::following::{Copied, Following, leader_answer, must_keep_tail};
use crate::replicate::repair;
use crate::task::work::Work;

impl<E: Env> Partition<E> {
    /// The leader has answered a fetch at `asked`.
    pub fn fetched(&mut self, work: &mut Work<E>, asked: FetchPosition, mut data: PartitionData) {
        work.dirty.push(self.state.id);
        let records = data.records.take().unwrap_or_default().into_bytes();
        let (from, bytes) = (self.state.replica.log_end(), records.len());
        let was_cut = self.state.cut.is_some();
        Following::arrived(&self.state, &data, bytes);
        let expired_end = NextOffset(data.ottla_expired_end);
        let result = leader_answer(&data).and_then(|answer| {
            if self.state.condition.is_damaged() {
                return repair::trial_answered(&mut self.state, asked, answer, records);
            }
            if self.disputes(work, asked, answer, NextOffset(data.high_watermark)) {
                return Err(ErrorCode::OFFSET_OUT_OF_RANGE);
            }
            self.copy(work, asked, answer, records, expired_end)
        });
        let copied = Copied {
            result,
            from,
            bytes,
            cuts: !was_cut && self.state.cut.is_some(),
        };
        self.following.answered(&self.state, asked, &data, copied);
    }

    /// Whether the follower asks the controller for a comparison of the logs, instead of cutting its own.
    fn disputes(
        &mut self,
        work: &mut Work<E>,
        asked: FetchPosition,
        answer: LeaderAnswer,
        committed: NextOffset,
    ) -> bool {
        if !matches!(answer, LeaderAnswer::Diverging(_)) {
            return false;
        }
        let now = work.node.membership(&self.state.registration);
        let disputes = self.state.condition.disputes(asked, answer, committed, now);
        if disputes {
            self.review_condition(work);
        }
        disputes
    }

    fn copy(
        &mut self,
        work: &mut Work<E>,
        asked: FetchPosition,
        answer: LeaderAnswer,
        records: Bytes,
        expired_end: NextOffset,
    ) -> Result<(), ErrorCode> {
        let was_cut = self.state.cut.is_some();
        self.step(work, Input::LeaderAnswered { asked, answer }, None);
        if let (LeaderAnswer::Diverging(_), Some(cut), false) = (answer, self.state.cut, was_cut) {
            self.following.keeps_tail = must_keep_tail(&self.state, cut);
        }
        if !matches!(answer, LeaderAnswer::Agreed(_)) {
            return self
                .state
                .cut
                .map(drop)
                .ok_or(ErrorCode::OFFSET_OUT_OF_RANGE);
        }
        // A nearly full disk takes only metadata and committed offsets. The follower goes on fetching
        // all the same, because only the leader's log start can free its space.
        if !records.is_empty() && self.state.lacks_room() {
            self.state.leave_isr_for_disk();
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        let mut at = LogPosition {
            leader_epoch: asked.leader_epoch,
            log_end: asked.log_end,
        };
        for batch in Batches::new(records) {
            let batch = batch.and_then(|batch| batch.verify_crc().map(|()| batch));
            let batch = batch.map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
            let (bytes, header) = (batch.bytes(), batch.header());
            let batch = batch_meta::of_batch(header, bytes);
            let input = Input::Replicate {
                at,
                leader_epoch: header.leader_epoch,
                base_offset: header.base_offset,
                batch: batch.clone(),
            };
            let before = self.state.replica.log_end();
            self.step(work, input, Some((bytes, header)));
            at.log_end = self.state.replica.log_end();
            if at.log_end == before {
                sometimes!(Common: "a follower's log does not take a fetched batch");
                return self
                    .state
                    .cut
                    .map(drop)
                    .ok_or(ErrorCode::KAFKA_STORAGE_ERROR);
            }
            // Otherwise a new replica would remember each producer in the log for another day.
            if at.log_end <= expired_end {
                self.step(work, Input::CopiedExpired { batch }, None);
            }
            if work.node.env.buggify("copy a part of the answer") {
                break;
            }
        }
        // A late response says nothing about the batches of a later leader.
        if (at.leader_epoch, at.log_end)
            == (
                self.state.replica.leader_epoch(),
                self.state.replica.log_end(),
            )
        {
            self.expire_before(work, expired_end);
        }
        Ok(())
    }
}
