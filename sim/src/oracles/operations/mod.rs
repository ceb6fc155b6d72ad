//! Checks each decision of a controller with its request, and the metadata before and after it.
//!
//! A decision is judged when it is appended, by the controller's own clock. So no fault excuses anything.

mod answers;
mod authors;
mod brokers;
mod partitions;

use controller::{Controller, Request, Response};
use metadata::{Image, PartitionRegistration, TopicImage};
use state_machine::{StateMachine, Step};
use types::{BrokerId, TopicPartition};

use self::brokers::Sessions;
use super::Judge;

/// Follows the controller of one process.
#[derive(Debug, Default)]
pub(crate) struct Operations {
    /// The metadata before the next decision.
    image: Option<Image>,
    request: Option<Request>,
    is_new: bool,
    sessions: Sessions,
    /// The replicas that the last decisions have taken from their nodes.
    pub removed: Vec<(BrokerId, TopicPartition)>,
}

struct Decision<'a> {
    before: &'a Image,
    after: &'a Image,
    /// `None` for a timer, and for the first decision of a controller.
    request: Option<&'a Request>,
    response: Option<&'a Response>,
    /// Whether it writes anything but a proof of leadership.
    has_effect: bool,
    /// Whether its answer waits for a write, or would if there were followers.
    is_proved: bool,
}

/// A partition that a decision has made or changed.
struct Changed<'a> {
    topic: &'a TopicImage,
    index: i32,
    old: Option<&'a PartitionRegistration>,
    new: &'a PartitionRegistration,
}

impl Operations {
    pub fn stepped(&mut self, step: &Step<'_, Controller>, judge: &mut Judge) {
        match *step {
            Step::Loaded(core) => {
                *self = Operations {
                    image: Some(core.image().clone()),
                    is_new: true,
                    ..Operations::default()
                };
            }
            Step::Asked(_, request) => self.request = Some(request.clone()),
            Step::Marked(..) => {}
            Step::Decided {
                core,
                soft,
                now,
                decision,
            } => {
                let (Some(before), request) = (&self.image, self.request.take()) else {
                    return;
                };
                let mut records = decision.records.iter().map(controller::Record::metadata);
                let it = Decision {
                    before,
                    after: core.image(),
                    request: request.as_ref(),
                    response: decision.replies.first().map(|(_, it)| it),
                    has_effect: records
                        .any(|it| !matches!(it, protocol::MetadataRecord::NoOpRecord(_))),
                    is_proved: !decision.records.is_empty() || decision.proof.is_some(),
                };
                if std::mem::take(&mut self.is_new) {
                    self.sessions.begin(&it, now.mono);
                }
                brokers::judge(&it, judge);
                self.sessions
                    .judge(&it, now.mono, core.deadline(soft), judge);
                answers::judge(&it, judge);
                authors::judge_sender(&it, judge);
                if it.has_effect {
                    authors::judge_changes(&it, judge);
                    partitions::judge(&it, judge);
                    self.removed
                        .extend(it.partitions().flat_map(Changed::removed));
                }
                if !decision.records.is_empty() {
                    self.image = Some(core.image().clone());
                }
            }
        }
    }
}

impl<'a> Decision<'a> {
    /// All partitions, with what they were before.
    fn partitions(&self) -> impl Iterator<Item = Changed<'a>> {
        self.after.topics().flat_map(|topic| {
            let known = self.before.topic_by_id(topic.id);
            topic.partitions.iter().map(move |(index, new)| Changed {
                topic,
                index: *index,
                old: known.and_then(|it| it.partition(*index)).map(|it| &**it),
                new,
            })
        })
    }

    fn partition(&self, topic: &str, index: i32) -> Option<Changed<'a>> {
        let topic = self.after.topic(topic)?;
        let old = self
            .before
            .topic_by_id(topic.id)
            .and_then(|it| it.partition(index));
        Some(Changed {
            topic,
            index,
            old: old.map(|it| &**it),
            new: topic.partition(index)?,
        })
    }

    /// The request in words.
    fn cause(&self) -> String {
        self.request
            .map_or("a timer or a new controller".to_owned(), |it| {
                format!("{it:?}")
            })
    }
}

impl Changed<'_> {
    fn removed(self) -> impl Iterator<Item = (BrokerId, TopicPartition)> {
        let old = self.old.into_iter().flat_map(|it| &it.replicas);
        old.filter(|id| !self.new.replicas.contains(id))
            .map(move |id| (*id, self.topic.id_of(self.index)))
    }

    fn is_changed(&self) -> bool {
        self.old
            .is_none_or(|old| old.partition_epoch != self.new.partition_epoch)
    }

    fn check(&self, judge: &mut Judge, id: &'static str, holds: bool, what: &str) {
        judge.check(id, holds, || {
            let Changed {
                topic,
                index,
                old,
                new,
            } = self;
            let _about = super::about::partition((topic.name.as_str(), *index));
            format!(
                "{}-{index} {what}: it goes from {old:?} to {new:?}",
                topic.name
            )
        });
    }
}
