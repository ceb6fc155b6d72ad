//! IncrementalAlterConfigs and AlterConfigs (keys 44, 33). The controller decides.

use env::Env;
use protocol::{AlterConfigsRequest, IncrementalAlterConfigsRequest};

use super::Call;
use super::describe_configs::check_resource;
use super::screened::Screened;
use crate::answer::Reply;
use crate::guard::{AlterConfigs, needs};

needs!(AlterConfigsRequest, IncrementalAlterConfigsRequest:
    AlterConfigs on Topic, AlterConfigs on Group, AlterConfigs on Cluster);

macro_rules! handler {
    ($name:ident($request:ty) -> $response:ident) => {
        pub(crate) async fn $name<E: Env>(call: Call<'_, E>, mut request: $request) -> Reply {
            let screened = Screened::new(&mut request.resources, |it| {
                let (kind, name) = (it.resource_type, &it.resource_name);
                (
                    (kind, name.clone()),
                    check_resource(&call.access, AlterConfigs, kind, name),
                )
            });
            for it in request.resources.iter().filter(|_| !request.validate_only) {
                // Without the values, which can be secrets.
                for setting in &it.configs {
                    let (key, name) = (&*setting.name, &*it.resource_name);
                    call.access
                        .audit_some(format_args!("change {key:.256} of '{name:.256}'"));
                }
            }
            let (mut response, refused) = screened.forward(&call, request).await;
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

handler!(incremental(IncrementalAlterConfigsRequest) -> incremental_alter_configs_response);
handler!(replace(AlterConfigsRequest) -> alter_configs_response);
