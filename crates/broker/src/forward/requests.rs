//! The requests that the controller decides, with their routes.

use types::ErrorCode;

use super::{Route, ToController};
use crate::quorum::QuorumHandle;

macro_rules! routes {
    ($($($request:ident),* => $route:expr;)*) => {$($(
        impl ToController for protocol::$request {
            const ROUTE: Route<Self::Response> = $route;

            async fn ask_here(self, quorum: &QuorumHandle) -> Result<Self::Response, ErrorCode> {
                quorum.decide(self).await
            }
        }
    )*)*};
}

routes! {
    CreateTopicsRequest, DeleteTopicsRequest, CreatePartitionsRequest, AlterConfigsRequest,
    IncrementalAlterConfigsRequest, UpdateFeaturesRequest, ElectLeadersRequest,
    AlterPartitionReassignmentsRequest => Route::Write;

    ListPartitionReassignmentsRequest => Route::Read;

    BrokerRegistrationRequest, BrokerHeartbeatRequest, ControllerRegistrationRequest,
    AlterPartitionRequest, AllocateProducerIdsRequest, AssignReplicasToDirsRequest
        => Route::Direct(|response| response.error_code);
}
