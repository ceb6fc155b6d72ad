//! Planted bugs of tiered topics.

use super::{Mutant, bug};

#[rustfmt::skip]
pub(super) const BUGS: &[Mutant] = &[
    bug("OBJ-assumes-upload", "shard", &["O3"], "",
        "an upload with an unknown outcome counts as stored"),
    bug("OBJ-deletes-untiered", "shard", &["O1"], "",
        "local retention deletes records that the bucket lacks"),
    bug("OBJ-deposed-uploader", "controller", &["O2"], "controller",
        "a replaced leader can change the head"),
    bug("OBJ-forgets-producers", "shard", &["O5"], "",
        "a leader starts anew after the bucket's records without their producers"),
    bug("OBJ-ignores-snapshots", "tier", &["O7"], "",
        "a sweep deletes objects that the newest snapshot needs"),
    bug("OBJ-keeps-garbage", "tier", &["O8"], "",
        "a sweep deletes nothing"),
    bug("OBJ-late-marker", "tier", &["O2", "T1"], "",
        "a footer lacks the aborted transactions whose markers come later"),
    bug("OBJ-log-wins", "shard", &["O2"], "",
        "a leader that lacks records of the bucket uses their offsets again"),
    bug("OBJ-reuses-keys", "shard", &["O3"], "",
        "two uploads on one version have the same key"),
    bug("OBJ-stale-manifest", "metadata", &["O2", "O3"], "specs",
        "the controller accepts a manifest that was built on an older head"),
    bug("OBJ-sweeps-foreign-keys", "tier", &["O3"], "",
        "a sweep deletes keys that Ottla has not written"),
    bug("OBJ-sweeps-new-topics", "metadata", &["O3"], "specs",
        "a sweep deletes the objects of a topic that it does not know yet"),
    bug("OBJ-sweeps-uploads", "metadata", &["O3"], "specs",
        "a sweep deletes objects whose manifest is not committed yet"),
    bug("OBJ-unchecked-read", "tier", &["L11", "W8", "P9", "V1"], "",
        "a download is served without a look at its checksum"),
    bug("OBJ-uploads-unstable", "shard", &["O2", "T1"], "",
        "records of open transactions are uploaded"),
];
