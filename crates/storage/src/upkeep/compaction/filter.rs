//! Decides what a compaction pass does with a batch.
//!
//! | Batch | Records that stay |
//! |---|---|
//! | of an aborted transaction | none |
//! | transaction marker | its record, until the transaction has no batches left and the delete horizon has passed |
//! | other | the newest record of each key; tombstones only until the delete horizon has passed |
//!
//! The *delete horizon* (KIP-534) is `delete.retention.ms` after the first pass that left a
//! tombstone in the batch, or found a marker without its transaction. It is written into the batch.
//! A consumer that reads the whole log within this time sees all deletions. While a replica is out
//! of sync nothing expires, because it would keep the deleted value, or the open transaction, for ever.
//! A replica can copy a tombstone with its leader's horizon, while it still has the deleted value. So its
//! own first pass over that tombstone sets a new horizon.
//!
//! Batches without records are deleted, with three exceptions. The last batch of a producer stays,
//! because a restart reads the producer's sequence number from it. The last batch of the pass
//! stays, so that followers and consumers reach the end. The first batch of each leader epoch after
//! epoch 0 stays, so that a new replica learns where the previous epoch ended.
//!
//! A batch that cannot be decompressed is not changed. Nor are the batches after
//! [`Filter::mapped`], because their keys are not known. After a batch that is damaged or cannot be
//! decompressed, no tombstone expires, because that batch can have an older value of its key.
//!
//! So a tombstone gets its horizon only from a pass that has its key in the map, and has read all batches
//! before it. One without a horizon has not done its work. A pass that finds it in the clean part makes
//! the log dirty again from there.

use std::cell::Cell;

use bytes::Bytes;
use partition::ProducerState;
use records::filter::{Filtered, emptied, retain_records, retain_with_horizon};
use records::{Batch, BatchHeader, ControlRecord, RecordView};
use types::{LeaderEpoch, NextOffset, Offset, TimestampMs, sometimes};

use super::CompactionOrder;
use super::batch_keys::BatchKeys;
use super::key_map::{Key, KeyMap};
use super::outcomes::Outcomes;
use crate::format::index::TxnEntry;

/// It first gets the dirty batches for their keys, and then all batches in order.
pub struct Filter {
    pub(crate) keys: KeyMap,
    /// The start of the dirty part.
    from: Offset,
    /// The keys of all records before this offset are known.
    pub(crate) mapped: Offset,
    /// No dirty part can start before this offset.
    pub(crate) log_start: Offset,
    /// The first batch of the clean part with a tombstone that has not done its work, but could now.
    pub(crate) unapplied: Option<Offset>,
    /// The map of keys is full.
    pub(crate) is_full: bool,
    pub(crate) outcomes: Outcomes,
    pub(crate) producers: ProducerState,
    /// The end of the last batch of the pass.
    pub(crate) end: NextOffset,
    /// The leader epoch of the previous batch.
    pub(crate) epoch: LeaderEpoch,
    /// The pass has left records that it could not read.
    pub(crate) has_skipped: bool,
    pub(crate) is_fully_replicated: bool,
    /// The horizons from this offset on can be those of another replica.
    pub(crate) copied_from: Option<Offset>,
    pub(crate) now: TimestampMs,
    pub(crate) delete_retention_ms: i64,
    /// The largest decompressed size of a batch.
    pub(crate) unpacked_max: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Keep,
    Replace(Bytes),
    Delete,
}

impl Filter {
    /// For a pass whose dirty part is `from..end`.
    #[must_use]
    pub fn new(order: &CompactionOrder, from: Offset, end: NextOffset) -> Filter {
        Filter {
            keys: KeyMap::new(order.key_bytes_max, order.key_load, order.secret),
            from,
            mapped: from,
            log_start: Offset(0),
            unapplied: None,
            is_full: false,
            outcomes: Outcomes::new(&[]),
            producers: order.producers.clone(),
            end,
            epoch: LeaderEpoch(0),
            has_skipped: false,
            is_fully_replicated: order.is_fully_replicated,
            copied_from: None,
            now: TimestampMs(order.now.0),
            delete_retention_ms: order.config.delete_retention_ms,
            unpacked_max: order.unpacked_max,
        }
    }

    /// The keys of all records before this offset are known.
    #[must_use]
    pub fn mapped(&self) -> Offset {
        self.mapped
    }

    /// All batches before `end` were given to [`Filter::add_keys`]. Returns whether there is room for more.
    pub fn finish_keys(&mut self, end: NextOffset) -> bool {
        if !self.is_full {
            self.mapped = end.position();
        }
        !self.is_full
    }

    /// Forgets the batches that it has decided about, because they are deleted. The keys stay.
    pub(crate) fn rewind(&mut self) {
        self.outcomes.rewind();
        (self.epoch, self.has_skipped, self.unapplied) = (LeaderEpoch(0), false, None);
    }

    /// Names the aborted transactions among the next batches.
    pub fn set_aborted(&mut self, aborted: &[TxnEntry]) {
        self.outcomes.set_aborted(aborted);
    }

    /// Adds the keys of the next batch, for records from the offset `from` on. Aborted records do
    /// not replace others.
    pub fn add_keys(&mut self, batch: &Batch, from: Offset) {
        let header = batch.header();
        let is_control = header.attributes.is_control();
        if self.is_full || is_control || self.outcomes.is_aborted(header) {
            return;
        }
        let Ok(records) = batch.records(self.unpacked_max) else {
            // This batch does not change, and older records with its keys stay.
            return;
        };
        let mut keys = BatchKeys::new(&records);
        while let Some((offset_delta, key)) = keys.next(&self.keys) {
            let offset = header.offset_of(offset_delta);
            let key = key.filter(|_| offset >= from);
            if key.is_some_and(|key| !self.keys.put(key, offset)) {
                sometimes!(Uncommon: "the keys of a compaction pass do not fit");
                self.mapped = offset;
                self.is_full = true;
                return;
            }
        }
    }

    /// Decides about the next batch.
    pub fn decide(&mut self, batch: &Batch) -> Decision {
        let header = batch.header();
        let starts_epoch =
            std::mem::replace(&mut self.epoch, header.leader_epoch) < header.leader_epoch;
        let is_covered = header.base_offset < self.mapped;
        let kept = if header.attributes.is_control() {
            let is_lone_marker = self.is_lone_marker(batch);
            if !is_covered || !is_lone_marker {
                return Decision::Keep;
            }
            if self.is_past_horizon(header) {
                sometimes!(Uncommon: "compaction removes a marker");
                Some(Filtered::Empty)
            } else {
                self.retain(batch, |_, _, _| true)
            }
        } else {
            self.outcomes.note_batch(header);
            if !is_covered {
                return Decision::Keep;
            }
            if self.outcomes.is_aborted(header) {
                sometimes!(Common: "compaction removes an aborted batch");
                Some(Filtered::Empty)
            } else {
                let is_past_horizon = self.is_past_horizon(header)
                    && !self.has_skipped
                    && !self.may_be_copied(header);
                let has_tombstone = Cell::new(false);
                let kept = self.retain(batch, |offset, key, record| {
                    sometimes!(Common: "compaction meets a tombstone past its horizon"
                        if record.value.is_none() && is_past_horizon);
                    let is_wanted =
                        self.is_wanted(offset, key, record.value.is_none() && is_past_horizon);
                    has_tombstone.update(|it| it || is_wanted && record.value.is_none());
                    is_wanted
                });
                if has_tombstone.get() && kept.is_some() && self.needs_another_pass(header) {
                    self.unapplied.get_or_insert(header.base_offset);
                }
                kept
            }
        };
        self.has_skipped |= kept.is_none();
        match kept.unwrap_or(Filtered::Unchanged) {
            Filtered::Unchanged => Decision::Keep,
            Filtered::Rebuilt(bytes) => Decision::Replace(bytes),
            Filtered::Empty if !starts_epoch && !self.must_keep_empty(header) => Decision::Delete,
            Filtered::Empty if header.records_count == 0 => Decision::Keep,
            Filtered::Empty => Decision::Replace(emptied(header)),
        }
    }

    /// Whether the batch is a marker whose transaction has no batches left.
    fn is_lone_marker(&mut self, batch: &Batch) -> bool {
        match ControlRecord::of_batch(batch) {
            Ok(ControlRecord::EndTransaction(_)) => self.outcomes.end(batch.header()),
            // An earlier pass has removed its record.
            _ if batch.header().records_count == 0 => true,
            _ => false,
        }
    }

    /// Whether the tombstones of this batch would get their horizon if it were dirty.
    fn needs_another_pass(&self, header: &BatchHeader) -> bool {
        (self.log_start..self.from).contains(&header.last_offset())
            && !header.attributes.has_delete_horizon()
            && !self.has_skipped
    }

    /// Whether the batch has tombstones whose horizon may not count for this log.
    fn may_be_copied(&self, header: &BatchHeader) -> bool {
        let may_be_copied = self
            .copied_from
            .is_some_and(|it| it <= header.last_offset())
            && header.attributes.has_delete_horizon()
            && !header.attributes.is_control();
        sometimes!(Rare: "compaction meets a tombstone with the horizon of another pass" if may_be_copied);
        may_be_copied
    }

    fn is_past_horizon(&self, header: &BatchHeader) -> bool {
        if !self.is_fully_replicated {
            return false;
        }
        header
            .delete_horizon()
            .is_some_and(|horizon| horizon <= self.now)
    }

    /// Returns `None` if the batch cannot be decompressed.
    fn retain(
        &self,
        batch: &Batch,
        keep: impl Fn(Offset, Option<Key>, &RecordView<'_>) -> bool,
    ) -> Option<Filtered> {
        let horizon = TimestampMs(self.now.0.saturating_add(self.delete_retention_ms));
        // A tombstone whose key is not mapped has deleted nothing yet.
        let (header, last) = (batch.header(), batch.header().last_offset());
        let is_applied =
            last >= self.from && !self.has_skipped || header.attributes.has_delete_horizon();
        let is_mapped = last < self.mapped && (is_applied || header.attributes.is_control());
        let kept = batch.records(self.unpacked_max).and_then(|records| {
            let mut keys = BatchKeys::new(&records);
            let keep = |offset, record: &RecordView<'_>| {
                let (_, key) = keys.next(&self.keys).expect("both read the same records");
                keep(offset, key, record)
            };
            match self.may_be_copied(batch.header()) {
                true => retain_with_horizon(&records, is_mapped.then_some(horizon), keep),
                false => retain_records(&records, is_mapped.then_some(horizon), keep),
            }
        });
        kept.inspect_err(|error| {
            let offset = batch.header().base_offset.0;
            tracing::warn!(event = "compaction_failed",
                offset, %error, "a batch cannot be unpacked: it stays as it is");
        })
        .ok()
    }

    fn is_wanted(&self, offset: Offset, key: Option<Key>, has_expired: bool) -> bool {
        if offset >= self.mapped {
            return true;
        }
        // Records without a key exist if the topic was not always compacted. Kafka deletes them,
        // too.
        let is_newest = |key| self.keys.get(key).is_none_or(|newest| newest <= offset);
        !has_expired && key.is_some_and(is_newest)
    }

    /// Whether to keep the batch even without records.
    fn must_keep_empty(&self, header: &BatchHeader) -> bool {
        header.next_offset() == self.end || self.is_last_of_its_producer(header)
    }

    fn is_last_of_its_producer(&self, header: &BatchHeader) -> bool {
        let producer = self.producers.producer(header.producer_id);
        producer.is_some_and(|it| match it.last() {
            Some(last) => header.last_offset() == last.last_offset,
            // The producer has written nothing since its last marker. The marker has the epoch.
            None => header.attributes.is_control() && header.producer_epoch == it.producer_epoch,
        })
    }
}
