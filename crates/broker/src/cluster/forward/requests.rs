//! The requests that the controller decides, with their routes.

use controller::SentBy;
use quorum::QuorumHandle;
use security::Principal;
use types::ErrorCode;

use super::{Route, ToController};

macro_rules! routes {
    ($($($request:ident),* => $route:expr;)*) => {$($(
        impl ToController for protocol::$request {
            const ROUTE: Route<Self::Response> = $route;

            async fn ask_here(self, quorum: &QuorumHandle, _: &Principal) -> Result<Self::Response, ErrorCode> {
                quorum.decide(self).await
            }
        }
    )*)*};
}

routes! {
    CreateTopicsRequest, DeleteTopicsRequest, CreatePartitionsRequest, AlterConfigsRequest,
    IncrementalAlterConfigsRequest, UpdateFeaturesRequest, ElectLeadersRequest,
    AlterPartitionReassignmentsRequest, CreateAclsRequest, DeleteAclsRequest,
    AlterUserScramCredentialsRequest, AlterClientQuotasRequest,
    UnregisterControllerRequest, OttlaAlterLinkRequest, OttlaAlterBucketRequest => Route::Write;

    ListPartitionReassignmentsRequest => Route::Read;

    BrokerRegistrationRequest, BrokerHeartbeatRequest, ControllerRegistrationRequest,
    AlterPartitionRequest, AllocateProducerIdsRequest, AssignReplicasToDirsRequest, OttlaNoteLinkRequest
        => Route::Direct(|response| response.error_code);
}

macro_rules! with_sender {
    ($($request:ident)*) => {$(
        impl ToController for protocol::$request {
            const ROUTE: Route<Self::Response> = Route::Write;

            async fn ask_here(self, quorum: &QuorumHandle, sender: &Principal) -> Result<Self::Response, ErrorCode> {
                quorum.decide(SentBy(sender.clone(), self)).await
            }
        }
    )*};
}

with_sender!(CreateDelegationTokenRequest RenewDelegationTokenRequest ExpireDelegationTokenRequest);
