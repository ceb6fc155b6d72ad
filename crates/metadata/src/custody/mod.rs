//! What the metadata log knows about who else uses the cluster's folders in the bucket
//! (docs/internals/object-storage.md).
//!
//! The active controller commits each heartbeat here before it leaves it in the bucket. So **a heartbeat
//! that these metadata do not know is from another history**, whatever the clocks say. That is a [`Doubt`].

mod stored;

use std::collections::BTreeMap;

use types::{NextOffset, Uuid};

pub use self::stored::LEVEL;
pub(crate) use self::stored::is_stored_in;
use crate::Image;

/// The heartbeats of so many controllers are remembered.
const WRITERS_MAX: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Custody {
    /// For each recent controller, by its nonce: the end of the metadata log in its last heartbeat.
    writers: BTreeMap<u64, NextOffset>,
    /// What was written up to this end counts as the cluster's own, because its writer may be forgotten.
    forgotten_end: Option<NextOffset>,
    /// The end in the newest heartbeat that was read back from the bucket.
    pub stored_end: Option<NextOffset>,
    /// By the space that they are about.
    pub doubts: BTreeMap<Uuid, Doubt>,
    /// How often an operator has asked for a flush, and after how many of those the metadata were uploaded.
    pub flushes_asked: i64,
    pub flushes_done: i64,
}

/// Why the cluster deletes nothing in a space. Only an operator ends it. The metadata log stores the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Doubt {
    /// Another history has begun to write to the cluster's own space.
    Shared = 0,
    /// The own space had another history when this controller came. The cluster uploads no metadata, so a
    /// restore still finds that one.
    Behind = 1,
    /// A restored cluster has taken the own space over. The cluster uploads nothing.
    Adopted = 2,
    /// Another cluster uses an earlier space that this one was to adopt.
    InUse = 3,
    /// An operator has claimed the own space. The doubt ends when the other history has stayed silent, and
    /// its heartbeats and metadata are deleted.
    Claimed = 4,
}

/// What the active controller has done or seen in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Note {
    /// It is about to write a heartbeat.
    Heartbeat {
        nonce: u64,
        end: NextOffset,
        /// That of its previous one, if it was read back.
        stored_end: Option<NextOffset>,
    },
    /// It has read back a heartbeat, and uploaded the metadata after so many requests for a flush.
    Stored { end: NextOffset, flushes: i64 },
    /// It has no effect unless the space still has the doubt `from`, so it undoes no command.
    Doubt {
        space: Uuid,
        from: Option<Doubt>,
        to: Option<Doubt>,
    },
}

/// What an operator asks for. The numbers are the actions of OttlaAlterBucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// All nodes upload what waits.
    Flush = 1,
    /// Ends all doubts.
    Claim = 2,
}

impl Command {
    #[must_use]
    pub fn of(action: i8) -> Option<Command> {
        ([Command::Flush, Command::Claim].into_iter()).find(|it| *it as i8 == action)
    }
}

impl Image {
    /// A restore and a recovery of the quorum begin a new space, and with it a new custody.
    #[must_use]
    pub fn custody(&self) -> &Custody {
        &self.custody
    }

    /// The doubt about the cluster's own space.
    #[must_use]
    pub fn doubt(&self) -> Option<Doubt> {
        self.custody().doubts.get(&self.spaces()?.own).copied()
    }
}

impl Custody {
    /// Whether this history has announced what a controller has written with this end of the metadata log.
    #[must_use]
    pub fn knows(&self, nonce: u64, end: NextOffset) -> bool {
        Some(end) <= self.forgotten_end.max(self.writers.get(&nonce).copied())
    }

    /// Whether this is the nonce of a recent controller of this history.
    #[must_use]
    pub fn has_writer(&self, nonce: u64) -> bool {
        self.writers.contains_key(&nonce)
    }

    /// The nonce and the end of the last heartbeat that this history has announced.
    #[must_use]
    pub fn newest_heartbeat(&self) -> Option<(u64, NextOffset)> {
        let heartbeats = self.writers.iter().map(|(nonce, end)| (*nonce, *end));
        heartbeats.max_by_key(|(_, end)| *end)
    }

    pub fn take(&mut self, note: Note) {
        match note {
            Note::Heartbeat {
                nonce,
                end,
                stored_end,
            } => {
                let known = self.writers.entry(nonce).or_insert(end);
                *known = end.max(*known);
                self.stored_end = self.stored_end.max(stored_end);
                let oldest = self.writers.iter().map(|(nonce, end)| (*end, *nonce)).min();
                if let Some((end, nonce)) = oldest.filter(|_| self.writers.len() > WRITERS_MAX) {
                    self.writers.remove(&nonce);
                    self.forgotten_end = self.forgotten_end.max(Some(end));
                }
            }
            Note::Stored { end, flushes } => {
                self.stored_end = self.stored_end.max(Some(end));
                self.flushes_done = self.flushes_done.max(flushes);
            }
            Note::Doubt { space, from, to } => {
                if self.doubts.get(&space).copied() == from {
                    self.doubts.remove(&space);
                    self.doubts.extend(to.map(|it| (space, it)));
                }
            }
        }
    }

    /// An operator says that no other cluster uses the spaces.
    pub fn claim(&mut self, own: Uuid) {
        self.doubts = BTreeMap::from([(own, Doubt::Claimed)]);
    }

    /// An operator asks once more for the adoption of the earlier spaces.
    pub fn adopt_again(&mut self) {
        self.doubts.retain(|_, it| *it != Doubt::InUse);
    }
}

impl Doubt {
    const ALL: [Doubt; 5] = [
        Doubt::Shared,
        Doubt::Behind,
        Doubt::Adopted,
        Doubt::InUse,
        Doubt::Claimed,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Doubt::Shared => "shared",
            Doubt::Behind => "behind",
            Doubt::Adopted => "adopted",
            Doubt::InUse => "in-use",
            Doubt::Claimed => "claimed",
        }
    }

    #[must_use]
    pub fn of(name: &str) -> Doubt {
        Doubt::find(|it| it.name() == name)
    }

    /// A reason of a later version is a doubt, too.
    fn find(is_it: impl Fn(Doubt) -> bool) -> Doubt {
        (Doubt::ALL.into_iter().find(|it| is_it(*it))).unwrap_or(Doubt::Shared)
    }

    /// Whether the cluster keeps its metadata, offsets and schemas out of the bucket.
    #[must_use]
    pub fn hides_history(self) -> bool {
        matches!(self, Doubt::Behind | Doubt::Adopted)
    }

    /// What has happened. It follows the name of the folder.
    #[must_use]
    pub fn what(self) -> &'static str {
        match self {
            Doubt::Shared => {
                "has snapshots of another history, such as that of a copy of this cluster's disks, so nothing is deleted"
            }
            Doubt::Behind => {
                "has snapshots of another history, which may be newer than this cluster's disks, so nothing is deleted and no metadata are uploaded"
            }
            Doubt::Adopted => {
                "was adopted by a restored cluster, so nothing is deleted and nothing is uploaded"
            }
            Doubt::InUse => "is still used by another cluster, so it is not adopted",
            Doubt::Claimed => {
                "was claimed, and sweeps go on when no other cluster has written there for a while"
            }
        }
    }

    /// What the operator can do.
    #[must_use]
    pub fn next(self) -> &'static str {
        match self {
            Doubt::Shared => {
                "stop the cluster that is not to go on, and run `ottla objects claim` on the other one"
            }
            Doubt::Behind => {
                "to keep the other history, stop this cluster, and if need be use `ottla objects restore`; to give that history up, stop its cluster and run `ottla objects claim`"
            }
            Doubt::Adopted => {
                "stop this cluster; if it is the one to go on, stop the restored one, and run `ottla objects claim` and `ottla objects verify`"
            }
            Doubt::InUse => {
                "in a drill, unset ottla.objects.adopt; otherwise stop the other cluster for good, and set ottla.objects.adopt=true again"
            }
            Doubt::Claimed => "wait for five times ottla.objects.snapshot.interval.ms",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Uuid = Uuid([1; 16]);

    fn heartbeat(nonce: u64, end: i64) -> Note {
        Note::Heartbeat {
            nonce,
            end: NextOffset(end),
            stored_end: None,
        }
    }

    #[test]
    fn a_copy_does_not_know_later_heartbeats_however_long_its_log_gets() {
        let mut origin = Custody::default();
        origin.take(heartbeat(1, 10));
        let mut copy = origin.clone();
        origin.take(heartbeat(1, 12));
        copy.take(heartbeat(2, 500));
        assert!(copy.knows(1, NextOffset(10)));
        assert!(!copy.knows(1, NextOffset(12)));
        assert!(!origin.knows(2, NextOffset(500)));
    }

    #[test]
    fn forgotten_controllers_stay_known() {
        let mut custody = Custody::default();
        (0..100).for_each(|nonce| custody.take(heartbeat(nonce, 10 + nonce as i64)));
        assert_eq!(custody.writers.len(), WRITERS_MAX);
        assert!((0..100).all(|nonce| custody.knows(nonce, NextOffset(10 + nonce as i64))));
        assert!(!custody.knows(99, NextOffset(110)));
    }

    #[test]
    fn a_late_note_undoes_no_claim() {
        let mut custody = Custody::default();
        let note = Note::Doubt {
            space: OWN,
            from: None,
            to: Some(Doubt::Behind),
        };
        custody.take(heartbeat(7, 3));
        custody.take(note);
        custody.claim(OWN);
        custody.take(note);
        assert_eq!(custody.doubts[&OWN], Doubt::Claimed);
    }
}
