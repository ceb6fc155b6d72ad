//! The permissions that each call of the API needs.
//!
//! The brokers decide. This table tells which buttons to offer, and which permission a refused call has lacked.

use std::fmt;

use admin::topic::redrive;
use axum::http::StatusCode;
use security::acl::{CLUSTER, Operation, Resource};
use serde_json::{Value, json};

use crate::problem::Problem;
use crate::user::User;

/// The calls whose buttons do not depend on a topic, a group or a transactional id.
const CLUSTER_CALLS: [&str; 5] = [
    "users/password",
    "acls/create",
    "quotas/set",
    "transactions/abort-hanging",
    "connectors/change",
];

struct Right(Operation, Resource, String);

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Right(operation, resource, name) = self;
        match resource {
            Resource::Topic => write!(f, "{operation} on the topic {name}"),
            Resource::Group => write!(f, "{operation} on the group {name}"),
            Resource::TransactionalId => write!(f, "{operation} on the transactional id {name}"),
            _ => write!(f, "{operation} on the cluster"),
        }
    }
}

/// The arguments of a call that its rights depend on.
pub(crate) fn names(input: &Value) -> Value {
    Value::from_iter(["topic", "group", "id"].map(|it| (it, input[it].as_str())))
}

/// It leaves out the rights on what `input` does not name. A plan needs the rights of its change.
fn needed(call: &str, is_change: bool, input: &Value) -> Vec<Right> {
    use Operation::*;
    let on = |operation, resource, argument: &str| {
        Some(Right(
            operation,
            resource,
            input[argument].as_str()?.to_owned(),
        ))
    };
    let topic = |operation| on(operation, Resource::Topic, "topic");
    let group = |operation| on(operation, Resource::Group, "group");
    let cluster = |operation| Some(Right(operation, Resource::Cluster, CLUSTER.to_owned()));
    let owner = |operation| topic(operation).or_else(|| cluster(operation));
    let rights = match call.strip_suffix("/plan").unwrap_or(call) {
        "topic" => vec![topic(Describe)],
        "record" | "producers" => vec![topic(Read)],
        "produce" => vec![topic(Write)],
        "topic/create" => vec![topic(Create)],
        "topic/add-partitions" => vec![topic(Alter)],
        "topic/delete" | "topic/trim" => vec![topic(Delete)],
        "topic/redrive" => {
            let progress = input["topic"].as_str().map(redrive::group_of);
            let progress = progress.map(|it| Right(Read, Resource::Group, it.to_string()));
            vec![topic(Read), topic(Delete), progress]
        }
        "settings" if is_change => vec![owner(AlterConfigs)],
        "settings" => vec![owner(DescribeConfigs)],
        "group" if call == "group/plan" => vec![group(Read), topic(Read)],
        "group" => vec![group(Describe)],
        "group/letters" => vec![group(DescribeConfigs)],
        "group/seek" | "group/release" => vec![group(Read), topic(Read)],
        "group/delete" => vec![group(Delete)],
        "transactions/abort" => vec![on(Write, Resource::TransactionalId, "id")],
        "users" | "acls" | "timeline" => vec![cluster(Describe)],
        "acls/check" => vec![cluster(Describe), cluster(DescribeConfigs)],
        "quotas" => vec![cluster(DescribeConfigs)],
        "quotas/set" | "quotas/delete" => vec![cluster(AlterConfigs)],
        "users/password"
        | "users/delete"
        | "acls/create"
        | "acls/delete"
        | "transactions/abort-hanging"
        | "connectors/change" => vec![cluster(Alter)],
        _ => Vec::new(),
    };
    rights.into_iter().flatten().collect()
}

impl User {
    /// Whether to offer a change.
    pub fn may_call(&self, call: &str, input: &Value) -> bool {
        self.lacks(call, true, input).is_none() || self.has_rule_with_address()
    }

    /// For each of these changes, whether to offer it.
    pub fn offers(&self, calls: &[&str], input: &Value) -> Value {
        let offers = calls.iter().map(|it| (*it, self.may_call(it, input)));
        Value::from_iter(offers)
    }

    pub fn cluster_offers(&self) -> Value {
        let mut offers = self.offers(&CLUSTER_CALLS, &Value::Null);
        offers["topic/create"] = json!(
            self.may_any(Operation::Create, Resource::Topic)
                || self.may(Operation::Create, Resource::Cluster, CLUSTER)
                || self.has_rule_with_address()
        );
        offers
    }

    /// For a change of several steps, of which the brokers would refuse only some.
    pub fn require(&self, call: &str, input: &Value) -> Result<(), Problem> {
        match self.lacks(call, true, input) {
            Some(why) if !self.has_rule_with_address() => {
                Err(Problem::new(StatusCode::FORBIDDEN, why))
            }
            _ => Ok(()),
        }
    }

    /// A sentence that names the missing permissions of a call.
    pub fn lacks(&self, call: &str, is_change: bool, input: &Value) -> Option<String> {
        // As in Kafka, these two rights on the cluster count for every topic.
        let cluster_counts = matches!(
            call.trim_end_matches("/plan"),
            "topic/create" | "topic/delete"
        );
        let has = |Right(operation, resource, name): &Right| {
            self.may(*operation, *resource, name)
                || (cluster_counts && self.may(*operation, Resource::Cluster, CLUSTER))
        };
        let missing = needed(call, is_change, input)
            .into_iter()
            .filter(|it| !has(it));
        let missing = Vec::from_iter(missing.map(|it| it.to_string()));
        (!missing.is_empty()).then(|| {
            let missing = missing.join(", and ");
            format!("this needs the permission {missing}, which an administrator can give you")
        })
    }
}
