//! Learns the id of the cluster from a running node, before an empty directory is formatted.

use env::Env;
use protocol::DescribeClusterRequest;
use storage::dir::LogDir;
use storage::error::StorageError;
use types::{BrokerId, ClusterId};

use crate::api::describe_cluster::CONTROLLERS;
use crate::config::BrokerConfig;
use crate::peers::{Address, Peers};
use crate::quorum::QuorumError;
use crate::wait::pause;

const TIMEOUT_MS: i64 = 2_000;
const RETRY_MS: i64 = 250;
const ROUNDS_PER_WARNING: u64 = 40;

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
                Ok((id, _)) => return Ok(Some(id)),
                Err(reason) if round % ROUNDS_PER_WARNING == 0 => {
                    let (host, port) = address;
                    tracing::warn!(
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
        pause(env, RETRY_MS).await;
    }
}

/// Checks that the controllers in the settings belong to no other cluster or quorum, if they answer.
/// A single voter needs this, because it never fetches from them.
pub(crate) async fn check_cluster<E: Env>(
    env: &E,
    config: &BrokerConfig,
    ours: ClusterId,
) -> Result<(), QuorumError> {
    let peers = Peers::new(env.clone(), &config.security.to_controllers, TIMEOUT_MS);
    for address @ (host, port) in controllers(config) {
        let Ok((theirs, leader)) = ask(&peers, address).await else {
            continue;
        };
        if theirs == ours
            && let Some(leader) = leader.filter(|id| *id != config.node_id)
        {
            return Err(QuorumError::OtherQuorum(leader));
        }
        if theirs != ours {
            return Err(QuorumError::OtherCluster {
                address: format!("{host}:{port}"),
                ours: ours.to_string(),
            });
        }
    }
    Ok(())
}

fn controllers(config: &BrokerConfig) -> impl Iterator<Item = &Address> {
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

/// The cluster of a controller, and the voter that leads it.
async fn ask<E: Env>(
    peers: &Peers<E>,
    address: &Address,
) -> Result<(ClusterId, Option<BrokerId>), String> {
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
    let leader = response
        .brokers
        .iter()
        .find(|it| it.broker_id == response.controller_id);
    Ok((
        id.ok_or("this is not a controller listener")?,
        leader.map(|it| BrokerId(it.broker_id)),
    ))
}
