//! Planted bugs of diskless topics.

use super::{Mutant, bug};

#[rustfmt::skip]
pub(super) const BUGS: &[Mutant] = &[
    bug("DLS-broken-promise", "metadata", &["O3", "O4"], "specs",
        "a leader appends a pointer below the floor that it has asked for"),
    bug("DLS-floor-before-merge", "metadata, shard", &["O3", "R8", "W2"], "specs",
        "a floor rises while older pointers wait for their merge"),
    bug("DLS-floor-stays", "shard", &["O8"], "",
        "no leader raises its floor, so shared objects stay"),
    bug("DLS-keeps-stale-tail", "metadata", &["O3"], "specs",
        "a new leader commits pointers from before the last rise of the floor"),
    bug("DLS-limits-count-pointers", "tier", &["W11"], "",
        "the limits of a fetch count the size of pointers"),
    bug("DLS-passes-out-of-order", "shard", &["P4"], "",
        "pointers are appended in the order in which their uploads end"),
    bug("DLS-pointer-after-switch", "metadata", &["O3", "O4"], "specs",
        "a leader appends a pointer to a topic that is no longer diskless"),
    bug("DLS-pointer-below-floor", "metadata", &["O3", "O4"], "specs",
        "a new leader appends a pointer below the floor"),
    bug("DLS-pointer-to-first-batch", "shard", &["O1"], "",
        "a pointer names the first batch of its block"),
    bug("DLS-pointer-without-object", "shard", &["O4"], "",
        "an upload with an unknown outcome counts as stored"),
    bug("DLS-reads-merged-pointers", "metadata", &["O3"], "specs",
        "a read follows a pointer whose batch is merged"),
    bug("DLS-serves-pointers", "shard", &["O4", "O8", "W2"], "",
        "reads expect pointers only while their topic is diskless"),
    bug("DLS-stays-down", "shard", &["V5"], "",
        "after one failed upload, the bucket counts as down for good"),
    bug("DLS-sweeps-above-floor", "metadata", &["O3", "O4"], "specs",
        "a sweep deletes shared objects whatever the floors say"),
];
