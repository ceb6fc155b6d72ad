//! What the links to other clusters get from a node, and the node from them.
//!
//! The crate `link` implements [`LinkRunner`]. It is a client of the source, which the broker is not.
//!
//! | Module | Contents |
//! |---|---|
//! | `host` | the node as a [`LinkHost`] |
//! | `apply` | carries out what a steward wants of this broker's partitions and groups |
//! | `inspect` | says what this broker has: groups with their offsets, and users |
//! | `shares` | the start offsets of share groups |

mod apply;
mod host;
mod inspect;
mod shares;

use std::sync::Arc;

use bytes::Bytes;
use env::watch;
use futures_util::future::BoxFuture;
use metadata::Image;
use protocol::ottla_alter_link_response::PlannedTopic;
use protocol::ottla_describe_links_response::LinkReport;
use protocol::{
    OttlaAlterLinkRequest, OttlaApplyLinkRequest, OttlaApplyLinkResponse,
    OttlaDescribeLinksResponse, OttlaInspectLinkRequest, OttlaInspectLinkResponse,
    OttlaNoteLinkRequest, OttlaNoteLinkResponse, Str,
};
use security::Principal;
pub use shard::{Copied, CopyOrder, CopyState, FirstBatches, Produce, Produced};
use types::{BrokerId, ErrorCode, Offset, TopicPartition};

pub(crate) use self::host::Links;

/// Runs the links of one node.
pub trait LinkRunner: Send + Sync {
    /// Follows the metadata until the future is dropped.
    fn run(self: Arc<Self>, host: Arc<dyn LinkHost>) -> BoxFuture<'static, ()>;

    /// Looks at the source of a link that does not exist yet. The error says why that is not possible.
    fn preview(
        &self,
        host: Arc<dyn LinkHost>,
        request: OttlaAlterLinkRequest,
    ) -> BoxFuture<'_, Result<Preview, String>>;

    /// Checks that a link has the permissions at its source which this step needs. The error says what it lacks.
    fn vet(
        &self,
        host: Arc<dyn LinkHost>,
        request: OttlaAlterLinkRequest,
    ) -> BoxFuture<'_, Result<(), String>>;

    /// Reads copies, or compares this cluster with the source.
    fn inspect(
        &self,
        host: Arc<dyn LinkHost>,
        request: OttlaInspectLinkRequest,
    ) -> BoxFuture<'_, Result<OttlaInspectLinkResponse, String>>;

    /// Takes the batch of a producer for a copy, and answers it.
    fn forward(&self, produce: Produce);

    fn report(&self) -> Vec<LinkReport>;
}

/// What a new link would do.
#[derive(Clone, Debug, Default)]
pub struct Preview {
    pub source_cluster_id: Str,
    pub topics: Vec<PlannedTopic>,
    /// What does not come along.
    pub notes: Vec<Str>,
    /// Why the step would give a wrong result, and what to do.
    pub refusal: Option<String>,
}

/// The node, as its links see it.
pub trait LinkHost: Send + Sync {
    fn images(&self) -> watch::Receiver<Arc<Image>>;

    /// The current metadata.
    fn image(&self) -> Arc<Image>;

    fn has_authorizer(&self) -> bool;

    fn is_super_user(&self, principal: &Principal) -> bool;

    /// The memory for the requests of all clients.
    fn queued_request_bytes_max(&self) -> usize;

    fn first_batches(&self) -> &FirstBatches;

    /// Hands the order to the shard of its partition.
    fn copy(&self, order: CopyOrder) -> BoxFuture<'_, ()>;

    /// About `bytes` of the committed batches from `offset` on, or from the start of the log. This node must lead it.
    fn read(
        &self,
        id: TopicPartition,
        offset: Offset,
        bytes: usize,
    ) -> BoxFuture<'_, Result<Bytes, ErrorCode>>;

    /// The partition of `__consumer_offsets` for a group. It creates that topic if it is missing.
    fn coordinator(&self, group: Str) -> BoxFuture<'_, Result<TopicPartition, ErrorCode>>;

    fn note(
        &self,
        request: OttlaNoteLinkRequest,
    ) -> BoxFuture<'_, Result<OttlaNoteLinkResponse, ErrorCode>>;

    /// `None` if the broker does not respond.
    fn report_of(&self, broker: BrokerId) -> BoxFuture<'_, Option<OttlaDescribeLinksResponse>>;

    /// `None` if the broker does not respond.
    fn apply_on(
        &self,
        broker: BrokerId,
        request: OttlaApplyLinkRequest,
    ) -> BoxFuture<'_, Option<OttlaApplyLinkResponse>>;

    /// `None` if the broker does not respond.
    fn inspect_on(
        self: Arc<Self>,
        broker: BrokerId,
        request: OttlaInspectLinkRequest,
    ) -> BoxFuture<'static, Option<OttlaInspectLinkResponse>>;
}
