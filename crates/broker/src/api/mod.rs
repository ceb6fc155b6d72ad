//! One file per API. Each says what it asks of whom; none decides what is committed.

pub(crate) mod acls;
pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
mod addresses;
pub(crate) mod alter_configs;
pub(crate) mod api_versions;
mod ask_owners;
pub(crate) mod bucket;

pub(crate) mod cluster_admin;
pub(crate) mod consumer_groups;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;

pub(crate) mod alter_replica_log_dirs;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_producers;
pub(crate) mod describe_topic_partitions;
pub(crate) mod describe_transactions;
pub(crate) mod end_txn;
pub(crate) mod envelope;
pub(crate) mod fetch;
pub(crate) mod find_coordinator;
pub(crate) mod group_membership;

pub(crate) mod client_quotas;
pub(crate) mod delegation_tokens;
mod group_coordinator;
pub(crate) mod init_producer_id;
mod key_stores;
mod leader_hints;
pub(crate) mod links;
pub(crate) mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_offsets;
pub(crate) mod list_transactions;
mod loggers;
pub(crate) mod metadata;
mod missing_topics;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod produce;
pub(crate) mod quorum;
mod repeats;
pub(crate) mod sasl;
pub(crate) mod scram_credentials;
mod screened;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_groups;
pub(crate) mod share_offsets;
mod share_session;
pub(crate) mod share_state;
pub(crate) mod streams_groups;
pub(crate) mod telemetry;
pub(crate) mod topics;
pub(crate) mod txn_offset_commit;
pub(crate) mod write_txn_markers;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use env::Env;
use flow::memory::Held;
use protocol::Str;
use shard::ledger::Client;
use types::{ErrorCode, LeaderEpoch};

use crate::cluster::forward::ToController;
use crate::config::ListenerConfig;
use crate::context::Context;
use crate::guard::{Access, Meter};
use crate::net::answer::Responder;
use crate::net::peer::Peer;

/// A request being handled.
pub(crate) struct Call<'a, E: Env> {
    pub context: &'a Arc<Context<E>>,
    pub peer: &'a mut Peer,
    pub access: Access,
    pub meter: &'a Meter<E>,
    pub client_id: Option<Str>,
    /// Size of the request as it arrived.
    pub frame_bytes: usize,
    /// Memory of the request, and then of its answer.
    pub held: &'a mut Held,
    pub to: Responder,
}

impl<E: Env> Call<'_, E> {
    /// Reserves memory for an answer of about `bytes`, for requests whose answer may be much larger than themselves.
    pub async fn reserve_answer(&mut self, bytes: usize) {
        self.held.grow(self.held.bytes() + bytes).await;
    }

    /// Sends a request to the controller in the name of this client, unless it is refused already.
    ///
    /// The handler must wait for it. In a later reply it would begin only after the earlier replies,
    /// and a client could keep it behind a fetch until its rights are gone.
    pub async fn forward<R: ToController>(
        &self,
        request: Result<R, ErrorCode>,
    ) -> Result<R::Response, ErrorCode> {
        Box::pin(
            self.context
                .cluster
                .controller
                .ask_for(&self.peer.identity, request?),
        )
        .await
    }

    /// Who holds the state that the request creates. A connection keeps its first client id, as real clients do.
    pub fn client(&self) -> Client {
        let client = self.peer.client.get_or_init(|| {
            let (identity, client_id) = (&self.peer.identity, self.client_id.as_deref());
            let principal = identity.principal.to_string();
            (self.context.shards.ledger).client(
                &principal,
                identity.address,
                client_id.unwrap_or_default(),
            )
        });
        client.clone()
    }

    /// The listener that the request came through.
    pub fn listener(&self) -> &ListenerConfig {
        &self.context.config.listeners[self.peer.listener]
    }

    /// The host and port that this client is to connect to: what is advertised, or the address it used.
    pub fn endpoint(&self) -> (Str, i32) {
        let listener = &self.context.config.listeners[self.peer.listener];
        match &listener.advertised {
            Some((host, port)) => (Str::from(host.as_str()), i32::from(*port)),
            None => {
                let port = self.context.cluster.bound_ports[self.peer.listener];
                (Str::from(self.peer.local.ip().to_string()), i32::from(port))
            }
        }
    }
}

/// Adds `more` to `topics`: what has the key of something that is there is merged into the first of it.
fn extend<T, K: Ord>(
    topics: &mut Vec<T>,
    more: Vec<T>,
    key: impl Fn(&T) -> K,
    merge: impl Fn(&mut T, T),
) {
    let mut places = BTreeMap::new();
    for (place, topic) in topics.iter().enumerate() {
        places.entry(key(topic)).or_insert(place);
    }
    for topic in more {
        match places.entry(key(&topic)) {
            Entry::Occupied(place) => merge(&mut topics[*place.get()], topic),
            Entry::Vacant(place) => {
                place.insert(topics.len());
                topics.push(topic);
            }
        }
    }
}

/// A leader epoch as a client gives it: -1 for not knowing.
pub(crate) fn epoch_if_known(epoch: i32) -> Option<LeaderEpoch> {
    (epoch != -1).then_some(LeaderEpoch(epoch))
}
