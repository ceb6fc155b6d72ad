//! The stories that the general swarm tells by itself. `--story` requires the features that lead to one.

use super::{Plot, Story};

#[rustfmt::skip]
pub(super) const STORIES: &[Story] = &[
    preset("one-kind-of-damage", 1, &["calm", "one-damage"],
        "only one kind of file is damaged, so little is excused"),
    preset("stale-recovery", 1, &["calm", "twins", "one-damage", "points"],
        "a node is killed, and its recovery reads old data"),
    preset("stop-then-crash", 1, &["transactions", "calm", "points"],
        "clean stops and crashes alternate under transactions"),
    preset("busy-journal", 1, &["busy-logs", "flood"],
        "syncs fail while a small journal overflows"),
    preset("blocked-journal", 1, &["busy-logs", "wide", "flood", "knobs"],
        "a log cannot settle, so the journal fills while old groups are needed"),
    preset("growing-journal", 1, &["calm", "wide", "flood", "points"],
        "bursts to many logs make the journal grow, beside one busy log"),
    preset("far-behind", 1, &["calm", "wide", "flood", "readers", "points"],
        "consumers read many partitions from their files, which take turns"),
    preset("lost-journal", 1, &["calm", "wide", "flood", "one-damage"],
        "a busy node is killed, and its journal vanishes"),
    preset("torn-truncation", 3, &["calm", "absences", "points"],
        "replaced leaders lose power while they truncate"),
    preset("unproven-damage", 1, &["calm", "crowd", "tiny-segments", "one-damage"],
        "recovery meets damage in what it replays, or in what was never synced"),
    preset("late-verifications", 3, &["protocols", "calm", "busy-operator", "late-messages"],
        "a coordinator's answers to leaders are late, while leaders change"),
    preset("late-markers", 3, &["protocols", "busy-operator", "late-messages"],
        "the answers to markers are late, while leaders and coordinators change"),
    preset("purged-transactions", 3, &["transactions", "purger"],
        "records of open transactions are deleted, beside the usual faults"),
    preset("purged-markers", 1, &["transactions", "calm", "purger", "one-damage"],
        "markers are deleted, and the snapshots that know of them are damaged"),
    preset("hard-loads", 1, &["expiry", "tiny-segments", "points"],
        "coordinators load long logs again and again, and reads fail"),
    preset("stale-share-leader", 3, &["queue", "calm", "busy-operator", "absences"],
        "the leaders of a queue change, and a broker hears of it late"),
    preset("compact-and-delete", 1, &["calm", "compaction", "points"],
        "retention and crashes meet slow passes of compaction"),
    preset("tiny-segments", 1, &["transactions", "tiny-segments"],
        "transactions and groups write batches that are larger than a segment"),
    preset("moving-logs", 3, &["moving-logs"],
        "replicas move between two directories all the time, beside the usual faults"),
];

const fn preset(
    name: &'static str,
    nodes: u8,
    features: &'static [&'static str],
    about: &'static str,
) -> Story {
    Story {
        name,
        about,
        nodes,
        plot: Plot::Preset(features),
    }
}
