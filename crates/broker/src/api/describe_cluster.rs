//! DescribeCluster (key 60): the id, the controller and the brokers of the cluster.

use env::Env;
use protocol::describe_cluster_response::DescribeClusterBroker;
use protocol::{DescribeClusterRequest, DescribeClusterResponse, Str};
use types::ErrorCode;

use super::{Call, authorized_operations, operations};
use crate::answer::Reply;

/// The endpoint types of the request.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, request: DescribeClusterRequest) -> Reply {
    if request.endpoint_type != BROKERS {
        let (error, message) = match request.endpoint_type {
            CONTROLLERS => (
                ErrorCode::MISMATCHED_ENDPOINT_TYPE,
                "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER".to_string(),
            ),
            other => (
                ErrorCode::UNSUPPORTED_ENDPOINT_TYPE,
                format!("Unsupported endpoint type {other}"),
            ),
        };
        let response = DescribeClusterResponse {
            error_code: error.0,
            error_message: Some(Str::from(message)),
            ..Default::default()
        };
        return call.to.now(&response);
    }
    let image = call.context.image();
    let brokers = call.brokers(&image, request.include_fenced_brokers);
    let brokers = brokers.map(|(broker, (host, port))| DescribeClusterBroker {
        broker_id: broker.id.0,
        host,
        port,
        rack: broker.rack.clone(),
        is_fenced: broker.fenced,
    });
    let response = DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: Str::from(image.cluster_id().as_str()),
        controller_id: call.controller_id(&image),
        brokers: brokers.collect(),
        cluster_authorized_operations: authorized_operations(
            request.include_cluster_authorized_operations,
            operations::CLUSTER,
        ),
        ..Default::default()
    };
    call.to.now(&response)
}
