//! The coordinator of a partition of `__consumer_offsets`, from its load on.
//!
//! Only consumer groups have units here. Of share and streams groups, the specification knows the
//! members, the epochs and the deadlines.
//!
//! **Source** KIP-62, KIP-211, KIP-345, KIP-447, KIP-848, KIP-1251.

mod spec {
    pub mod classic;
    pub mod incremental;
    pub mod offsets;
}

mod call;
mod mapping;

pub use mapping::{Groups, Logged};
