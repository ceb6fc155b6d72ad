//! Reads and writes the objects of tiered topics, with timeouts and retries. Each read is checked.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use env::objects::{ErrorKind, Listed, ObjectError, Refusal, RetryPolicy, Retrying, WHOLE};
use env::{Clock, Env, ObjectStore};
use flow::wait::pause;
use metadata::Image;
use metadata::bucket::{IndexRef, ObjectId};
use records::crc32c;
use records::pointer::Location;
use types::{TopicPartition, knob};

use crate::format::{BlockEntry, Extent, snapshot};
use crate::hedge::Hedged;
use crate::identity::Identity;
use crate::key::{self, Key, Kind, ObjectKey, SnapshotKey};
use crate::meter::{Meter, Metered};

/// The pauses before the further tries of a request.
const PAUSES_MS: [u64; 2] = [100, 1_000];
/// An upload may take so many times as long as another request.
const UPLOAD_TIMEOUTS: u32 = 4;
/// Damage can happen on the way, so only so many wrong reads in a row prove it.
const READS_MAX: usize = 3;
/// A store can delete keys one by one, and all of a call must fit into one timeout.
const DELETES_MAX: usize = 100;
/// How often a node checks that it reaches the bucket, and how often while it does not.
const PROBE_MS: [i64; 2] = [600_000, 10_000];
/// After so many failed deletions of single objects in a row, the store counts as down.
const FAILED_DELETES_MAX: usize = 3;
const IS_ARCHIVED: &str =
    "is archived, and must be restored with the tools of the store before it can be read";
const FORGETS: &str = "does not give back what it has just acknowledged, so records stay on the disks and diskless topics take none";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    /// The store is not reachable, or refuses the request.
    #[error(transparent)]
    Store(#[from] ObjectError),
    #[error("the object {key} {why}")]
    Broken { key: String, why: &'static str },
    /// The store may be another one than the cluster's, or the cluster may not write to it.
    #[error("the folder {folder} {why}")]
    Unconfirmed { folder: String, why: &'static str },
}

impl TierError {
    /// Whether the object exists, and an operator can make it readable again.
    #[must_use]
    pub fn is_archived(&self) -> bool {
        matches!(self, TierError::Broken { why, .. } if *why == IS_ARCHIVED)
    }
}

/// A range of an object, with its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Part {
    pub key: ObjectKey,
    position: u64,
    pub(crate) bytes: u32,
    crc: u32,
}

impl Part {
    #[must_use]
    pub fn manifest(partition: TopicPartition, index: IndexRef) -> Part {
        Part::index(partition, Kind::Manifest, index)
    }

    #[must_use]
    pub fn page(partition: TopicPartition, page: &Extent) -> Part {
        Part::index(partition, Kind::Page, page.index)
    }

    #[must_use]
    pub fn footer(partition: TopicPartition, chunk: &Extent) -> Part {
        Part {
            position: chunk.bytes,
            ..Part::index(partition, Kind::Chunk, chunk.index)
        }
    }

    #[must_use]
    pub fn block(partition: TopicPartition, chunk: &Extent, block: &BlockEntry) -> Part {
        Part {
            position: block.position.into(),
            bytes: block.bytes,
            crc: block.crc,
            ..Part::footer(partition, chunk)
        }
    }

    /// A block of a shared object.
    #[must_use]
    pub fn shared(location: &Location) -> Part {
        Part {
            key: ObjectKey::shared(ObjectId {
                space: location.space,
                stamp: location.stamp,
                nonce: location.nonce,
            }),
            position: location.block_position.into(),
            bytes: location.block_bytes,
            crc: location.block_crc,
        }
    }

    /// All of an object.
    #[must_use]
    pub fn whole(key: ObjectKey, content: &[u8]) -> Part {
        Part {
            key,
            position: 0,
            bytes: content.len() as u32,
            crc: crc32c(content),
        }
    }

    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    fn index(partition: TopicPartition, kind: Kind, index: IndexRef) -> Part {
        let IndexRef { id, bytes, crc } = index;
        Part {
            key: ObjectKey {
                partition,
                id,
                kind,
            },
            position: 0,
            bytes,
            crc,
        }
    }

    /// The error for a part that has its checksum, but not what its parent says.
    pub(crate) fn inconsistent(&self) -> TierError {
        TierError::Broken {
            key: self.key.to_string(),
            why: "lacks records that its manifest names",
        }
    }
}

/// The bucket of a cluster.
#[derive(Debug)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    /// The same with a longer timeout.
    uploads: Arc<dyn ObjectStore>,
    pub meter: Arc<Meter>,
    pub(crate) identity: OnceLock<Identity>,
}

impl Bucket {
    pub fn new(store: Arc<dyn ObjectStore>, clock: &impl Clock, timeout: Duration) -> Bucket {
        let (meter, timeout_ms) = (Arc::<Meter>::default(), timeout.as_millis() as i64);
        let with_timeout = |timeout: Duration| {
            let retrying = |store, timeout, pauses| {
                Arc::new(Retrying::new(
                    store,
                    clock.clone(),
                    RetryPolicy { timeout, pauses },
                ))
            };
            // The meter sees each try, and also its timeout.
            let tries = Metered {
                store: retrying(store.clone(), timeout, Vec::new()),
                meter: meter.clone(),
            };
            retrying(
                Arc::new(Hedged::new(Arc::new(tries), clock.clone(), timeout_ms)),
                2 * timeout,
                PAUSES_MS.map(Duration::from_millis).into(),
            )
        };
        Bucket {
            store: with_timeout(timeout),
            uploads: with_timeout(UPLOAD_TIMEOUTS * timeout),
            meter,
            identity: OnceLock::new(),
        }
    }

    /// Uploads an object, if the store is the cluster's bucket.
    ///
    /// # Errors
    /// The object may still appear, at any later time.
    pub async fn put(&self, key: &impl ToString, bytes: Bytes) -> Result<(), TierError> {
        self.confirm().await?;
        self.put_anywhere(&key.to_string(), bytes).await
    }

    pub(crate) async fn put_anywhere(&self, key: &str, bytes: Bytes) -> Result<(), TierError> {
        Ok(self.uploads.put(key, bytes).await?)
    }

    /// Uploads an object, and reads `part` of it back. Only that proves that the store has it.
    ///
    /// # Errors
    /// As for [`Bucket::put`].
    pub async fn store(&self, part: Part, bytes: Bytes) -> Result<(), TierError> {
        self.put(&part.key, bytes).await?;
        self.read_back(part).await
    }

    /// Reads a part of an object that the store has acknowledged, and raises an alarm if that is not there.
    ///
    /// # Errors
    /// As for [`Bucket::read`].
    pub async fn read_back(&self, part: Part) -> Result<(), TierError> {
        self.judge_read_back(part.key.id.space, self.read(part, Some).await)
    }

    pub(crate) fn judge_read_back(
        &self,
        space: types::Uuid,
        read: Result<Bytes, TierError>,
    ) -> Result<(), TierError> {
        let folder = key::folder_of(space);
        match &read {
            Ok(_) => self.meter.note_sound(&folder),
            Err(TierError::Broken { .. }) => self.meter.note_broken(&folder, FORGETS),
            Err(_) => {}
        }
        read.map(drop)
    }

    /// # Errors
    /// The store fails, or the object is missing or damaged.
    pub async fn read<T>(
        &self,
        part: Part,
        decode: fn(Bytes) -> Option<T>,
    ) -> Result<T, TierError> {
        let range = part.position..part.position.saturating_add(part.bytes.into());
        let check = |bytes: Bytes| {
            let is_sound = bytes.len() == part.bytes as usize && crc32c(&bytes) == part.crc;
            is_sound.then(|| decode(bytes))?
        };
        self.read_checked(part.key.to_string(), range, check).await
    }

    /// # Errors
    /// As for [`Bucket::read`].
    pub async fn read_snapshot(&self, key: SnapshotKey) -> Result<Image, TierError> {
        let check = |bytes| {
            let is_named = |it: &Image| it.spaces().is_some_and(|it| it.own == key.space);
            snapshot::decode(bytes).filter(is_named)
        };
        self.read_checked(key.to_string(), WHOLE, check).await
    }

    pub(crate) async fn read_checked<T>(
        &self,
        key: String,
        range: std::ops::Range<u64>,
        check: impl Fn(Bytes) -> Option<T>,
    ) -> Result<T, TierError> {
        for _ in 0..READS_MAX {
            match self.store.get(&key, range.clone()).await.map(&check) {
                Ok(Some(value)) => return Ok(value),
                Ok(None) => {}
                Err(error) if error.kind == ErrorKind::NotFound => {
                    let why = "is missing";
                    return Err(TierError::Broken { key, why });
                }
                Err(error) if error.kind == ErrorKind::Refused(Refusal::Archived) => {
                    let why = IS_ARCHIVED;
                    return Err(TierError::Broken { key, why });
                }
                Err(error) => return Err(error.into()),
            }
        }
        let why = "is damaged";
        Err(TierError::Broken { key, why })
    }

    /// The next page of a listing, or `None` after the last. `cursor` begins as `Some(None)`.
    ///
    /// # Errors
    /// The store fails.
    pub async fn list_page(
        &self,
        prefix: &str,
        cursor: &mut Option<Option<String>>,
    ) -> Result<Option<Vec<Listed>>, TierError> {
        let Some(page) = cursor.take() else {
            return Ok(None);
        };
        let page = self.store.list(prefix, page.as_deref()).await?;
        *cursor = page.next.map(Some);
        Ok(Some(page.objects))
    }

    /// The keys that begin with `prefix` and that `select` takes, in the order of its results.
    ///
    /// # Errors
    /// The store fails.
    pub async fn list<T: Ord>(
        &self,
        prefix: &str,
        select: impl Fn(Key, u64) -> Option<T>,
    ) -> Result<Vec<T>, TierError> {
        let (mut found, mut cursor) = (Vec::new(), Some(None));
        while let Some(page) = self.list_page(prefix, &mut cursor).await? {
            found.extend((page.iter()).filter_map(|it| select(Key::parse(&it.key)?, it.size)));
        }
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }

    /// The metadata snapshots whose keys begin with `prefix`: by space, and then the oldest first.
    ///
    /// # Errors
    /// The store fails.
    pub async fn snapshots(&self, prefix: &str) -> Result<Vec<SnapshotKey>, TierError> {
        let select = |key, _| match key {
            Key::Snapshot(key) => Some(key),
            _ => None,
        };
        self.list(prefix, select).await
    }

    /// An object that cannot be deleted keeps no other one. `kept` gets the first such key, with the reason.
    ///
    /// # Errors
    /// The store is down.
    pub(crate) async fn delete(
        &self,
        keys: &[String],
        kept: &mut Option<(String, ObjectError)>,
    ) -> Result<(), TierError> {
        for keys in keys.chunks(knob!("objects deleted at once": DELETES_MAX)) {
            let Err(error) = self.store.delete(keys).await else {
                continue;
            };
            // A store tries all keys before it refuses one.
            let is_refusal = error.kind != ErrorKind::OutcomeUnknown;
            let mut failures = 0;
            for key in keys {
                if is_refusal && kept.is_some() {
                    break;
                }
                match self.store.delete(std::slice::from_ref(key)).await {
                    Ok(()) => failures = 0,
                    Err(error) if failures + 1 == FAILED_DELETES_MAX => return Err(error.into()),
                    Err(error) => {
                        failures += usize::from(error.kind == ErrorKind::OutcomeUnknown);
                        kept.get_or_insert((key.clone(), error));
                    }
                }
            }
        }
        Ok(())
    }

    /// Lets the meter show a wrong address or wrong keys before a topic needs the bucket. It never returns.
    pub async fn probe<E: Env>(&self, env: &E) {
        let (prefix, mut counts) = (format!("{}probe/", key::PREFIX), [0; 4]);
        let mut has_failed = false;
        loop {
            match self.store.list(&prefix, None).await {
                Ok(_) if std::mem::take(&mut has_failed) => {
                    tracing::info!("the bucket works again");
                }
                Ok(_) => {}
                Err(error) if !std::mem::replace(&mut has_failed, true) => {
                    tracing::warn!(event = "bucket_failed", %error,
                        "the bucket cannot be listed: trying again");
                }
                Err(_) => {}
            }
            if !has_failed {
                self.meter.age_failures(&mut counts);
            }
            for _ in 0..PROBE_MS[0] / PROBE_MS[1] {
                pause(env, PROBE_MS[1]).await;
                if (self.meter.readings().requests.iter()).any(|it| it.failure.is_some()) {
                    break;
                }
            }
        }
    }
}
