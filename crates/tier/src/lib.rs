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
//! | [`mod@format`] | the bytes of chunks, manifests, pages, trailers and metadata snapshots |
//! | `bucket`, `hedge`, [`meter`] | checked reads and writes, their second tries, and the counts of their requests |
//! | `identity`, `mounted` | whether a store is the cluster's bucket, and whether its folder is there |
//! | `read` | the cache, reads by offset, searches by time, and retention |
//! | [`shared`] | the objects that diskless partitions share, and reads through their pointers |
//! | [`inventory`] | which objects a state of the metadata needs, and whether they are sound |
//! | [`keeper`] | the controller's heartbeats and snapshots, and its doubts about other clusters |
//! | [`sweep`] | deletes the objects that nothing needs |
//! | [`rewrite`] | turns chunks into one, for compaction and merges |
//! | [`rebuild`], [`alarms`] | substitutes for lost objects, and the end of their alarms |
//! | [`restore`], [`copies`], [`offsets`] | a new cluster's metadata and logs, its defaults and schemas, and the positions of its groups |

pub mod key;

pub mod format;

mod bucket;
mod hedge;
mod identity;
pub mod meter;
mod mounted;

mod read;
pub mod shared;

pub mod alarms;
pub mod copies;
pub mod inventory;
pub mod keeper;
pub mod offsets;
pub mod patrol;
pub mod rebuild;
pub mod restore;
pub mod rewrite;
pub mod sweep;

pub use bucket::{Bucket, Part, TierError};
pub use mounted::Mounted;
pub use read::cache::{Cache, Downloads, Lookup, Miss, Waiter};
pub use read::records::TieredBatches;
pub use read::retention::{LocalRetention, Retention};
pub use read::search::{TieredSearch, TimeGoal};
