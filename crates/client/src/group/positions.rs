//! The positions of a member: where it starts, what it commits, and how it goes back.

use std::collections::BTreeMap;

use env::Env;
use protocol::Str;
use types::ErrorCode;

use super::{CommittedOffset, GroupConsumer, GroupMetadata, Phase, Polled};
use crate::cluster::Backoff;
use crate::{ConsumerRecord, Error, Result, Start, TopicPartition};

impl<E: Env> GroupConsumer<E> {
    /// The offsets after the last returned records, ready to commit.
    #[must_use]
    pub fn positions(&self) -> BTreeMap<TopicPartition, CommittedOffset> {
        if self.is_rewinding {
            return BTreeMap::new();
        }
        let position = |at: &TopicPartition| {
            let (offset, epoch) = self.consumer.position(at)?;
            Some((at.clone(), CommittedOffset::new(offset, epoch)))
        };
        self.consumer.assignment().filter_map(position).collect()
    }

    /// Who the member is, for [`crate::Transaction::send_offsets`].
    #[must_use]
    pub fn metadata(&self) -> GroupMetadata {
        GroupMetadata {
            group: self.options.group_id.clone(),
            member_id: self.member_id.clone(),
            instance_id: self.options.instance_id.clone(),
            generation: self.generation(),
            is_standalone: false,
        }
    }

    /// Goes back, so that the next polls return these records again, and no commit skips them.
    pub fn rewind(&mut self, records: &[ConsumerRecord]) {
        self.consumer.rewind(records);
    }

    /// Goes back to the committed offsets. Call it after a transaction has failed. The next polls
    /// wait until that transaction has ended, so this is right even if its outcome is unknown. A
    /// partition without a committed offset goes back to the first record that was returned.
    pub fn rewind_to_committed(&mut self) {
        self.is_rewinding = true;
    }

    /// Commits the offsets after the last returned records.
    ///
    /// # Errors
    /// As [`GroupConsumer::commit`].
    pub async fn commit_positions(&mut self) -> Result<()> {
        let positions = self.positions();
        self.commit(&positions).await
    }

    /// Commits offsets. An offset is that of the next record to read. If the call is cancelled, the
    /// offsets may still be committed.
    ///
    /// # Errors
    /// The first error of a partition, or no response from the coordinator. After an error that
    /// [is a rebalance](Error::is_rebalance), continue to poll.
    pub async fn commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<()> {
        if offsets.is_empty() {
            return Ok(());
        }
        let deadline = self.consumer.cluster().deadline();
        let mut backoff = Backoff::new(deadline);
        loop {
            let member = self.metadata();
            member.check()?;
            let results = self
                .consumer
                .cluster()
                .commit_offsets(&member, offsets, deadline)
                .await?;
            let Some(error) = results.into_values().find_map(Result::err) else {
                return Ok(());
            };
            match self.session() {
                // The response tells the new epoch, or ends the session.
                Some(session) => session.beat_now(),
                None => return Err(self.on_classic_commit_error(error)),
            }
            if error.code() != Some(ErrorCode::STALE_MEMBER_EPOCH) {
                return Err(error);
            }
            self.consumer.cluster().pause(&mut backoff, error).await?;
        }
    }

    pub(super) fn on_classic_commit_error(&mut self, error: Error) -> Error {
        match error.code() {
            // A cooperative member reads on while it joins. The response says whether it keeps its partitions.
            Some(ErrorCode::ILLEGAL_GENERATION) if matches!(self.phase, Phase::Joining(_)) => {
                return Error::server(ErrorCode::REBALANCE_IN_PROGRESS);
            }
            Some(ErrorCode::REBALANCE_IN_PROGRESS) if matches!(self.phase, Phase::Syncing(_)) => {}
            Some(ErrorCode::REBALANCE_IN_PROGRESS) => self.classic.rejoin = true,
            Some(ErrorCode::ILLEGAL_GENERATION) => self.lose(),
            Some(ErrorCode::UNKNOWN_MEMBER_ID) => {
                self.lose();
                self.member_id = Str::new();
            }
            Some(ErrorCode::FENCED_INSTANCE_ID) => return self.fence(error),
            _ => {}
        }
        error
    }

    /// The committed offsets of the group. Waits for open transactions that can change them.
    /// Cancel safe.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses.
    pub async fn committed(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Result<CommittedOffset>>> {
        let group = self.options.group_id.clone();
        let cluster = self.consumer.cluster();
        let deadline = cluster.deadline();
        cluster
            .fetch_offsets(&group, Some(partitions), true, deadline)
            .await
    }

    pub(super) async fn auto_commit(&mut self) {
        let Some(interval) = self.options.auto_commit else {
            return;
        };
        let now = self.now();
        if matches!(self.phase, Phase::Stable | Phase::Member(_)) && now >= self.next_commit {
            self.next_commit = now.after(interval);
            self.commit_positions_quietly().await;
        }
    }

    /// If a commit fails, it is tried again later, or the next owner reads the records again.
    pub(super) async fn commit_positions_quietly(&mut self) {
        if let Err(error) = self.commit_positions().await {
            tracing::warn!(group = self.options.group_id.as_str(), %error, "positions not committed");
        }
    }

    /// Starts reading assigned partitions from their committed offsets.
    pub(super) async fn start_partitions(&mut self) -> Result<()> {
        if self.starting.is_empty() {
            return Ok(());
        }
        let starting: Vec<TopicPartition> = self.starting.iter().cloned().collect();
        let reset = self.consumer.options().reset.place();
        let group = self.options.group_id.clone();
        let mut found = self.committed(&starting).await?;
        let mut starts = Vec::new();
        for at in &starting {
            let start = match (found.remove(at), reset) {
                (Some(Ok(committed)), _) => Start::Offset(committed.offset, committed.leader_epoch),
                (Some(Err(error)), _) => return Err(error),
                (None, Some(place)) => Start::Place(place),
                (None, None) => {
                    return Err(Error::Invalid(format!(
                        "the group {} has no committed offset for {at}, and no reset was chosen",
                        group.as_str()
                    )));
                }
            };
            starts.push((at.clone(), start));
        }
        self.consumer.assign_more(starts);
        self.starting.clear();
        if let Some(interval) = self.options.auto_commit {
            self.next_commit = self.now().after(interval);
        }
        self.events.push_back(Polled::Assigned(starting));
        Ok(())
    }

    pub(super) async fn finish_rewind(&mut self) -> Result<()> {
        if !self.is_rewinding {
            return Ok(());
        }
        let partitions: Vec<TopicPartition> = self.consumer.assignment().cloned().collect();
        let mut found = self.committed(&partitions).await?;
        for at in &partitions {
            let start = match (
                found.remove(at).transpose()?,
                self.consumer.first_returned(at),
            ) {
                (Some(committed), _) => Start::Offset(committed.offset, committed.leader_epoch),
                (None, Some(first)) => Start::Offset(first, None),
                (None, None) => continue,
            };
            self.consumer.seek(at, start)?;
        }
        self.is_rewinding = false;
        Ok(())
    }
}
