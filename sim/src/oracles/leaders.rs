//! Checks what the leaders of partitions do against the requests that they can have got.

use std::collections::BTreeMap;

use env::{BrokerSet, Seen};
use protocol::{AlterPartitionRequest, AlterPartitionResponse, FetchRequest};
use types::{BrokerId, TopicPartition};

use super::Judge;
use super::catalog::Catalog;
use super::log::show;
use crate::history::partition_of;

/// What a replica knows of its partition.
#[derive(Debug, Default)]
struct View {
    partition_epoch: i32,
    isr: BrokerSet,
    /// It has asked to add these to the ISR in this partition epoch.
    joining: Vec<BrokerId>,
    /// The leader epoch and its first offset.
    leads: Option<(i32, i64)>,
}

/// The leaders of all partitions.
#[derive(Debug, Default)]
pub struct Leaders {
    views: BTreeMap<(TopicPartition, BrokerId), View>,
    /// The highest offset that a follower has fetched from in a leader epoch.
    fetched: BTreeMap<(TopicPartition, i32, BrokerId), i64>,
    committed: BTreeMap<TopicPartition, i64>,
}

impl Leaders {
    /// Checks an event of a replica.
    pub fn seen(&mut self, node: BrokerId, at: TopicPartition, seen: &Seen, judge: &mut Judge) {
        let view = self.views.entry((at, node)).or_default();
        match *seen {
            Seen::LogOpened { .. } => (view.leads, view.joining) = (None, Vec::new()),
            Seen::BecameLeader {
                leader_epoch,
                log_end,
                ..
            } => view.leads = Some((leader_epoch.0, log_end.0)),
            Seen::Assigned {
                partition_epoch,
                leader,
                isr,
                ..
            } => {
                *view = View {
                    partition_epoch,
                    isr,
                    joining: Vec::new(),
                    leads: view.leads.filter(|_| leader == node),
                };
            }
            Seen::HighWatermark { high_watermark, .. } => {
                let (to, committed) = (high_watermark.0, self.committed.entry(at).or_default());
                let leads = view.leads.filter(|_| to > *committed);
                *committed = to.max(*committed);
                let Some((epoch, _)) = leads else { return };
                let members = view
                    .isr
                    .iter()
                    .map(|id| ("R5", id))
                    .chain(view.joining.iter().map(|id| ("R6", *id)));
                for (invariant, id) in members.filter(|(_, id)| *id != node) {
                    let fetched = self.fetched.get(&(at, epoch, id));
                    judge.check(invariant, fetched >= Some(&to), || format!("{} on node {} commits up to {to} with {view:?}, but node {} has fetched from {fetched:?} in this epoch", show(at), node.0, id.0));
                }
            }
            _ => {}
        }
    }

    /// A follower sends a fetch.
    pub fn fetches(&mut self, node: BrokerId, request: &FetchRequest) {
        for topic in &request.topics {
            for it in &topic.partitions {
                let at = partition_of(topic.topic_id, it.partition);
                let highest = self
                    .fetched
                    .entry((at, it.current_leader_epoch, node))
                    .or_default();
                *highest = it.fetch_offset.max(*highest);
            }
        }
    }

    /// A replica asks the controller for another ISR.
    pub fn proposes(&mut self, node: BrokerId, request: &AlterPartitionRequest, judge: &mut Judge) {
        for (at, change) in changes(request) {
            let view = self.views.entry((at, node)).or_default();
            let Some((epoch, start)) = view
                .leads
                .filter(|_| view.partition_epoch == change.partition_epoch)
            else {
                continue;
            };
            for id in change
                .new_isr_with_epochs
                .iter()
                .map(|it| BrokerId(it.broker_id))
            {
                if view.isr.iter().all(|member| member != id) {
                    view.joining.push(id);
                    let fetched = self.fetched.get(&(at, epoch, id));
                    judge.check("R12", fetched >= Some(&start), || format!("{}: node {} is to join the ISR with {fetched:?}, but epoch {epoch} starts at {start}", show(at), id.0));
                }
            }
        }
    }
}

/// Checks the ISR changes that the controller has accepted.
pub fn judge_accepted(
    request: &AlterPartitionRequest,
    response: &AlterPartitionResponse,
    catalog: &Catalog,
    judge: &mut Judge,
) {
    for (at, change) in changes(request) {
        let topics = response
            .topics
            .iter()
            .filter(|it| it.topic_id == at.topic_id);
        let mut answers = topics.flat_map(|it| &it.partitions);
        let Some(answer) =
            answers.find(|it| it.partition_index == at.partition.0 && it.error_code == 0)
        else {
            continue;
        };
        judge.check(
            "C5",
            answer.partition_epoch <= change.partition_epoch + 1,
            || format!("{}: {change:?} is accepted as {answer:?}", show(at)),
        );
        for member in change
            .new_isr_with_epochs
            .iter()
            .filter(|it| it.broker_epoch >= 0)
        {
            let epoch = catalog.joined_as(at, answer.partition_epoch, BrokerId(member.broker_id));
            judge.check(
                "R12",
                epoch.is_none_or(|it| it == member.broker_epoch),
                || {
                    format!(
                        "{}: {member:?} joins the ISR, but has epoch {epoch:?} by now",
                        show(at)
                    )
                },
            );
        }
    }
}

fn changes(
    request: &AlterPartitionRequest,
) -> impl Iterator<
    Item = (
        TopicPartition,
        &protocol::alter_partition_request::PartitionData,
    ),
> {
    request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|it| (partition_of(topic.topic_id, it.partition_index), it))
    })
}
