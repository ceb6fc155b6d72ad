//! Log compaction (`cleanup.policy=compact`): keeps the newest record of each key.
//!
//! | Module | Contents |
//! |---|---|
//! | [`schedule`] | decides which part of a log is dirty, and whether to start a pass |
//! | [`pass`] | a pass over a log |
//! | `key_map`, `hash` | the newest offset of each key, in limited memory |
//! | `filter`, `outcomes` | decide about each batch |
//! | `rewriter`, `draft`, `cursor`, `output` | read old segments and write new ones |
//! | `replace` | replaces the segments of the log, safely at each crash |
//!
//! Invariants: offsets and the order of records do not change. Compaction changes only committed
//! records whose transaction has ended, and never the active segment. A record is deleted only if
//! the log has a newer one with its key, or had its tombstone for `delete.retention.ms`. Compacted
//! logs have gaps in their offsets.
//!
//! A pass runs beside the log and owns its data. It works in pieces and asks [`Pace`] before each,
//! so it can be slowed down and stopped.

use std::future::Future;
use std::io;

use types::Offset;

use crate::error::ReadError;
use crate::format::state::FaultyRange;

pub mod pass;
pub mod schedule;

mod batch_keys;
mod cursor;
mod draft;
mod filter;
mod hash;
mod key_map;
mod outcomes;
mod output;
mod replace;
mod rewriter;

pub(crate) use cursor::Cursor;
pub(crate) use draft::{Draft, Limits};
pub use filter::{Decision, Filter};
pub use pass::{Pass, Replacement, Stats};
pub(crate) use replace::Compacted;
pub use replace::{Compaction, CompactionOrder};
pub use schedule::{CompactionConfig, Dirt, Piece};

/// Limits the speed of a pass, and runs its long computations.
pub trait Pace: Sync {
    /// Waits until `bytes` more may be read or written. Returns false to stop the pass.
    fn allow(&self, bytes: usize) -> impl Future<Output = bool> + Send;

    /// Runs a long computation where it does not block other tasks.
    fn offload<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + Send;
}

/// Why a pass ended early. Segments that were replaced before stay replaced.
#[derive(Debug, thiserror::Error)]
pub enum CompactionError {
    /// [`Pace`] stopped the pass, or the log was truncated.
    #[error("the pass was stopped")]
    Stopped,
    /// The disk is full or failed. A later pass can succeed.
    #[error(transparent)]
    Disk(#[from] io::Error),
    /// A closed segment is damaged. Later passes do not change it.
    #[error("segment {segment} is damaged at offset {offset}: {reason}")]
    Damaged {
        segment: i64,
        offset: Offset,
        reason: String,
    },
    /// Damage hides whether these records were aborted. Later passes do not change their segments.
    #[error("nothing says whether the records {} up to {} (exclusive) were aborted", .0.from, .0.to)]
    UnknownOutcome(FaultyRange),
}

impl From<ReadError> for CompactionError {
    fn from(error: ReadError) -> CompactionError {
        let kind = match error {
            ReadError::Io { kind, .. } => kind,
            ReadError::Starved => io::ErrorKind::ResourceBusy,
            _ => io::ErrorKind::NotFound,
        };
        CompactionError::Disk(kind.into())
    }
}
