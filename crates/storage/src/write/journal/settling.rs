//! Decides when the logs of a journal write their segments, and when they settle.

use env::{Clock, Disk, race};
use futures_util::future::{FutureExt, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use types::{knob, sometimes};

use super::writer::{RETRY_MS, Writer};

/// Logs settle after this time, or when half of a ring is in use.
const SETTLE_MS: i64 = 30_000;
/// At most so many logs settle at once.
const SETTLING_MAX: usize = 32;
/// After one slow sync, a longer pause would let a busy log gather megabytes.
const SETTLE_PAUSE_MS_MAX: i64 = 10;
/// A segment gets its deferred writes after this time, unless it has settled before.
const DEFER_MS: i64 = 1_000;

impl<D: Disk, C: Clock> Writer<D, C> {
    /// Never ends.
    pub(super) async fn look_after_logs(&self) {
        // The writer shares the task. In this set, its wake-ups poll none of them.
        let duties = FuturesUnordered::from_iter([
            self.keep_settling().boxed(),
            self.keep_settling_large_logs().boxed(),
            self.keep_writing_segments().boxed(),
            self.keep_storing_position().boxed(),
            self.keep_checking_file().boxed(),
        ]);
        duties.collect().await
    }

    async fn keep_settling(&self) {
        loop {
            self.is_used.notified().await;
            let half_full = async {
                while !self.space.lock().is_half_used() {
                    self.is_half_full.notified().await;
                }
            };
            race(half_full, self.pause(SETTLE_MS)).await;
            while !self.settle_all().await {
                sometimes!(Rare: "a log of the journal cannot settle");
                self.pause(RETRY_MS).await;
            }
        }
    }

    /// All other syncs wait while the disk writes what a log has gathered. So a busy log settles in
    /// small parts, and the others get the disk for as long in between. A log that fails here is
    /// tried again with all others.
    async fn keep_settling_large_logs(&self) {
        loop {
            let Some(log) = self.journal.largest_log() else {
                self.journal.has_large_log.notified().await;
                continue;
            };
            sometimes!(Uncommon: "a busy log settles before the others");
            let began = self.clock.mono();
            let _ = self.journal.settle(log).await;
            let took = self.clock.mono().since(began);
            self.pause(SETTLE_PAUSE_MS_MAX.min(took.as_millis() as i64))
                .await;
        }
    }

    /// Gives the segments their deferred writes. After an error of the disk, the log settles. If that
    /// fails too, so does its next sync.
    async fn keep_writing_segments(&self) {
        loop {
            self.is_active.notified().await;
            loop {
                self.pause(DEFER_MS).await;
                let Some(logs) = self.journal.next_second() else {
                    break;
                };
                for (log, files) in logs {
                    if files.write().await.is_err_and(|it| it.fence) {
                        let _ = self.journal.settle(log).await;
                    }
                }
            }
        }
    }

    /// Returns whether all logs of the groups so far have settled. A log that has failed learns it
    /// with its next sync.
    pub(super) async fn settle_all(&self) -> bool {
        let head = self.space.lock().head();
        let logs = Vec::from_iter(self.journal.state.lock().unsettled.keys().copied());
        let mut is_settled = true;
        let mut rest = &logs[..];
        while !rest.is_empty() {
            let taken = self.space.lock().head() - head;
            let free = match self.journal.is_open() {
                true => self.space.lock().free_bytes(),
                false => 0,
            };
            let count = logs_due(logs.len(), rest.len(), taken, free);
            let (some, others) = rest.split_at(count.min(rest.len()));
            rest = others;
            let results = join_all(some.iter().map(|log| self.journal.settle(*log))).await;
            is_settled &= results.iter().all(Result::is_ok);
        }
        is_settled && self.note_settled(head, logs.len()).await
    }
}

/// How many logs settle next, in a round that has `left` of `all` to do. Since it began, new groups
/// have `taken` bytes of the ring, and `free` bytes remain. The journal's syncs wait behind those of
/// the logs. So these are only as many as needed to end the round with a quarter of that space left.
fn logs_due(all: usize, left: usize, taken: u64, free: u64) -> usize {
    if free == 0 {
        return knob!("logs settling at once": SETTLING_MAX);
    }
    let due = (all as u64 * taken * 4 / (3 * (taken + free))) as usize;
    due.saturating_sub(all - left)
        .clamp(1, knob!("logs settling at once": SETTLING_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_settle_as_fast_as_the_ring_fills() {
        for (left, taken, free, expected) in [
            (100, 0, 400, 1),
            (100, 30, 370, 10),
            (94, 30, 370, 4),
            (50, 30, 370, 1),
            (10, 300, 100, 10),
            (100, 300, 100, SETTLING_MAX),
            (100, 0, 0, SETTLING_MAX),
        ] {
            assert_eq!(
                logs_due(100, left, taken, free),
                expected,
                "{left}, {taken}"
            );
        }
    }
}
