//! What the jobs of the uploader write to the bucket.
//!
//! **An object counts as stored only when it was read back,** a chunk by its footer. A manifest also needs the
//! proof that the store is still the cluster's bucket. Only then is its head changed, so that records can
//! leave the disks.

use bytes::Bytes;
use env::{Clock, Env};
use flow::wait::{pause, rare_pause, within};
use metadata::bucket::{Head, IndexRef, ObjectId};
use rand_core::Rng;
use tier::format::{Chunk, Extent, Manifest, Page};
use tier::key::{Kind, ObjectKey};
use tier::{Part, TierError};
use types::{knob, sometimes};

use super::replica::Backlog;
use super::upload::{Failure, Uploader};

const PAGE_CHUNKS: usize = 128;
const RETRY_MS: i64 = 1_000;
/// After so many failures in a row beside successful uploads, an object gives its turn and its memory to others.
const LONE_FAILURES_MAX: u32 = 3;
/// A job waits for an index for so many timeouts of a request.
const INDEX_TIMEOUTS: i64 = 8;

impl<E: Env> Uploader<'_, E> {
    pub(super) async fn write_chunk(
        &self,
        backlog: &Backlog,
        chunk: &Chunk,
    ) -> Result<(), Failure> {
        let footer = Part::footer(backlog.partition, &chunk.extent);
        self.store(footer, chunk.bytes.clone()).await
    }

    /// Moves the older chunks to pages first.
    pub(super) async fn write_manifest(
        &self,
        backlog: &Backlog,
        mut manifest: Manifest,
    ) -> Result<IndexRef, Failure> {
        let older = manifest.chunks.len().saturating_sub(1) / page_chunks() * page_chunks();
        let chunks = manifest.chunks.drain(..older).collect();
        sometimes!(Uncommon: "chunks move from a manifest to a page" if older > 0);
        let pages = self.write_pages(backlog, chunks).await?;
        manifest.pages.extend(pages);
        let (key, bytes) = (self.new_key(backlog, Kind::Manifest)?, manifest.encode());
        let index = IndexRef {
            id: key.id,
            bytes: bytes.len() as u32,
            crc: records::crc32c(&bytes),
        };
        let part = Part::manifest(backlog.partition, index);
        self.store(part, bytes).await?;
        if let Err(error) = self.cache.bucket.confirm_now().await {
            self.warn(&error);
            return Err(Failure::Passing);
        }
        sometimes!(Uncommon: "a manifest is uploaded, and its head is not changed yet");
        self.cache.remember(part, manifest);
        Ok(index)
    }

    pub(super) async fn write_pages(
        &self,
        backlog: &Backlog,
        chunks: Vec<Extent>,
    ) -> Result<Vec<Extent>, Failure> {
        let mut pages = Vec::new();
        for chunks in chunks.chunks(page_chunks()) {
            let (key, chunks) = (self.new_key(backlog, Kind::Page)?, chunks.to_vec());
            let (bytes, page) = Page { chunks }.finish(key.id).ok_or(Failure::Passing)?;
            self.store(Part::page(backlog.partition, &page), bytes)
                .await?;
            pages.push(page);
        }
        Ok(pages)
    }

    pub(super) fn new_key(&self, backlog: &Backlog, kind: Kind) -> Result<ObjectKey, Failure> {
        let image = self.shards.replication.image();
        let id = ObjectId {
            space: image.spaces().ok_or(Failure::Passing)?.own,
            stamp: backlog.head.version,
            nonce: self.nonce(),
        };
        Ok(ObjectKey {
            partition: backlog.partition,
            id,
            kind,
        })
    }

    pub(super) fn nonce(&self) -> u64 {
        self.random.lock().next_u64()
    }

    /// An empty one if the head has none.
    pub(super) async fn manifest(
        &self,
        backlog: &Backlog,
        head: &Head,
    ) -> Result<Manifest, Failure> {
        let manifest = (self.cache).wait(|it| self.cache.manifest_of(backlog.partition, head, it));
        Ok(Manifest::clone(&*self.patiently(manifest).await?))
    }

    /// A read through the cache waits for as long as the store fails. One object must not keep a job's turn.
    pub(super) async fn patiently<T>(
        &self,
        read: impl Future<Output = Result<T, TierError>>,
    ) -> Result<T, Failure> {
        let ms = (self.shards.replication.image().broker_config().objects).request_timeout_ms;
        let read = within(self.env, ms * INDEX_TIMEOUTS, read).await;
        Ok(read.ok_or(Failure::Passing)??)
    }

    /// During an outage it repeats the upload with the same key.
    async fn store(&self, part: Part, bytes: Bytes) -> Result<(), Failure> {
        let (bucket, mut lone_failures) = (&self.cache.bucket, 0);
        rare_pause(self.env, "upload is late", 500).await;
        loop {
            let taken = bucket.meter.uploads_taken();
            let Err(error) = bucket.store(part, bytes.clone()).await else {
                return Ok(());
            };
            self.warn(&error);
            // The job's earlier objects can be in the wrong store.
            if matches!(error, TierError::Unconfirmed { .. }) {
                return Err(Failure::Passing);
            }
            pause(self.env, RETRY_MS).await;
            let is_alone =
                matches!(error, TierError::Store(_)) && bucket.meter.uploads_taken() > taken;
            lone_failures += u32::from(is_alone);
            if lone_failures == LONE_FAILURES_MAX {
                sometimes!(Rare: "the store takes other objects, but not this one");
                return Err(Failure::Lasting(format!(
                    "{} cannot be stored: {error}",
                    part.key
                )));
            }
        }
    }

    fn warn(&self, error: &TierError) {
        let is_first = self
            .shards
            .replication
            .image()
            .custody()
            .stored_end
            .is_none();
        let is_expected = is_first && matches!(error, TierError::Unconfirmed { .. });
        let mut warning = self.warning.lock();
        if !is_expected && warning.rings(self.env.clock().mono()) {
            tracing::warn!(event = "bucket_failed", %error,
                "an upload has failed, so new records stay on the disks: trying again");
        }
    }
}

fn page_chunks() -> usize {
    knob!("chunks in a page": PAGE_CHUNKS, 2..=6)
}
