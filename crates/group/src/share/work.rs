//! What a share group asks of the share coordinators.
//!
//! The core orders [`StateWork`]. The host carries it out and reports [`StateWorkDone`]. A group has
//! one job at a time, and the state epoch of a job is the group epoch. So a request of an earlier job
//! that arrives late is fenced, and cannot reset a partition that members already read.

use std::collections::BTreeMap;

use protocol::{AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsResponse, Str};
use state_machine::{Ask, ReplyTo};
use types::{ErrorCode, Offset, TopicPartition, Uuid};

use super::Share;
use crate::coordinator::GroupCoordinator;
use crate::incremental::Draft;
use crate::requests::{AlterShareOffsets, DeleteGroup, DeleteShareOffsets, Response, With};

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
    DeleteGroup(ReplyTo<DeleteGroup>),
}

pub(super) type Errors = BTreeMap<Uuid, ErrorCode>;

impl Job {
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

impl Ask<GroupCoordinator> for StateWorkDone {
    type Answer = ();

    fn decide(self, mut with: With<'_>, to: ReplyTo<Self>) {
        with.out.answer(to, ());
        let (jobs, group_id) = (&mut with.soft.share_jobs, &self.work.group_id);
        // Otherwise an earlier coordinator has ordered it.
        if jobs.get(group_id).is_none_or(|it| it.work != self.work) {
            return;
        }
        let job = jobs.remove(group_id).expect("it was found");
        // A late request of a deleted group with this name has left state. Nobody has used it.
        let is_fine = |error| error == ErrorCode::FENCED_STATE_EPOCH && !job.keeps_members_out();
        let errors = self.errors.iter().filter(|(_, error)| !is_fine(*error));
        let errors: Errors = errors.map(|(id, error)| (id.topic_id, *error)).collect();
        if let Some(error) = errors.values().next() {
            tracing::warn!(%group_id, %error, "the state of a share group cannot be changed");
        }
        Draft::<Share>::carry_out(&mut with, group_id, |draft| {
            draft.note_done(&job.work, &errors)
        });
        job.purpose.answer(&mut with, group_id, &errors);
    }
}

impl Draft<'_, Share> {
    /// A topic advances only as a whole. So a partition without state, beside one with state, was
    /// added to its topic later.
    fn note_done(&mut self, work: &StateWork, errors: &Errors) {
        let mut topics = self.group.state_topics();
        for (id, step) in &work.steps {
            match (topics.0.get_mut(&id.topic_id), step) {
                _ if errors.contains_key(&id.topic_id) => {}
                (Some(topic), StateStep::Initialize(_)) => {
                    topic.initializing.remove(&id.partition.0);
                    topic.initialized.insert(id.partition.0);
                }
                (Some(_), StateStep::Delete) => drop(topics.0.remove(&id.topic_id)),
                (None, _) => {}
            }
        }
        self.write_topics(&topics);
        self.notes.refreshed = None;
    }
}
