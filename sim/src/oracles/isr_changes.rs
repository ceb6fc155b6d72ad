//! Checks the answers of the controller to AlterPartition.

use protocol::{AlterPartitionRequest, AlterPartitionResponse};
use types::{BrokerId, TopicPartition};

use super::catalog::Catalog;
use super::log::show;
use super::{Judge, about};
use crate::history::partition_of;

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
        let _about = about::partition(at);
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
            .filter(|it| it.ottla_head.is_empty())
            .map(|it| (partition_of(topic.topic_id, it.partition_index), it))
    })
}
