//! Finds the handler of a request, and lists the APIs that this node serves.
//!
//! `ApiVersions` advertises exactly this list, so clients never send a request that is advertised but does not work.

use std::sync::Arc;

use bytes::Bytes;
use env::Env;
use protocol::frame::decode_request_header;
use protocol::{ApiKey, Message, Reader};

use crate::answer::{Outcome, Reply, Responder};
use crate::api::{self, Call};
use crate::config::BrokerConfig;
use crate::connection::Peer;
use crate::context::Context;
use crate::memory::Held;
use crate::rejections::{Closing, Reason};
use crate::wait::within;

/// An API that this node serves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Served {
    pub key: ApiKey,
    /// Advertised versions.
    pub min: i16,
    pub max: i16,
    /// Largest frame, in bytes; zero for the node's general limit.
    bytes_max: usize,
}

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

const fn served(key: ApiKey, min: i16, max: i16, bytes_max: usize) -> Served {
    Served {
        key,
        min,
        max,
        bytes_max,
    }
}

/// All APIs that this node serves, by key.
///
/// Produce is advertised from version 0 although 0-2 are refused: with a higher minimum,
/// librdkafka takes the broker for one that knows no compressed batches (KAFKA-18659).
pub(crate) const SERVED: &[Served] = &[
    served(ApiKey::PRODUCE, 0, 13, 0),
    served(ApiKey::FETCH, 4, 18, 8 * MIB),
    served(ApiKey::LIST_OFFSETS, 1, 11, 8 * MIB),
    served(ApiKey::METADATA, 0, 13, 8 * MIB),
    served(ApiKey::OFFSET_COMMIT, 2, 10, 16 * MIB),
    served(ApiKey::OFFSET_FETCH, 1, 10, 8 * MIB),
    served(ApiKey::FIND_COORDINATOR, 0, 6, MIB),
    served(ApiKey::JOIN_GROUP, 0, 9, 16 * MIB),
    served(ApiKey::HEARTBEAT, 0, 4, 64 * KIB),
    served(ApiKey::LEAVE_GROUP, 0, 5, MIB),
    served(ApiKey::SYNC_GROUP, 0, 5, 0),
    served(ApiKey::DESCRIBE_GROUPS, 0, 6, MIB),
    served(ApiKey::LIST_GROUPS, 0, 5, 64 * KIB),
    served(ApiKey::SASL_HANDSHAKE, 0, 1, 4 * KIB),
    served(ApiKey::API_VERSIONS, 0, 4, 4 * KIB),
    served(ApiKey::CREATE_TOPICS, 2, 7, 8 * MIB),
    served(ApiKey::DELETE_TOPICS, 1, 6, 8 * MIB),
    served(ApiKey::DELETE_RECORDS, 0, 2, 8 * MIB),
    served(ApiKey::INIT_PRODUCER_ID, 0, 5, 64 * KIB),
    served(ApiKey::OFFSET_FOR_LEADER_EPOCH, 2, 4, 8 * MIB),
    served(ApiKey::ADD_PARTITIONS_TO_TXN, 0, 5, 16 * MIB),
    served(ApiKey::ADD_OFFSETS_TO_TXN, 0, 4, 128 * KIB),
    served(ApiKey::END_TXN, 0, 5, 128 * KIB),
    served(ApiKey::WRITE_TXN_MARKERS, 1, 2, 16 * MIB),
    served(ApiKey::DESCRIBE_ACLS, 1, 3, 64 * KIB),
    served(ApiKey::CREATE_ACLS, 1, 3, MIB),
    served(ApiKey::DELETE_ACLS, 1, 3, MIB),
    served(ApiKey::DESCRIBE_CONFIGS, 1, 4, 8 * MIB),
    served(ApiKey::ALTER_CONFIGS, 0, 2, 8 * MIB),
    served(ApiKey::ALTER_REPLICA_LOG_DIRS, 1, 2, MIB),
    served(ApiKey::DESCRIBE_LOG_DIRS, 1, 5, 8 * MIB),
    served(ApiKey::SASL_AUTHENTICATE, 0, 2, 512 * KIB),
    served(ApiKey::CREATE_PARTITIONS, 0, 3, 8 * MIB),
    served(ApiKey::DELETE_GROUPS, 0, 2, MIB),
    served(ApiKey::ELECT_LEADERS, 0, 2, MIB),
    served(ApiKey::INCREMENTAL_ALTER_CONFIGS, 0, 1, 8 * MIB),
    served(ApiKey::ALTER_PARTITION_REASSIGNMENTS, 0, 1, 4 * MIB),
    served(ApiKey::LIST_PARTITION_REASSIGNMENTS, 0, 0, MIB),
    served(ApiKey::OFFSET_DELETE, 0, 0, 8 * MIB),
    served(ApiKey::VOTE, 2, 2, 4 * KIB),
    served(ApiKey::BEGIN_QUORUM_EPOCH, 1, 1, 4 * KIB),
    served(ApiKey::END_QUORUM_EPOCH, 1, 1, 4 * KIB),
    served(ApiKey::DESCRIBE_QUORUM, 0, 2, 4 * KIB),
    served(ApiKey::ALTER_PARTITION, 2, 3, 16 * MIB),
    served(ApiKey::UPDATE_FEATURES, 0, 2, 64 * KIB),
    served(ApiKey::ENVELOPE, 0, 0, 9 * MIB),
    served(ApiKey::FETCH_SNAPSHOT, 0, 1, 4 * KIB),
    served(ApiKey::DESCRIBE_CLUSTER, 0, 2, 4 * KIB),
    served(ApiKey::DESCRIBE_PRODUCERS, 0, 0, 8 * MIB),
    served(ApiKey::BROKER_REGISTRATION, 0, 4, 64 * KIB),
    served(ApiKey::BROKER_HEARTBEAT, 0, 2, 64 * KIB),
    served(ApiKey::UNREGISTER_BROKER, 0, 0, 4 * KIB),
    served(ApiKey::DESCRIBE_TRANSACTIONS, 0, 0, MIB),
    served(ApiKey::LIST_TRANSACTIONS, 0, 2, 64 * KIB),
    served(ApiKey::ALLOCATE_PRODUCER_IDS, 0, 0, 4 * KIB),
    served(ApiKey::CONTROLLER_REGISTRATION, 0, 0, 64 * KIB),
    served(ApiKey::ASSIGN_REPLICAS_TO_DIRS, 0, 0, 8 * MIB),
    served(ApiKey::LIST_CONFIG_RESOURCES, 0, 1, 64 * KIB),
    served(ApiKey::DESCRIBE_TOPIC_PARTITIONS, 0, 0, 8 * MIB),
    served(ApiKey::ADD_RAFT_VOTER, 0, 1, 4 * KIB),
    served(ApiKey::REMOVE_RAFT_VOTER, 0, 0, 4 * KIB),
    served(ApiKey::UPDATE_RAFT_VOTER, 0, 0, 4 * KIB),
];

/// How long the request of a client waits for a node that is starting. Then the client should try another.
const STARTING_MS: i64 = 10_000;

/// Whether the listener of `peer` serves an API. One that is both for clients and for the quorum looks to clients like
/// that of a Kafka broker.
pub(crate) fn is_offered(config: &BrokerConfig, peer: &Peer, key: ApiKey) -> bool {
    let listener = &config.listeners[peer.listener];
    let as_broker = config.serves_clients(listener);
    let as_controller = config.serves_quorum(listener) && (peer.is_node || !as_broker);
    key.info()
        .is_some_and(|api| (api.broker && as_broker) || (api.controller && as_controller))
}

/// Holds the request of a client back until the node is ready. Returns whether it may go on.
async fn is_admitted<E: Env>(context: &Context<E>, peer: &Peer) -> bool {
    let config = &context.config;
    if *context.is_ready.borrow()
        || peer.is_node
        || !config.serves_clients(&config.listeners[peer.listener])
    {
        return true;
    }
    let mut is_ready = context.is_ready.clone();
    matches!(
        within(&context.env, STARTING_MS, is_ready.wait_for(|it| *it)).await,
        Some(Ok(()))
    )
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
/// the next request of the connection cannot overtake it.
pub(crate) async fn dispatch<E: Env>(
    context: &Arc<Context<E>>,
    peer: &mut Peer,
    frame: Bytes,
    held: &mut Held,
) -> Reply {
    // Key, version and correlation id come first in every header, whatever its version.
    if frame.len() < 8 {
        return close(Reason::Malformed, "a request is too short for its header");
    }
    let key = ApiKey(i16::from_be_bytes([frame[0], frame[1]]));
    let version = i16::from_be_bytes([frame[2], frame[3]]);
    let correlation_id = i32::from_be_bytes([frame[4], frame[5], frame[6], frame[7]]);
    let to = Responder {
        key,
        version,
        correlation_id,
    };
    let Some(served) = find(key.0).filter(|_| is_offered(&context.config, peer, key)) else {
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
    if !is_admitted(context, peer).await {
        return close(Reason::Starting, "this node is not ready yet");
    }
    let call = Call {
        context,
        peer,
        client_id: header.client_id,
        frame_bytes,
        held,
        to,
    };
    route(call, reader).await
}

/// Handling a request takes so many times the memory of its decoded form: handlers sort what it names by shard, and
/// build an answer of about the same size.
const COPIES: usize = 3;

/// Decodes a body, and reserves memory for its decoded form. Surplus bytes after the body are ignored.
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

/// Logs that a client sends surplus bytes, once for each version of the client ([`crate::surplus`]).
fn report_surplus<E: Env>(call: &Call<'_, E>, bytes: usize) {
    let software = call.peer.software.as_deref();
    let client = software.or(call.client_id.as_deref()).unwrap_or("unknown");
    if call.context.surplus_reports.is_due(client) {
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

async fn route<E: Env>(mut call: Call<'_, E>, reader: Reader) -> Reply {
    macro_rules! handle {
        ($handler:path) => {
            match decode(&mut call, &reader).await {
                Ok(request) => $handler(call, request).await,
                Err(refused) => refused,
            }
        };
    }
    match call.to.key {
        ApiKey::PRODUCE => handle!(api::produce::handle),
        ApiKey::FETCH => handle!(api::fetch::handle),
        ApiKey::LIST_OFFSETS => handle!(api::list_offsets::handle),
        ApiKey::METADATA => handle!(api::metadata::handle),
        ApiKey::OFFSET_COMMIT => handle!(api::offset_commit::handle),
        ApiKey::OFFSET_FETCH => handle!(api::offset_fetch::handle),
        ApiKey::FIND_COORDINATOR => handle!(api::find_coordinator::handle),
        ApiKey::JOIN_GROUP => handle!(api::group_membership::join),
        ApiKey::HEARTBEAT => handle!(api::group_membership::heartbeat),
        ApiKey::LEAVE_GROUP => handle!(api::group_membership::leave),
        ApiKey::SYNC_GROUP => handle!(api::group_membership::sync),
        ApiKey::DESCRIBE_GROUPS => handle!(api::describe_groups::handle),
        ApiKey::LIST_GROUPS => handle!(api::list_groups::handle),
        ApiKey::API_VERSIONS => handle!(api::api_versions::handle),
        ApiKey::SASL_HANDSHAKE => handle!(api::sasl::handshake),
        ApiKey::SASL_AUTHENTICATE => handle!(api::sasl::authenticate),
        ApiKey::CREATE_TOPICS => handle!(api::topics::create),
        ApiKey::DELETE_TOPICS => handle!(api::topics::delete),
        ApiKey::CREATE_PARTITIONS => handle!(api::topics::create_partitions),
        ApiKey::ELECT_LEADERS => handle!(api::cluster_admin::elect_leaders),
        ApiKey::ALTER_PARTITION_REASSIGNMENTS => handle!(api::cluster_admin::alter_reassignments),
        ApiKey::LIST_PARTITION_REASSIGNMENTS => handle!(api::cluster_admin::list_reassignments),
        ApiKey::UPDATE_FEATURES => handle!(api::cluster_admin::update_features),
        ApiKey::UNREGISTER_BROKER => handle!(api::cluster_admin::unregister_broker),
        ApiKey::DELETE_RECORDS => handle!(api::delete_records::handle),
        ApiKey::INIT_PRODUCER_ID => handle!(api::init_producer_id::handle),
        ApiKey::OFFSET_FOR_LEADER_EPOCH => handle!(api::offset_for_leader_epoch::handle),
        ApiKey::ADD_PARTITIONS_TO_TXN => handle!(api::add_partitions_to_txn::handle),
        ApiKey::ADD_OFFSETS_TO_TXN => handle!(api::add_offsets_to_txn::handle),
        ApiKey::END_TXN => handle!(api::end_txn::handle),
        ApiKey::WRITE_TXN_MARKERS => handle!(api::write_txn_markers::handle),
        ApiKey::DESCRIBE_ACLS => handle!(api::acls::describe),
        ApiKey::CREATE_ACLS => handle!(api::acls::create),
        ApiKey::DELETE_ACLS => handle!(api::acls::delete),
        ApiKey::DESCRIBE_CONFIGS => handle!(api::describe_configs::handle),
        ApiKey::ALTER_CONFIGS => handle!(api::alter_configs::replace),
        ApiKey::INCREMENTAL_ALTER_CONFIGS => handle!(api::alter_configs::incremental),
        ApiKey::ALTER_REPLICA_LOG_DIRS => handle!(api::alter_replica_log_dirs::handle),
        ApiKey::DESCRIBE_LOG_DIRS => handle!(api::describe_log_dirs::handle),
        ApiKey::DELETE_GROUPS => handle!(api::delete_groups::handle),
        ApiKey::OFFSET_DELETE => handle!(api::offset_delete::handle),
        ApiKey::DESCRIBE_CLUSTER => handle!(api::describe_cluster::handle),
        ApiKey::DESCRIBE_PRODUCERS => handle!(api::describe_producers::handle),
        ApiKey::DESCRIBE_TRANSACTIONS => handle!(api::describe_transactions::handle),
        ApiKey::LIST_TRANSACTIONS => handle!(api::list_transactions::handle),
        ApiKey::LIST_CONFIG_RESOURCES => handle!(api::list_config_resources::handle),
        ApiKey::DESCRIBE_TOPIC_PARTITIONS => handle!(api::describe_topic_partitions::handle),
        ApiKey::VOTE => handle!(api::quorum::replica::<E, protocol::VoteRequest>),
        ApiKey::BEGIN_QUORUM_EPOCH => {
            handle!(api::quorum::replica::<E, protocol::BeginQuorumEpochRequest>)
        }
        ApiKey::END_QUORUM_EPOCH => {
            handle!(api::quorum::replica::<E, protocol::EndQuorumEpochRequest>)
        }
        ApiKey::ADD_RAFT_VOTER => {
            handle!(api::quorum::controller::<E, protocol::AddRaftVoterRequest>)
        }
        ApiKey::REMOVE_RAFT_VOTER => {
            handle!(api::quorum::controller::<E, protocol::RemoveRaftVoterRequest>)
        }
        ApiKey::UPDATE_RAFT_VOTER => {
            handle!(api::quorum::controller::<E, protocol::UpdateRaftVoterRequest>)
        }
        ApiKey::BROKER_REGISTRATION => {
            handle!(api::quorum::controller::<E, protocol::BrokerRegistrationRequest>)
        }
        ApiKey::BROKER_HEARTBEAT => {
            handle!(api::quorum::controller::<E, protocol::BrokerHeartbeatRequest>)
        }
        ApiKey::CONTROLLER_REGISTRATION => {
            handle!(api::quorum::controller::<E, protocol::ControllerRegistrationRequest>)
        }
        ApiKey::ALTER_PARTITION => {
            handle!(api::quorum::controller::<E, protocol::AlterPartitionRequest>)
        }
        ApiKey::ALLOCATE_PRODUCER_IDS => {
            handle!(api::quorum::controller::<E, protocol::AllocateProducerIdsRequest>)
        }
        ApiKey::ASSIGN_REPLICAS_TO_DIRS => {
            handle!(api::quorum::controller::<E, protocol::AssignReplicasToDirsRequest>)
        }
        ApiKey::DESCRIBE_QUORUM => handle!(api::quorum::describe),
        ApiKey::FETCH_SNAPSHOT => handle!(api::quorum::fetch_snapshot),
        ApiKey::ENVELOPE => handle!(api::envelope::handle),
        // Not reached: this match covers the list above, which a test checks.
        _ => close(
            Reason::Internal,
            format!("{} has no handler", call.to.key.name()),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
