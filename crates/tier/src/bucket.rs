//! Reads and writes the objects of tiered topics, with timeouts and retries. Each read is checked.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use env::objects::{ErrorKind, Listed, ObjectError, RetryPolicy, Retrying, WHOLE};
use env::{Clock, Env, ObjectStore};
use flow::wait::pause;
use metadata::Image;
use metadata::bucket::{IndexRef, ObjectId};
use records::crc32c;
use records::pointer::Location;
use types::{TopicPartition, knob};

use crate::format::{BlockEntry, Extent, snapshot};
use crate::key::{self, Key, Kind, ObjectKey, SnapshotKey};
use crate::meter::{Meter, Metered};

const LOGGER: &str = "ottla_broker::objects";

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
const IS_EMPTY: &str = "is an empty folder, although this cluster has uploaded records to it, so nothing is uploaded: \
    check ottla.objects.url and the endpoint, or put any file there if the records are lost for good";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TierError {
    /// The store is not reachable, or refuses the request.
    #[error(transparent)]
    Store(#[from] ObjectError),
    #[error("the object {key} {why}")]
    Broken { key: String, why: &'static str },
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
    identity: OnceLock<Identity>,
}

/// Tells the cluster's bucket from another one, such as that of a mistyped URL.
struct Identity {
    image: Box<dyn Fn() -> Arc<Image> + Send + Sync>,
    is_confirmed: AtomicBool,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.is_confirmed.fmt(f)
    }
}

impl Bucket {
    pub fn new(store: Arc<dyn ObjectStore>, clock: &impl Clock, timeout: Duration) -> Bucket {
        let meter = Arc::<Meter>::default();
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
                Arc::new(tries),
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

    /// Refuses all uploads while the store has no trace of the chunks that these metadata name. In another
    /// bucket, acknowledged records would be out of reach as soon as the URL is corrected.
    pub fn belongs_to(&self, image: impl Fn() -> Arc<Image> + Send + Sync + 'static) {
        self.identity.get_or_init(|| Identity {
            image: Box::new(image),
            is_confirmed: AtomicBool::new(false),
        });
    }

    async fn confirm(&self, identity: &Identity) -> Result<(), TierError> {
        let manifest = (identity.image)().heads().find_map(|it| it.1.manifest);
        if let Some(manifest) = manifest {
            let (folder, mut cursor) = (key::folder_of(manifest.id.space), Some(None));
            loop {
                match self.list_page(&folder, &mut cursor).await? {
                    Some(page) if page.is_empty() => {}
                    Some(_) => break,
                    None => {
                        self.meter.note_broken(&folder, IS_EMPTY);
                        let (key, why) = (folder, IS_EMPTY);
                        return Err(TierError::Broken { key, why });
                    }
                }
            }
            self.meter.note_sound(&folder);
        }
        identity.is_confirmed.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// # Errors
    /// The object may still appear, at any later time.
    pub async fn put(&self, key: &impl ToString, bytes: Bytes) -> Result<(), TierError> {
        let key = key.to_string();
        let is_open = |it: &&Identity| !it.is_confirmed.load(Ordering::Relaxed);
        if let Some(identity) = self.identity.get().filter(is_open) {
            self.confirm(identity).await?;
        }
        Ok(self.uploads.put(&key, bytes).await?)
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

    /// The metadata snapshots whose keys begin with `prefix`: by space, and then the oldest first.
    ///
    /// # Errors
    /// The store fails.
    pub async fn snapshots(&self, prefix: &str) -> Result<Vec<SnapshotKey>, TierError> {
        let (mut found, mut cursor) = (Vec::new(), Some(None));
        while let Some(page) = self.list_page(prefix, &mut cursor).await? {
            found.extend(page.iter().filter_map(|it| match Key::parse(&it.key)? {
                Key::Snapshot(key) => Some(key),
                _ => None,
            }));
        }
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }

    pub(crate) async fn delete(&self, keys: &[String]) -> Result<(), TierError> {
        for keys in keys.chunks(knob!("objects deleted at once": DELETES_MAX)) {
            self.store.delete(keys).await?;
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
                    tracing::info!(target: LOGGER, "the bucket works again");
                }
                Ok(_) => {}
                Err(error) if !std::mem::replace(&mut has_failed, true) => {
                    tracing::warn!(target: LOGGER, event = "bucket_failed", %error,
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
