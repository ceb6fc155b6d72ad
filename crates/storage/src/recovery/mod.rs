//! Creates and opens the files of a log. Opening a log after a crash recovers it.
//!
//! | Module | Contents |
//! |---|---|
//! | `open` | the steps that create and open a log, and why a second crash does no harm |
//! | `expectation` | what the other files say about a segment before it is read |
//! | `scan` | reads a segment, and decides which batches belong to the log |
//! | [`torn_tail`] | tells a torn write from damage |
//! | `flipped_bit` | finishes a sync that looks torn because of one bit |
//! | `producer_recovery` | restores the leader epochs and the producers |
//! | `import` | opens a log without `log-state`, such as one that Kafka wrote |
//! | `closed_segments` | checks the closed segments, and rebuilds their indexes |
//! | `replay` | writes the batches of the journal again |
//! | `start` | reads and writes `log-start` |
//! | `unfinished` | finishes a compaction or a truncation |

use std::sync::Arc;

use env::Disk;

use crate::contents::Contents;
use crate::upkeep::Upkeep;
use crate::write::directory::Directory;
use crate::write::schedule::WriteSchedule;

pub(crate) mod open;

mod closed_segments;
mod replay;
mod start;
mod unfinished;

pub(crate) mod expectation;
mod flipped_bit;
pub(crate) mod scan;
pub mod torn_tail;

pub(crate) mod import;
pub(crate) mod producer_recovery;

pub use open::Recovered;

/// Fills the parts of an empty log from its files, and repairs those.
pub(crate) struct Recovery<'a, D: Disk> {
    /// That of `contents`.
    pub(crate) dir: Arc<Directory<D>>,
    pub(crate) contents: &'a mut Contents<D>,
    pub(crate) upkeep: &'a mut Upkeep,
    pub(crate) schedule: &'a mut WriteSchedule,
}
