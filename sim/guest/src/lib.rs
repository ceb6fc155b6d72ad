//! Runs the broker and the client as guests of another simulator: turmoil or madsim.
//!
//! The simulator provides time, tasks and TCP through [`Host`]. [`Guest`] adds a disk in memory and seeded randomness, and
//! is the environment that the broker and the client take.

#![warn(missing_docs)]

mod disk;
mod guest;
#[cfg(feature = "madsim")]
mod on_madsim;
#[cfg(feature = "turmoil")]
mod on_turmoil;
#[cfg(any(feature = "madsim", feature = "turmoil"))]
mod tcp;

use std::collections::BTreeMap;

use broker::{BrokerConfig, ClusterConfig, Limits, ListenerConfig, Node};
use env::OpenMode;
use types::BrokerId;

pub use disk::MemoryDisk;
pub use guest::{Guest, Host};
#[cfg(feature = "madsim")]
pub use on_madsim::Madsim;
#[cfg(feature = "turmoil")]
pub use on_turmoil::Turmoil;

/// The port of every node.
pub const PORT: u16 = 9092;

/// The configuration of the node on `hosts[index]`. All nodes are brokers and voters, with ids from 1 on.
#[must_use]
pub fn config(hosts: &[&str], index: usize) -> BrokerConfig {
    let address = |index: usize| (hosts[index].to_owned(), PORT);
    let id = |index: usize| BrokerId(index as i32 + 1);
    BrokerConfig {
        node_id: id(index),
        rack: None,
        listeners: vec![ListenerConfig {
            name: "PLAINTEXT".to_owned(),
            host: String::new(),
            port: PORT,
            advertised: Some(address(index)),
        }],
        cluster_id: Some("MkU3OEVBNTcwNTJENDM2Qk".parse().expect("a valid id")),
        cluster: ClusterConfig {
            voters: (0..hosts.len()).map(|at| (id(at), address(at))).collect(),
            ..ClusterConfig::default()
        },
        log_dir: "/data".into(),
        features: metadata::features::SUPPORTED,
        observer: None,
        more_log_dirs: Vec::new(),
        objects: None,
        shards: 2,
        security: broker::SecurityConfig::default(),
        open_mode: OpenMode::Buffered,
        limits: Limits {
            disk_reserve_bytes: 0,
            ..Limits::default()
        },
        static_configs: BTreeMap::new(),
    }
}

/// Runs a node until the simulator kills it.
///
/// # Panics
/// The node cannot start or cannot go on. The simulator then fails the test.
pub async fn serve<H: Host>(env: Guest<H>, config: BrokerConfig) -> ! {
    let id = config.node_id;
    match Node::start(env, config).await {
        Ok(node) => panic!("node {id} cannot go on: {}", node.failed().await),
        Err(error) => panic!("node {id} cannot start: {error}"),
    }
}
