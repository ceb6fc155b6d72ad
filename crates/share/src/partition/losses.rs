//! Gives up the records that leave the log, and counts all records that no member has accepted.
//!
//! Retention asks before it deletes. The records are then read, so that markers and gaps get no dead letters.
//! If they are already gone, each offset counts. In both cases a member can finish a record that it holds.

use std::ops::Range;

use metadata::links::FAILOVER_GAP;
use types::{Now, Offset, sometimes};

use super::window::{Run, State, Stored};
use super::{Content, Effect, LogRead, SharePartition};
use crate::{Cause, Loss};

/// One step adds about so many runs to the window. Each marker and each gap makes two.
const NEW_RUNS_MAX: usize = 2_000;
/// A gap of this width was skipped by a failover or a restore. Markers can take its first offsets.
const UNUSED_GAP_MIN: i64 = FAILOVER_GAP / 2;

impl SharePartition {
    /// The offset from which to read for [`super::Input::Expire`]. `None` if no read would help now.
    #[must_use]
    pub fn next_to_expire(&self, before: Offset) -> Option<Offset> {
        let from = self.deleted_end().0;
        let fits = from < self.window.end() || self.has_room();
        (from < before.0 && fits && self.confirmed == Stored::Yes).then_some(Offset(from))
    }

    /// No record before this offset is delivered any more.
    #[must_use]
    pub fn deleted_end(&self) -> Offset {
        Offset(self.deleted_end.max(self.window.start()))
    }

    /// Passes the offsets before `log_start` after a reset. They are counted, but get no dead letters, because
    /// an operator can name an offset that was deleted long ago.
    pub fn begin_at(&mut self, log_start: Offset) {
        self.skip(self.window.end()..log_start.0, Some(Cause::Deleted));
    }

    pub(super) fn log_starts_at(&mut self, start: Offset) {
        if start > self.deleted_end() {
            sometimes!(Uncommon: "the log start passes the start of a share partition");
            self.delete_before(start.0);
        }
    }

    pub(super) fn expire_records(&mut self, before: Offset, read: &LogRead) {
        let Some(Offset(mut at)) = self.next_to_expire(before).filter(|it| read.has(*it)) else {
            return;
        };
        let runs_max = self.window.runs().len() + NEW_RUNS_MAX;
        'read: for batch in &read.batches {
            let end = batch.offsets.end.min(before.0);
            if end <= at {
                continue;
            }
            let first = batch.offsets.start.clamp(at, end);
            self.skip_gap(at..first);
            at = first;
            match &batch.content {
                Content::Nothing => self.skip(at..end, None),
                Content::Removed => self.skip_gap(at..end),
                Content::Unread => {}
                Content::Records(records) => {
                    for record in records
                        .iter()
                        .filter(|it| (first..end).contains(&it.offset))
                    {
                        self.skip_gap(at..record.offset);
                        at = record.offset + 1;
                        if self.window.runs().len() > runs_max {
                            break 'read;
                        }
                    }
                    self.skip_gap(at..end);
                }
            }
            at = end;
            if self.window.runs().len() > runs_max {
                break;
            }
        }
        self.delete_before(at);
    }

    fn delete_before(&mut self, end: i64) {
        self.window.extend(end);
        (self.deleted_end, self.has_changes) = (end, true);
    }

    /// Archives offsets whose records compaction has removed.
    pub(super) fn skip_gap(&mut self, offsets: Range<i64>) {
        let had_records = offsets.end - offsets.start < UNUSED_GAP_MIN;
        self.skip(offsets, had_records.then_some(Cause::Compacted));
    }

    /// Archives offsets that have nothing to deliver. A member that holds one of them keeps it.
    pub(super) fn skip(&mut self, offsets: Range<i64>, loss: Option<Cause>) {
        if offsets.is_empty() {
            return;
        }
        self.window.extend(offsets.end);
        self.window.update(offsets, |run| {
            if let State::Available(_) = run.state {
                sometimes!(Uncommon: "a share partition skips a gap or a marker");
                run.archive(loss);
                self.has_changes = true;
            }
        });
    }

    /// Gives up the deleted records that nobody holds, and reports all that this step has given up.
    pub(super) fn count_losses(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let deleted = self.window.start()..self.deleted_end;
        let is_available = |run: &Run| matches!(run.state, State::Available(_));
        if (self.window.overlapping(deleted.clone()).iter()).any(is_available) {
            self.window.update(deleted.clone(), |run| {
                if is_available(run) {
                    run.give_up(&self.settings, Cause::Deleted);
                }
            });
        }
        if self.window.runs().iter().any(|run| run.loss.is_some()) {
            self.has_changes = true;
            self.window.update_all(|run| {
                if let Some(cause) = run.loss.take() {
                    let offsets = run.first..run.end;
                    let loss = Loss { offsets, cause };
                    self.losses.count(&loss, now.wall);
                    effects.push(Effect::GaveUp(loss));
                }
            });
        }
        let waits = |run: &&Run| {
            matches!(
                run.state,
                State::Archiving {
                    cause: Cause::Deleted,
                    ..
                }
            )
        };
        let waiting = self.window.overlapping(deleted).iter().filter(waits);
        self.extra_room = waiting.map(|run| run.len() - 1).sum();
    }
}
