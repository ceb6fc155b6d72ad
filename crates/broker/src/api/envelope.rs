//! Envelope (key 58): the request of a client that another node has forwarded. It is never forwarded
//! again. That node has checked the rights of the client.

use env::Env;
use protocol::{EnvelopeRequest, EnvelopeResponse, Reader, Request, decode_request_header};
use security::Principal;
use types::ErrorCode;

use super::Call;
use super::quorum::WithError;
use crate::cluster::forward::envelope::{principal, without_size};
use crate::cluster::forward::{Route, ToController};
use crate::guard::needs;
use crate::net::answer::{Outcome, Reply, Responder};
use crate::net::dispatch::{decode, frame_bytes_max};

needs!(EnvelopeRequest: only ClusterAction on Cluster);

pub(crate) async fn handle<E: Env>(call: Call<'_, E>, envelope: EnvelopeRequest) -> Reply {
    let Some(sender) = principal(&envelope) else {
        return call.to.now(&EnvelopeResponse::with_error(
            ErrorCode::PRINCIPAL_DESERIALIZATION_FAILURE,
        ));
    };
    let mut body = Reader::new(envelope.request_data);
    if let Ok(header) = decode_request_header(&mut body)
        && body.remaining() <= frame_bytes_max(header.api_key.0, usize::MAX)
    {
        let inner = Responder {
            key: header.api_key,
            version: header.api_version,
            correlation_id: header.correlation_id,
            throttle_time_ms: 0,
        };
        macro_rules! open {
            ($($request:ident)*) => {$(
                if inner.key == protocol::$request::KEY {
                    return open::<E, protocol::$request>(call, sender, inner, &body).await;
                }
            )*};
        }
        open! {
            CreateTopicsRequest DeleteTopicsRequest CreatePartitionsRequest AlterConfigsRequest
            IncrementalAlterConfigsRequest UpdateFeaturesRequest ElectLeadersRequest
            AlterPartitionReassignmentsRequest ListPartitionReassignmentsRequest UnregisterBrokerRequest
            DescribeQuorumRequest AddRaftVoterRequest RemoveRaftVoterRequest CreateAclsRequest
            DeleteAclsRequest AlterUserScramCredentialsRequest AlterClientQuotasRequest
            CreateDelegationTokenRequest RenewDelegationTokenRequest ExpireDelegationTokenRequest
            UnregisterControllerRequest OttlaAlterLinkRequest OttlaAlterBucketRequest
        }
    }
    call.to
        .now(&EnvelopeResponse::with_error(ErrorCode::INVALID_REQUEST))
}

async fn open<E: Env, R: ToController>(
    mut call: Call<'_, E>,
    sender: Principal,
    inner: Responder,
    body: &Reader,
) -> Reply {
    let outer = std::mem::replace(&mut call.to, inner);
    let request: R = match decode(&mut call, body).await {
        Ok(request) => request,
        Err(refused) => return refused,
    };
    if matches!(R::ROUTE, Route::Write) {
        // A broker has logged the details. A super user who sends an Envelope itself has not.
        call.access.audit_some(format_args!(
            "{} for {:.256}",
            inner.key.name(),
            sender.as_str()
        ));
    }
    let decided =
        Box::pin(request.ask_here(&call.context.cluster.controller.quorum, &sender)).await;
    outer.now(&match decided.map(|response| inner.frame(&response)) {
        Ok(Outcome::Frame(frame)) => EnvelopeResponse {
            response_data: Some(without_size(&frame)),
            error_code: 0,
        },
        Ok(_) => EnvelopeResponse::with_error(ErrorCode::UNKNOWN_SERVER_ERROR),
        Err(error) => EnvelopeResponse::with_error(error),
    })
}
