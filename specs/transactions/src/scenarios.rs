//! The bounds of M5, and the planted bugs that each scenario must find.
//!
//! Version 1 cannot tell two transactions of one epoch apart. So its scenarios have either one
//! transaction, or no message that arrives twice. The test below shows what happens otherwise.

use kit::Scenario;
use kit::parts::Bounds;

use super::Event::{self, *};
use super::Transactions;

#[rustfmt::skip]
const EVERYTHING: Bounds<Event> = &[
    (3, Duplicate), (2, LoseAnswer), (2, LateMarker), (1, Elect), (1, GiveUp), (1, Timeout),
    (1, Successor), (2, FailOver), (1, Reload),
];

fn model(version: u8, transactions: u8, first_epoch: i16, bounds: Bounds<Event>) -> Transactions {
    Transactions {
        version,
        transactions,
        first_epoch,
        bounds,
    }
}

#[rustfmt::skip]
pub(crate) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("m5-late-request", model(2, 2, 0, &[(1, Duplicate), (1, LoseAnswer), (1, GiveUp)]))
            .kills(&["txn-end-keeps-epoch", "txn-opens-without-verification", "txn-batch-overtakes-verification", "txn-other-epoch-counts-as-verified", "txn-completes-twice", "txn-accepts-higher-epoch", "txn-further-partitions-are-not-stored", "txn-old-epoch-can-end-it", "txn-refuses-repeated-end"]),
        Scenario::new("m5-late-marker", model(2, 2, 0, &[(1, LateMarker), (1, FailOver), (1, Reload)]))
            .kills(&["txn-late-marker-ends-next", "txn-refuses-repeated-marker", "txn-counts-markers-of-old-coordinator", "txn-prepared-is-never-finished", "txn-loads-each-partition-as-zero", "txn-loaded-ones-never-time-out", "txn-failed-marker-is-not-repeated"]),
        Scenario::new("m5-zombie", model(2, 2, 0, &[(1, Successor), (1, Timeout)])).small()
            .kills(&["txn-new-producer-inherits-version", "txn-aborts-without-new-epoch"]),
        Scenario::new("m5-last-epoch", model(2, 2, 32766, &[(1, LoseAnswer), (1, Timeout), (1, FailOver)])).small()
            .kills(&["txn-keeps-id-after-last-epoch", "txn-last-markers-have-next-id"]),
        Scenario::new("m5-v1-late-batch", model(1, 1, 0, &[(1, GiveUp), (1, Duplicate), (1, Elect), (1, LateMarker)]))
            .kills(&["txn-marker-during-verification-goes-unnoticed", "txn-counts-verification-of-old-leader-epoch"]),
        Scenario::new("m5-v1-zombie", model(1, 2, 32765, &[(1, Successor), (1, FailOver)]))
            .kills(&["txn-takes-marker-of-replaced-coordinator"]),
        Scenario::new("m5-full", model(2, 2, 0, &[(1, Successor), (1, FailOver), (1, Duplicate)])).by_walks(500),
        Scenario::new("m5-walks", model(2, 4, 32764, EVERYTHING)).by_walks(3_000),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use kit::Verdict;

    /// KAFKA-17754. No broker can mend it without a new epoch for each transaction.
    #[test]
    fn in_version_1_a_late_marker_or_request_reaches_the_next_transaction() {
        for bounds in [&[(1, LateMarker)], &[(1, Duplicate)]] {
            let verdict = Scenario::new("", model(1, 2, 0, bounds)).run().verdict;
            assert!(matches!(verdict, Verdict::Broken { .. }), "{verdict:?}");
        }
    }
}
