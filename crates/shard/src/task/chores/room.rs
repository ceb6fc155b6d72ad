//! Makes room on disks that lack it.
//!
//! Logs give preallocated space back. On a full disk, retention and compaction do not wait for their
//! next checks, because producers wait for them.

use std::ops::Bound;

use env::Env;
use storage::Pressure;
use types::TopicPartition;

use crate::Shard;
use crate::task::slots::Slot;
use crate::task::timers::Timer;

/// The logs take turns, because each needs a part of the reserve for a moment.
const PAUSE_MS: i64 = 20;
/// Giving space back needs none of it, and at most one sync.
const GIVERS_AT_ONCE: usize = 16;

/// While a log borrows from the reserve, the next search comes so soon.
const REPEAT_MS: i64 = 200;

#[derive(Default)]
pub(crate) struct RoomSearch {
    /// Where a running search goes on after its pause.
    from: Option<Bound<TopicPartition>>,
    has_met_borrower: bool,
}

impl<E: Env> Shard<E> {
    /// Starts a search, unless one is running.
    pub(crate) fn make_room(&mut self) {
        if self.room_search.from.is_none() {
            self.search_room();
        }
    }

    /// Checks the partitions, up to the next one that has work for the disk.
    pub(crate) fn search_room(&mut self) {
        let from = self.room_search.from.take().unwrap_or(Bound::Unbounded);
        let mut givers = 0;
        for (id, slot) in self.slots.range_mut((from, Bound::Unbounded)) {
            let Slot::Open(hosted) = slot else { continue };
            let log = &mut hosted.partition.state.driver.log;
            let gives = log.maintenance().give_back_space();
            let has_pressure = log.pressure() != Pressure::None;
            // A loan ends there, too.
            let deletes = (has_pressure || log.contents().borrows_reserve())
                && hosted.partition.delete_old_records(&mut self.work);
            let log = &hosted.partition.state.driver.log;
            self.room_search.has_met_borrower |= has_pressure && log.contents().borrows_reserve();
            if gives || has_pressure {
                self.work.dirty.push(*id);
            }
            givers += usize::from(gives);
            if deletes || givers == GIVERS_AT_ONCE {
                self.room_search.from = Some(Bound::Excluded(*id));
                let next = self.work.node.now().mono.after_ms(PAUSE_MS);
                return self.work.timers.add(next, Timer::Room);
            }
        }
        self.look_for_dirt();
        if std::mem::take(&mut self.room_search.has_met_borrower) {
            self.room_search.from = Some(Bound::Unbounded);
            let next = self.work.node.now().mono.after_ms(REPEAT_MS);
            self.work.timers.add(next, Timer::Room);
        }
    }
}
