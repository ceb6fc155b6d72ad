//! Asks the controllers in the settings before a node starts: for the id of the cluster, and whether
//! this node would be a second quorum.

use std::collections::BTreeMap;

use env::Env;
use flow::wait::pause;
use metadata::Image;
use peers::{Address, Peers};
use protocol::DescribeClusterRequest;
use quorum::QuorumError;
use storage::dirs::dir::LogDir;
use storage::error::StorageError;
use types::{BrokerId, ClusterId};

use crate::api::describe_cluster::CONTROLLERS;
use crate::config::BrokerConfig;

const TIMEOUT_MS: i64 = 2_000;
pub(super) const RETRY_MS: i64 = 250;
pub(super) const ROUNDS_PER_WARNING: u64 = 40;

/// Why a node that [`is_dynamic`] may wait for ever.
pub(crate) const NO_QUORUM: &str = "it finds no quorum at controller.quorum.bootstrap.servers; if the \
    cluster is new, its first voters were never formatted: stop them, empty their data directories, and run \
    `ottla format --config FILE --cluster-id ID --voters NODE@HOST:PORT,...` on each, or \
    `ottla format --config FILE --standalone` on one";

/// Whether the node only joins a quorum. If all nodes do, nobody founds one.
pub(crate) fn is_dynamic(config: &BrokerConfig) -> bool {
    config.cluster.voters.is_empty() && !config.founds_alone()
}

/// The cluster that the directory must belong to. `None` if any will do. Waits until a node answers.
pub(crate) async fn cluster_id<E: Env>(
    env: &E,
    config: &BrokerConfig,
) -> Result<Option<ClusterId>, StorageError> {
    if config.cluster_id.is_some()
        || config.founds_alone()
        || LogDir::cluster_of(env.disk(), &config.log_dir)
            .await?
            .is_some()
    {
        return Ok(config.cluster_id);
    }
    let (peers, mut round) = (
        Peers::new(env.clone(), &config.security.to_controllers, TIMEOUT_MS),
        0,
    );
    loop {
        for address in controllers(config) {
            match ask(&peers, address).await {
                Ok(view) => return Ok(Some(view.cluster_id)),
                Err(reason) if round % ROUNDS_PER_WARNING == 0 => {
                    let (host, port) = address;
                    tracing::warn!(
                        event = "controller_unreachable",
                        host,
                        port,
                        reason,
                        "waiting for a controller to tell the id of the cluster"
                    );
                }
                Err(_) => {}
            }
        }
        round += 1;
        if round % ROUNDS_PER_WARNING == 0 && is_dynamic(config) {
            tracing::warn!(
                event = "node_not_ready",
                "this node is not ready yet: {NO_QUORUM}"
            );
        }
        pause(env, RETRY_MS).await;
    }
}

/// Checks that the controllers in the settings belong to no other cluster or quorum, if they answer.
/// A single voter needs this, because it never fetches from them. `is_new`: it has never voted.
pub(crate) async fn check_cluster<E: Env>(
    env: &E,
    config: &BrokerConfig,
    empty: &Image,
    is_new: bool,
) -> Result<(), QuorumError> {
    let peers = Peers::new(env.clone(), &config.security.to_controllers, TIMEOUT_MS);
    let ours = empty.cluster_id();
    for address @ (host, port) in controllers(config) {
        let Ok(view) = ask(&peers, address).await else {
            continue;
        };
        let address = format!("{host}:{port}");
        if view.cluster_id != ours {
            let ours = ours.to_string();
            return Err(QuorumError::OtherCluster { address, ours });
        }
        if is_new && !view.voters.is_empty() {
            return Err(QuorumError::OtherQuorum { address });
        }
        let Some((leader, at)) = view.leader().filter(|(id, _)| *id != config.node_id) else {
            continue;
        };
        // The view can be from before the other voters were removed. So the leader must confirm it,
        // and again after the time in which a leader without a majority resigns.
        let leads = || async {
            let own = ask(&peers, at).await;
            own.is_ok_and(|own| own.leader().is_some_and(|(id, _)| id == leader))
        };
        let stays = async {
            pause(
                env,
                empty.broker_config().controller_quorum_fetch_timeout_ms * 2,
            )
            .await;
            leads().await
        };
        if leads().await && stays.await {
            return Err(QuorumError::OtherQuorum { address });
        }
    }
    Ok(())
}

pub(super) fn controllers(config: &BrokerConfig) -> impl Iterator<Item = &Address> {
    let cluster = &config.cluster;
    let others = cluster
        .voters
        .iter()
        .filter(|(id, _)| **id != config.node_id);
    cluster
        .bootstrap_servers
        .iter()
        .chain(others.map(|(_, address)| address))
}

/// What a controller knows. It can be out of date.
pub(super) struct View {
    pub cluster_id: ClusterId,
    voters: BTreeMap<BrokerId, Address>,
    leader_id: BrokerId,
}

impl View {
    /// The leader, if it is a voter.
    pub fn leader(&self) -> Option<(BrokerId, &Address)> {
        Some((self.leader_id, self.voters.get(&self.leader_id)?))
    }
}

pub(super) async fn ask<E: Env>(peers: &Peers<E>, address: &Address) -> Result<View, String> {
    let request = DescribeClusterRequest {
        endpoint_type: CONTROLLERS,
        ..Default::default()
    };
    let response = peers
        .call(address, &request, 0)
        .await
        .map_err(|error| error.to_string())?;
    let id = response
        .cluster_id
        .parse()
        .ok()
        .filter(|_| response.error_code == 0);
    let voters = response.brokers.iter().filter_map(|it| {
        let address = (it.host.to_string(), u16::try_from(it.port).ok()?);
        Some((BrokerId(it.broker_id), address))
    });
    Ok(View {
        cluster_id: id.ok_or("this is not a controller listener")?,
        voters: voters.collect(),
        leader_id: BrokerId(response.controller_id),
    })
}
