//! The admin client: topics, settings, records, groups and the cluster.
//!
//! Each call has a timeout for all its tries. Calls that can safely be repeated are repeated until
//! then. Others (creating, deleting) are repeated only if the failed try had no effect; otherwise
//! [`Error::outcome`] says that the result is unknown. Results are per item: one topic can be
//! created while another is refused.
//!
//! ```no_run
//! use ottla_client::admin::NewTopic;
//! use ottla_client::{Client, Env, ErrorCode, Result};
//!
//! async fn create_orders(client: Client<impl Env>) -> Result<()> {
//!     let topics = [NewTopic::new("orders").partitions(6)];
//!     for (_name, created) in client.admin().create_topics(&topics, false).await? {
//!         match created {
//!             Err(error) if error.code() != Some(ErrorCode::TOPIC_ALREADY_EXISTS) => return Err(error),
//!             _ => {}
//!         }
//!     }
//!     Ok(())
//! }
//! ```

mod configs;
mod links;
mod objects;
mod partitions;
mod replicas;
mod security;
mod topics;
mod transactions;

#[doc(hidden)]
pub use self::objects::Unreadable;

use env::Env;
use protocol::{DescribeClusterRequest, MetadataResponse};
use types::{ErrorCode, Mono};

use crate::cluster::{Cluster, Repeat, Topics, metadata_request};
use crate::connection::Versions;
use crate::metadata::Node;
use crate::options::ClientOptions;
use crate::{Error, Result};

pub use configs::{ConfigChange, Resource, ResourceKind};
pub use replicas::{Quorum, QuorumReplica, Reassignment};
pub use topics::{CreatedTopic, NewTopic, TopicRef};
pub use transactions::{ListedTransaction, TransactionDescription, TransactionFilter};

pub use protocol::describe_configs_response::DescribeConfigsResourceResult as ConfigEntry;
pub use protocol::describe_log_dirs_response::DescribeLogDirsResult as LogDir;
pub use protocol::describe_producers_response::ProducerState;

/// Reads and changes the state of a cluster.
#[derive(Debug)]
pub struct Admin<E: Env> {
    cluster: Cluster<E>,
}

/// The description of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The id of the cluster.
    pub cluster_id: Option<String>,
    /// The broker that accepts requests for the controller, or -1.
    pub controller_id: i32,
    /// The brokers. The flag says whether the broker is fenced.
    pub brokers: Vec<(Node, bool)>,
}

impl<E: Env> Admin<E> {
    /// Connects with the first call.
    #[must_use]
    pub fn new(env: &E, options: ClientOptions) -> Admin<E> {
        Admin {
            cluster: Cluster::new(env, options),
        }
    }

    /// Use this for requests that have no method here.
    pub fn cluster(&mut self) -> &mut Cluster<E> {
        &mut self.cluster
    }

    fn deadline(&self) -> Mono {
        self.cluster.deadline()
    }

    /// The time that the broker has for a request.
    fn timeout_ms(&self) -> i32 {
        let timeout = self.cluster.options().request_timeout;
        i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// The APIs and features that one of the brokers supports.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn api_versions(&mut self) -> Result<Versions> {
        let deadline = self.deadline();
        Ok(self.cluster.any(deadline).await?.versions().clone())
    }

    /// Describes brokers and controller.
    ///
    /// # Errors
    /// No broker answers, or it refuses.
    pub async fn describe_cluster(&mut self, include_fenced: bool) -> Result<ClusterDescription> {
        let deadline = self.deadline();
        let build = |version| DescribeClusterRequest {
            include_fenced_brokers: include_fenced && version >= 2,
            ..DescribeClusterRequest::default()
        };
        let check = |r: &protocol::DescribeClusterResponse| {
            Error::check(r.error_code, r.error_message.as_deref())
        };
        let answer = self
            .cluster
            .call_any(Repeat::Always, deadline, build, check)
            .await?;
        let broker = |b: &protocol::describe_cluster_response::DescribeClusterBroker| {
            let node = Node {
                id: b.broker_id,
                host: b.host.to_string(),
                port: u16::try_from(b.port).unwrap_or(0),
                rack: b.rack.as_ref().map(ToString::to_string),
            };
            (node, b.is_fenced)
        };
        Ok(ClusterDescription {
            cluster_id: Some(answer.cluster_id.to_string()),
            controller_id: answer.controller_id,
            brokers: answer.brokers.iter().map(broker).collect(),
        })
    }

    /// The metadata response for all topics, unchanged.
    ///
    /// # Errors
    /// No broker answers.
    pub async fn metadata(&mut self) -> Result<MetadataResponse> {
        let deadline = self.deadline();
        let build = |version| metadata_request(Topics::All, false, version);
        let check = |r: &MetadataResponse| Error::check(r.error_code, None);
        self.cluster
            .call_any(Repeat::Always, deadline, build, check)
            .await
    }

    /// Sends a request that is the same in all versions to any broker. `check` finds the error of the response.
    async fn ask<R: protocol::Request>(
        &mut self,
        repeat: Repeat,
        request: R,
        check: fn(&R::Response) -> Result<()>,
    ) -> Result<R::Response> {
        let (deadline, build) = (self.deadline(), |_| request.clone());
        self.cluster.call_any(repeat, deadline, build, check).await
    }
}

/// The broker could not reach the controller, so nothing was done.
fn controller_moved(mut codes: impl Iterator<Item = i16>) -> Result<()> {
    match codes.find(|code| ErrorCode(*code) == ErrorCode::NOT_CONTROLLER) {
        Some(code) => Error::check(code, None),
        None => Ok(()),
    }
}
