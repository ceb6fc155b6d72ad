//! How much longer than other deadlines the bucket may take to catch up (O8).
//!
//! Tiny limits split a backlog into hundreds of steps: a chunk has one batch, a request deletes one object, or a
//! pass of compaction knows a few keys. Each step waits for the store, so no fixed deadline fits all scenarios.
//! Instead, each object that is uploaded or deleted adds the time of a few requests.
//!
//! That excuses neither a stall nor a pause of seconds for each object. It excuses no loop either: a new object counts
//! only if a head has uploaded or compacted further records, and those run out.

use std::collections::BTreeSet;

use tier::key::Key;

use crate::history::Inner;

/// An object is uploaded and read back. Its job checks the heartbeat, and two verdicts of a sweep read an index.
const REQUESTS_PER_OBJECT: u64 = 5;
/// Its job also waits for the controller, and passes of compaction pause for so long.
const PAUSE_MS: u64 = 100;

/// The work on the bucket since the first look.
pub(crate) struct BucketWork {
    object_ms: u64,
    /// The sum of the uploaded and the compacted offsets of all heads, at the last look.
    offsets: Option<i64>,
    /// The objects whose deletion will count.
    known: BTreeSet<String>,
    /// The uploads and deletions that have counted.
    changes: usize,
}

impl BucketWork {
    /// `latency_ms` is the usual time of a request.
    pub fn new(latency_ms: u64) -> BucketWork {
        BucketWork {
            object_ms: REQUESTS_PER_OBJECT * latency_ms + PAUSE_MS,
            offsets: None,
            known: BTreeSet::new(),
            changes: 0,
        }
    }

    /// Looks at the bucket, and returns the time that the work so far may have taken.
    pub fn time_ms(&mut self, inner: &Inner) -> u64 {
        let heads = inner.catalog.image.heads();
        let offsets = heads.map(|(_, it)| it.end.0 + it.compacted.0).sum();
        let keys = (inner.tiers.iter()).flat_map(|it| it.bucket.objects().into_keys());
        // Heartbeats and snapshots come and go for ever.
        let keys =
            keys.filter(|it| matches!(Key::parse(it), Some(Key::Object(_) | Key::Shared(_))));
        self.count(offsets, keys.collect());
        self.changes as u64 * self.object_ms
    }

    fn count(&mut self, offsets: i64, keys: BTreeSet<String>) {
        self.changes += self.known.extract_if(.., |it| !keys.contains(it)).count();
        match self.offsets.replace(offsets) {
            None => self.known = keys,
            Some(before) if before < offsets => {
                self.changes += keys.len() - self.known.len();
                self.known = keys;
            }
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each look has the offsets, and a letter for each object.
    fn changes(looks: &[(i64, &str)]) -> usize {
        let mut work = BucketWork::new(1);
        for (offsets, keys) in looks {
            work.count(*offsets, keys.chars().map(String::from).collect());
        }
        work.changes
    }

    #[test]
    fn uploads_of_further_records_and_deletions_count() {
        assert_eq!(changes(&[(5, "ab"), (6, "abcd")]), 2);
        assert_eq!(changes(&[(5, "ab"), (6, "bcd"), (6, "d")]), 5);
    }

    #[test]
    fn a_stall_and_a_loop_gain_no_time() {
        assert_eq!(changes(&[(5, "ab"), (5, "ab")]), 0);
        assert_eq!(changes(&[(5, "a"), (5, "ab"), (5, "ac"), (5, "ad")]), 0);
    }
}
