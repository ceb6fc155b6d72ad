//! Transactions and their producers.

pub mod abort;
pub mod blockers;
pub mod producers;
pub mod show;
mod witness;
