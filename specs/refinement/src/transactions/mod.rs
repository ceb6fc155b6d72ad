//! The coordinator of a partition of `__transaction_state`, from its load on.
//!
//! **Source** KIP-98, KIP-360, KIP-890.

mod mapping;
mod spec;

pub use mapping::Transactions;
