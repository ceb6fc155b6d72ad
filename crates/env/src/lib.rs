//! Traits for everything that Ottla uses of its machine: time, randomness, network, disk and tasks.
//!
//! Portable code uses [`Env`] and does not know the implementation. In production that is `env-tokio`. In the simulator it
//! is `world`, where a seed decides everything, the disk loses data, the network stalls and power fails. Dispatch is static,
//! so production pays nothing for the choice.
//!
//! There is no `select` that polls in random order, because runs must be repeatable. To wait for the first of several events,
//! use [`race`], which polls in the order written.

#![warn(missing_docs)]

pub mod buffer;
pub mod clock;
#[cfg(feature = "contract")]
pub mod contract;
pub mod disk;
pub mod entropy;
pub mod network;
pub mod objects;
pub mod race;
pub mod seen;
pub mod spawner;
mod sync;
pub mod watch;
mod with_disk;

pub use buffer::{AlignedBuf, DiskBuffer};
pub use clock::Clock;
pub use disk::{
    Allocation, Disk, DiskEntry, EntryKind, File, IoClass, OpenMode, OpenOptions, SyncKind,
};
pub use entropy::Entropy;
pub use network::{Connection, Listener, Network};
pub use objects::ObjectStore;
pub use race::{Either, Either3, race, race3};
pub use seen::{BrokerSet, Seen};
pub use spawner::{Spawner, Task};
#[doc(hidden)]
pub use sync::Mutex;
pub use types::{Mono, Wall};
pub use with_disk::WithDisk;

/// The environment of one node. Clones are cheap, and share it.
pub trait Env: Clone + Send + Sync + 'static {
    /// Time.
    type Clock: Clock;
    /// Randomness.
    type Entropy: Entropy;
    /// Byte-stream connections.
    type Network: Network;
    /// Files.
    type Disk: Disk;
    /// Tasks.
    type Spawner: Spawner;

    /// Whether this is the simulator. In production the compiler removes the simulator's hooks.
    const SIM: bool;

    /// Time.
    fn clock(&self) -> &Self::Clock;
    /// Randomness.
    fn entropy(&self) -> &Self::Entropy;
    /// Byte-stream connections.
    fn network(&self) -> &Self::Network;
    /// Files.
    fn disk(&self) -> &Self::Disk;
    /// Tasks.
    fn spawner(&self) -> &Self::Spawner;

    /// Whether to take the rare path at `site`, which the simulator makes common. Always `false` in production.
    #[inline]
    fn buggify(&self, _site: &str) -> bool {
        false
    }

    /// Reports an event to the simulator's oracles. Does nothing in production.
    #[inline]
    fn observe(&self, _seen: Seen) {}
}
