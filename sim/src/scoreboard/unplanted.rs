//! The bugs of the catalogue of historic bugs that are the origin of no planted bug, and why.

use std::fmt;

use self::Reason::{DoesNotApply, PlantedAs};

enum Reason {
    /// Ottla lacks the feature or the structure in which the bug was.
    DoesNotApply(&'static str),
    /// This planted bug is the nearest one in Ottla's terms.
    PlantedAs(&'static str),
}

/// The names, what was wrong, and the reason.
#[rustfmt::skip]
const UNPLANTED: &[(&str, &str, Reason)] = &[
    ("CMP-15", "the metadata log is compacted",
        DoesNotApply("the cleaner works on the logs of shards, and this log belongs to the quorum")),
    ("CON-22 CON-42", "a joint configuration is left or counted wrongly",
        DoesNotApply("voters change one at a time, without joint consensus")),
    ("CON-23 CON-24 CON-25", "a linearizable read is stale",
        DoesNotApply("the quorum has no read index")),
    ("CON-30", "a snapshot ends inside a batch, or is not committed",
        DoesNotApply("a snapshot is made of the image, which has only whole committed batches")),
    ("CON-33", "a snapshot translates offsets wrongly",
        DoesNotApply("offsets are not translated")),
    ("CON-35", "a controller that resigns cannot revert its state",
        DoesNotApply("its state is dropped, not reverted")),
    ("CON-41", "a stored applied offset raises the commit",
        DoesNotApply("no applied offset is stored")),
    ("CON-48 CON-49", "the recovery of a ledger does not fence its writer",
        DoesNotApply("Ottla has no ledgers")),
    ("CON-50", "a node that is no voter counts for a commit",
        PlantedAs("quorum-removed-leader-counts-itself")),
    ("CON-52", "after a network partition, the side with the longer uptime wins",
        PlantedAs("quorum-votes-for-shorter-log")),
    ("CTL-03", "a controller that has resigned still writes",
        PlantedAs("quorum-appends-proposal-in-later-epoch")),
    ("CTL-13", "a broker takes the registration of its predecessor",
        DoesNotApply("an answer ends with the connection of the process that asked")),
    ("GRP-29", "the read position is stored in place of the processed one",
        PlantedAs("client-commits-unreturned-records")),
    ("REP-02 REP-27", "a replica truncates to a high watermark that is stale or reset",
        PlantedAs("replication-truncates-to-high-watermark")),
    ("REP-11 REP-20", "two threads race for the state of a replica",
        DoesNotApply("one task owns a replica")),
    ("REP-14", "a failed read changes a follower's progress",
        DoesNotApply("a leader takes the progress from the request, never from a read")),
    ("REP-26 REP-38 STO-27 STO-44", "offsets, an index or producer state are stale after a truncation",
        DoesNotApply("a truncation consumes the log and makes a new log and a new replica")),
    ("REP-31", "a consumer is sent to a fenced replica, which must be in the ISR for that",
        PlantedAs("replication-fenced-broker-joins-isr")),
    ("REP-43", "metadata with the same leader epoch resets a replica's state",
        PlantedAs("replication-repeated-metadata-drops-isr-change")),
    ("STO-16", "two readers build a lazy index at once",
        DoesNotApply("a loaded index is immutable, and a `OnceLock` holds it")),
    ("STO-34", "the applied offset is stored apart from the state, and is ahead of it",
        PlantedAs("quorum-snapshot-offset-too-high")),
    ("TIR-02 TIR-04 TIR-05 TIR-07 TIR-08 TIR-09 TIR-10 TIR-12 TIR-13 TIR-14 TIR-15 TIR-16 TIR-18", "bugs of tiered storage",
        DoesNotApply("Ottla's tiering has another design, with the planted bugs of the family tier")),
    ("TXN-18", "a coordinator's state changes although its append has failed",
        PlantedAs("coordinator-replays-refused-proposal")),
    ("TXN-24", "a coordinator loads again at a new partition epoch",
        DoesNotApply("the runtime never sees that epoch")),
    ("TXN-40", "a lock is taken on the wrong transactional id",
        DoesNotApply("the coordinator has no locks, and decides one request at a time")),
    ("WIR-10", "a search in an index skips equal timestamps",
        PlantedAs("fetch-search-skips-equal-timestamp")),
];

/// Writes the list as a section of the report.
pub(super) fn table(f: &mut fmt::Formatter<'_>) -> fmt::Result {
    writeln!(
        f,
        "\n## Historic bugs that are not planted\n\n| Bugs | What was wrong | Why not |\n|---|---|---|"
    )?;
    for (names, what, reason) in UNPLANTED {
        let why = match reason {
            DoesNotApply(why) => format!("does not apply: {why}"),
            PlantedAs(other) => format!("{other} stands for it"),
        };
        writeln!(f, "| {} | {what} | {why} |", names.replace(' ', ", "))?;
    }
    Ok(())
}

#[cfg(test)]
#[cfg(planted)]
mod planted_tests {
    use super::*;
    use crate::planted::BUGS;

    /// The numbers of the bugs that the catalogue describes.
    #[rustfmt::skip]
    const CATALOGUE: &[(&str, &str)] = &[
        ("CMP", "01 02 03 04 05 06 08 10 11 12 13 14 15 16 17 18 19 20 10"),
        ("CON", "02 03 06 07 08 12 15 16 17 18 19 20 22 23 24 25 26 27 28 29 30 31 32 33 35 37 39 40 41 42 44 45 46 47 48 49 50 51 52 07 39"),
        ("CTL", "01 03 04 05 06 08 11 12 13"),
        ("GRP", "01 02 03 04 05 06 07 08 09 10 12 13 14 15 16 17 18 19 21 22 24 25 26 28 29 31 32 33 01"),
        ("REP", "02 03 04 05 06 07 08 10 11 12 13 14 15 16 17 18 19 20 21 22 23 25 26 27 28 29 30 31 32 34 35 36 37 38 39 40 41 43 44 45 03 04 05 16 19 23"),
        ("SHR", "01 02 05 06 07 08 09 10"),
        ("STO", "01 05 06 07 08 10 11 13 14 15 16 17 18 19 20 22 25 26 27 28 29 30 31 32 33 34 35 36 40 42 43 44 45 47 48 05"),
        ("TIR", "02 04 05 07 08 09 10 12 13 14 15 16 18"),
        ("TXN", "01 03 05 06 08 09 10 11 12 13 14 15 16 18 19 20 21 22 23 24 25 27 28 29 30 31 32 33 34 35 36 37 38 39 40 41 42 43 44 45 06 12 32"),
        ("WIR", "01 03 04 05 06 07 08 10"),
    ];

    #[test]
    fn each_historic_bug_is_either_planted_or_excused() {
        let is_planted = |name: &str| BUGS.iter().any(|bug| bug.origin == Some(name));
        let mut unplanted = Vec::new();
        for (family, numbers) in CATALOGUE {
            let names = numbers.split(' ').map(|it| format!("{family}-{it}"));
            unplanted.extend(names.filter(|name| !is_planted(name)));
        }
        let mut excused = Vec::new();
        for (names, _, reason) in UNPLANTED {
            for name in names.split(' ') {
                assert!(!is_planted(name), "{name} is planted: delete its reason");
                excused.push(name);
            }
            if let PlantedAs(other) = reason {
                assert!(
                    BUGS.iter().any(|bug| bug.name == *other),
                    "{other} is not planted"
                );
            }
        }
        excused.sort_unstable();
        assert_eq!(unplanted, excused, "plant the bug, or give a reason");
    }
}
