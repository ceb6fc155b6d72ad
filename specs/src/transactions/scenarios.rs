//! The bounds of M5, and the planted bugs that each scenario must find.
//!
//! Version 1 cannot tell two transactions of one epoch apart. So its scenarios have either one
//! transaction, or no message that arrives twice. The test below shows what happens otherwise.

use super::Event::{self, *};
use super::Transactions;
use crate::Scenario;
use crate::parts::Bounds;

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
            .kills(&["TXN-06", "TXN-07", "TXN-09", "TXN-10", "TXN-16", "TXN-22", "TXN-31", "TXN-33", "TXN-34"]),
        Scenario::new("m5-late-marker", model(2, 2, 0, &[(1, LateMarker), (1, FailOver), (1, Reload)]))
            .kills(&["TXN-12", "TXN-13", "TXN-14", "TXN-15", "TXN-37", "TXN-38", "TXN-lost-marker"]),
        Scenario::new("m5-zombie", model(2, 2, 0, &[(1, Successor), (1, Timeout)]))
            .kills(&["TXN-11", "TXN-23"]),
        Scenario::new("m5-last-epoch", model(2, 2, 32766, &[(1, LoseAnswer), (1, Timeout), (1, FailOver)]))
            .kills(&["TXN-19", "TXN-20"]),
        Scenario::new("m5-v1-late-batch", model(1, 1, 0, &[(1, GiveUp), (1, Duplicate), (1, Elect), (1, LateMarker)]))
            .kills(&["TXN-08", "TXN-32"]),
        Scenario::new("m5-v1-zombie", model(1, 2, 32765, &[(1, Successor), (1, FailOver)]))
            .kills(&["TXN-old-coordinator"]),
        Scenario::new("m5-full", model(2, 2, 0, &[(1, Successor), (1, FailOver), (1, Duplicate)])).by_walks(500),
        Scenario::new("m5-walks", model(2, 4, 32764, EVERYTHING)).by_walks(3_000),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;

    /// KAFKA-17754. No broker can mend it without a new epoch for each transaction.
    #[test]
    fn in_version_1_a_late_marker_or_request_reaches_the_next_transaction() {
        for bounds in [&[(1, LateMarker)], &[(1, Duplicate)]] {
            let verdict = Scenario::new("", model(1, 2, 0, bounds)).run().verdict;
            assert!(matches!(verdict, Verdict::Broken { .. }), "{verdict:?}");
        }
    }
}
