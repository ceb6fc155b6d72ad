//! Who may change what: each change of the metadata needs a request that names it.

use controller::{Request, Response};
use metadata::{ConfigResource, PartitionRegistration, ResourceType, TopicImage};
use types::BrokerId;

use super::{Changed, Decision};
use crate::oracles::{Judge, about};

/// The request of an earlier process of a broker changes nothing, and is refused.
pub(super) fn judge_sender(it: &Decision<'_>, judge: &mut Judge) {
    let (id, epoch, error) = match (it.request, it.response) {
        (Some(Request::BrokerHeartbeat(it)), Some(Response::BrokerHeartbeat(answer))) => {
            (it.broker_id, it.broker_epoch, answer.error_code)
        }
        (Some(Request::AlterPartition(it)), Some(Response::AlterPartition(answer))) => {
            (it.broker_id, it.broker_epoch, answer.error_code)
        }
        (Some(Request::AllocateProducerIds(it)), Some(Response::AllocateProducerIds(answer))) => {
            (it.broker_id, it.broker_epoch, answer.error_code)
        }
        (Some(Request::AssignReplicasToDirs(it)), Some(Response::AssignReplicasToDirs(answer))) => {
            (it.broker_id, it.broker_epoch, answer.error_code)
        }
        (Some(Request::BrokerGone(it)), _) => (it.broker.0, it.epoch, -1),
        _ => return,
    };
    let _about = about::node(BrokerId(id));
    let current = it.before.broker(BrokerId(id)).map(|it| it.epoch);
    judge.check(
        "C17",
        current == Some(epoch) || (error != 0 && !it.has_effect),
        || {
            format!(
                "broker {id} has epoch {current:?}, and the controller accepts {}",
                it.cause()
            )
        },
    );
}

pub(super) fn judge_changes(it: &Decision<'_>, judge: &mut Judge) {
    let mut check = |topic: &TopicImage, holds, what| {
        let _about = about::topic(&topic.name);
        judge.check("C17", holds, || {
            format!("{} {what} because of {}", topic.name, it.cause())
        });
    };
    for old in it.before.topics() {
        let Some(new) = it.after.topic_by_id(old.id) else {
            let is_confirmed = matches!(it.response, Some(Response::DeleteTopics(response))
                if response.responses.iter().any(|it| it.topic_id == old.id && it.error_code == 0));
            let is_named = matches!(it.request, Some(Request::DeleteTopics(request))
                if request.topic_names.contains(&old.name)
                    || request.topics.iter().any(|it| it.topic_id == old.id || it.name.as_ref() == Some(&old.name)));
            check(old, is_confirmed && is_named, "is deleted");
            continue;
        };
        if new.partitions.len() != old.partitions.len() {
            let is_named = matches!(it.request, Some(Request::CreatePartitions(request))
                if request.topics.iter().any(|it| it.name == old.name));
            check(old, is_named, "gets another number of partitions");
        }
        if old.config != new.config {
            check(
                old,
                is_configured(it, old) || keeps_own_settings(it, old),
                "gets other settings",
            );
        }
    }
    for new in it
        .after
        .topics()
        .filter(|new| it.before.topic_by_id(new.id).is_none())
    {
        let is_named = matches!(it.request, Some(Request::CreateTopics(request))
            if request.topics.iter().any(|it| it.name == new.name));
        check(new, is_named, "is created");
    }
    for partition in it.partitions().filter(Changed::is_changed) {
        if let Some(old) = partition.old {
            judge_partition(it, &partition, old, judge);
        }
    }
}

fn is_configured(it: &Decision<'_>, topic: &TopicImage) -> bool {
    match it.request {
        Some(Request::AlterConfigs(request)) => request
            .resources
            .iter()
            .any(|it| it.resource_name == topic.name),
        Some(Request::IncrementalAlterConfigs(request)) => request
            .resources
            .iter()
            .any(|it| it.resource_name == topic.name),
        _ => false,
    }
}

/// The controller itself stores the default of `min.insync.replicas` with each topic.
fn keeps_own_settings(it: &Decision<'_>, topic: &TopicImage) -> bool {
    let resource = ConfigResource::new(ResourceType::Topic, topic.name.clone());
    let [old, new] = [it.before, it.after].map(|image| {
        (image.configs(&resource).iter())
            .filter(|(name, _)| ***name != *metadata::configs::MIN_INSYNC_REPLICAS)
    });
    old.eq(new)
}

fn judge_partition(
    it: &Decision<'_>,
    partition: &Changed<'_>,
    old: &PartitionRegistration,
    judge: &mut Judge,
) {
    let new = partition.new;
    let is_from_leader = matches!(it.request, Some(Request::AlterPartition(request))
        if request.broker_id == old.leader.0
            && (request.topics.iter().filter(|it| it.topic_id == partition.topic.id))
                .flat_map(|it| &it.partitions)
                .any(|it| (it.partition_index, it.leader_epoch, it.partition_epoch) == (partition.index, old.leader_epoch.0, old.partition_epoch.0)));
    // An election makes an ISR of one.
    let has_grown = new.isr.len() > 1 && new.isr.iter().any(|id| !old.isr.contains(id));
    partition.check(
        judge,
        "C17",
        is_from_leader || !has_grown,
        "has a larger ISR, and its leader has not asked for that",
    );
    if new.leader != old.leader && new.isr.contains(&old.leader) && !it.after.is_drained(old.leader)
    {
        let may_prefer = match it.request {
            Some(Request::ElectLeaders(request)) => {
                request.topic_partitions.as_ref().is_none_or(|topics| {
                    topics.iter().any(|it| {
                        it.topic == partition.topic.name && it.partitions.contains(&partition.index)
                    })
                })
            }
            Some(_) => it.before.is_drained(new.leader),
            None => it.before.broker_config().auto_leader_rebalance_enable,
        };
        let holds = may_prefer && new.replicas.first() == Some(&new.leader);
        partition.check(
            judge,
            "C15",
            holds,
            "replaces a leader that is in sync, and nobody has asked for that",
        );
    }
}
