//! The bounds of M1 and M2, and the planted bugs that each scenario must find.

use kit::Scenario;
use kit::parts::Bounds;
use partition::Durability::{Replicated, Synced};

use super::Event::{self, *};
use super::Replication;

#[rustfmt::skip]
const EVERYTHING: Bounds<Event> = &[
    (8, Produce), (4, Elect), (3, Lag), (1, Timeout), (2, Fence), (2, PowerLoss), (1, DiskLoss),
    (1, Damage), (2, WriteError), (2, SlowDisk), (3, LateFetch), (3, LateAnswer), (2, MinIsr), (2, Reassign),
];

/// With `has_specification`, the specification judges the steps of all scenarios, not only of the last ones.
#[rustfmt::skip]
pub(crate) fn all(has_specification: bool) -> Vec<Scenario> {
    let model = |durability, isr, min_isr, bounds| Replication { durability, min_isr, isr, bounds, has_specification };
    let specified = |model| Replication { has_specification: true, ..model };
    vec![
        Scenario::told("m1-truncation", model(Synced, 3, 2, &[(3, Produce), (2, Elect)]))
            .kills(&["replication-truncates-to-high-watermark", "replication-leader-names-unknown-epoch", "replication-same-leader-is-not-compared-again", "replication-counts-diverging-fetch", "replication-fetch-omits-last-epoch", "replication-keeps-progress-of-old-epoch", "replication-step-down-denies-written-batches"]),
        Scenario::told("m1-late-fetch", model(Synced, 3, 2, &[(2, Produce), (2, Elect), (1, LateFetch)]))
            .kills(&["replication-counts-fetch-of-old-epoch"]),
        Scenario::told("m1-late-answer", model(Synced, 3, 2, &[(2, Produce), (2, Elect), (1, LateAnswer)]))
            .kills(&["replication-applies-response-of-old-epoch"]),
        Scenario::told("m1-late-metadata", model(Synced, 3, 2, &[(1, Produce), (1, Elect), (1, LateMetadata)])).small()
            .kills(&["replication-accepts-older-metadata"]),
        Scenario::told("m1-isr", model(Synced, 2, 1, &[(1, Produce), (1, Elect), (1, Lag), (1, Timeout)])).small()
            .kills(&["replication-ignores-joining-replica", "replication-forgets-isr-change-in-doubt", "replication-smaller-isr-does-not-commit", "replication-keeps-old-partition-epoch", "replication-joins-isr-below-high-watermark", "controller-accepts-old-partition-epoch"]),
        Scenario::told("m1-epoch-start", model(Synced, 2, 2, &[(1, Produce), (1, Elect), (2, LateAnswer)]))
            .kills(&["replication-joins-isr-before-epoch-start"]),
        Scenario::told("m1-sync", model(Synced, 3, 2, &[(2, Produce), (1, SlowDisk), (1, PowerLoss)]))
            .kills(&["replication-follower-claims-unsynced-records", "replication-counts-unsynced-records"]),
        Scenario::told("m1-ahead", model(Synced, 2, 1, &[(2, Produce), (1, SlowDisk), (1, PowerLoss)]))
            .kills(&["replication-joins-isr-with-unsynced-records"]),
        Scenario::told("m1-reboot", model(Replicated, 2, 2, &[(1, Produce), (1, PowerLoss), (1, LateFetch)]))
            .kills(&["replication-restarted-follower-joins-isr", "replication-fenced-broker-joins-isr"]),
        Scenario::told("m1-repair", model(Synced, 3, 2, &[(2, Produce), (1, Damage), (1, LateFetch)]))
            .kills(&["replication-repairs-inside-isr"]),
        Scenario::told("m1-reassignment", model(Synced, 3, 2, &[(1, Produce), (2, Reassign), (1, LateFetch)]))
            .kills(&["replication-counts-fetch-of-non-replica", "controller-keeps-leader-epoch"]),
        Scenario::told("m1-full", model(Replicated, 3, 2, &[(2, Produce), (3, Elect), (1, PowerLoss)])).by_walks(2_000),
        Scenario::told("m2-fencing", model(Synced, 3, 2, &[(1, Produce), (2, Fence)]))
            .kills(&["replication-commits-below-min-isr", "replication-keeps-elr-above-min-isr", "producer-refused-append-advances-sequence"]),
        Scenario::told("m2-unreachable", specified(model(Synced, 2, 2, &[(1, Produce), (1, Lag), (1, Unreachable)]))),
        Scenario::told("m2-unreachable-walks", specified(model(Synced, 3, 2,
            &[(4, Produce), (3, Lag), (3, Unreachable), (1, Timeout), (1, Fence), (1, PowerLoss), (2, LateFetch), (1, MinIsr), (1, Reassign)]))).by_walks(500),
        Scenario::told("m2-lossy", model(Replicated, 2, 2, &[(1, Produce), (1, Fence), (1, PowerLoss)]))
            .kills(&["replication-crashed-replica-stays-eligible", "replication-elects-crashed-replica-early"]),
        Scenario::told("m2-empty-disk", model(Synced, 3, 2, &[(1, Produce), (1, Lag), (2, DiskLoss)]))
            .kills(&["replication-elects-empty-disk", "replication-empty-disk-returns-to-elr"]),
        Scenario::told("m2-old-disk", model(Synced, 2, 2, &[(1, Produce), (1, Fence), (1, OldDisk)]))
            .kills(&["replication-trusts-old-disk", "replication-fuller-log-gives-in"]),
        Scenario::told("m2-old-disk-walks", model(Synced, 3, 2, &[(3, Produce), (3, Fence), (2, PowerLoss), (1, OldDisk)])).by_walks(2_000),
        Scenario::told("m2-write-error", model(Synced, 2, 2, &[(1, Produce), (1, WriteError), (1, DiskLoss)])),
        Scenario::told("m2-best-log", model(Replicated, 2, 2, &[(1, Produce), (1, WriteError), (1, PowerLoss)]))
            .kills(&["replication-unclean-election-ignores-logs"]),
        Scenario::told("m2-min-isr", model(Synced, 3, 1, &[(2, Produce), (1, Lag), (2, MinIsr)])),
        Scenario::told("m2-full", model(Replicated, 3, 2, &[(1, Produce), (2, Fence), (2, PowerLoss)])).by_walks(2_000),
        Scenario::told("m2-walks-few", specified(model(Synced, 3, 2, EVERYTHING))).by_walks(100).small(),
        Scenario::told("m2-walks-synced", model(Synced, 3, 2, EVERYTHING)).by_walks(10_000),
        Scenario::told("m2-walks-replicated", model(Replicated, 3, 2, EVERYTHING)).by_walks(10_000),
        Scenario::told("m1-specified", specified(model(Synced, 2, 1, &[(1, Produce), (1, Elect), (1, Lag), (1, Timeout)])))
            .kills(&["replication-follower-claims-unsynced-records", "replication-truncates-to-high-watermark", "replication-same-leader-is-not-compared-again", "replication-fetch-omits-last-epoch", "replication-ignores-joining-replica", "replication-forgets-isr-change-in-doubt", "replication-keeps-old-partition-epoch", "replication-joins-isr-below-high-watermark", "controller-accepts-old-partition-epoch"]),
        Scenario::told("m2-specified-synced", specified(model(Synced, 3, 2, EVERYTHING))).by_walks(1_000)
            .kills(&["replication-counts-fetch-of-old-epoch", "replication-joins-isr-before-epoch-start", "replication-applies-response-of-old-epoch", "replication-counts-diverging-fetch", "replication-commits-below-min-isr", "replication-keeps-progress-of-old-epoch"]),
        Scenario::told("m2-specified-replicated", specified(model(Replicated, 3, 2, EVERYTHING))).by_walks(1_000),
    ]
}
