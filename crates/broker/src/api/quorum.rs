//! Requests between the replicas of the metadata log, and to the active controller.

use env::Env;
use protocol::FetchSnapshotRequest;
use quorum::read_piece;
use quorum::wire::Rpc;
use types::ErrorCode;

use super::Call;
use crate::cluster::forward::{Route, ToController};
use crate::guard::{ClusterAction, needs};
use crate::net::answer::Reply;

needs!(VoteRequest, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchSnapshotRequest,
    UpdateRaftVoterRequest, BrokerRegistrationRequest, BrokerHeartbeatRequest,
    ControllerRegistrationRequest, AlterPartitionRequest, AllocateProducerIdsRequest,
    AssignReplicasToDirsRequest, OttlaNoteLinkRequest: only ClusterAction on Cluster);
needs!(AddRaftVoterRequest, RemoveRaftVoterRequest: only Alter on Cluster);
needs!(DescribeQuorumRequest: only Describe on Cluster);

/// Vote, BeginQuorumEpoch, EndQuorumEpoch, and Fetch of the metadata log.
pub(crate) async fn replica<E: Env, R: Rpc>(call: Call<'_, E>, request: R) -> Reply {
    if let Err(error) = call.access.check_cluster(ClusterAction) {
        return call.to.now(&R::refuse(error));
    }
    let Some(asked) = request.read().filter(|_| call.to.version == R::VERSIONS.1) else {
        return call.to.now(&R::refuse(ErrorCode::INVALID_REQUEST));
    };
    // One at a time for each connection, which bounds the memory for records.
    let answered = call.context.cluster.controller.quorum.answer(asked).await;
    call.to
        .now(&answered.map_or_else(R::refuse, R::write_answer))
}

pub(crate) async fn fetch_snapshot<E: Env>(
    mut call: Call<'_, E>,
    request: FetchSnapshotRequest,
) -> Reply {
    let (context, quorum) = (call.context, &call.context.cluster.controller.quorum);
    let piece = if request.cluster_id.as_deref() == Some(quorum.cluster_id.as_str()) {
        call.reserve_answer(request.max_bytes.clamp(0, quorum::PIECE_BYTES_MAX) as usize)
            .await;
        read_piece(
            &context.env,
            &context.config.log_dir,
            &quorum.checked_snapshot,
            &request,
        )
        .await
    } else {
        Err(ErrorCode::INCONSISTENT_CLUSTER_ID)
    };
    if piece == Err(ErrorCode::KAFKA_STORAGE_ERROR) {
        quorum.snapshot_damaged().await;
    }
    call.to.now(&piece.unwrap_or_else(WithError::with_error))
}

/// Forwards the request of a client. A node looks for the active controller itself.
pub(crate) async fn controller<E: Env, R>(call: Call<'_, E>, request: R) -> Reply
where
    R: ToController<Response: WithError>,
{
    let (quorum, sender) = (&call.context.cluster.controller.quorum, &call.peer.identity);
    let response = match R::ROUTE {
        Route::Direct(_) => Box::pin(request.ask_here(quorum, &sender.principal)).await,
        Route::Read | Route::Write => call.forward(Ok(request)).await,
    };
    call.to.now(&response.unwrap_or_else(WithError::with_error))
}

/// DescribeQuorum (key 55).
pub(crate) async fn describe<E: Env>(
    call: Call<'_, E>,
    request: protocol::DescribeQuorumRequest,
) -> Reply {
    let (decided, version) = (call.forward(Ok(request)), call.to.version);
    let mut response = decided.await.unwrap_or_else(WithError::with_error);
    if version < 2 {
        response.nodes.clear();
        for it in response
            .topics
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions)
        {
            let replicas = it.current_voters.iter_mut().chain(&mut it.observers);
            replicas.for_each(|replica| replica.replica_directory_id = types::Uuid::ZERO);
        }
    }
    call.to.now(&response)
}

/// A response with one error code for the whole request.
pub(crate) trait WithError {
    fn with_error(error: ErrorCode) -> Self;
}

macro_rules! with_error {
    ($($response:ident)*) => {$(
        impl WithError for protocol::$response {
            fn with_error(error: ErrorCode) -> Self {
                Self { error_code: error.0, ..Default::default() }
            }
        }
    )*};
}

with_error! {
    FetchSnapshotResponse DescribeQuorumResponse EnvelopeResponse
    AddRaftVoterResponse RemoveRaftVoterResponse UpdateRaftVoterResponse
    BrokerRegistrationResponse BrokerHeartbeatResponse ControllerRegistrationResponse
    AlterPartitionResponse AllocateProducerIdsResponse AssignReplicasToDirsResponse
    CreateDelegationTokenResponse RenewDelegationTokenResponse ExpireDelegationTokenResponse
    DescribeDelegationTokenResponse OttlaAlterBucketResponse
    OttlaAlterLinkResponse OttlaInspectLinkResponse OttlaNoteLinkResponse
}
