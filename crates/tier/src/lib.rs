//! The records of tiered topics in a bucket (docs/internals/object-storage.md).
//!
//! ```text
//! head (metadata log) --> manifest --> pages --> chunks: blocks of batches, and a footer
//! ```
//!
//! Each arrow carries a checksum, so nothing that the store returns is trusted. This crate knows no
//! replicas. `shard` decides what is uploaded, and the controller changes the heads.
//!
//! | Module | Contents |
//! |---|---|
//! | [`key`] | the names of objects |
//! | [`mod@format`] | the bytes of chunks, manifests, pages and metadata snapshots |
//! | `bucket`, [`meter`] | checked reads and writes, and the counts of their requests |
//! | `read` | the cache, reads by offset, searches by time, and retention |
//! | [`shared`] | the objects that diskless partitions share, and reads through their pointers |
//! | [`inventory`] | which objects a state of the metadata needs, and whether they are sound |
//! | [`sweep`] | uploads metadata snapshots, and deletes the objects that nothing needs |
//! | [`rewrite`] | turns chunks into one, for compaction and merges |
//! | [`restore`], [`offsets`] | the metadata of a new cluster from a snapshot, and the offsets of its groups |

pub mod key;

pub mod format;

mod bucket;
pub mod meter;

mod read;
pub mod shared;

pub mod inventory;
pub mod offsets;
pub mod restore;
pub mod rewrite;
pub mod sweep;

pub use bucket::{Bucket, Part, TierError};
pub use read::cache::{Cache, Downloads, Lookup, Waiter};
pub use read::records::TieredBatches;
pub use read::retention::Retention;
pub use read::search::{TieredSearch, TimeGoal};
