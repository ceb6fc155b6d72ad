//! The positions of a member: where it starts, what it can commit, and how it goes back.

use std::collections::BTreeMap;

use env::Env;
use protocol::Str;

use super::topic_ids::TopicIds;
use super::{CommittedOffset, GroupConsumer, GroupMetadata, Polled, Progress};
use crate::errands::{Errand, Errands};
use crate::{ConsumerRecord, Error, Result, Start, TopicPartition};

type Committed = BTreeMap<TopicPartition, Result<CommittedOffset>>;

impl<E: Env> GroupConsumer<E> {
    /// The offsets after the last returned records, ready to commit. If the member
    /// [tracks progress](GroupConsumer::track_progress), they stop at the first unfinished records.
    #[must_use]
    pub fn positions(&self) -> BTreeMap<TopicPartition, CommittedOffset> {
        if self.is_rewinding {
            return BTreeMap::new();
        }
        let position = |at: &TopicPartition| {
            let position = self.consumer.position(at)?;
            let unfinished = (self.progress.as_ref()).and_then(|it| it.0.first_unfinished(at));
            let (offset, epoch) = unfinished.map_or(position, |it| it.min(position));
            Some((at.clone(), CommittedOffset::new(offset, epoch)))
        };
        self.consumer.assignment().filter_map(position).collect()
    }

    /// From this call on, a returned record is unfinished until [`Progress::finish`] gets it.
    pub fn track_progress(&mut self) -> Progress {
        let progress = match &self.progress {
            Some(tracked) => tracked.0.clone(),
            None => Progress::new(self.committer(), self.errands.clone()),
        };
        (self.progress).get_or_insert_with(|| Tracked(progress.clone()));
        self.share_positions();
        progress
    }

    /// Tells the [`Progress`] what its commits need.
    pub(super) fn share_positions(&self) {
        if let Some(Tracked(progress)) = &self.progress {
            let owned = self.consumer.assignment();
            let owned = Vec::from_iter(owned.map(|at| (at, self.consumer.position(at))));
            progress.follow(self.committer(), &owned);
        }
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
            aborts: Some(self.aborts.clone()),
            topic_ids: TopicIds::new(self.consumer.topic_ids()),
        }
    }

    /// Goes back, so that the next polls return these records again, and no commit skips them.
    pub fn rewind(&mut self, records: &[ConsumerRecord]) {
        self.consumer.rewind(records);
        self.share_positions();
    }

    /// Goes back to the committed offsets. The next polls wait until an open transaction with offsets has ended, so
    /// this is right even if its outcome is unknown. A partition without a committed offset goes back to the first
    /// record that was returned.
    ///
    /// A member that is [attached](crate::TransactionalProducer::attach) to a producer does this by itself after each
    /// transaction that has not committed.
    pub fn rewind_to_committed(&mut self) {
        self.is_rewinding = true;
        self.rewinds += 1;
    }

    pub(super) fn follow_aborts(&mut self) {
        if self.aborts.take() {
            self.rewind_to_committed();
        }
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
        self.fetch_committed(partitions.to_vec()).await
    }

    fn fetch_committed(&self, partitions: Vec<TopicPartition>) -> Errand<Committed> {
        fetch_committed(&self.errands, self.options.group_id.clone(), partitions)
    }

    /// Asks for the committed offsets at which partitions start or start again. Returns false if none are needed.
    pub(super) fn find_positions(&mut self) -> bool {
        if self.is_rewinding {
            let partitions = Vec::from_iter(self.consumer.assignment().cloned());
            let (errand, rewinds) = (self.fetch_committed(partitions.clone()), self.rewinds);
            self.ask(errand, move |member, found| {
                match member.rewinds == rewinds {
                    true => member.finish_rewind(&partitions, found?),
                    // Another transaction can have changed the offsets.
                    false => Ok(()),
                }
            });
        } else if !self.starting.is_empty() {
            let starting = Vec::from_iter(self.starting.iter().cloned());
            let errand = self.fetch_committed(starting.clone());
            self.ask(errand, |member, found| {
                member.start_partitions(starting, found?)
            });
        }
        self.step.is_some()
    }

    fn start_partitions(
        &mut self,
        starting: Vec<TopicPartition>,
        mut found: Committed,
    ) -> Result<()> {
        let reset = self.consumer.options().reset.place();
        let mut starts = Vec::new();
        for at in &starting {
            let start = match (found.remove(at), reset) {
                (Some(Ok(committed)), _) => Start::Offset(committed.offset, committed.leader_epoch),
                (Some(Err(error)), _) => return Err(error),
                (None, Some(place)) => Start::Place(place),
                (None, None) => {
                    return Err(Error::Invalid(format!(
                        "the group {} has no committed offset for {at}, and no reset was chosen",
                        self.options.group_id.as_str()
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

    fn finish_rewind(&mut self, partitions: &[TopicPartition], mut found: Committed) -> Result<()> {
        for at in partitions {
            if let Some(committed) = found.remove(at).transpose()? {
                let start = Start::Offset(committed.offset, committed.leader_epoch);
                self.consumer.seek(at, start)?;
            } else if let Some(first) = self.consumer.first_returned(at) {
                self.consumer.go_back(at, first);
            }
        }
        self.is_rewinding = false;
        self.open_batches = 0;
        Ok(())
    }
}

/// The member's own [`Progress`]. When the member is gone, the application's clones have nothing to commit.
pub(super) struct Tracked(pub Progress);

impl Drop for Tracked {
    fn drop(&mut self) {
        self.0.end();
    }
}

fn fetch_committed(
    errands: &Errands,
    group: Str,
    partitions: Vec<TopicPartition>,
) -> Errand<Committed> {
    errands.start(|cluster| {
        Box::pin(async move {
            let deadline = cluster.deadline();
            let found = cluster.fetch_offsets(&group, Some(&partitions), true, deadline);
            found.await
        })
    })
}
