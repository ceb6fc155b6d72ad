//! Where an instance keeps the committed state of its stores.

mod journal;
mod memory;

use std::io;
use std::pin::Pin;

use bytes::Bytes;

pub use journal::Journaled;
pub use memory::Memory;

/// A sorted map of bytes in a backend. Each partition of a store has its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Space(pub u32);

/// Sets or deletes a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The map.
    pub space: Space,
    /// The key. It can be empty.
    pub key: Bytes,
    /// `None` deletes the key.
    pub value: Option<Bytes>,
}

/// The result of a backend's call that waits for a disk.
pub type Pending<'a> = Pin<Box<dyn Future<Output = io::Result<()>> + Send + 'a>>;

/// Keeps sorted maps of bytes. Methods that return no future may block their thread.
///
/// # Contract
/// * After a crash, a backend has some prefix of its batches, each whole. The changelogs have the
///   rest, so a commit needs no sync.
/// * If only the process dies, that prefix has all batches before the last [`Backend::flush`].
/// * An error of the kind [`io::ErrorKind::InvalidData`] means that the data is damaged. The
///   runtime then calls [`Backend::reset`], and restores the stores.
pub trait Backend: Send + Sync + 'static {
    /// The value of a key.
    fn get(&self, space: Space, key: &[u8]) -> io::Result<Option<Bytes>>;

    /// The first `limit` entries with `from <= key < to`, in ascending order.
    fn range(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        limit: usize,
    ) -> io::Result<Vec<(Bytes, Bytes)>>;

    /// Writes a batch atomically. A batch has each key at most once.
    fn apply(&self, batch: &[Write]) -> io::Result<()>;

    /// Deletes all keys of a space. A crash can leave some of them.
    fn clear(&self, space: Space) -> io::Result<()>;

    /// Deletes everything, even if it is damaged.
    fn reset(&self) -> io::Result<()>;

    /// Hands the batches so far to the operating system.
    fn flush(&self) -> Pending<'_> {
        Box::pin(async { Ok(()) })
    }

    /// Flushes, and releases the files. No call follows.
    fn close(&self) -> Pending<'_> {
        self.flush()
    }

    /// Tells these files from a copy of them. A copy must not take the identity of the instance that
    /// has written them, or the two would fence each other.
    fn place(&self) -> io::Result<Option<String>> {
        Ok(None)
    }

    /// The length of the longest key that the backend can keep.
    fn key_bytes_max(&self) -> usize {
        usize::MAX
    }
}
