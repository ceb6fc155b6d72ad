//! A follower passes the answers of its leader to the replica.

use bytes::Bytes;
use env::Env;
use partition::{Copying, FetchPosition, Input, LeaderAnswer, Offered, Treatment};
use protocol::fetch_response::PartitionData;
use records::Batches;
use storage::format::batch_meta;
use types::{ErrorCode, NextOffset};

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
            let (state, committed) = (&mut self.state, NextOffset(data.high_watermark));
            let now = || work.node.membership(&state.registration);
            match state.condition.treat(asked, answer, committed, now) {
                Treatment::Apply => self.copy(work, asked, answer, records, expired_end),
                Treatment::Trial => repair::trial_answered(state, asked, answer, records),
                Treatment::Dispute => {
                    self.review_condition(work);
                    Err(ErrorCode::OFFSET_OUT_OF_RANGE)
                }
            }
        });
        let copied = Copied {
            result,
            from,
            bytes,
            cuts: !was_cut && self.state.cut.is_some(),
        };
        self.following.answered(&self.state, asked, &data, copied);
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
        let Some(mut copying) = Copying::of(asked, answer, expired_end) else {
            return self
                .state
                .cut
                .map(drop)
                .ok_or(ErrorCode::OFFSET_OUT_OF_RANGE);
        };
        // A nearly full disk takes only metadata and committed offsets. The follower goes on fetching
        // all the same, because only the leader's log start can free its space.
        if !records.is_empty() && self.state.lacks_room() {
            self.state.leave_isr_for_disk();
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        for batch in Batches::new(records) {
            let batch = batch.and_then(|batch| batch.verify_crc().map(|()| batch));
            let batch = batch.map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
            let (bytes, header) = (batch.bytes(), batch.header());
            let batch = batch_meta::of_batch(header, bytes);
            let (epoch, offset) = (header.leader_epoch, header.base_offset);
            let input = copying.offer(&self.state.replica, epoch, offset, batch.clone());
            self.step(work, input, Some((bytes, header)));
            match copying.offered(&self.state.replica) {
                Offered::Taken => {}
                Offered::Expired => self.step(work, Input::CopiedExpired { batch }, None),
                Offered::Refused => {
                    return (self.state.cut.map(drop)).ok_or(ErrorCode::KAFKA_STORAGE_ERROR);
                }
            }
            if work.node.env.buggify("copy a part of the answer") {
                break;
            }
        }
        if let Some(end) = copying.finish(&self.state.replica) {
            self.expire_before(work, end);
        }
        Ok(())
    }
}
