//! Records which of a node's files were damaged, so that the checks allow only the effects of
//! real damage.
//!
//! The possibility of damage alone allows nothing. Only if the simulated disk reports damage in a
//! partition's files ([`world::HarmLog`]), the checks of this partition allow more:
//!
//! * [`Marks::any`]: records may be reported as damaged, the partition may be offline, and a start
//!   offset that only one file had may be lost. Records must not disappear silently.
//! * [`Marks::hides`]: how much of the end of the log may disappear silently, because no claim
//!   contains it.
//!
//! Damage to files that can be rebuilt from the records ([`DERIVED`]) allows nothing, and neither
//! does damage to the disk reserve. A damaged snapshot allows only the report that the producers of deleted
//! batches are lost ([`Damage::has_hit_snapshot`]).

use std::collections::{BTreeMap, BTreeSet};

use world::{Harm, HarmKind, HarmLog};

use crate::faults::ambush::FileKind;

/// The suffixes of files that can be rebuilt from the records.
pub const DERIVED: [&str; 5] = [
    ".index",
    ".timeindex",
    ".txnindex",
    ".snapshot",
    "recovery-checkpoint",
];

/// What the damage of some files allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// Whether there is any damage.
    pub any: bool,
    /// How much of the end of a log may disappear silently.
    pub hides: Hidden,
}

/// How much of the end of a log may disappear silently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hidden {
    /// Nothing.
    #[default]
    Nothing,
    /// The records of the last sync. If its write was misdirected, it looks as if it never
    /// happened. After the next sync, the claim shows the difference.
    LastSync,
    /// Everything, because both the batches and the files that describe them are damaged.
    Anything,
}

/// The damage to the files of a log.
#[derive(Clone, Copy, Debug, Default)]
struct LogDamage {
    any: bool,
    /// Batches are damaged.
    batches: bool,
    /// A write of batches was misdirected, or reads of them return old data.
    misplaced: bool,
    /// The claims or `log-state` are damaged.
    evidence: bool,
}

impl LogDamage {
    fn add(&mut self, file: &str, kind: HarmKind) {
        self.any = true;
        if file.ends_with(".log") {
            self.batches = true;
            self.misplaced |= match kind {
                HarmKind::MisdirectedAway | HarmKind::MisdirectedHere | HarmKind::StaleRead => true,
                // These sectors were written at the right place.
                HarmKind::TailGarbage
                | HarmKind::BitRot
                | HarmKind::LatentSector
                | HarmKind::Unreadable
                | HarmKind::Swapped => false,
            };
        } else if file.starts_with("durable-claims") || file.starts_with("log-state") {
            // A sector becomes garbage only while it is written. The other claim, or the old
            // `log-state`, is still valid then.
            self.evidence |= kind != HarmKind::TailGarbage;
        }
    }

    fn marks(self) -> Marks {
        let hides = match self {
            LogDamage {
                batches: true,
                evidence: true,
                ..
            } => Hidden::Anything,
            LogDamage {
                misplaced: true, ..
            } => Hidden::LastSync,
            _ => Hidden::Nothing,
        };
        Marks {
            any: self.any,
            hides,
        }
    }
}

/// Whether this damage to a file of the log directory allows nothing. These files only serve checks of the
/// journal, and a start does without one that fails its checksum. An old content can cause a false alarm.
fn is_harmless(file: &str, kind: HarmKind) -> bool {
    use HarmKind::{BitRot, LatentSector, TailGarbage, Unreadable};
    use storage::format::names::{JOURNAL_DISK, JOURNAL_POSITION_PREFIX};
    (file.starts_with(JOURNAL_POSITION_PREFIX) || file.starts_with(JOURNAL_DISK))
        && matches!(kind, BitRot | LatentSector | TailGarbage | Unreadable)
}

impl Marks {
    fn or(self, other: Marks) -> Marks {
        Marks {
            any: self.any || other.any,
            hides: self.hides.max(other.hides),
        }
    }
}

/// All damage so far, by directory.
#[derive(Debug, Default)]
pub struct Damage {
    log: Option<HarmLog>,
    heard: usize,
    /// The files of the log directory itself. Everything depends on them.
    whole: Marks,
    /// The journals with damage.
    journals: BTreeSet<String>,
    /// Whether they have each group twice.
    pub(crate) has_journal_copies: bool,
    metadata: LogDamage,
    others: BTreeMap<String, LogDamage>,
    /// The directories of the logs with a damaged producer snapshot.
    snapshots: BTreeSet<String>,
}

impl Damage {
    /// Sets the log of damage to read.
    pub fn follow(&mut self, log: HarmLog) {
        (self.log, self.heard) = (Some(log), 0);
    }

    /// Reads new damage. Call it before each check.
    pub fn refresh(&mut self) {
        let Some(log) = &self.log else { return };
        let fresh = log.after(self.heard);
        self.heard += fresh.len();
        for harm in fresh {
            self.note(&harm);
        }
    }

    fn note(&mut self, harm: &Harm) {
        // When the broker's own disk returns, it is unchanged.
        if harm.kind == HarmKind::Swapped {
            return;
        }
        if FileKind::of(&harm.path) == Some(FileKind::Journal) {
            return self.note_in_journal(harm);
        }
        let is_derived = DERIVED.iter().any(|end| harm.path.ends_with(end));
        let mut names = harm.path.split('/').filter(|name| !name.is_empty());
        let (dir, file) = match (names.next(), names.next(), names.next()) {
            (_, Some(dir), Some(file)) => (dir, file),
            (_, Some(file), _) if is_harmless(file, harm.kind) => return,
            // A file without a name cannot be opened any more.
            (None, _, _) | (_, Some("disk-reserve" | "clock"), _) => return,
            (_, Some(file), _) if file.starts_with(storage::format::names::COMMITTED_ENDS) => {
                return;
            }
            _ => {
                self.whole.any |= !is_derived;
                return;
            }
        };
        // The copy of a move between log directories becomes the log.
        let moved = dir.strip_suffix(storage::format::names::MOVE_SUFFIX);
        let dir = moved
            .and_then(|it| it.rsplit_once('.'))
            .map_or(dir, |(log, _)| log);
        if !is_derived {
            self.log_in(dir).add(file, harm.kind);
        } else if file.ends_with(storage::format::names::SNAPSHOT) {
            self.snapshots.insert(dir.to_owned());
        }
    }

    pub(crate) fn has_hit_snapshot(&self, topic: &str, partition: i32) -> bool {
        self.snapshots.contains(&format!("{topic}-{partition}"))
    }

    /// Parity repairs one bad block of a journal, and a second copy any one write. So the first such damage
    /// allows nothing. Garbage from a power loss is only in a group that was not acknowledged.
    fn note_in_journal(&mut self, harm: &Harm) {
        let is_repaired = match harm.kind {
            HarmKind::TailGarbage => return,
            HarmKind::BitRot | HarmKind::LatentSector | HarmKind::Unreadable => true,
            _ => self.has_journal_copies,
        };
        if !(self.journals.insert(harm.path.clone()) && is_repaired) {
            (self.whole.any, self.whole.hides) = (true, Hidden::Anything);
        }
    }

    /// Logs may refuse to open from now on. One that opens must still have its records.
    pub fn note_lost_journal(&mut self) {
        self.whole.any = true;
    }

    /// A power loss has left garbage that recovery cannot tell from damage.
    pub fn note_garbage(&mut self, topic: &str, partition: i32) {
        self.log_in(&format!("{topic}-{partition}"))
            .add(".log", HarmKind::TailGarbage);
    }

    fn log_in(&mut self, dir: &str) -> &mut LogDamage {
        if dir.starts_with("__cluster_metadata-") {
            &mut self.metadata
        } else {
            self.others.entry(dir.to_owned()).or_default()
        }
    }

    /// The damage of a partition.
    #[must_use]
    pub fn of(&self, topic: &str, partition: i32) -> Marks {
        let dir = format!("{topic}-{partition}");
        let own = self.others.get(&dir).copied().unwrap_or_default();
        own.marks().or(self.whole)
    }

    /// The damage of all partitions of a topic.
    #[must_use]
    pub fn of_topic(&self, topic: &str) -> Marks {
        self.of_topics(|name| name == topic)
    }

    pub(crate) fn of_topics(&self, is_wanted: impl Fn(&str) -> bool) -> Marks {
        let dirs = (self.others.iter()).filter(|(dir, _)| {
            dir.rsplit_once('-')
                .is_some_and(|(name, _)| is_wanted(name))
        });
        dirs.fold(self.whole, |all, (_, marks)| all.or(marks.marks()))
    }

    /// The damage of the log that has this file. For any other file, all damage counts.
    pub(crate) fn around(&self, file: &std::path::Path) -> Marks {
        let dir = file.parent().and_then(|it| it.file_name()?.to_str());
        let log = dir.and_then(|it| it.rsplit_once('-'));
        match log.and_then(|(topic, index)| Some((topic, index.parse().ok()?))) {
            Some((metadata::names::METADATA_TOPIC, _)) => self.of_metadata(),
            Some((topic, index)) => self.of(topic, index),
            None => self.of_all(),
        }
    }

    /// The damage of the log directory itself.
    #[must_use]
    pub fn of_whole(&self) -> Marks {
        self.whole
    }

    /// The damage of the metadata log.
    #[must_use]
    pub fn of_metadata(&self) -> Marks {
        self.metadata.marks().or(self.whole)
    }

    /// The damage of the topic with committed offsets.
    #[must_use]
    pub fn of_groups(&self) -> Marks {
        self.of_topic(metadata::names::OFFSETS_TOPIC)
    }

    /// All damage.
    #[must_use]
    pub fn of_all(&self) -> Marks {
        let others = self.others.values();
        others.fold(self.of_metadata(), |all, marks| all.or(marks.marks()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn harm(path: &str, kind: HarmKind) -> Harm {
        Harm {
            path: path.to_owned(),
            offset: 0,
            len: 1,
            kind,
        }
    }

    #[test]
    fn damage_counts_where_it_was_done() {
        let mut damage = Damage::default();
        assert_eq!(damage.of_all(), Marks::default());
        let mut note = |path: &str, kind| {
            damage.note(&harm(path, kind));
            [
                damage.of("load-0", 1),
                damage.of("load-0", 0),
                damage.of_topic("load-0"),
                damage.of_metadata(),
                damage.of_groups(),
            ]
            .map(|marks| marks.any)
        };
        assert_eq!(note("", HarmKind::BitRot), [false; 5]);
        assert_eq!(note("/", HarmKind::Swapped), [false; 5]);
        assert_eq!(
            note("/data/disk-reserve", HarmKind::MisdirectedHere),
            [false; 5]
        );
        for end in DERIVED {
            for kind in [
                HarmKind::BitRot,
                HarmKind::StaleRead,
                HarmKind::MisdirectedHere,
            ] {
                let path = format!("/data/load-0-1/00000000000000000000{end}");
                assert_eq!(note(&path, kind), [false; 5], "{path}");
            }
        }
        assert_eq!(
            note("/data/load-0-1/00000000000000000000.log", HarmKind::BitRot),
            [true, false, true, false, false]
        );
        assert_eq!(
            note("/data/__consumer_offsets-2/log-state", HarmKind::Unreadable),
            [true, false, true, false, true]
        );
        assert_eq!(
            note("/data/__cluster_metadata-0/quorum-state", HarmKind::BitRot),
            [true, false, true, true, true]
        );
        assert_eq!(note("/data/meta.properties", HarmKind::BitRot), [true; 5]);
    }

    #[test]
    fn only_what_no_claim_names_may_go_without_a_word() {
        let hides = |harms: &[(&str, HarmKind)]| {
            let mut damage = Damage::default();
            for (file, kind) in harms {
                damage.note(&harm(&format!("/data/load-0-1/{file}"), *kind));
            }
            damage.of("load-0", 1).hides
        };
        let (log, claims) = ("00000000000000000000.log", "durable-claims");
        for kind in [
            HarmKind::BitRot,
            HarmKind::LatentSector,
            HarmKind::TailGarbage,
        ] {
            assert_eq!(hides(&[(log, kind)]), Hidden::Nothing, "{kind:?}");
        }
        let misplaced = (log, HarmKind::MisdirectedAway);
        assert_eq!(hides(&[misplaced]), Hidden::LastSync);
        assert_eq!(
            hides(&[(claims, HarmKind::MisdirectedAway)]),
            Hidden::Nothing
        );
        assert_eq!(
            hides(&[misplaced, (claims, HarmKind::TailGarbage)]),
            Hidden::LastSync
        );
        assert_eq!(
            hides(&[misplaced, (claims, HarmKind::BitRot)]),
            Hidden::Anything
        );
    }
}
