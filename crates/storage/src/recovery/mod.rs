//! Creates, opens and closes a log. Opening a log after a crash recovers it.
//!
//! | Module | Contents |
//! |---|---|
//! | `open` | the steps that create and open a log, and why a second crash does no harm |
//! | `listing` | the files of a log, and its topic id |
//! | `expectation` | what the other files say about a segment before it is read |
//! | `scan` | reads a segment, and decides which batches belong to the log |
//! | [`torn_tail`] | tells a torn write from damage |
//! | `flipped_bit` | finishes a sync that looks torn because of one bit |
//! | `producer_recovery` | restores the leader epochs and the producers |
//! | `import` | opens a log without `log-state`, such as one that Kafka wrote |
//! | `close` | closes a log, so that the next start scans nothing |

pub(crate) mod open;

pub(crate) mod listing;

pub(crate) mod expectation;
mod flipped_bit;
pub(crate) mod scan;
pub mod torn_tail;

pub(crate) mod import;
pub(crate) mod producer_recovery;

pub(crate) mod close;

pub use open::Recovered;
