//! Where the groups of a journal lie in its file, and how many fit.
//!
//! The file has one or more *parts*. Each is a ring, and can have a copy of it. The positions of one *lap* fill a
//! ring, and the parts take the laps in turn. All logs must settle before a place is used again, and
//! each needs about three operations of the disk for that. So the file gets more parts if a round
//! of many logs takes long (docs/internals/storage.md).

use std::collections::VecDeque;
use std::ops::Range;

use crate::format::files::BLOCK;
use crate::write::journal::format::{Header, group_len};

const RING_BYTES_MIN: u64 = 16 * BLOCK as u64;
/// The most bytes of entries. With stamps and parity, their group fits into a buffer of 2 MiB.
const GROUP_BYTES_MAX: u64 = 1_980_000;
const _: () = assert!(group_len(GROUP_BYTES_MAX as usize) <= 2 << 20);
const PARTS_MAX: u64 = 4096;
/// The most space for each log. Those with more to write are worth their syncs.
const LOG_SHARE: u64 = 256 << 10;

/// About how large the file of a journal is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    ring_bytes: u64,
    parts_max: u64,
    copies: u64,
}

impl Size {
    /// With many logs, the file grows in steps of `bytes`, up to `bytes_max`. Zero `bytes` mean no journal.
    /// It has each group `copies` times.
    #[must_use]
    pub fn new(bytes: u64, bytes_max: u64, copies: u64) -> Size {
        let copies = copies.max(1);
        let ring_bytes = (bytes / copies).next_multiple_of(u64::from(BLOCK));
        Size {
            ring_bytes: match bytes {
                0 => 0,
                _ => ring_bytes.max(RING_BYTES_MIN),
            },
            parts_max: (bytes_max / bytes.max(1)).clamp(1, PARTS_MAX),
            copies,
        }
    }

    /// The size of a part.
    pub(super) fn bytes(self) -> u64 {
        self.ring_bytes * self.copies
    }

    pub(super) fn ring_bytes(self) -> u64 {
        self.ring_bytes
    }

    pub(super) fn group_bytes_max(self) -> u64 {
        (self.ring_bytes / 8).min(GROUP_BYTES_MAX)
    }

    /// A group is not split, so it can reach beyond the end of its ring.
    fn stride(self) -> u64 {
        self.ring_bytes + group_len(self.group_bytes_max() as usize)
    }

    /// The bytes of the file that belong to the same ring as `at`.
    pub(super) fn ring_around(self, at: u64) -> Range<u64> {
        let start = at - at % self.stride();
        start..start + self.stride()
    }

    /// `at`, which is in the first ring of a part, and the same place in each other one.
    pub(super) fn copies_of(self, at: u64) -> impl Iterator<Item = u64> {
        (0..self.copies).map(move |copy| at + copy * self.stride())
    }

    fn parts_for(self, logs: usize) -> u64 {
        let logs_of_a_part = (self.ring_bytes / LOG_SHARE).max(1);
        (logs as u64).div_ceil(logs_of_a_part).min(self.parts_max)
    }
}

pub(super) struct Space {
    size: Size,
    /// The position of the next group.
    head: u64,
    /// The logs of all groups before this position have settled.
    settled: u64,
    /// The `settled` of the newest durable group. Recovery needs all groups from there on.
    recorded: u64,
    /// The numbers of the parts, by the age of their laps. The last has the head.
    parts: VecDeque<u64>,
    parts_wanted: u64,
}

/// The next group.
pub(super) struct Place {
    pub position: u64,
    pub len: u64,
    pub header: Header,
    /// Where its first copy begins in the file.
    pub at: u64,
    /// The file needs a new part for the groups after it.
    pub grows: bool,
}

impl Space {
    pub fn new(size: Size) -> Space {
        Space {
            size,
            head: 0,
            settled: 0,
            recorded: 0,
            parts: [0].into(),
            parts_wanted: 0,
        }
    }

    /// The next group is the first of a new file. All logs of the earlier ones have settled.
    pub fn begin_file(&mut self) {
        self.head = self.head.next_multiple_of(self.size.ring_bytes);
        (self.parts, self.settled, self.recorded) = ([0].into(), self.head, self.head);
    }

    pub fn head(&self) -> u64 {
        self.head
    }

    pub fn settled(&self) -> u64 {
        self.settled
    }

    /// At least so many logs use the journal.
    pub fn note_logs(&mut self, logs: usize) {
        self.parts_wanted = self.parts_wanted.max(self.size.parts_for(logs));
    }

    /// So many `logs` had groups before `position`, and have settled.
    pub fn settle(&mut self, position: u64, logs: usize) {
        self.settled = self.settled.max(position);
        self.parts_wanted = self.size.parts_for(logs);
    }

    /// Whether an empty group would record that more space is free.
    pub fn has_news(&self) -> bool {
        self.recorded < self.settled
    }

    /// Room stays free for an empty group.
    pub fn fits(&self, len: u64) -> bool {
        self.head + len + group_len(0) <= self.recorded + self.capacity(self.recorded)
    }

    /// Further parts only let a round take longer. If it began later, more unsynced pages would gather,
    /// and the kernel can write them all at once.
    pub fn is_half_used(&self) -> bool {
        self.head - self.settled >= self.size.ring_bytes / 2
    }

    /// The space that new groups can be sure of.
    pub fn free_bytes(&self) -> u64 {
        let last_group = group_len(self.size.group_bytes_max() as usize) + group_len(0);
        (self.settled + self.capacity(self.settled)).saturating_sub(self.head + last_group)
    }

    /// The place of a group that [fits](Space::fits), or of an empty one with [news](Space::has_news).
    pub fn place(&self, entry_bytes: usize, len: u64) -> Place {
        let end = self.head + len;
        let ends_lap = self.lap(end) > self.lap(self.head);
        let grows = ends_lap
            && self.count() < self.parts_wanted
            && !self.is_free(self.lap(end), self.recorded);
        let part = *self.parts.back().expect("a file has a part");
        let next_part = match ends_lap {
            true if grows => self.count(),
            true => self.parts[0],
            false => part,
        };
        Place {
            position: self.head,
            len,
            header: Header {
                settled: self.settled,
                next_at: self.offset(next_part, end),
                entry_bytes: entry_bytes as u32,
            },
            at: self.offset(part, self.head),
            grows,
        }
    }

    fn offset(&self, part: u64, position: u64) -> u64 {
        part * self.size.copies * self.size.stride() + position % self.size.ring_bytes
    }

    /// The group is durable.
    pub fn advance(&mut self, place: &Place) {
        let end = place.position + place.len;
        if place.grows {
            self.parts.push_back(self.count());
        } else if self.lap(end) > self.lap(self.head) {
            self.parts.rotate_left(1);
        }
        (self.head, self.recorded) = (end, place.header.settled);
    }

    /// How many bytes of groups fit, if those from `needed` on must stay. A new part comes at the end
    /// of a lap, so it counts only if the way there is free.
    fn capacity(&self, needed: u64) -> u64 {
        let can_grow = self.is_free(self.lap(self.head), needed);
        let wanted = if can_grow { self.parts_wanted } else { 0 };
        self.count().max(wanted) * self.size.ring_bytes
    }

    /// Whether the part for `lap` has no group of an earlier lap from `needed` on.
    fn is_free(&self, lap: u64, needed: u64) -> bool {
        lap < self.lap(needed) + self.count()
    }

    fn lap(&self, position: u64) -> u64 {
        position / self.size.ring_bytes.max(1)
    }

    fn count(&self) -> u64 {
        self.parts.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// A step writes a group, begins or ends a round of settling, or counts logs.
        #[test]
        fn no_group_replaces_one_that_recovery_needs(
            steps in vec((0..16u8, 0..8_192usize, 0..6usize), 0..600),
            copies in 1..=2u64,
        ) {
            let size = Size::new(copies << 16, copies << 18, copies);
            let (mut space, mut owners, mut round) = (Space::new(size), BTreeMap::new(), 0);
            let mut next_at = 0;
            for (kind, bytes, logs) in steps {
                let bytes = if space.fits(group_len(bytes)) { bytes } else { 0 };
                let len = group_len(bytes);
                match kind {
                    0 => round = space.head(),
                    1 => space.settle(round, logs),
                    2 => space.note_logs(logs),
                    _ if space.fits(len) || space.has_news() => {
                        let place = space.place(bytes, len);
                        prop_assert_eq!(place.at, next_at);
                        next_at = place.header.next_at;
                        prop_assert!(space.count() <= 4);
                        prop_assert!(place.at + len <= size.ring_around(place.at).end);
                        for at in (place.at..place.at + len).step_by(BLOCK as usize) {
                            for at in size.copies_of(at) {
                                prop_assert!(owners.insert(at, space.head) < Some(space.recorded));
                            }
                        }
                        space.advance(&place);
                    }
                    _ => prop_assert!(space.is_half_used()),
                }
            }
        }
    }
}
