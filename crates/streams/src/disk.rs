//! The backend for state that is larger than memory: the log-structured merge tree of `fjall`.
//!
//! All spaces share one keyspace, with their number before each key. So there is one write buffer
//! to keep within the budget, and one order in which batches reach the disk.

use std::io;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use client::Bytes;
use fjall::config::{BloomConstructionPolicy, FilterPolicy, FilterPolicyEntry};
use fjall::config::{PartitioningPolicy, PinningPolicy};
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use streams_runtime::backend::{Backend, Pending, Space, Write};

const MEMORY_BYTES: u64 = 64 << 20;
const MEMORY_BYTES_MIN: u64 = 1 << 20;
const SPACE_BYTES: usize = 4;
/// What the write buffer needs for an entry, beside its key and value.
const ENTRY_BYTES: usize = 96;
/// How many keys one batch of `clear` deletes.
const CLEAR_KEYS: usize = 4096;
const FLUSH_POLL: Duration = Duration::from_millis(2);

/// Keeps the stores in files, with a bounded amount of memory. It survives `kill -9` without a
/// restore. Keys can have up to 65,531 bytes.
pub struct Fjall {
    path: PathBuf,
    memory_bytes: u64,
    /// `None` after `close`.
    open: RwLock<Option<Open>>,
}

struct Open {
    database: Database,
    keyspace: Keyspace,
    /// The size of the write buffer. The library would store its limit with the keyspace for good.
    buffered: AtomicU64,
}

impl Open {
    /// The library would queue four full write buffers, which is more than the budget.
    #[allow(clippy::disallowed_methods, reason = "a backend may block its thread")]
    fn await_flush(&self) -> fjall::Result<()> {
        while self.keyspace.sealed_memtable_count() > 0 {
            // This fails if the worker has failed.
            self.database.persist(PersistMode::Buffer)?;
            std::thread::sleep(FLUSH_POLL);
        }
        Ok(())
    }
}

impl Fjall {
    /// Opens or creates the state in `directory`, with a memory budget of 64 MiB. Damaged state is
    /// deleted, so that the application restores it.
    ///
    /// # Errors
    /// The directory cannot be used, or another process uses it.
    pub fn open(directory: impl AsRef<Path>) -> io::Result<Fjall> {
        Fjall::with_memory(directory, MEMORY_BYTES)
    }

    /// As [`Fjall::open`], with another budget for all stores together. Half of it caches blocks of
    /// the files. The rest is for write buffers.
    ///
    /// # Errors
    /// As [`Fjall::open`], or the budget is below 1 MiB.
    pub fn with_memory(directory: impl AsRef<Path>, bytes: u64) -> io::Result<Fjall> {
        if bytes < MEMORY_BYTES_MIN {
            let text = format!("a memory budget of {bytes} bytes is too small; give it 1 MiB");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let fjall = Fjall {
            // Only this subdirectory is ever deleted.
            path: directory.as_ref().join("fjall"),
            memory_bytes: bytes,
            open: RwLock::default(),
        };
        let opened = match fjall.open_database() {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "the local state is damaged; deleting it");
                fjall.create_again()
            }
            opened => opened,
        };
        let open = opened.map_err(|error| {
            let directory = directory.as_ref().display();
            let text = format!("cannot open the state in {directory}: {error}");
            io::Error::new(error.kind(), text)
        })?;
        let open = RwLock::new(Some(open));
        Ok(Fjall { open, ..fjall })
    }

    fn open_database(&self) -> io::Result<Open> {
        let database = Database::builder(&self.path)
            .cache_size(self.memory_bytes / 2)
            // The least that the library allows. A start replays the journal.
            .max_journaling_size(64 << 20)
            // Of several workers, the first one spins while the others compact.
            .worker_threads(1)
            .open()
            .map_err(convert)?;
        // Filters and indexes are in small blocks of the cache, so they stay within the budget.
        let options = || {
            let filter = FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(10.0));
            KeyspaceCreateOptions::default()
                .max_memtable_size(u64::MAX)
                .filter_policy(FilterPolicy::all(filter))
                .filter_block_pinning_policy(PinningPolicy::new([true, false]))
                .index_block_pinning_policy(PinningPolicy::new([true, false]))
                .filter_block_partitioning_policy(PartitioningPolicy::new([false, true]))
                .index_block_partitioning_policy(PartitioningPolicy::new([false, true]))
        };
        Ok(Open {
            keyspace: database.keyspace("stores", options).map_err(convert)?,
            buffered: AtomicU64::new(database.write_buffer_size()),
            database,
        })
    }

    fn create_again(&self) -> io::Result<Open> {
        // A crash must not leave a part of the files under the name that a start opens.
        let trash = self.path.with_extension("damaged");
        if trash.exists() {
            std::fs::remove_dir_all(&trash)?;
        }
        std::fs::rename(&self.path, &trash)?;
        std::fs::remove_dir_all(&trash)?;
        self.open_database()
    }

    fn with<T>(&self, work: impl FnOnce(&Open) -> fjall::Result<T>) -> io::Result<T> {
        match &*self.open.read().unwrap_or_else(PoisonError::into_inner) {
            Some(open) => work(open).map_err(convert),
            None => Err(io::Error::other("the state is closed")),
        }
    }

    /// No stored key is longer than the limit, so a longer bound of a range can be cut.
    fn bound(&self, space: Space, key: &[u8]) -> (Vec<u8>, bool) {
        let kept = key.len().min(self.key_bytes_max());
        (prefixed(space, &key[..kept]), kept < key.len())
    }
}

impl Backend for Fjall {
    fn get(&self, space: Space, key: &[u8]) -> io::Result<Option<Bytes>> {
        if key.len() > self.key_bytes_max() {
            return Ok(None);
        }
        let value = self.with(|open| open.keyspace.get(prefixed(space, key)))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    fn range(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> io::Result<Vec<(Bytes, Bytes)>> {
        let from = match self.bound(space, from) {
            (key, false) => Bound::Included(key),
            (key, true) => Bound::Excluded(key),
        };
        let to = match to.map(|to| self.bound(space, to)) {
            Some((key, false)) => Bound::Excluded(key),
            Some((key, true)) => Bound::Included(key),
            None => (space.0.checked_add(1)).map_or(Bound::Unbounded, |next| {
                Bound::Excluded(prefixed(Space(next), &[]))
            }),
        };
        self.with(|open| {
            let entries = open.keyspace.range((from, to)).take(limit).map(|entry| {
                let (key, value) = entry.into_inner()?;
                let key = Bytes::copy_from_slice(&key[SPACE_BYTES..]);
                Ok((key, Bytes::copy_from_slice(&value)))
            });
            entries.collect()
        })
    }

    fn apply(&self, batch: &[Write]) -> io::Result<()> {
        if batch.iter().any(|it| it.key.len() > self.key_bytes_max()) {
            let text = format!("a key has more than {} bytes", self.key_bytes_max());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        self.with(|open| {
            let mut writes = open.database.batch().durability(Some(PersistMode::Buffer));
            let (mut key, mut bytes) = (Vec::new(), 0);
            for write in batch {
                key.clear();
                key.extend(write.space.0.to_be_bytes());
                key.extend_from_slice(&write.key);
                match &write.value {
                    Some(value) => writes.insert(&open.keyspace, &key[..], &value[..]),
                    None => writes.remove(&open.keyspace, &key[..]),
                }
                bytes +=
                    (ENTRY_BYTES + key.len() + write.value.as_ref().map_or(0, Bytes::len)) as u64;
            }
            writes.commit()?;
            // One buffer fills while the one before is written to a file.
            if open.buffered.fetch_add(bytes, Ordering::Relaxed) + bytes > self.memory_bytes / 4 {
                open.buffered.store(0, Ordering::Relaxed);
                open.await_flush()?;
                open.keyspace.rotate_memtable()?;
            }
            Ok(())
        })
    }

    fn clear(&self, space: Space) -> io::Result<()> {
        let mut from = Vec::new();
        loop {
            let entries = self.range(space, &from, None, CLEAR_KEYS)?;
            let Some((last, _)) = entries.last() else {
                return Ok(());
            };
            from = last.to_vec();
            let delete = |(key, _)| Write {
                space,
                key,
                value: None,
            };
            self.apply(&entries.into_iter().map(delete).collect::<Vec<_>>())?;
        }
    }

    fn reset(&self) -> io::Result<()> {
        let mut open = self.open.write().unwrap_or_else(PoisonError::into_inner);
        *open = None;
        *open = Some(self.create_again()?);
        Ok(())
    }

    fn close(&self) -> Pending<'_> {
        *self.open.write().unwrap_or_else(PoisonError::into_inner) = None;
        Box::pin(async { Ok(()) })
    }

    /// A copy of the files has another inode. A copy of the whole disk is on another host.
    #[allow(clippy::disallowed_methods, reason = "the backend has its own files")]
    fn place(&self) -> io::Result<Option<String>> {
        <env_tokio::TokioDisk as env::Disk>::place_of(&self.path)
    }

    fn key_bytes_max(&self) -> usize {
        usize::from(u16::MAX) - SPACE_BYTES
    }
}

fn prefixed(space: Space, key: &[u8]) -> Vec<u8> {
    [&space.0.to_be_bytes(), key].concat()
}

/// Every error that is not the operating system's counts as damage. So does a file that is missing
/// or too short.
fn convert(error: fjall::Error) -> io::Error {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof, WouldBlock};
    match error {
        fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error))
            if !matches!(error.kind(), NotFound | UnexpectedEof) =>
        {
            error
        }
        fjall::Error::Locked => io::Error::new(WouldBlock, "another process uses it"),
        // The library does not tell why its worker has failed.
        fjall::Error::Poisoned => io::Error::new(
            InvalidData,
            "a file cannot be written or merged; check that the disk has free space",
        ),
        error => io::Error::new(InvalidData, error),
    }
}
