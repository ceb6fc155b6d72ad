//! Finds the handler of a request, and lists the APIs that this node serves.
//!
//! `ApiVersions` advertises only APIs of this list, so clients never send a request that is advertised but does not work.

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use env::{Clock, Env};
use flow::memory::Held;
use flow::wait::within;
use futures_util::future::BoxFuture;
use protocol::frame::decode_request_header;
use protocol::{ApiKey, Message, Reader, Request};

use crate::api::{self, Call};
use crate::config::BrokerConfig;
use crate::context::Context;
use crate::guard::rejections::{Closing, Reason};
use crate::guard::{Access, Guarded, Need};
use crate::net::answer::{Outcome, Reply, Responder};
use crate::net::connection::QuotaVerdict;
use crate::net::peer::Peer;

/// An API that this node serves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Served {
    pub key: ApiKey,
    /// Advertised versions.
    pub min: i16,
    pub max: i16,
    /// Largest frame, in bytes; zero for the node's general limit.
    bytes_max: usize,
    needs: &'static [Need],
}

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Makes [`SERVED`] and [`route`] from lines with a request, its versions, its largest frame and its handler.
macro_rules! apis {
    ($($request:ident $min:literal..=$max:literal, $bytes:expr => $($handler:ident)::+;)*) => {
        /// All APIs that this node serves, by key.
        pub(crate) const SERVED: &[Served] = &[$(Served {
            key: protocol::$request::KEY,
            min: $min,
            max: $max,
            bytes_max: $bytes,
            needs: protocol::$request::NEEDS,
        }),*];

        /// Each API has a future of its own. One future for all would have the size of the largest, and each
        /// request would copy that much.
        fn route<E: Env>(mut call: Call<'_, E>, reader: Reader) -> BoxFuture<'_, Reply> {
            match call.to.key {
                $(protocol::$request::KEY => Box::pin(async move {
                    if let Some(refusal) = protocol::$request::refusal(&call.access) {
                        return call.to.now(&refusal);
                    }
                    match decode::<protocol::$request, E>(&mut call, &reader).await {
                        Ok(request) => api::$($handler)::+(call, request).await,
                        Err(refused) => refused,
                    }
                }),)*
                key => unreachable!("{key} was found in SERVED"),
            }
        }
    };
}

// Produce is advertised from version 0 although 0-2 are refused: with a higher minimum,
// librdkafka takes the broker for one that knows no compressed batches (KAFKA-18659).
apis! {
    ProduceRequest 0..=13, 0 => produce::handle;
    FetchRequest 4..=18, 8 * MIB => fetch::handle;
    ListOffsetsRequest 1..=11, 8 * MIB => list_offsets::handle;
    MetadataRequest 0..=13, 8 * MIB => metadata::handle;
    OffsetCommitRequest 2..=10, 16 * MIB => offset_commit::handle;
    OffsetFetchRequest 1..=10, 8 * MIB => offset_fetch::handle;
    FindCoordinatorRequest 0..=6, MIB => find_coordinator::handle;
    JoinGroupRequest 0..=9, 16 * MIB => group_membership::join;
    HeartbeatRequest 0..=4, 64 * KIB => group_membership::heartbeat;
    LeaveGroupRequest 0..=5, MIB => group_membership::leave;
    SyncGroupRequest 0..=5, 0 => group_membership::sync;
    DescribeGroupsRequest 0..=6, MIB => describe_groups::handle;
    ListGroupsRequest 0..=5, 64 * KIB => list_groups::handle;
    SaslHandshakeRequest 0..=1, 4 * KIB => sasl::handshake;
    ApiVersionsRequest 0..=5, 4 * KIB => api_versions::handle;
    CreateTopicsRequest 2..=7, 8 * MIB => topics::create;
    DeleteTopicsRequest 1..=6, 8 * MIB => topics::delete;
    DeleteRecordsRequest 0..=2, 8 * MIB => delete_records::handle;
    InitProducerIdRequest 0..=5, 64 * KIB => init_producer_id::handle;
    OffsetForLeaderEpochRequest 2..=4, 8 * MIB => offset_for_leader_epoch::handle;
    AddPartitionsToTxnRequest 0..=5, 16 * MIB => add_partitions_to_txn::handle;
    AddOffsetsToTxnRequest 0..=4, 128 * KIB => add_offsets_to_txn::handle;
    EndTxnRequest 0..=5, 128 * KIB => end_txn::handle;
    WriteTxnMarkersRequest 1..=2, 16 * MIB => write_txn_markers::handle;
    TxnOffsetCommitRequest 0..=6, 16 * MIB => txn_offset_commit::handle;
    DescribeAclsRequest 1..=3, 64 * KIB => acls::describe;
    CreateAclsRequest 1..=3, 8 * MIB => acls::create;
    DeleteAclsRequest 1..=3, MIB => acls::delete;
    DescribeConfigsRequest 1..=4, 8 * MIB => describe_configs::handle;
    AlterConfigsRequest 0..=2, 8 * MIB => alter_configs::replace;
    AlterReplicaLogDirsRequest 1..=2, MIB => alter_replica_log_dirs::handle;
    DescribeLogDirsRequest 1..=5, 8 * MIB => describe_log_dirs::handle;
    SaslAuthenticateRequest 0..=2, 512 * KIB => sasl::authenticate;
    CreatePartitionsRequest 0..=3, 8 * MIB => topics::create_partitions;
    CreateDelegationTokenRequest 1..=3, 64 * KIB => delegation_tokens::create;
    RenewDelegationTokenRequest 1..=2, 4 * KIB => delegation_tokens::set_expiry;
    ExpireDelegationTokenRequest 1..=2, 4 * KIB => delegation_tokens::set_expiry;
    DescribeDelegationTokenRequest 1..=3, 64 * KIB => delegation_tokens::describe;
    DeleteGroupsRequest 0..=3, MIB => delete_groups::handle;
    ElectLeadersRequest 0..=2, MIB => cluster_admin::elect_leaders;
    IncrementalAlterConfigsRequest 0..=1, 8 * MIB => alter_configs::incremental;
    AlterPartitionReassignmentsRequest 0..=1, 4 * MIB => cluster_admin::alter_reassignments;
    ListPartitionReassignmentsRequest 0..=0, MIB => cluster_admin::list_reassignments;
    OffsetDeleteRequest 0..=0, 8 * MIB => offset_delete::handle;
    DescribeClientQuotasRequest 0..=1, 64 * KIB => client_quotas::describe;
    AlterClientQuotasRequest 0..=1, MIB => client_quotas::alter;
    DescribeUserScramCredentialsRequest 0..=0, MIB => scram_credentials::describe;
    AlterUserScramCredentialsRequest 0..=0, MIB => scram_credentials::alter;
    VoteRequest 2..=2, 4 * KIB => quorum::replica;
    BeginQuorumEpochRequest 1..=1, 4 * KIB => quorum::replica;
    EndQuorumEpochRequest 1..=1, 4 * KIB => quorum::replica;
    DescribeQuorumRequest 0..=2, 4 * KIB => quorum::describe;
    AlterPartitionRequest 2..=3, 16 * MIB => quorum::controller;
    UpdateFeaturesRequest 0..=2, 64 * KIB => cluster_admin::update_features;
    EnvelopeRequest 0..=0, 9 * MIB => envelope::handle;
    FetchSnapshotRequest 0..=1, 4 * KIB => quorum::fetch_snapshot;
    DescribeClusterRequest 0..=2, 4 * KIB => describe_cluster::handle;
    DescribeProducersRequest 0..=0, 8 * MIB => describe_producers::handle;
    BrokerRegistrationRequest 0..=4, 64 * KIB => quorum::controller;
    BrokerHeartbeatRequest 0..=2, 64 * KIB => quorum::controller;
    UnregisterBrokerRequest 0..=0, 4 * KIB => cluster_admin::unregister_broker;
    DescribeTransactionsRequest 0..=0, MIB => describe_transactions::handle;
    ListTransactionsRequest 0..=2, 64 * KIB => list_transactions::handle;
    AllocateProducerIdsRequest 0..=0, 4 * KIB => quorum::controller;
    ConsumerGroupHeartbeatRequest 0..=1, MIB => consumer_groups::heartbeat;
    ConsumerGroupDescribeRequest 0..=1, MIB => consumer_groups::describe;
    ControllerRegistrationRequest 0..=0, 64 * KIB => quorum::controller;
    GetTelemetrySubscriptionsRequest 0..=0, 64 * KIB => telemetry::subscriptions;
    PushTelemetryRequest 0..=0, 16 * MIB => telemetry::push;
    AssignReplicasToDirsRequest 0..=0, 8 * MIB => quorum::controller;
    ListConfigResourcesRequest 0..=1, 64 * KIB => list_config_resources::handle;
    DescribeTopicPartitionsRequest 0..=0, 8 * MIB => describe_topic_partitions::handle;
    ShareGroupHeartbeatRequest 1..=1, MIB => share_groups::heartbeat;
    ShareGroupDescribeRequest 1..=1, MIB => share_groups::describe;
    ShareFetchRequest 1..=2, 8 * MIB => share_fetch::handle;
    ShareAcknowledgeRequest 1..=2, 8 * MIB => share_acknowledge::handle;
    AddRaftVoterRequest 0..=1, 4 * KIB => quorum::controller;
    RemoveRaftVoterRequest 0..=0, 4 * KIB => quorum::controller;
    UpdateRaftVoterRequest 0..=0, 4 * KIB => quorum::controller;
    InitializeShareGroupStateRequest 0..=0, MIB => share_state::handle;
    ReadShareGroupStateRequest 0..=0, 64 * KIB => share_state::handle;
    WriteShareGroupStateRequest 0..=1, 0 => share_state::handle;
    DeleteShareGroupStateRequest 0..=0, MIB => share_state::handle;
    ReadShareGroupStateSummaryRequest 0..=1, MIB => share_state::summarize;
    StreamsGroupHeartbeatRequest 0..=1, MIB => streams_groups::heartbeat;
    StreamsGroupDescribeRequest 0..=1, MIB => streams_groups::describe;
    DescribeShareGroupOffsetsRequest 0..=1, 256 * KIB => share_offsets::describe;
    AlterShareGroupOffsetsRequest 0..=0, MIB => share_offsets::alter;
    DeleteShareGroupOffsetsRequest 0..=0, MIB => share_offsets::delete;
    StreamsGroupTopologyDescriptionUpdateRequest 0..=0, MIB => streams_groups::update_description;
    UnregisterControllerRequest 0..=0, 4 * KIB => cluster_admin::unregister_controller;
    OttlaAlterLinkRequest 0..=0, MIB => links::alter;
    OttlaDescribeLinksRequest 0..=0, 4 * KIB => links::describe;
    OttlaNoteLinkRequest 0..=0, 16 * MIB => quorum::controller;
    OttlaApplyLinkRequest 0..=0, 16 * MIB => links::apply;
    OttlaInspectLinkRequest 0..=0, 16 * MIB => links::inspect;
    OttlaAlterBucketRequest 0..=0, 4 * KIB => bucket::alter;
    OttlaRepairObjectsRequest 0..=0, MIB => bucket::repair;
}

/// How long the request of a client waits for a node that is starting. Then the client should try another.
const STARTING_SECONDS: u32 = 10;
/// The same if other brokers serve. A client can hear of this node's admission before the node does.
const STARTING_AMONG_OTHERS_MS: i64 = 50;

/// Says whether the listener of `peer` serves an API. One that is both for clients and for the quorum looks to clients like
/// that of a Kafka broker.
pub(crate) fn offers(config: &BrokerConfig, peer: &Peer) -> impl Fn(ApiKey) -> bool + use<> {
    let listener = &config.listeners[peer.listener];
    let as_broker = config.serves_clients(listener);
    let as_controller = config.serves_quorum(listener) && (peer.is_node || !as_broker);
    move |key| {
        key.info()
            .is_some_and(|api| (api.broker && as_broker) || (api.controller && as_controller))
    }
}

/// Holds the request of a client back until the node is ready. Returns whether it may go on.
async fn is_admitted<E: Env>(context: &Context<E>, peer: &Peer) -> bool {
    let config = &context.config;
    if *context.cluster.is_ready.borrow()
        || peer.claims_node
        || !config.serves_clients(&config.listeners[peer.listener])
    {
        return true;
    }
    Box::pin(is_ready_soon(context)).await
}

async fn is_ready_soon<E: Env>(context: &Context<E>) -> bool {
    let mut is_ready = context.cluster.is_ready.clone();
    for _ in 0..STARTING_SECONDS {
        let is_last = others_serve(context);
        let ms = if is_last {
            STARTING_AMONG_OTHERS_MS
        } else {
            1_000
        };
        let ready = within(&context.env, ms, is_ready.wait_for(|it| *it));
        if ready.await.is_some() || is_last {
            break;
        }
    }
    *context.cluster.is_ready.borrow()
}

fn others_serve<E: Env>(context: &Context<E>) -> bool {
    // Without a controller, nobody fences the brokers that have died.
    let has_controller = context
        .cluster
        .controller
        .quorum
        .status
        .borrow()
        .leader
        .is_some();
    let image = context.cluster.applied.borrow();
    has_controller
        && image
            .brokers()
            .any(|it| it.id != image.node_id() && it.is_active())
}

fn find(key: i16) -> Option<&'static Served> {
    SERVED.iter().find(|served| served.key.0 == key)
}

/// Largest frame of a request with this key. Requests with an unknown key are refused, so they may only be small.
pub(crate) fn frame_bytes_max(key: i16, general: usize) -> usize {
    match find(key) {
        Some(Served { bytes_max: 0, .. }) => general,
        Some(served) => served.bytes_max.min(general),
        None => 64 * KIB,
    }
}

fn close(reason: Reason, detail: impl Into<String>) -> Reply {
    Reply::Now(Outcome::Close(Closing::new(reason, detail)))
}

/// Hands a request (without its size) to its handler. When this returns, the request is in every queue that it needs, so
/// the next request of the connection cannot overtake it. Each connection has room for this future, so its rare waits
/// are boxed.
pub(crate) async fn dispatch<E: Env>(
    context: &Arc<Context<E>>,
    peer: &mut Peer,
    frame: Bytes,
    held: &mut Held,
    admission: QuotaVerdict<E>,
) -> Reply {
    // Key, version and correlation id come first in every header, whatever its version.
    if frame.len() < 8 {
        return close(Reason::Malformed, "a request is too short for its header");
    }
    let key = ApiKey(i16::from_be_bytes([frame[0], frame[1]]));
    let version = i16::from_be_bytes([frame[2], frame[3]]);
    let correlation_id = i32::from_be_bytes([frame[4], frame[5], frame[6], frame[7]]);
    let mut to = Responder {
        key,
        version,
        correlation_id,
        throttle_time_ms: 0,
    };
    if let Some(session) = &peer.sasl
        && let Err(why) = session.admit(key, context.env.clock().mono())
    {
        let reply = api::sasl::out_of_turn(session, to, frame);
        Box::pin(api::sasl::fail(context, peer, why.into())).await;
        return reply.unwrap_or(Reply::Now(Outcome::Nothing));
    }
    let Some(served) = find(key.0).filter(|_| offers(&context.config, peer)(key)) else {
        let detail = format!("API key {} is not served here", key.0);
        return close(Reason::UnknownApi, detail);
    };
    if !(served.min..=served.max).contains(&version) {
        if key == ApiKey::API_VERSIONS {
            return api::api_versions::unsupported(context, to);
        }
        let detail = format!("version {version} of {} is not supported", key.name());
        return close(Reason::UnsupportedVersion, detail);
    }
    if key == ApiKey::PRODUCE && version < 3 {
        let detail = format!("version {version} of Produce is no longer supported");
        return close(Reason::UnsupportedVersion, detail);
    }
    let frame_bytes = frame.len();
    let mut reader = Reader::new(frame);
    let header = match decode_request_header(&mut reader) {
        Ok(header) => header,
        Err(error) => {
            let detail = format!(
                "the header of a {} request cannot be decoded: {error}",
                key.name()
            );
            return close(Reason::Malformed, detail);
        }
    };
    let client_id = header.client_id.as_deref().unwrap_or("");
    if let Some(span) = &peer.span {
        span.set_header(to, client_id);
    }
    if !is_admitted(context, peer).await {
        return close(Reason::Starting, "this node is not ready yet");
    }
    if context.cluster.withdrawal.is_withdrawn() && !peer.claims_node {
        return close(Reason::DiskHangs, "the disk of this node hangs");
    }
    peer.farewell.note(key);
    let meter = match admission {
        QuotaVerdict::Served(meter) => meter,
        QuotaVerdict::Notice(throttle_time_ms) => {
            to.throttle_time_ms = throttle_time_ms;
            return to.now(&protocol::FetchResponse::default());
        }
    };
    to.throttle_time_ms = meter.settle_request_time();
    api::delegation_tokens::wait_for_turn(context, peer, key).await;
    // A client can make these waits long. Its session and its rights count as they are now.
    if let Some(session) = &peer.sasl
        && let Err(why) = session.admit(key, context.env.clock().mono())
    {
        Box::pin(api::sasl::fail(context, peer, why.into())).await;
        return Reply::Now(Outcome::Nothing);
    }
    let call = Call {
        context,
        access: Access::new(
            &context.guard,
            &context.cluster,
            &peer.identity,
            key,
            served.needs,
        ),
        meter: &meter,
        peer,
        client_id: header.client_id,
        frame_bytes,
        held,
        to,
    };
    let handled = pin!(route(call, reader));
    meter.timed(handled).await
}

/// Handling a request takes so many times the memory of its decoded form: handlers sort what it names by shard, and
/// build an answer of about the same size.
const COPIES: usize = 3;

/// Decodes a body, and reserves memory for its decoded form. Surplus bytes after the body are ignored.
#[expect(clippy::result_large_err, reason = "every handler returns a `Reply`")]
pub(crate) async fn decode<M: Message, E: Env>(
    call: &mut Call<'_, E>,
    body: &Reader,
) -> Result<M, Reply> {
    let (key, version) = (call.to.key, call.to.version);
    let (decoded, surplus) = loop {
        let mut reader = body.clone();
        let decoded = M::decode(&mut reader, version);
        let bytes = call.frame_bytes + COPIES * reader.decoded_bytes();
        if call.held.try_grow(bytes) {
            break (decoded, reader.remaining());
        }
        // The decoded form is dropped while the request waits for memory, and made again afterwards.
        drop(decoded);
        call.held.grow(bytes).await;
        call.access = call
            .access
            .renewed(&call.context.guard, &call.context.cluster);
    };
    let request = decoded.map_err(|error| {
        let detail = format!(
            "a {} request of version {version} cannot be decoded: {error}",
            key.name()
        );
        close(Reason::Malformed, detail)
    })?;
    if surplus > 0 {
        report_surplus(call, surplus);
    }
    Ok(request)
}

/// Logs that a client sends surplus bytes, once for each version of the client ([`crate::net::surplus`]).
fn report_surplus<E: Env>(call: &Call<'_, E>, bytes: usize) {
    let software = call.peer.software.as_deref();
    let client = software.or(call.client_id.as_deref()).unwrap_or("unknown");
    if call.context.telemetry.surplus_reports.is_due(client) {
        tracing::info!(
            client,
            addr = %call.peer.addr,
            api = call.to.key.name(),
            version = call.to.version,
            bytes,
            "this client sends surplus bytes after its requests; they are ignored"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_docs_list_the_rights_of_each_api() {
        let mut table = "| API | Permissions |\n|---|---|\n".to_owned();
        for served in SERVED {
            let needs: Vec<_> = served
                .needs
                .iter()
                .map(|(operation, resource)| format!("{operation} on {resource}"))
                .collect();
            table += &format!("| {} | {} |\n", served.key.name(), needs.join(", "));
        }
        let page = include_str!("../../../../docs/reference/permissions.md");
        assert!(page.ends_with(&table), "the page must end with:\n{table}");
    }

    #[test]
    fn the_table_is_sorted_and_within_what_the_codec_knows() {
        assert!(SERVED.windows(2).all(|pair| pair[0].key.0 < pair[1].key.0));
        for served in SERVED {
            let info = served.key.info().expect("a known API");
            let (min, max) = info.versions;
            let lowest = if served.key == ApiKey::PRODUCE {
                0
            } else {
                min
            };
            assert!(
                served.min >= lowest && served.max <= max,
                "{}",
                served.key.name()
            );
        }
    }
}
