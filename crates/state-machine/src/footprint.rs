//! How much memory the state of a coordinator takes, and how much a request would add.
//!
//! A core only estimates. Its host keeps the budget, and refuses a request before the core sees it.

use types::{ErrorCode, ProducerId};

use crate::StateMachine;

/// What a refused client reads, if its response can have a message.
pub const NO_ROOM: &str = "The node has used its memory for groups, offsets, producers and transactional ids \
    (ottla.client.state.bytes), and refuses more of them from this client. Reuse group ids, transactional ids and \
    producers. An operator finds the largest holders with `ottla cluster health`.";

/// Why a client needs memory. The later kinds are refused later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// A new group, producer or transactional id.
    New,
    /// More members, offsets or partitions for one that exists.
    Growth,
    /// The running work of a known member or producer, such as a rebalance or a transaction.
    Work,
}

/// What a request would add to the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand<'a> {
    pub key: &'a str,
    pub need: Need,
    pub bytes: usize,
    /// The error for the client if there is no room.
    pub refusal: ErrorCode,
}

/// A core whose state clients create. A *key* names one part of it, such as a group.
pub trait Footprint: StateMachine {
    /// The memory of all replayed state.
    fn stored_bytes(&self) -> usize;

    /// The keys that have state after a load. One can appear twice.
    fn keys(&self) -> impl Iterator<Item = &str>;

    /// The memory of one key, with its soft state. It is zero if the key has no state.
    fn bytes_of(&self, soft: &Self::Soft, key: &str) -> usize;

    /// The keys whose memory the last decision may have changed. One can appear twice.
    fn resized<'a>(
        soft: &'a Self::Soft,
        records: &'a [Self::Record],
    ) -> impl Iterator<Item = &'a str>;

    /// The keys that the next marker of this producer changes.
    fn keys_in_transaction(&self, _producer_id: ProducerId) -> Vec<Box<str>> {
        Vec::new()
    }

    /// `None` if the request adds nothing, or does not come from a client.
    fn demand<'a>(&self, soft: &Self::Soft, request: &'a Self::Request) -> Option<Demand<'a>>;
}

/// The memory behind a text or bytes of this length, with the allocator's waste and a count of references.
#[must_use]
pub const fn text_bytes(len: usize) -> usize {
    match len {
        0 => 0,
        _ => len + len / 8 + 48,
    }
}

/// The memory of one entry of a map or a list. Their nodes and buffers can be half empty.
#[must_use]
pub const fn entry_bytes<T>() -> usize {
    2 * size_of::<T>() + 4
}
