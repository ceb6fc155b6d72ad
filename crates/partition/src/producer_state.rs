//! Idempotent and transactional producers of a partition.
//!
//! [`ProducerState::check`] checks a batch and changes nothing. [`ProducerState::apply`] adds a
//! batch without checks. It is also used to replay a log, so the state depends only on the log.
//!
//! Source: Kafka's `ProducerStateManager` and `ProducerAppendInfo`; KIP-98, KIP-360.

use std::collections::BTreeMap;

use types::{
    ErrorCode, Mono, NextOffset, Offset, ProducerEpoch, ProducerId, Sequence, SharedMap,
    TimestampMs, knob, sometimes,
};

use crate::batch::{BatchMeta, Control, Marker, Origin};
use crate::pack::packed;
use crate::producer_entry::{AgeMark, BatchSpan, ProducerEntry};

/// How many ended transactions a snapshot has at most. After a replay without a high watermark, no
/// marker of the log is known to be committed.
const ENDED_ROWS_MAX: usize = 4096;

/// A transaction that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CompletedTransaction {
    pub producer_id: ProducerId,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The offset of its marker.
    pub last_offset: Offset,
    pub marker: Marker,
}

impl CompletedTransaction {
    /// Kafka's format has no place for it. So it gets a row without an epoch and a sequence, whose
    /// offsets span the transaction. `coordinator_epoch` is 1 for a commit. The row has no
    /// timestamp, so Kafka takes it for an expired producer.
    fn to_row(self) -> ProducerRow {
        let delta = self.last_offset.0 - self.first_offset.0;
        ProducerRow {
            producer_id: self.producer_id,
            producer_epoch: ProducerEpoch::NONE,
            last_sequence: Sequence::NONE,
            last_offset: self.last_offset,
            offset_delta: i32::try_from(delta).unwrap_or(i32::MAX),
            timestamp: TimestampMs::NONE,
            coordinator_epoch: i32::from(self.marker == Marker::Commit),
            current_txn_first_offset: None,
        }
    }

    /// The transaction in a row of a snapshot. `None` for the row of a producer.
    #[must_use]
    pub fn from_row(row: &ProducerRow) -> Option<CompletedTransaction> {
        let is_ended = row.producer_epoch == ProducerEpoch::NONE
            && row.last_sequence == Sequence::NONE
            && row.offset_delta > 0;
        is_ended.then(|| CompletedTransaction {
            producer_id: row.producer_id,
            first_offset: row.last_offset.plus(-i64::from(row.offset_delta)),
            last_offset: row.last_offset,
            marker: match row.coordinator_epoch {
                1 => Marker::Commit,
                _ => Marker::Abort,
            },
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AbortedTransaction {
    pub producer_id: ProducerId,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The offset of its marker.
    pub last_offset: Offset,
    /// The last stable offset when this marker is committed.
    pub last_stable_offset: NextOffset,
}

/// What to do with a valid batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verdict {
    New,
    /// The batch is already in the log.
    Duplicate(BatchSpan),
}

/// A row of a producer snapshot, with the fields of Kafka's format.
///
/// There is a row for each remembered batch, the oldest first. So duplicates are still recognised
/// after a restart. Kafka writes only the newest batch of each producer, and uses the last row if
/// there are several. Before them is a row for each transaction whose marker is not committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerRow {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    /// The last sequence of the batch, or -1.
    pub last_sequence: Sequence,
    /// The last offset of the batch, or -1.
    pub last_offset: Offset,
    pub offset_delta: i32,
    /// The largest timestamp of the batch. In the last row of a producer, its last timestamp.
    pub timestamp: TimestampMs,
    /// The epoch of the coordinator that wrote the last marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of the open transaction.
    pub current_txn_first_offset: Option<Offset>,
}

#[inline]
fn newest_row(producer_id: ProducerId, entry: &ProducerEntry) -> ProducerRow {
    let newest = entry.recent().last();
    ProducerRow {
        producer_id,
        producer_epoch: entry.producer_epoch,
        last_sequence: newest.map_or(Sequence::NONE, |span| span.last_sequence),
        last_offset: newest.map_or(Offset(-1), |span| span.last_offset),
        offset_delta: newest.map_or(0, |span| span.offset_delta),
        timestamp: entry.last_timestamp,
        coordinator_epoch: entry.coordinator_epoch,
        current_txn_first_offset: entry.current_txn_first_offset,
    }
}

/// A clone copies only the open transactions, so long work can get one and run on another thread.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProducerState {
    producers: SharedMap<ProducerId, ProducerEntry>,
    /// No producer counts as idle before this time.
    all_heard_at: Mono,
    /// Open transactions by first offset.
    ongoing: BTreeMap<Offset, ProducerId>,
    /// Transactions by first offset, if their marker is not committed yet. A replay can leave many.
    unreplicated: SharedMap<Offset, CompletedTransaction>,
}

packed! { struct ProducerState { producers, all_heard_at, ongoing, unreplicated } }

/// How to undo an `apply`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Undo {
    producer_id: ProducerId,
    before: Option<ProducerEntry>,
    began: Option<Offset>,
    completed: Option<CompletedTransaction>,
}

packed! { struct Undo { producer_id, before, began, completed } }

impl ProducerState {
    /// One step of expiry checks so many producers.
    pub const EXPIRY_STEP: usize = 20_000;

    /// Reads a snapshot. All producers count as active at `now`.
    #[must_use]
    pub fn from_rows(now: Mono, rows: impl IntoIterator<Item = ProducerRow>) -> ProducerState {
        let mut state = ProducerState::default();
        for row in rows {
            if let Some(ended) = CompletedTransaction::from_row(&row) {
                state.unreplicated.insert(ended.first_offset, ended);
                continue;
            }
            let known = state.producer(row.producer_id).copied();
            let mut entry = known.unwrap_or(ProducerEntry::new(now));
            entry.enter_epoch(row.producer_epoch);
            if row.last_sequence != Sequence::NONE && row.offset_delta >= 0 {
                entry.push(BatchSpan {
                    last_sequence: row.last_sequence,
                    last_offset: row.last_offset,
                    offset_delta: row.offset_delta,
                    timestamp: row.timestamp,
                });
            }
            entry.last_timestamp = row.timestamp;
            entry.coordinator_epoch = row.coordinator_epoch;
            entry.current_txn_first_offset = row.current_txn_first_offset;
            state.producers.insert(row.producer_id, entry);
        }
        for (id, entry) in state.producers.iter() {
            if let Some(first) = entry.current_txn_first_offset {
                state.ongoing.insert(first, *id);
            }
        }
        state
    }

    /// Sets the last activity of all producers to `now`. After a restart, only an [`AgeMark`] can tell more.
    pub fn heard_of_all(&mut self, now: Mono) {
        self.all_heard_at = now;
    }

    /// Writes a snapshot. Unlike Kafka's, it has the transactions whose marker is not committed.
    /// Without them, the last stable offset would pass their records after a restart.
    pub fn rows(&self) -> impl Iterator<Item = ProducerRow> + Clone {
        let mut ended: Vec<_> = self.unreplicated.values().copied().collect();
        ended.sort_unstable_by_key(|it| it.last_offset);
        let mut kept = ended.split_off(ended.len().saturating_sub(ENDED_ROWS_MAX));
        // The oldest row that stays also holds the last stable offset back for those that go.
        for dropped in ended {
            kept[0].first_offset = kept[0].first_offset.min(dropped.first_offset);
        }
        let batches = self.producers().flat_map(|(id, entry)| {
            let (newest, recent) = (newest_row(id, entry), entry.recent());
            let older = recent[..recent.len().saturating_sub(1)].iter();
            let older = older.map(move |span| ProducerRow {
                last_sequence: span.last_sequence,
                last_offset: span.last_offset,
                offset_delta: span.offset_delta,
                timestamp: span.timestamp,
                ..newest
            });
            older.chain(std::iter::once(newest))
        });
        (kept.into_iter().map(CompletedTransaction::to_row)).chain(batches)
    }

    /// The newest `rows_max` remembered batches before `start`, the oldest first. The rows say nothing
    /// about transactions and markers, because those can depend on records that are not committed.
    #[must_use]
    pub fn rows_before(&self, start: Offset, rows_max: usize) -> Vec<ProducerRow> {
        let keep_newest = |rows: &mut Vec<ProducerRow>| {
            rows.sort_unstable_by_key(|row| row.last_offset);
            rows.drain(..rows.len().saturating_sub(rows_max));
        };
        let (mut rows, mut wanted) = (Vec::new(), Offset(i64::MIN)..start);
        // High ids have most of the new batches, so the others are skipped.
        for (&producer_id, entry) in self.producers.iter().rev() {
            if rows.len() > 2 * rows_max {
                keep_newest(&mut rows);
                wanted.start = rows.first().map_or(start, |row| row.last_offset);
            }
            let deleted = entry
                .recent()
                .iter()
                .filter(|it| wanted.contains(&it.last_offset));
            rows.extend(deleted.map(|span| ProducerRow {
                producer_id,
                producer_epoch: entry.producer_epoch,
                last_sequence: span.last_sequence,
                last_offset: span.last_offset,
                offset_delta: span.offset_delta,
                timestamp: span.timestamp,
                coordinator_epoch: -1,
                current_txn_first_offset: None,
            }));
        }
        keep_newest(&mut rows);
        rows
    }

    /// The newest row of each producer, for DescribeProducers.
    pub fn newest_rows(&self) -> impl Iterator<Item = ProducerRow> + Clone {
        self.producers().map(|(id, entry)| newest_row(id, entry))
    }

    /// The producers, sorted by id.
    pub fn producers(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> + Clone {
        self.producers.iter().map(|(id, entry)| (*id, entry))
    }

    #[must_use]
    pub fn producer(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(&id)
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// The first offset and producer of each open transaction, the oldest first.
    pub fn open_transactions(&self) -> impl Iterator<Item = (Offset, ProducerId)> {
        self.ongoing.iter().map(|(first, id)| (*first, *id))
    }

    /// The first offset of the oldest transaction that is open, or whose marker is not committed.
    #[must_use]
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let ongoing = self.ongoing.keys().next();
        let unreplicated = self.unreplicated.keys().next();
        ongoing.into_iter().chain(unreplicated).min().copied()
    }

    /// Checks a batch.
    ///
    /// **Errors**: 47 for an old epoch, 45 for a gap in the sequence, 48 for a batch without a
    /// transaction during an open one, 52 for a marker of an old coordinator, 87 for a control
    /// batch from a client.
    pub fn check(&self, batch: &BatchMeta, origin: Origin) -> Result<Verdict, ErrorCode> {
        let is_client = match origin {
            Origin::Link(_) => return Ok(Verdict::New),
            Origin::Coordinator => false,
            Origin::Client | Origin::ClientFromZero => true,
        };
        if is_client && batch.control.is_some() {
            return Err(ErrorCode::INVALID_RECORD);
        }
        if !batch.has_producer() {
            return Ok(Verdict::New);
        }
        let Some(entry) = self.producers.get(&batch.producer_id) else {
            let overtakes = origin == Origin::ClientFromZero && batch.base_sequence != Sequence(0);
            if overtakes {
                sometimes!(Uncommon: "a later batch of a new producer overtakes the first");
                return Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
            }
            sometimes!(Common: "an unknown producer starts after sequence 0"
                if is_client && batch.base_sequence.0 > 0);
            // The producer is new, or retention has deleted all of its records. Accept any
            // sequence.
            return Ok(Verdict::New);
        };
        if batch.control.is_none()
            && is_client
            && batch.producer_epoch == entry.producer_epoch
            && let Some(span) = entry.find(batch.base_sequence, batch.last_sequence())
        {
            return Ok(Verdict::Duplicate(*span));
        }
        if batch.producer_epoch < entry.producer_epoch {
            sometimes!(Rare: "a batch has an old producer epoch");
            return Err(ErrorCode::INVALID_PRODUCER_EPOCH);
        }
        match batch.control {
            Some(Control::EndTransaction {
                coordinator_epoch, ..
            }) => {
                if coordinator_epoch < entry.coordinator_epoch {
                    sometimes!(Uncommon: "a marker comes from a replaced coordinator");
                    return Err(ErrorCode::TRANSACTION_COORDINATOR_FENCED);
                }
            }
            Some(Control::Other) => {}
            None => {
                if is_client {
                    check_sequence(entry, batch)?;
                }
                if entry.current_txn_first_offset.is_some() && !batch.transactional {
                    sometimes!(Rare: "a plain batch comes inside a transaction");
                    return Err(ErrorCode::INVALID_TXN_STATE);
                }
            }
        }
        Ok(Verdict::New)
    }

    /// Whether a batch would pass for the retry of one that it is not. In a linked partition, producers of
    /// two clusters can have the same id. A retry has the timestamp of its original.
    #[must_use]
    pub fn has_twin(&self, batch: &BatchMeta) -> bool {
        let is_comparable = batch.producer_id < ProducerId::UNIQUE_FROM
            && !batch.log_append_time
            && !batch.transactional;
        is_comparable
            && matches!(self.check(batch, Origin::Client), Ok(Verdict::Duplicate(it)) if it.timestamp != batch.max_timestamp)
    }

    /// Adds the batch at `base_offset`. Returns how to undo this, and the transaction that it
    /// ended.
    pub(crate) fn apply(
        &mut self,
        now: Mono,
        batch: &BatchMeta,
        base_offset: Offset,
    ) -> Option<(Undo, Option<CompletedTransaction>)> {
        if !batch.has_producer() || batch.control == Some(Control::Other) {
            return None;
        }
        let before = self.producer(batch.producer_id).copied();
        let mut entry = before.unwrap_or(ProducerEntry::new(now));
        let mut undo = Undo {
            producer_id: batch.producer_id,
            before,
            began: None,
            completed: None,
        };
        entry.last_used = now;
        entry.last_timestamp = batch.max_timestamp;
        entry.enter_epoch(batch.producer_epoch);
        match batch.control {
            Some(Control::EndTransaction {
                marker,
                coordinator_epoch,
            }) => {
                sometimes!(Common: "a marker finds no open transaction"
                    if entry.current_txn_first_offset.is_none());
                entry.coordinator_epoch = coordinator_epoch;
                // Without an open transaction, a marker changes nothing.
                if let Some(first_offset) = entry.current_txn_first_offset.take() {
                    let completed = CompletedTransaction {
                        producer_id: batch.producer_id,
                        first_offset,
                        last_offset: batch.last_offset(base_offset),
                        marker,
                    };
                    sometimes!(Common: "a transaction ends while an older one is open"
                        if self.ongoing.keys().next() < Some(&first_offset));
                    self.ongoing.remove(&first_offset);
                    self.unreplicated.insert(first_offset, completed);
                    undo.completed = Some(completed);
                }
            }
            Some(Control::Other) | None => {
                if batch.base_sequence != Sequence::NONE {
                    entry.push(BatchSpan {
                        last_sequence: batch.last_sequence(),
                        last_offset: batch.last_offset(base_offset),
                        offset_delta: batch.last_offset_delta,
                        timestamp: batch.max_timestamp,
                    });
                }
                if batch.transactional && entry.current_txn_first_offset.is_none() {
                    entry.current_txn_first_offset = Some(base_offset);
                    self.ongoing.insert(base_offset, batch.producer_id);
                    undo.began = Some(base_offset);
                }
            }
        }
        self.producers.insert(batch.producer_id, entry);
        Some((undo, undo.completed))
    }

    /// Adds a batch, but keeps only producers with an open transaction. Used to scan a log. Returns
    /// the transaction that it aborted.
    pub fn apply_transaction(
        &mut self,
        batch: &BatchMeta,
        base_offset: Offset,
    ) -> Option<AbortedTransaction> {
        let (undo, completed) = self.apply(Mono::default(), batch, base_offset)?;
        let aborted = completed.and_then(|txn| self.aborted(txn));
        self.unreplicated.retain(|_| false);
        self.forget(undo.producer_id);
        aborted
    }

    /// For a replay that skips deleted batches, which may have markers. All records of the open
    /// transactions so far are deleted, too. One that goes on begins again with its next batch.
    pub fn skip_deleted_batches(&mut self) {
        self.drop_transactions_before(NextOffset(i64::MAX));
    }

    /// Deleted batches before `end` may have had markers. So this drops the open transactions that have
    /// no later batch. One that goes on begins again with its next batch.
    pub fn drop_transactions_before(&mut self, end: NextOffset) {
        self.ongoing.retain(|first, id| {
            let entry = self.producers.get_mut(id).expect("it has a transaction");
            let last = entry.last().map_or(*first, |it| it.last_offset);
            entry
                .current_txn_first_offset
                .take_if(|_| last.is_before(end))
                .is_none()
        });
    }

    /// Undoes the last `apply`.
    pub(crate) fn take_back(&mut self, undo: Undo) {
        match undo.before {
            Some(entry) => self.producers.insert(undo.producer_id, entry),
            None => self.producers.remove(&undo.producer_id),
        };
        if let Some(first) = undo.began {
            sometimes!(Uncommon: "the first batch of a transaction is taken back");
            self.ongoing.remove(&first);
        }
        if let Some(completed) = undo.completed {
            sometimes!(Rare: "a marker is taken back");
            self.unreplicated.remove(&completed.first_offset);
            self.ongoing
                .insert(completed.first_offset, completed.producer_id);
        }
    }

    /// The index entry of an aborted transaction. Call it directly after the `apply` of its marker.
    pub(crate) fn aborted(&self, completed: CompletedTransaction) -> Option<AbortedTransaction> {
        (completed.marker == Marker::Abort).then(|| AbortedTransaction {
            producer_id: completed.producer_id,
            first_offset: completed.first_offset,
            last_offset: completed.last_offset,
            last_stable_offset: self
                .ongoing
                .keys()
                .next()
                .map_or(completed.last_offset.next(), |first| first.end_before()),
        })
    }

    /// Markers below the high watermark no longer limit the last stable offset.
    pub(crate) fn committed_upto(&mut self, high_watermark: NextOffset) {
        if !self.unreplicated.is_empty() {
            self.unreplicated
                .retain(|txn| !txn.last_offset.is_before(high_watermark));
        }
    }

    /// Checks [`Self::EXPIRY_STEP`] producers, and removes those that have been idle for `after_ms` and
    /// have no open transaction. Returns the end of their newest batch.
    pub(crate) fn expire(
        &mut self,
        now: Mono,
        from: ProducerId,
        after_ms: i64,
        old: Option<AgeMark>,
    ) -> NextOffset {
        let has_waited = now >= self.all_heard_at.after_ms(after_ms);
        if !has_waited && old.is_none() {
            return NextOffset::default();
        }
        let step = self
            .producers
            .range_from(&from)
            .take(knob!("producers in a step of expiry": Self::EXPIRY_STEP));
        let idle = step.filter(|(_, it)| {
            has_waited && now >= it.last_used.after_ms(after_ms)
                || old.is_some_and(|mark| it.is_restored_from_before(mark))
        });
        let idle: Vec<_> = idle.map(|(id, _)| *id).collect();
        let ends = idle
            .into_iter()
            .filter_map(|id| Some(self.forget(id)?.last()?.last_offset.next()));
        ends.max().unwrap_or_default()
    }

    /// The last applied batch is before the [expired end](crate::Replica::expired_end), so it must not
    /// bring its producer back. A transactional one stays while it has a sequence, because a later marker
    /// would bring it back without one.
    pub fn forget_expired(&mut self, batch: &BatchMeta) {
        let has_sequence = |entry: &ProducerEntry| entry.last().is_some();
        if !(batch.transactional && self.producer(batch.producer_id).is_some_and(has_sequence)) {
            self.forget(batch.producer_id);
        }
    }

    /// Whether compaction may have removed later batches of this producer, so that its sequence is outdated.
    /// That happens only after it has expired.
    pub(crate) fn may_be_outdated(&self, id: ProducerId, expired_end: NextOffset) -> bool {
        (self.producer(id))
            .is_some_and(|it| it.current_txn_first_offset.is_none() && it.ends_before(expired_end))
    }

    /// The first producer of the next step of expiry.
    #[must_use]
    pub fn step_after(&self, from: ProducerId) -> Option<ProducerId> {
        let next = self
            .producers
            .range_from(&from)
            .nth(knob!("producers in a step of expiry": Self::EXPIRY_STEP));
        next.map(|(id, _)| *id)
    }

    /// Removes a producer, unless it has an open transaction.
    pub(crate) fn forget(&mut self, id: ProducerId) -> Option<ProducerEntry> {
        match self.producer(id)?.current_txn_first_offset {
            Some(_) => None,
            None => self.producers.remove(&id),
        }
    }

    /// Panics if the fields are inconsistent.
    pub(crate) fn check_all(&self) {
        let open: BTreeMap<Offset, ProducerId> = self
            .producers
            .iter()
            .filter_map(|(id, entry)| Some((entry.current_txn_first_offset?, *id)))
            .collect();
        assert_eq!(
            open, self.ongoing,
            "open transactions are those of the producers"
        );
        for (first, txn) in self.unreplicated.iter() {
            assert_eq!(*first, txn.first_offset);
            assert!(
                txn.first_offset < txn.last_offset,
                "a marker ends something: {txn:?}"
            );
        }
        for (id, entry) in self.producers.iter() {
            for pair in entry.recent().windows(2) {
                assert!(
                    pair[0].last_offset < pair[1].base_offset(),
                    "batches of {id} are remembered in order: {entry:?}"
                );
            }
        }
    }
}

/// Whether `next` is the sequence after `last`. 0 follows the largest.
fn follows(last: Sequence, next: Sequence) -> bool {
    next == last.plus(1)
}

fn check_sequence(entry: &ProducerEntry, batch: &BatchMeta) -> Result<(), ErrorCode> {
    let in_order = if batch.producer_epoch == entry.producer_epoch {
        // After a marker with a new epoch, no batch of that epoch is remembered. Then
        // `last_sequence` is -1, so the epoch must start with 0.
        follows(entry.last_sequence(), batch.base_sequence)
    } else {
        batch.base_sequence == Sequence(0)
    };
    if in_order {
        Ok(())
    } else {
        sometimes!(Common: "a batch has a wrong sequence number");
        Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each producer has one batch, at one of the offsets.
    fn with_batches_at(offsets: impl Iterator<Item = i64>) -> ProducerState {
        let rows = (0..).zip(offsets).map(|(id, offset)| ProducerRow {
            last_sequence: Sequence(0),
            last_offset: Offset(offset),
            ..newest_row(ProducerId(id), &ProducerEntry::new(Mono(0)))
        });
        ProducerState::from_rows(Mono(0), rows)
    }

    #[test]
    fn the_newest_deleted_batches_are_found_in_any_order_of_ids() {
        for step in [1, 37, 99] {
            let state = with_batches_at((0..100).map(|id| id * step % 100));
            let rows = state.rows_before(Offset(90), 7);
            assert!(
                rows.iter().map(|it| it.last_offset.0).eq(83..90),
                "{rows:?}"
            );
        }
    }

    #[test]
    fn restored_producers_are_idle_since_the_log_was_opened() {
        let (mut state, opened) = (with_batches_at(0..3), Mono(0).after_ms(5_000));
        state.heard_of_all(opened);
        for (ms, left) in [(999, 3), (1_000, 0)] {
            state.expire(opened.after_ms(ms), ProducerId(0), 1_000, None);
            assert_eq!(state.len(), left);
        }
    }

    #[test]
    fn a_snapshot_with_too_many_ended_transactions_still_holds_all_back() {
        let ended = (0..ENDED_ROWS_MAX as i64 + 2).map(|n| CompletedTransaction {
            producer_id: ProducerId(n),
            first_offset: Offset(10 + 2 * n),
            last_offset: Offset(11 + 2 * n),
            marker: Marker::Commit,
        });
        let rows = ended.map(CompletedTransaction::to_row);
        let rows = Vec::from_iter(ProducerState::from_rows(Mono::default(), rows).rows());
        assert_eq!(rows.len(), ENDED_ROWS_MAX);
        let restored = ProducerState::from_rows(Mono::default(), rows);
        assert_eq!(restored.first_unstable_offset(), Some(Offset(10)));
    }
}
