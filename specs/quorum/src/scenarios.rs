//! The bounds of M3 and M4, and the planted bugs that each scenario must find.

use kit::Scenario;
use kit::parts::Bounds;

use super::Event::{self, *};
use super::Quorum;
use super::Start::*;

#[rustfmt::skip]
const EVERYTHING: Bounds<Event> = &[
    (3, Propose), (10, Timeout), (2, PowerLoss), (1, Restart), (3, SlowDisk), (3, LateRequest),
    (3, LateAnswer), (2, Snapshot), (2, AddVoter), (2, RemoveVoter), (1, DiskLoss),
];

/// With `has_specification`, the specification judges the steps of all scenarios, not only of the last ones.
#[rustfmt::skip]
pub(crate) fn all(has_specification: bool) -> Vec<Scenario> {
    let model = |nodes, start, bounds| Quorum { nodes, start, bounds, has_specification };
    let specified = |model| Quorum { has_specification: true, ..model };
    vec![
        Scenario::told("m3-election", model(3, Leaderless, &[(2, Timeout)])).small()
            .kills(&["quorum-candidate-keeps-epoch", "quorum-votes-twice", "quorum-pre-vote-raises-epoch"]),
        Scenario::told("m3-commit", model(3, Led, &[(1, Propose), (2, Timeout)]))
            .kills(&["quorum-commits-before-own-record", "quorum-commits-older-epoch-by-counting", "quorum-votes-for-shorter-log", "quorum-counts-diverging-fetch", "quorum-counts-unchecked-fetch"]),
        Scenario::told("m3-sync", model(3, Led, &[(1, Propose), (1, Timeout), (1, SlowDisk), (1, PowerLoss)]))
            .kills(&["quorum-follower-claims-unsynced-records", "quorum-votes-before-sync", "storage-acknowledges-before-storing"]),
        Scenario::told("m3-late-sync", model(3, Led, &[(2, Propose), (1, Timeout), (1, SlowDisk)]))
            .kills(&["quorum-counts-sync-from-before-truncation"]),
        Scenario::told("m3-late-request", model(3, Led, &[(1, Propose), (1, Timeout), (1, LateRequest)])),
        Scenario::told("m3-late-answer", model(3, Led, &[(1, Propose), (1, Timeout), (1, LateAnswer)]))
            .kills(&["quorum-takes-old-response-for-new", "quorum-old-response-truncates"]),
        Scenario::told("m3-old-disk", specified(model(3, Led, &[(1, Propose), (1, OldDisk), (1, Timeout)])))
            .kills(&["quorum-old-voter-votes-uncompared"]),
        Scenario::told("m3-old-disk-walks", specified(model(3, Led, &[(3, Propose), (1, OldDisk), (6, Timeout), (1, SlowDisk), (1, PowerLoss), (1, Snapshot)])))
            .by_walks(2_000),
        Scenario::told("m3-full", model(3, Led, &[(3, Propose), (2, Timeout), (1, SlowDisk), (1, PowerLoss), (1, LateRequest)]))
            .by_walks(2_000),
        Scenario::told("m3-walks", model(3, Led, &EVERYTHING[..8])).by_walks(5_000),
        Scenario::told("m4-voters", model(4, Led, &[(1, AddVoter), (1, RemoveVoter)])).small()
            .kills(&["quorum-removed-leader-counts-itself", "quorum-voter-changes-overlap"]),
        Scenario::told("m4-add", model(4, Led, &[(1, AddVoter), (1, Timeout)]))
            .kills(&["quorum-candidate-uses-committed-voters", "quorum-new-voter-refuses-to-vote", "quorum-observer-stands-for-election", "quorum-voter-change-survives-truncation"]),
        Scenario::told("m4-empty-disk", model(3, Led, &[(1, DiskLoss), (1, RemoveVoter), (1, AddVoter), (1, Timeout)]))
            .kills(&["quorum-new-disk-votes-as-old"]),
        Scenario::told("m4-snapshot", model(3, Led, &[(1, RemoveVoter), (1, Snapshot), (1, Timeout), (1, PowerLoss)]))
            .kills(&["quorum-counts-removed-voters", "quorum-snapshot-has-uncommitted-voters", "quorum-voter-retires-before-commit"]),
        Scenario::told("m4-founding", model(3, Founding, &[(1, DiskLoss), (1, Timeout)])),
        Scenario::told("m4-full", model(4, Led, &[(1, AddVoter), (1, RemoveVoter), (2, Timeout), (1, Snapshot), (1, DiskLoss)]))
            .by_walks(2_000),
        Scenario::told("m4-walks", model(4, Led, EVERYTHING)).by_walks(5_000),
        Scenario::told("m4-walks-founding", model(3, Founding, EVERYTHING)).by_walks(5_000),
        Scenario::told("m3-specified", specified(model(3, Leaderless, &[(2, Timeout)])))
            .kills(&["quorum-candidate-keeps-epoch", "quorum-votes-twice", "quorum-pre-vote-raises-epoch", "quorum-leader-without-majority-stays", "quorum-follower-claims-unsynced-records"]),
        Scenario::told("m4-specified", specified(model(4, Led, EVERYTHING))).by_walks(500)
            .kills(&["quorum-removed-leader-counts-itself", "quorum-votes-for-shorter-log", "quorum-voter-changes-overlap", "quorum-counts-diverging-fetch", "quorum-old-response-truncates", "quorum-counts-unchecked-fetch", "quorum-voter-change-survives-truncation"]),
        Scenario::told("m4-specified-founding", specified(model(3, Founding, EVERYTHING))).by_walks(500),
    ]
}
