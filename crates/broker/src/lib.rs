//! The node: accepts connections, handles requests, and takes part in its cluster.
//!
//! This crate combines the network protocol, the shards (crate `shard`) and the metadata log (crate
//! `quorum`). It makes no protocol decisions: those belong to the cores.
//!
//! | Module | Contents |
//! |---|---|
//! | `node` | starts and stops everything |
//! | `net` | reads requests, calls their handlers, and sends the responses in order |
//! | `api` | one file for each API |
//! | `context` | the parts of the node, as handlers see them |
//! | `guard` | logins, rights and quotas |
//! | `admission` | limits the memory, the connections and the threads that clients get |
//! | `cluster` | the metadata, membership, requests to the controller, and log directories |
//! | `coordinators` | requests to coordinators; verification and markers of transactions |
//! | `share` | share groups: the delivery of records, and its state |
//! | `links` | what the links to other clusters get from the node, and the node from them |
//! | `monitor` | what the node shows about itself |
//!
//! There are no locks held across an await, and hardly any state shared between tasks.

pub mod config;
pub mod node;
pub mod program;

mod net;

mod api;

mod context;

mod admission;
mod cluster;
mod coordinators;
mod guard;
pub mod links;
pub mod monitor;
mod share;

pub use cluster::log_dirs::roster::further_log_dirs;
pub use config::{BrokerConfig, ClusterConfig, Limits, ListenerConfig, OpenFiles, Roles};
pub use guard::{ListenerSecurity, SaslConfig, SecurityConfig};
pub use node::observer::StepObserver;
pub use node::{Node, StartError};

// Only this crate may depend on `quorum` and `shard`, so the commands get their tools here.
pub use quorum::{
    METADATA_REPAIR, QuorumError, QuorumRecovery, RecoveryRequest, found_quorum, recover_quorum,
    repair_metadata, verify_metadata,
};
pub use shard::flight;
