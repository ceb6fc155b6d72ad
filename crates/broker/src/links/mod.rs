//! What the links to other clusters get from a node, and the node from them.
//!
//! The crate `link` implements [`LinkRunner`]. It is a client of the source, which the broker is not.
//!
//! | Module | Contents |
//! |---|---|
//! | `host` | the node as a [`LinkHost`] |
//! | `apply` | carries out what a steward wants of this broker's partitions and groups |

mod apply;
mod host;

use std::sync::Arc;

use env::watch;
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::Definition;
use protocol::ottla_alter_link_response::PlannedTopic;
use protocol::ottla_describe_links_response::LinkReport;
use protocol::{
    OttlaApplyLinkRequest, OttlaApplyLinkResponse, OttlaDescribeLinksResponse,
    OttlaNoteLinkRequest, OttlaNoteLinkResponse, Str,
};
use records::BatchHeader;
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
        name: Str,
        definition: Definition,
    ) -> BoxFuture<'_, Result<Preview, String>>;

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
}

/// The node, as its links see it.
pub trait LinkHost: Send + Sync {
    fn images(&self) -> watch::Receiver<Arc<Image>>;

    /// The current metadata.
    fn image(&self) -> Arc<Image>;

    fn has_authorizer(&self) -> bool;

    /// The memory for the requests of all clients.
    fn queued_request_bytes_max(&self) -> usize;

    fn first_batches(&self) -> &FirstBatches;

    /// Hands the order to the shard of its partition.
    fn copy(&self, order: CopyOrder) -> BoxFuture<'_, ()>;

    /// The header of the first committed batch from `offset` on, if this node leads the partition and can read it.
    fn batch_at(&self, id: TopicPartition, offset: Offset) -> BoxFuture<'_, Option<BatchHeader>>;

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
}
