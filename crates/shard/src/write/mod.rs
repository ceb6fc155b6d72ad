//! Appends: the batches of producers, and the markers of transactions.
//!
//! | Module | Contents |
//! |---|---|
//! | `policy` | what the settings of a topic demand of a batch |
//! | `first_batches` | keeps the second batch of a new producer behind its first |
//! | `appends`, `requests` | the batches that wait for the replica, and their answers |
//! | `producer_claims` | the producers of a replica in the budget of the node |
//! | `writer` | the producer of a transactional batch, and the order for a marker |
//! | `copies` | the batches of a link, and what a linked or sealed partition refuses |
//! | `write_rate` | how fast a shard writes |

pub mod first_batches;
pub mod policy;

pub(crate) mod appends;
pub(crate) mod copies;
pub(crate) mod producer_claims;
pub(crate) mod requests;
pub(crate) mod write_rate;
pub(crate) mod writer;
