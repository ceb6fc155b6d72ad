//! Estimates the memory of the records in flight that a share coordinator stores.
//!
//! A share partition itself counts for its group, at the coordinator of that group. So nothing is refused here, and
//! all state has one key.

use state_machine::{Demand, Footprint};

use super::{Record, Request, ShareCoordinator, Snapshot, Soft};
use crate::state::StateBatch;

impl Footprint for ShareCoordinator {
    fn stored_bytes(&self) -> usize {
        self.batches * 2 * size_of::<StateBatch>()
    }

    fn keys(&self) -> impl Iterator<Item = &str> {
        std::iter::once("")
    }

    fn bytes_of(&self, _: &Soft, _: &str) -> usize {
        self.stored_bytes()
    }

    fn resized<'a>(_: &'a Soft, records: &'a [Record]) -> impl Iterator<Item = &'a str> {
        records.first().map(|_| "").into_iter()
    }

    fn demand<'a>(&self, _: &Soft, _: &'a Request) -> Option<Demand<'a>> {
        None
    }
}

pub(super) fn batches_of(stored: Option<&(Snapshot, i64)>) -> usize {
    stored.map_or(0, |(snapshot, _)| snapshot.progress.batches.len())
}
