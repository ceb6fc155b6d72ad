//! An answer to an administrator says what the decision has done.

use controller::{Request, Response};
use metadata::{ConfigResource, ResourceType};
use protocol::{
    AlterPartitionReassignmentsResponse, CreateTopicsRequest, CreateTopicsResponse,
    ElectLeadersResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::Decision;
use super::partitions::targets_in;
use crate::oracles::{Judge, about};

const PREFERRED: i8 = 0;
const SET: i8 = 0;
const DELETE: i8 = 1;

pub(super) fn judge(it: &Decision<'_>, judge: &mut Judge) {
    let Some((request, response)) = it.request.zip(it.response) else {
        return;
    };
    let only_validates = match request {
        Request::CreateTopics(request) => request.validate_only,
        Request::CreatePartitions(request) => request.validate_only,
        Request::AlterConfigs(request) => request.validate_only,
        Request::IncrementalAlterConfigs(request) => request.validate_only,
        Request::AlterClientQuotas(request) => request.validate_only,
        Request::UpdateFeatures(request) => request.validate_only,
        _ => false,
    };
    if only_validates {
        return judge.check("C16", !it.has_effect, || {
            format!("the metadata change for {}", it.cause())
        });
    }
    match (request, response) {
        (Request::CreateTopics(request), Response::CreateTopics(response)) => {
            created(it, request, response, judge)
        }
        (_, Response::DeleteTopics(response)) => {
            for answer in &response.responses {
                let name = answer.name.as_deref().unwrap_or_default();
                let topic = it
                    .before
                    .topic_by_id(answer.topic_id)
                    .or(it.before.topic(name));
                let is_deleted =
                    topic.is_some_and(|topic| it.after.topic_by_id(topic.id).is_none());
                // `authors` judges the deletions that no answer confirms.
                check(name, is_deleted || answer.error_code != 0, answer, judge);
            }
        }
        (Request::CreatePartitions(request), Response::CreatePartitions(response)) => {
            for answer in &response.results {
                let count = |image: &metadata::Image| {
                    image.topic(&answer.name).map(|it| it.partitions.len())
                };
                let asked = request
                    .topics
                    .iter()
                    .find(|topic| topic.name == answer.name);
                let due = match answer.error_code {
                    0 => asked.and_then(|it| usize::try_from(it.count).ok()),
                    _ => count(it.before),
                };
                check(&answer.name, count(it.after) == due, answer, judge);
            }
        }
        (
            Request::IncrementalAlterConfigs(request),
            Response::IncrementalAlterConfigs(response),
        ) => configured(it, request, response, judge),
        (Request::ElectLeaders(request), Response::ElectLeaders(response)) => {
            elected(it, request.election_type, response, judge)
        }
        (_, Response::AlterPartitionReassignments(response)) => reassigned(it, response, judge),
        _ => {}
    }
    // These succeed without a record if nothing changes. A replaced controller must not confirm that.
    if matches!(
        request,
        Request::CreateAcls(_)
            | Request::DeleteAcls(_)
            | Request::AlterConfigs(_)
            | Request::IncrementalAlterConfigs(_)
            | Request::AlterClientQuotas(_)
    ) {
        judge.check("C16", it.is_proved, || {
            format!("the answer to {} waits for no commit", it.cause())
        });
    }
}

fn check(topic: &str, holds: bool, answer: &impl std::fmt::Debug, judge: &mut Judge) {
    let _about = about::topic(topic);
    judge.check("C16", holds, || {
        format!("the metadata of {topic} do not fit the answer {answer:?}")
    });
}

fn created(
    it: &Decision<'_>,
    request: &CreateTopicsRequest,
    response: &CreateTopicsResponse,
    judge: &mut Judge,
) {
    for answer in &response.topics {
        let made = it
            .after
            .topic(&answer.name)
            .filter(|_| it.before.topic(&answer.name).is_none());
        let asked = request
            .topics
            .iter()
            .find(|topic| topic.name == answer.name);
        let holds = match made.zip(asked) {
            None => answer.error_code != 0,
            Some((made, asked)) => {
                let fits = |asked: i32, made: usize| {
                    usize::try_from(asked).ok().is_none_or(|it| it == made)
                };
                let mut partitions = made.partitions.values();
                answer.error_code == 0
                    && answer.topic_id == made.id
                    && fits(asked.num_partitions, made.partitions.len())
                    && partitions.all(|it| fits(asked.replication_factor.into(), it.replicas.len()))
            }
        };
        check(&answer.name, holds, answer, judge);
    }
}

fn configured(
    it: &Decision<'_>,
    request: &IncrementalAlterConfigsRequest,
    response: &IncrementalAlterConfigsResponse,
    judge: &mut Judge,
) {
    for (asked, answer) in request.resources.iter().zip(&response.responses) {
        let Some(topic) = it
            .after
            .topic(&asked.resource_name)
            .filter(|_| asked.resource_type == ResourceType::Topic.number())
        else {
            continue;
        };
        let resource = ConfigResource::new(ResourceType::Topic, topic.name.clone());
        let (old, new) = (it.before.configs(&resource), it.after.configs(&resource));
        for config in &asked.configs {
            let (name, stored) = (&config.name, new.get(&config.name));
            let number =
                |text: Option<&protocol::Str>| text.and_then(|it| it.trim().parse::<i64>().ok());
            let due = number(config.value.as_ref());
            // The controller stores the default of this key with the topic.
            let has_default = **name == *metadata::configs::MIN_INSYNC_REPLICAS;
            let holds = match config.config_operation {
                _ if answer.error_code != 0 => has_default || stored == old.get(name),
                SET => stored == config.value.as_ref() || (due.is_some() && number(stored) == due),
                DELETE => has_default || stored.is_none(),
                _ => true,
            };
            check(&topic.name, holds, &(config, answer), judge);
        }
    }
}

fn elected(it: &Decision<'_>, kind: i8, response: &ElectLeadersResponse, judge: &mut Judge) {
    for topic in &response.replica_election_results {
        for answer in topic
            .partition_result
            .iter()
            .filter(|it| it.error_code == 0)
        {
            if let Some(partition) = it.partition(&topic.topic, answer.partition_id) {
                let new = partition.new;
                let holds = new.has_leader()
                    && (kind != PREFERRED || new.replicas.first() == Some(&new.leader));
                partition.check(
                    judge,
                    "C15",
                    holds,
                    "lacks the leader whose election is confirmed",
                );
            }
        }
    }
}

fn reassigned(
    it: &Decision<'_>,
    response: &AlterPartitionReassignmentsResponse,
    judge: &mut Judge,
) {
    for topic in &response.responses {
        for answer in &topic.partitions {
            let Some(partition) = it.partition(&topic.name, answer.partition_index) else {
                continue;
            };
            // If a request names a partition twice, the first result is not visible.
            let (Some(old), &[asked]) = (
                partition.old,
                &Vec::from_iter(targets_in(it.request, &partition))[..],
            ) else {
                continue;
            };
            let new = partition.new;
            let holds = match asked {
                _ if answer.error_code != 0 => !partition.is_changed(),
                Some(target) => new
                    .target_replicas()
                    .map(|id| id.0)
                    .eq(target.iter().copied()),
                None => {
                    let original = old
                        .replicas
                        .iter()
                        .filter(|id| !old.adding_replicas.contains(id));
                    !new.is_reassigning() && original.eq(&new.replicas)
                }
            };
            partition.check(
                judge,
                "R15",
                holds,
                "lacks the replicas that the answer confirms",
            );
        }
    }
}
