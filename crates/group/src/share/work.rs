//! What a share group asks of the share coordinators.
//!
//! The core orders [`StateWork`]. The host carries it out and reports [`StateWorkDone`]. A group has
//! one job at a time, and each job has a higher state epoch than those before it. So a request that
//! arrives late is fenced by the state of a later job.
//!
//! That must also hold for a group that is deleted and made again, of which the log soon knows nothing.
//! So the epochs follow the clock. They can be ahead of it, and the next coordinator has another clock.
//! So a deletion also writes its epoch into the key of a tombstone, which compaction keeps for
//! `delete.retention.ms`.

use std::collections::BTreeMap;

use protocol::{AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, Now, Offset, TopicPartition, Uuid, sometimes};

use super::Share;
use crate::coordinator::GroupCoordinator;
use crate::incremental::Draft;
use crate::record::{Record, offset_tombstone};
use crate::requests::{AlterShareOffsets, DeleteGroup, DeleteShareOffsets, Response, With};

/// State epochs count the seconds from the start of 2020 on.
const EPOCHS_BEGIN_SECONDS: i64 = 1_577_836_800;

#[derive(Clone, Debug, PartialEq)]
pub struct StateWork {
    pub group_id: Str,
    pub state_epoch: i32,
    pub steps: Vec<(TopicPartition, StateStep)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum StateStep {
    /// With the offset -1, the leader of the partition follows `share.auto.offset.reset`.
    Initialize(Offset),
    Delete,
}

/// This request comes from the node, not from a client.
#[derive(Clone, Debug, PartialEq)]
pub struct StateWorkDone {
    pub work: StateWork,
    /// The steps that have failed, or whose outcome is unknown.
    pub errors: Vec<(TopicPartition, ErrorCode)>,
}

#[derive(Clone, Debug)]
pub(crate) struct Job {
    work: StateWork,
    purpose: Purpose,
}

/// Who waits for a job. The responses lack only the errors of the job.
#[derive(Clone, Debug)]
pub(crate) enum Purpose {
    Assignment,
    Alter(ReplyTo<AlterShareOffsets>, AlterShareGroupOffsetsResponse),
    DeleteOffsets(ReplyTo<DeleteShareOffsets>, DeleteShareGroupOffsetsResponse),
    /// Nobody waits for a group that is trimmed.
    DeleteGroup(Option<ReplyTo<DeleteGroup>>),
}

pub(super) type Errors = BTreeMap<Uuid, ErrorCode>;

impl Job {
    /// The lowest state epoch for the next job of any group.
    pub fn epoch_min(with: &With<'_>) -> i32 {
        clock_epoch(with.now).max(with.core.deleted_state_epoch.saturating_add(1))
    }

    /// The tombstone of an offset that cannot exist. Its partition is the last epoch of a deleted group.
    pub(super) fn deletion_record(state_epoch: i32) -> Record {
        offset_tombstone(&Str::new(), &Str::new(), state_epoch)
    }

    /// The epoch in a [`Job::deletion_record`].
    pub fn deleted_epoch_in(record: &Record) -> Option<i32> {
        match record {
            Record::OffsetCommit {
                group_id,
                topic,
                partition,
                value: None,
            } if group_id.is_empty() && topic.is_empty() => Some(*partition),
            _ => None,
        }
    }

    pub fn start(with: &mut With<'_>, work: StateWork, purpose: Purpose) {
        if work.steps.is_empty() {
            return purpose.answer(with, &work.group_id, &Errors::new());
        }
        with.out.orders.push(Response::StateWork(work.clone()));
        (with.soft.share_jobs).insert(work.group_id.clone(), Job { work, purpose });
    }

    /// Such a job has found the group empty, and it must stay so.
    pub fn keeps_members_out(&self) -> bool {
        !matches!(self.purpose, Purpose::Assignment)
    }
}

fn clock_epoch(now: Now) -> i32 {
    (now.wall.0 / 1000 - EPOCHS_BEGIN_SECONDS).clamp(1, i32::MAX.into()) as i32
}

impl Ask<GroupCoordinator> for StateWorkDone {
    type Answer = ();

    fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
        with.out.answer(to, ());
        let (jobs, group_id) = (&mut with.soft.share_jobs, &self.work.group_id);
        // Otherwise an earlier coordinator has ordered it.
        if jobs.get(group_id).is_none_or(|it| it.work != self.work) {
            sometimes!(Rare: "work on share state is reported too late");
            return;
        }
        let job = jobs.remove(group_id).expect("it was found");
        let errors: Errors = (self.errors.iter())
            .map(|(id, error)| (id.topic_id, *error))
            .collect();
        if let Some(error) = errors.values().next() {
            sometimes!(Rare: "work on share state fails");
            tracing::warn!(event = "share_state_failed",
                %group_id, %error, "the state of a share group cannot be changed");
        }
        Draft::<Share>::carry_out(&mut with, group_id, |draft| {
            draft.note_done(&job.work, &errors)
        });
        job.purpose.answer(&mut with, group_id, &errors);
    }
}

impl Draft<'_, Share> {
    /// Makes a job of these steps, and logs its epoch.
    pub(super) fn work(
        &mut self,
        steps: Vec<(TopicPartition, StateStep)>,
        epoch_min: i32,
    ) -> StateWork {
        let mut state_epoch = 0;
        if !steps.is_empty() {
            let mut topics = self.group.state_topics();
            state_epoch = epoch_min.max(topics.state_epoch.saturating_add(1));
            topics.state_epoch = state_epoch;
            self.write_topics(&topics);
        }
        let group_id = self.group_id.clone();
        StateWork {
            group_id,
            state_epoch,
            steps,
        }
    }

    pub(super) fn initializations(&self) -> Vec<(TopicPartition, StateStep)> {
        let mut steps = Vec::new();
        if !self.group.is_initializing() {
            return steps;
        }
        for (id, known) in self.group.state_topics().by_id {
            if let Some(topic) = self.core.image.topic_by_id(id) {
                let step = |(index, start)| (topic.id_of(index), StateStep::Initialize(start));
                steps.extend(known.initializing.into_iter().map(step));
            }
        }
        steps
    }

    /// If a step has failed, the next job repeats all steps of its topic.
    fn note_done(&mut self, work: &StateWork, errors: &Errors) {
        let mut topics = self.group.state_topics();
        for (id, step) in &work.steps {
            match (topics.by_id.get_mut(&id.topic_id), step) {
                _ if errors.contains_key(&id.topic_id) => {}
                (Some(topic), StateStep::Initialize(_)) => {
                    topic.initializing.remove(&id.partition.0);
                    topic.initialized.insert(id.partition.0);
                }
                (Some(_), StateStep::Delete) => drop(topics.by_id.remove(&id.topic_id)),
                (None, _) => {}
            }
        }
        self.write_topics(&topics);
        self.notes.refreshed = None;
    }
}
