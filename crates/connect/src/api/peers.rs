//! What a task learns of the other connectors and of its topics. A sink asks a source for a snapshot this way.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Env;
use futures_util::future::BoxFuture;

use crate::{Context, Offset, Offsets, Result, TopicPartition};

/// A place in each partition of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// The first offset that is kept.
    Start,
    /// The offset behind the committed records.
    End,
    /// The first record with this timestamp or a later one, or else the end.
    Time(i64),
}

/// The worker's side of these calls. It is a resource of each task that a worker runs.
pub(crate) trait Peers: Send + Sync {
    fn snapshot_requests(&self) -> BTreeMap<String, i64>;
    fn snapshot_source(&self, topic: &str) -> Option<String>;
    fn stored_offsets(&self, connector: &str, field: &str) -> Offsets;
    fn request_snapshot<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<i64>>;
    fn offsets<'a>(
        &'a self,
        topic: &'a str,
        place: Place,
    ) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, Offset>>>;
}

impl<E: Env> Context<E> {
    /// For each topic, a number that grows whenever a sink asks for a new snapshot of it. It is read from memory.
    pub fn snapshot_requests(&self) -> BTreeMap<String, i64> {
        (self.peers().map(|it| it.snapshot_requests())).unwrap_or_default()
    }

    /// The stored offsets of this source whose partitions have `field`. Another program can leave requests for a running
    /// task there. They are read from memory, so they can lack the task's last commits.
    pub fn stored_offsets(&self, field: &str) -> Offsets {
        (self.peers().map(|it| it.stored_offsets(self.name(), field))).unwrap_or_default()
    }

    /// The source of these workers that writes a topic, if it [repeats snapshots](crate::Source::repeats_snapshots).
    pub fn snapshot_source(&self, topic: &str) -> Option<String> {
        self.peers().ok()?.snapshot_source(topic)
    }

    /// Asks that source for a snapshot that begins after this call. Returns the topic's new number in
    /// [`Context::snapshot_requests`].
    ///
    /// # Errors
    /// The brokers fail.
    pub async fn request_snapshot(&self, topic: &str) -> Result<i64> {
        self.peers()?.request_snapshot(topic).await
    }

    /// The offset of a place in all partitions of a topic, also in those of other tasks.
    ///
    /// # Errors
    /// The brokers fail.
    pub async fn offsets(
        &self,
        topic: &str,
        place: Place,
    ) -> Result<BTreeMap<TopicPartition, Offset>> {
        self.peers()?.offsets(topic, place).await
    }

    fn peers(&self) -> Result<Arc<dyn Peers>> {
        self.resource()
    }
}
