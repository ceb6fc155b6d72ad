//! Applies committed records to the image and publishes it to the node.
//!
//! All records are read from the log, even if this node wrote them. So leaders and followers do the
//! same.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use controller::Record;
use env::{Disk, Env, Seen};
use flow::wait::pause;
use metadata::Image;
use metadata::features::{OBJECTS_VERSION, SupportedFeature, supports};
use protocol::MetadataRecord;
use records::BatchHeader;
use state_machine::{Unreadable, for_each_record};
use storage::error::ReadError;
use storage::log::Log;
use storage::log::driver::RETRY_MS;
use types::{NextOffset, Offset};

use super::recover::is_recovery;
use super::sample::is_unclean_election;
use super::{Job, Jobs, METADATA_PARTITION, QuorumError};
use crate::{History, Publish};

pub(crate) const READ_BYTES: usize = 1 << 20;
/// Records count as damaged when the disk has refused so often to read them.
pub(crate) const READ_FAILURES_MAX: usize = 10;

/// Reads whole batches from `from` up to `end`.
pub(crate) fn read<D: Disk>(
    log: &Log<D>,
    from: Offset,
    end: NextOffset,
    bytes_max: usize,
) -> impl Future<Output = Result<Bytes, ReadError>> + Send + use<D> {
    let plan = log.reads().read(from, end, bytes_max, true);
    async move {
        let read = plan?.run().await?;
        Ok(protocol::Records::from_chunks(read.chunks).into_bytes())
    }
}

/// The image of the committed records, and how much of it is published.
pub(crate) struct Replay<E: Env> {
    pub image: Image,
    /// The published image contains all records below this offset.
    pub published: NextOffset,
    publisher: Arc<dyn Publish<E>>,
    /// Needed only until the node has checked its directories.
    history: Option<Arc<History>>,
    /// The image is published when it reaches this offset.
    goal: NextOffset,
    pub is_reading: bool,
    is_publishing: bool,
    /// The node's own settings, if they have changed since it started.
    static_configs: Option<BTreeMap<String, String>>,
    /// Whether the image has other settings than the published one.
    is_reconfigured: bool,
    /// Failed reads in a row.
    failures: usize,
    /// How many were applied since the task has last taken this number.
    pub unclean_elections: u64,
}

impl<E: Env> Replay<E> {
    /// Nothing is published yet.
    pub fn new(image: Image, publisher: Arc<dyn Publish<E>>) -> Replay<E> {
        let (goal, _) = image.position();
        Replay {
            history: Some(Arc::new(History::since(&image))),
            image,
            published: NextOffset(0),
            publisher,
            goal,
            is_reading: false,
            is_publishing: false,
            static_configs: None,
            is_reconfigured: false,
            failures: 0,
            unclean_elections: 0,
        }
    }

    /// Starts to read committed records, and to publish the image if all of them are applied.
    pub fn start(
        &mut self,
        env: &E,
        log: &Log<E::Disk>,
        high_watermark: NextOffset,
        generation: u64,
        jobs: &mut Jobs<E>,
    ) {
        let (end, _) = self.image.position();
        let has_news = self.published < end || self.is_reconfigured;
        if !self.is_publishing && end == self.goal && has_news {
            self.is_publishing = true;
            self.is_reconfigured = false;
            let (publisher, image) = (self.publisher.clone(), self.image.clone());
            let (env, history) = (env.clone(), self.history.clone().unwrap_or_default());
            jobs.push(Box::pin(async move {
                if env.buggify("quorum: publish late") {
                    pause(&env, 50).await;
                }
                publisher.publish(&env, image, &history).await;
                Job::Published(end)
            }));
        }
        if !self.is_reading && end == self.goal && end < high_watermark {
            self.goal = high_watermark;
            env.observe(Seen::HighWatermark {
                partition: METADATA_PARTITION,
                high_watermark,
            });
        }
        // A replica that was just opened may have a lower high watermark than the goal.
        if !self.is_reading && end < self.goal && self.goal <= high_watermark {
            self.is_reading = true;
            let bytes_max = if env.buggify("quorum: apply one batch") {
                1
            } else {
                READ_BYTES
            };
            let read = read(log, end.position(), self.goal, bytes_max);
            let (env, pause_ms) = (env.clone(), if self.failures > 0 { RETRY_MS } else { 0 });
            jobs.push(Box::pin(async move {
                pause(&env, pause_ms).await;
                Job::Committed {
                    generation,
                    batches: read.await,
                }
            }));
        }
    }

    /// A read has ended. Returns the header of the last batch, or `None` if the read is repeated.
    pub fn finish(
        &mut self,
        batches: Result<Bytes, ReadError>,
    ) -> Result<Option<BatchHeader>, QuorumError> {
        self.is_reading = false;
        if !matches!(batches, Ok(_) | Err(ReadError::Faulty { .. }))
            && self.failures < READ_FAILURES_MAX
        {
            self.failures += 1;
            return Ok(None);
        }
        self.failures = 0;
        let mut history = self.history.as_mut().map(Arc::make_mut);
        let note = |image: &Image, record: &MetadataRecord| {
            if let Some(history) = &mut history {
                history.note(image.node_id(), record);
            }
            self.unclean_elections += u64::from(is_unclean_election(image, record));
        };
        apply(&mut self.image, batches, note).map(Some)
    }

    /// Whether this broker would delete replicas that `snapshot` may have forgotten. After a restart it
    /// only renames them. `may_forget`: see [`super::Quorum::may_be_forgotten_by`].
    pub fn must_restart_for(&self, snapshot: &Image, may_forget: bool) -> bool {
        let has_logs = self.publisher.is_broker() && !self.publisher.is_first();
        let lacks_topic = || (self.image.topics()).any(|it| snapshot.topic_by_id(it.id).is_none());
        has_logs && (is_recovery(&self.image, snapshot) || (may_forget && lacks_topic()))
    }

    /// Goes on with the image of a snapshot, if that is newer.
    pub fn skip_to(&mut self, image: Image, may_forget: bool) {
        if image.position() > self.image.position() {
            if let Some(history) = &mut self.history
                && (may_forget || is_recovery(&self.image, &image))
            {
                // Replicas can be missing in the snapshot although nobody has deleted them.
                *history = Arc::default();
            }
            self.goal = image.position().0;
            self.image = image;
            if let Some(static_configs) = self.static_configs.take() {
                self.reconfigure(static_configs);
            }
        }
    }

    /// Replaces the node's own settings, in this image and in all later ones.
    pub fn reconfigure(&mut self, static_configs: BTreeMap<String, String>) {
        let node_id = self.image.node_id();
        self.image = self.image.clone().on_node(node_id, static_configs.clone());
        self.static_configs = Some(static_configs);
        self.is_reconfigured = true;
    }

    /// The image up to `end` is published.
    pub fn published(&mut self, end: NextOffset) {
        self.is_publishing = false;
        self.published = end;
        self.history.take_if(|_| !self.publisher.is_first());
    }
}

/// A node must not act on an image with a feature level that it does not support.
pub(crate) fn check_features(image: &Image, own: &[SupportedFeature]) -> Result<(), QuorumError> {
    match image
        .features()
        .iter()
        .find(|(name, level)| !supports(own, name, **level))
    {
        Some((name, 1..=metadata::custody::LEVEL)) if **name == *OBJECTS_VERSION => {
            Err(QuorumError::NoBucket)
        }
        Some((name, level)) => Err(QuorumError::TooOld {
            feature: name.to_string(),
            level: *level,
        }),
        None => Ok(()),
    }
}

/// Applies records. Returns the header of the last batch.
///
/// # Errors
/// A record cannot be read, or this version does not know it.
pub(crate) fn apply(
    image: &mut Image,
    batches: Result<Bytes, ReadError>,
    mut before_each: impl FnMut(&Image, &MetadataRecord),
) -> Result<BatchHeader, QuorumError> {
    let (end, _) = image.position();
    let here = |reason| Unreadable {
        offset: end.position(),
        reason,
    };
    let batches = batches.map_err(|error| here(error.to_string()))?;
    let apply = |record: Record| {
        before_each(image, record.metadata());
        let applied = image.apply(record.metadata());
        applied.map_err(|error| error.to_string())
    };
    let last = for_each_record(batches, end.position(), apply)?;
    let last = last.ok_or_else(|| here("nothing can be read here".into()))?;
    image.advance(last.next_offset(), last.leader_epoch);
    Ok(last)
}
