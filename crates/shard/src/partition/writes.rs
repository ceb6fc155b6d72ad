//! A leader passes appends and deletions to the replica.

use env::Env;
use partition::{Acks, Input, Origin};
use records::BatchHeader;
use state_machine::{Proposal, Refused};
use storage::format::batch_meta;
use tokio::sync::oneshot;
use types::{ErrorCode, NextOffset};

use super::Partition;
use crate::diskless::replica::point_to_bucket;
use crate::message::{DeleteRecords, Produce};
use crate::task::work::Work;
use crate::tiers;
use crate::write::copies::{self, Copied, CopyOrder, CopyState};
use crate::write::requests::Request;

/// How long a link waits for the commit of its batches before it looks at the log again.
const COPY_COMMIT_MS: i64 = 10_000;

impl<E: Env> Partition<E> {
    pub fn produce(&mut self, work: &mut Work<E>, mut produce: Produce, origin: Origin) {
        if let Some(error) = copies::refusal(&self.state, &produce.batch.header) {
            return produce.refuse(error);
        }
        // Later batches can have overtaken this one, and append times must not go back.
        if produce.batch.log_append_time.is_some() {
            produce.batch.renew_append_time(work.node.now().wall.into());
        }
        if produce.stored.is_some() {
            point_to_bucket(&self.state, &mut produce);
        }
        let newcomer = produce.client.take();
        if let Some((input, offered)) = self.appends.offer(&self.state, produce, origin) {
            let batch = &offered.batch;
            self.step(work, input, Some((&batch.bytes, &batch.header)));
            let id = batch.header.producer_id;
            if let Some(client) = newcomer
                && self.state.replica.producers().producer(id).is_some()
            {
                self.producer_claims.add(id, &client);
            }
            self.appends.decided(&self.state, offered);
        }
    }

    /// Appends records of a coordinator. The coordinator checks itself when they are committed.
    pub fn propose(
        &mut self,
        work: &mut Work<E>,
        proposal: Proposal,
    ) -> Result<NextOffset, Refused> {
        let header = BatchHeader::parse(&proposal.batch).expect("it was built just now");
        let input = Input::Append {
            token: self.appends.requests.token(),
            batch: batch_meta::of_batch(&header, &proposal.batch),
            acks: Acks::All,
            origin: Origin::Coordinator,
            expected: Some(proposal.at),
        };
        self.step(work, input, Some((&proposal.batch, &header)));
        let end = self.state.replica.log_end();
        (end > proposal.at.log_end).then_some(end).ok_or(Refused)
    }

    /// Appends the batches of a link. After an error, the log can have some of them.
    pub fn copy_from_source(
        &mut self,
        work: &mut Work<E>,
        order: &CopyOrder,
    ) -> Result<Copied, ErrorCode> {
        self.state.replica.check_leader(Some(order.leader_epoch))?;
        if let Some(error) = self.appends.refusal(&self.state) {
            return Err(error);
        }
        if !order.batches.is_empty() {
            copies::admit(&self.state, order)?;
        }
        let mut committed = None;
        for (index, batch) in order.batches.iter().enumerate() {
            let token = if index + 1 < order.batches.len() {
                self.appends.requests.token()
            } else {
                let (reply, result) = oneshot::channel();
                committed = Some(result);
                let deadline = self.state.node.deadline(COPY_COMMIT_MS);
                self.appends
                    .requests
                    .add(Request::Marker(reply), Some(deadline))
            };
            // The checksum does not cover the leader epoch.
            let header = BatchHeader {
                leader_epoch: order.leader_epoch,
                ..*batch.header()
            };
            let input = Input::Append {
                token,
                batch: batch_meta::of_batch(&header, batch.bytes()),
                acks: Acks::All,
                origin: Origin::Link(header.base_offset),
                expected: None,
            };
            let before = self.state.replica.log_end();
            self.step(work, input, Some((batch.bytes(), &header)));
            if self.state.replica.log_end() == before {
                return Err(match self.state.replica.has_min_isr() {
                    true => ErrorCode::KAFKA_STORAGE_ERROR,
                    false => ErrorCode::NOT_ENOUGH_REPLICAS,
                });
            }
        }
        let state = CopyState::of(&self.state);
        Ok(Copied { state, committed })
    }

    /// Advances the start of the log for a DeleteRecords request.
    pub fn delete_records(&mut self, work: &mut Work<E>, order: DeleteRecords) {
        match self.state.head() {
            Some(_) => tiers::replica::delete_records(&self.state, order),
            None => self.delete_from_logs(work, order),
        }
    }

    pub fn delete_from_logs(&mut self, work: &mut Work<E>, order: DeleteRecords) {
        let input = self.appends.delete(&self.state, order);
        self.step(work, input, None);
    }

    /// The log has refused a batch, because too much waits for its disk.
    pub(super) fn report_overload(&self, work: &mut Work<E>) {
        let now = work.node.now().mono;
        if work.overload_warning.rings(now) {
            tracing::warn!(
                event = "log_overloaded",
                topic = &*self.state.topic,
                partition = self.state.id.partition.0,
                waiting_bytes = self.state.driver.log.pending_bytes(),
                "the disk does not keep up with a log: appends are refused"
            );
        }
    }
}
