//! Planted bugs of tiered topics.

use super::{Mutant, bug};

#[rustfmt::skip]
pub(super) const BUGS: &[Mutant] = &[
    bug("OBJ-assumes-upload", "shard", &["O3"], "",
        "an upload with an unknown outcome counts as stored"),
    bug("OBJ-compacts-locally", "shard", &["O6", "X3"], "",
        "a replica of a tiered topic compacts its log, and drops a tombstone before its upload"),
    bug("OBJ-compacts-new-chunks", "shard", &["O6", "X3", "X4", "V15"], "",
        "compaction leaves the old values in chunks that were compacted before"),
    bug("OBJ-deletes-untiered", "shard", &["O1"], "",
        "local retention deletes records that the bucket lacks"),
    bug("OBJ-forgets-producers", "shard", &["O5", "P3", "P7"], "",
        "a leader starts anew after the bucket's records without their producers"),
    bug("OBJ-ignores-snapshots", "tier", &["O7"], "",
        "a sweep deletes objects that the newest snapshot needs"),
    bug("OBJ-keeps-garbage", "tier", &["O8"], "",
        "a sweep deletes nothing"),
    bug("OBJ-late-marker", "tier", &["O2", "T1"], "",
        "a footer lacks the aborted transactions whose markers come later"),
    bug("OBJ-log-wins", "shard", &["O2"], "",
        "a leader that lacks records of the bucket uses their offsets again"),
    bug("OBJ-merge-forgets-aborts", "tier", &["O2", "T1"], "",
        "a merged chunk lacks the aborted transactions of its sources"),
    bug("OBJ-reuses-keys", "shard", &["O3"], "",
        "two uploads on one version have the same key"),
    bug("OBJ-stale-manifest", "metadata", &["O2", "O3"], "specs",
        "the controller accepts a manifest that was built on an older head"),
    bug("OBJ-sweeps-foreign-keys", "tier", &["O3"], "",
        "a sweep deletes keys that Ottla has not written"),
    bug("OBJ-sweeps-new-topics", "metadata", &["O3"], "specs",
        "a sweep deletes the objects of a topic that it does not know yet"),
    bug("OBJ-sweeps-uploads", "metadata", &["O3", "O7"], "specs",
        "a sweep deletes objects whose manifest is not committed yet"),
    bug("OBJ-uploads-unstable", "shard", &["O2", "T1"], "",
        "records of open transactions are uploaded"),
];
