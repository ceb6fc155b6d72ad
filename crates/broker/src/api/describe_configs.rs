//! DescribeConfigs (key 32): settings, where they come from, and what they stand for.

use env::Env;
use metadata::ResourceType;
use protocol::DescribeConfigsRequest;
use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::describe_configs_response::DescribeConfigsResult;
use types::ErrorCode;

use super::{Call, loggers};
use crate::guard::{Access, DescribeConfigs, Group, Operation, Topic, needs};
use crate::monitor::findings;
use crate::net::answer::Reply;

needs!(DescribeConfigsRequest:
    DescribeConfigs on Topic, DescribeConfigs on Group, DescribeConfigs on Cluster);

/// A topic has about so many settings.
const RESOURCE_KEYS: usize = 35;

pub(crate) async fn handle<E: Env>(
    mut call: Call<'_, E>,
    mut request: DescribeConfigsRequest,
) -> Reply {
    let mut refused = Vec::new();
    request.resources.retain(|it| {
        let verdict = check_resource(
            &call.access,
            DescribeConfigs,
            it.resource_type,
            &it.resource_name,
        );
        refused.extend(verdict.err().map(|error| DescribeConfigsResult {
            error_code: error.0,
            error_message: None,
            resource_type: it.resource_type,
            resource_name: it.resource_name.clone(),
            configs: Vec::new(),
        }));
        verdict.is_ok()
    });
    let bytes = call.context.image().described_bytes(&request);
    call.reserve_answer(bytes).await;
    let brokers = request.resources.iter().filter(|it| is_broker(it));
    let keys = Vec::from_iter(brokers.flat_map(|it| it.configuration_keys.iter().flatten()));
    let of_shards =
        findings::ask_shards(call.context, |key| keys.iter().any(|it| *it == key)).await;
    let (context, entries) = (
        call.context.clone(),
        request.resources.len() * RESOURCE_KEYS,
    );
    let response = move || {
        let mut response = context.image().describe_configs(&request);
        for (asked, result) in request.resources.iter().zip(&mut response.results) {
            if is_broker(asked) && result.error_code == 0 {
                let keys = asked.configuration_keys.iter().flatten();
                (result.configs).extend(findings::describe(&context, &of_shards, keys));
            }
            if asked.resource_type == ResourceType::Topic.number() && result.error_code == 0 {
                let keys = asked.configuration_keys.as_deref().unwrap_or_default();
                (result.configs).extend(findings::describe_topic(
                    &context.image(),
                    &asked.resource_name,
                    keys,
                ));
            }
            if asked.resource_type == ResourceType::BrokerLogger.number() && result.error_code == 0
            {
                let keys = asked.configuration_keys.as_deref().unwrap_or_default();
                result.configs = loggers::describe(&context, keys);
            }
        }
        response.results.extend(refused);
        response
    };
    Reply::Now(call.to.listing(&call.context.env, entries, response).await)
}

fn is_broker(resource: &DescribeConfigsResource) -> bool {
    resource.resource_type == ResourceType::Broker.number()
}

/// Topics and groups have rules of their own. All other settings belong to the cluster.
pub(super) fn check_resource(
    access: &Access,
    operation: Operation,
    kind: i8,
    name: &str,
) -> Result<(), ErrorCode> {
    match ResourceType::from_number(kind) {
        Some(ResourceType::Topic) => access.check(operation, Topic, name),
        Some(ResourceType::Group) => access.check(operation, Group, name),
        _ => access.check_cluster(operation),
    }
}
