//! Stops a node whose directory is a copy of that of a running node.
//!
//! The controller would take the copy for a restart, and trust its old logs. The quorum would count
//! its votes. So before a node listens, it asks who answers at its advertised address.

use std::path::Path;

use env::{Disk, Env, OpenOptions};
use metadata::ResourceType;
use peers::{Address, Peers};
use protocol::describe_configs_request::DescribeConfigsResource;
use protocol::{DescribeClusterRequest, DescribeConfigsRequest};
use quorum::{Found, QuorumError};
use types::ClusterId;

use crate::config::{BrokerConfig, Roles};

/// An empty file in the log directory. A supervisor would otherwise start the copy as soon as the
/// original stops.
const MARK: &str = "copy-of-running-node";
/// A start takes so much longer if the node cannot reach its own address.
const TIMEOUT_MS: i64 = 1_000;

pub(crate) async fn check<E: Env>(
    env: &E,
    config: &BrokerConfig,
    cluster_id: ClusterId,
    found: &Found<E>,
) -> Result<(), QuorumError> {
    let mark = config.log_dir.join(MARK);
    if env.disk().open(&mark, OpenOptions::READ).await.is_err() {
        // An empty directory is not trusted, and the only voter registers with nobody but itself.
        let can_displace = !found.is_empty() && !found.is_only_voter();
        let Some(address) = own_address(config).filter(|_| can_displace) else {
            return Ok(());
        };
        if answers_as_me(env, config, cluster_id, &address).await != Some(true) {
            return Ok(());
        }
        create(env.disk(), &config.log_dir, &mark).await;
    }
    let mark = mark.display().to_string();
    Err(QuorumError::Copy { mark })
}

fn own_address(config: &BrokerConfig) -> Option<Address> {
    let mut listeners = config.listeners.iter();
    let listener = listeners.find(|it| it.name == config.inter_broker_listener())?;
    let address = config.advertised(listener, listener.port)?;
    (config.cluster.roles != Roles::Controller && address.1 != 0).then_some(address)
}

/// `None` if no node answers. A broker describes only its own settings, which shows its id.
async fn answers_as_me<E: Env>(
    env: &E,
    config: &BrokerConfig,
    cluster_id: ClusterId,
    address: &Address,
) -> Option<bool> {
    let peers = Peers::new(env.clone(), &config.security.to_brokers, TIMEOUT_MS);
    let request = DescribeClusterRequest::default();
    let cluster = peers.call(address, &request, 0).await.ok()?;
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: ResourceType::Broker.number(),
            resource_name: config.node_id.0.to_string().into(),
            configuration_keys: Some(vec!["node.id".into()]),
        }],
        ..Default::default()
    };
    let settings = peers.call(address, &request, 0).await.ok()?;
    Some(*cluster.cluster_id == *cluster_id.as_str() && settings.results.first()?.error_code == 0)
}

async fn create(disk: &impl Disk, log_dir: &Path, mark: &Path) {
    let marking = async {
        disk.open(mark, OpenOptions::CREATE).await?;
        disk.sync_dir(log_dir).await
    };
    if let Err(error) = marking.await {
        tracing::warn!(event = "metadata_write_failed", %error, "cannot create the file {MARK}");
    }
}
