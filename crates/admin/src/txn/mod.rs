//! Transactions and their producers.

pub mod producers;
pub mod show;
mod witness;
