//! The broker, compiled once for tokio.
//!
//! `broker` is generic over its environment, so each crate that names `broker::Node<TokioEnv>`
//! compiles the whole broker again. Only this crate names it. Trait objects and boxed futures keep
//! the machine code here, and that includes the code that drops a node.

mod monitor;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker::program::Process;
use broker::{BrokerConfig, QuorumError, QuorumRecovery, RecoveryRequest, StartError};
use env_tokio::TokioEnv;
use futures_util::future::LocalBoxFuture;
use types::{BrokerId, ClusterId};

pub use self::monitor::Monitor;

/// A running node. [`broker::Node`] describes the methods.
pub trait Node {
    fn ports(&self) -> &[u16];
    fn cluster_id(&self) -> ClusterId;
    fn reconfigure(&self, static_configs: BTreeMap<String, String>) -> LocalBoxFuture<'_, ()>;
    fn failed(&self) -> LocalBoxFuture<'_, Arc<QuorumError>>;
    fn stop(self: Box<Self>, patience_ms: i64) -> LocalBoxFuture<'static, ()>;
}

/// Starts a node, as [`broker::Node::start_in`] does. `take` gets the monitor when the node listens.
#[inline(never)]
pub fn start<'a>(
    env: TokioEnv,
    config: BrokerConfig,
    process: Process,
    take: Box<dyn FnOnce(Arc<dyn Monitor>) + 'a>,
) -> LocalBoxFuture<'a, Result<Box<dyn Node>, StartError>> {
    Box::pin(async move {
        let node = broker::Node::start_in(env, config, process, |it| take(Arc::new(it))).await?;
        Ok(Box::new(node) as Box<dyn Node>)
    })
}

/// Runs [`broker::recover_quorum`].
#[inline(never)]
pub fn recover_quorum<'a>(
    env: &'a TokioEnv,
    log_dir: &'a Path,
    node_id: BrokerId,
    request: RecoveryRequest,
) -> LocalBoxFuture<'a, Result<QuorumRecovery, QuorumError>> {
    Box::pin(broker::recover_quorum(env, log_dir, node_id, request))
}

/// Runs [`broker::repair_metadata`].
#[inline(never)]
pub fn repair_metadata<'a>(
    env: &'a TokioEnv,
    log_dir: &'a Path,
    data_dirs: &'a [PathBuf],
) -> LocalBoxFuture<'a, Result<Vec<String>, QuorumError>> {
    Box::pin(broker::repair_metadata(env, log_dir, data_dirs))
}

/// Runs [`broker::found_quorum`].
#[inline(never)]
pub fn found_quorum<'a>(
    env: &'a TokioEnv,
    log_dir: &'a Path,
    node_id: BrokerId,
    image: metadata::Image,
) -> LocalBoxFuture<'a, Result<(), QuorumError>> {
    Box::pin(broker::found_quorum(env, log_dir, node_id, image))
}

impl Node for broker::Node<TokioEnv> {
    fn ports(&self) -> &[u16] {
        broker::Node::ports(self)
    }

    fn cluster_id(&self) -> ClusterId {
        broker::Node::cluster_id(self)
    }

    fn reconfigure(&self, static_configs: BTreeMap<String, String>) -> LocalBoxFuture<'_, ()> {
        Box::pin(broker::Node::reconfigure(self, static_configs))
    }

    fn failed(&self) -> LocalBoxFuture<'_, Arc<QuorumError>> {
        Box::pin(broker::Node::failed(self))
    }

    fn stop(self: Box<Self>, patience_ms: i64) -> LocalBoxFuture<'static, ()> {
        Box::pin(broker::Node::stop(*self, patience_ms))
    }
}
