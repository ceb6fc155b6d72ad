//! Decides whether to compact a log, and how far.
//!
//! ```text
//! log start      compacted               end                     active segment
//!    |---- clean ----|------- dirty -------|---- not yet stable, or too young ---|
//! ```
//!
//! A pass compacts whole closed segments that end before the last stable offset and whose newest
//! record is older than `min.compaction.lag.ms`. It starts when the dirty part is more than
//! `min.cleanable.dirty.ratio` of the log up to `end`, or when the oldest dirty record is older
//! than `max.compaction.lag.ms`.
//!
//! Source: Kafka's `LogCleanerManager.cleanableOffsets`, `maxCompactionDelay`; KIP-58, KIP-354.

use types::{NextOffset, Offset, Wall};

use crate::format::state::SegmentRow;

/// The topic's settings for compaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionConfig {
    /// `min.cleanable.dirty.ratio`.
    pub dirty_ratio_min: f64,
    /// `min.compaction.lag.ms`.
    pub lag_ms_min: i64,
    /// `max.compaction.lag.ms`.
    pub lag_ms_max: i64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
}

/// The part of a log that a pass would compact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dirt {
    /// All records before this offset are compacted.
    pub from: Offset,
    /// The end of the pass.
    pub end: NextOffset,
    /// The size of the closed segments before `from`.
    pub clean_bytes: u64,
    /// The size of the segments that would be compacted for the first time.
    pub dirty_bytes: u64,
    /// How long the oldest dirty record has been older than `max.compaction.lag.ms`, or 0.
    pub overdue_ms: i64,
}

/// A closed segment, or a chunk in the bucket.
#[derive(Clone, Copy, Debug)]
pub struct Piece {
    pub end: NextOffset,
    pub bytes: u64,
    /// The time of its first record, in ms. It is not positive if that has none.
    pub first_ms: i64,
    /// The time of its newest record, in ms.
    pub latest_ms: i64,
}

impl From<&SegmentRow> for Piece {
    fn from(row: &SegmentRow) -> Piece {
        Piece {
            end: NextOffset(row.next),
            bytes: row.size.into(),
            first_ms: row.first_timestamp,
            latest_ms: row.latest(),
        }
    }
}

impl Dirt {
    /// Records before `compacted` are compacted. Records before `stable` are committed, and their
    /// transactions have ended.
    pub fn find(
        pieces: impl Iterator<Item = impl Into<Piece>>,
        compacted: Offset,
        stable: NextOffset,
        now: Wall,
        config: &CompactionConfig,
    ) -> Dirt {
        let mut dirt = Dirt {
            from: compacted,
            end: compacted.end_before(),
            clean_bytes: 0,
            dirty_bytes: 0,
            overdue_ms: 0,
        };
        for piece in pieces.map(Into::into) {
            if !compacted.is_before(piece.end) {
                dirt.clean_bytes += piece.bytes;
                continue;
            }
            let is_young =
                config.lag_ms_min > 0 && piece.latest_ms > now.0.saturating_sub(config.lag_ms_min);
            let is_stable = piece.end <= stable;
            if !is_stable || is_young {
                break;
            }
            dirt.end = piece.end;
            dirt.dirty_bytes += piece.bytes;
            if piece.first_ms > 0 {
                let age = now.0.saturating_sub(piece.first_ms);
                let overdue = age.saturating_sub(config.lag_ms_max);
                dirt.overdue_ms = dirt.overdue_ms.max(overdue);
            }
        }
        dirt
    }

    /// The dirty share of the part that a pass would read.
    #[must_use]
    pub fn ratio(&self) -> f64 {
        let total = self.clean_bytes + self.dirty_bytes;
        if total == 0 {
            return 0.0;
        }
        self.dirty_bytes as f64 / total as f64
    }

    /// Whether to start a pass.
    #[must_use]
    pub fn is_due(&self, config: &CompactionConfig) -> bool {
        self.dirty_bytes > 0 && (self.overdue_ms > 0 || self.ratio() > config.dirty_ratio_min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: CompactionConfig = CompactionConfig {
        dirty_ratio_min: 0.5,
        lag_ms_min: 0,
        lag_ms_max: i64::MAX,
        delete_retention_ms: 0,
    };

    /// Ten closed segments of 10 records and 100 bytes. The timestamp of a record is ten times its
    /// offset.
    fn rows() -> Vec<SegmentRow> {
        let row = |number: i64| SegmentRow {
            base: number * 10,
            next: number * 10 + 10,
            size: 100,
            chain: 0,
            max_timestamp: number * 100 + 90,
            max_timestamp_offset: number * 10 + 9,
            unstable: number * 10,
            closed: -1,
            first_timestamp: number * 100,
        };
        (0..10).map(row).collect()
    }

    fn find(compacted: i64, stable: i64, now: i64, config: &CompactionConfig) -> Dirt {
        let (compacted, stable) = (Offset(compacted), NextOffset(stable));
        Dirt::find(rows().iter(), compacted, stable, Wall(now), config)
    }

    #[test]
    fn it_ends_before_what_is_not_decided() {
        let dirt = find(0, 100, 1_000, &CONFIG);
        assert_eq!((dirt.end, dirt.dirty_bytes), (NextOffset(100), 1_000));
        for stable in [30, 35, 39] {
            let dirt = find(0, stable, 1_000, &CONFIG);
            assert_eq!((dirt.end, dirt.dirty_bytes), (NextOffset(30), 300));
        }
        assert!(!find(0, 9, 1_000, &CONFIG).is_due(&CONFIG));
    }

    #[test]
    fn more_than_the_share_must_be_dirty() {
        for (compacted, is_due) in [
            (0, true),
            (40, true),
            (50, false),
            (90, false),
            (100, false),
        ] {
            let dirt = find(compacted, 100, 1_000, &CONFIG);
            assert_eq!(dirt.is_due(&CONFIG), is_due, "{dirt:?}");
            assert_eq!(dirt.clean_bytes, compacted as u64 * 10);
        }
        // The last pass ended inside this segment, because its memory was full.
        assert_eq!(find(45, 100, 1_000, &CONFIG).dirty_bytes, 600);
    }

    #[test]
    fn young_records_wait_and_old_ones_do_not() {
        let config = CompactionConfig {
            lag_ms_min: 500,
            lag_ms_max: 800,
            ..CONFIG
        };
        // The newest record of the fifth segment is 510 ms old, that of the sixth 410.
        let dirt = find(0, 100, 1_000, &config);
        assert_eq!((dirt.end, dirt.overdue_ms), (NextOffset(50), 100));
        // The ratio is too low, but the oldest record is overdue.
        let dirt = find(50, 100, 1_600, &config);
        assert!(dirt.ratio() <= 0.5 && dirt.is_due(&config), "{dirt:?}");
        assert!(!find(80, 100, 1_600, &config).is_due(&config));
    }
}
