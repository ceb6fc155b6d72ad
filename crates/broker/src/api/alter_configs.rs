//! IncrementalAlterConfigs and AlterConfigs (keys 44, 33). The controller decides, except about
//! log levels, reloads of key stores, and what depends on this process.

use std::collections::BTreeSet;

use env::Env;
use metadata::ResourceType;
use protocol::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::{AlterConfigsRequest, IncrementalAlterConfigsRequest};
use types::ErrorCode;

use super::describe_configs::check_resource;
use super::screened::Screened;
use super::{Call, key_stores, loggers};
use crate::guard::{Alter, AlterConfigs, needs};
use crate::net::answer::Reply;

needs!(AlterConfigsRequest: AlterConfigs on Topic, AlterConfigs on Group, AlterConfigs on Cluster);
needs!(IncrementalAlterConfigsRequest:
    AlterConfigs on Topic, AlterConfigs on Group, AlterConfigs on Cluster, Alter on Cluster);

const SET: i8 = 0;

macro_rules! handler {
    ($name:ident($request:ty) -> $response:ident, $decide_here:expr, $is_set:expr, is_incremental: $is_incremental:literal) => {
        pub(crate) async fn $name<E: Env>(call: Call<'_, E>, mut request: $request) -> Reply {
            let screened = Screened::new(&mut request.resources, |it| {
                let (kind, name) = (it.resource_type, &it.resource_name);
                // Whoever may lock a group out with an ACL may also seal it.
                let seals_group = $is_incremental
                    && kind == ResourceType::Group.number()
                    && it
                        .configs
                        .iter()
                        .all(|it| it.name == metadata::links::SEALED_BY);
                let allowed = match seals_group && call.access.allows_cluster(Alter) {
                    true => Ok(()),
                    false => check_resource(&call.access, AlterConfigs, kind, name),
                };
                ((kind, name.clone()), allowed)
            });
            for it in request.resources.iter().filter(|_| !request.validate_only) {
                // Without the values, which can be secrets.
                for setting in &it.configs {
                    let (key, name) = (&*setting.name, &*it.resource_name);
                    call.access
                        .audit_some(format_args!("change {key:.256} of '{name:.256}'"));
                }
            }
            let mut decided = $decide_here(&call, &mut request);
            for mut it in std::mem::take(&mut request.resources) {
                let is_broker = it.resource_type == ResourceType::Broker.number();
                let mut configs = it.configs.iter().filter(|_| is_broker);
                let checked = configs.try_for_each(|config| {
                    (call.context)
                        .admission
                        .check_connections_max(&config.name, config.value.as_deref())
                });
                let set = it.configs.iter().filter(|_| is_broker).filter($is_set);
                let set = set.map(|it| (it.name.clone(), it.value.clone())).collect();
                let (context, resource) = (call.context, (it.resource_type, &*it.resource_name));
                let reloaded = match checked {
                    Ok(()) => {
                        key_stores::reload(context, resource, set, request.validate_only).await
                    }
                    Err(why) => Err(why.into()),
                };
                match reloaded {
                    Ok(names) => {
                        it.configs.retain(|config| !names.contains(&config.name));
                        request.resources.push(it);
                    }
                    Err(why) => decided.push(protocol::$response::AlterConfigsResourceResponse {
                        error_code: ErrorCode::INVALID_REQUEST.0,
                        error_message: Some(why.into()),
                        resource_type: it.resource_type,
                        resource_name: it.resource_name,
                    }),
                }
            }
            let keys = BTreeSet::from_iter(
                (decided.iter()).map(|it| (it.resource_type, it.resource_name.clone())),
            );
            let screened = screened.without(|key| keys.contains(key));
            let (mut response, refused) = screened.forward(&call, request).await;
            response.responses.extend(decided);
            for ((resource_type, resource_name), error) in refused {
                response
                    .responses
                    .push(protocol::$response::AlterConfigsResourceResponse {
                        error_code: error.0,
                        error_message: None,
                        resource_type,
                        resource_name,
                    });
            }
            call.to.now(&response)
        }
    };
}

handler!(incremental(IncrementalAlterConfigsRequest) -> incremental_alter_configs_response, alter_loggers, |it| it.config_operation == SET, is_incremental: true);
handler!(replace(AlterConfigsRequest) -> alter_configs_response, |_, _| Vec::new(), |_| true, is_incremental: false);

/// Takes the log levels out of the request, and changes them.
fn alter_loggers<E: Env>(
    call: &Call<'_, E>,
    request: &mut IncrementalAlterConfigsRequest,
) -> Vec<AlterConfigsResourceResponse> {
    let kind = ResourceType::BrokerLogger.number();
    let resources = request
        .resources
        .extract_if(.., |it| it.resource_type == kind);
    loggers::alter(
        call.context,
        &Vec::from_iter(resources),
        request.validate_only,
    )
}
