//! The file `log-state` describes a log up to its recovery point.
//!
//! It is text, so people can read it. The last line is a CRC-32C. The file is always replaced as a
//! whole (temporary file, sync, rename, sync of the directory). So a crash leaves the old or the
//! new version, and a wrong checksum means a damaged disk.
//!
//! Everything in it is durable when it is written: the closed segments, the active segment up to
//! `recovery`, and the leader epochs before the active segment. Recovery reads the log only from
//! `recovery` on. The segment in `recovery` is created after this file is durable. So only the last
//! segment can be torn.

use std::fmt::Write as _;

use partition::{AgeMark, EpochEntry, ProducerRow};
use types::{
    LeaderEpoch, NextOffset, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    TimestampMs, Uuid,
};

use crate::format::identity::LogIdentity;
use crate::format::index::{BuilderMark, IndexBuilder};
use crate::format::proof::Waypoint;

/// A position between two batches of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Mark {
    /// The offset of the next record.
    pub offset: NextOffset,
    pub segment: i64,
    pub position: u32,
    /// The checksum chain of all batches of the segment up to here (see [`crate::format::index::chain`]).
    pub chain: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentRow {
    /// The offset of the first record.
    pub base: i64,
    /// The offset after the last record.
    pub next: i64,
    /// The size of all batches in bytes.
    pub size: u32,
    /// The checksum chain of all batches.
    pub chain: u32,
    /// The largest timestamp of the records, or -1.
    pub max_timestamp: i64,
    /// The last offset of the first batch with this timestamp.
    pub max_timestamp_offset: i64,
    /// The first offset of the transactions that are open at the start of the segment, or `base`.
    pub unstable: i64,
    /// The time when it was closed, in milliseconds, if its records have no timestamps. Otherwise
    /// -1.
    pub closed: i64,
    /// The timestamp of the first batch, or -1.
    pub first_timestamp: i64,
}

impl SegmentRow {
    /// The time from which the age of the segment counts.
    pub(crate) fn latest(&self) -> i64 {
        self.max_timestamp.max(self.closed)
    }
}

/// Damaged records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultyRange {
    /// The first damaged offset.
    pub from: Offset,
    pub to: NextOffset,
}

impl FaultyRange {
    /// Whether the segment has records in this range.
    pub(crate) fn meets(&self, row: &SegmentRow) -> bool {
        self.from.0 < row.next && row.base < self.to.0
    }

    pub(crate) fn contains(&self, offset: Offset) -> bool {
        self.from <= offset && offset.is_before(self.to)
    }
}

/// What a log lacks although all its records can be read. Another replica may have it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// From the first to the last record that a repair has given up.
    pub records: Option<FaultyRange>,
    /// Deleted batches whose producers are forgotten, because their snapshot was damaged or missing.
    pub producers: Option<FaultyRange>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateFile {
    pub identity: LogIdentity,
    /// The first offset of the log.
    pub log_start: Offset,
    /// Everything up to here is durable and checked. It is in the active segment.
    pub recovery: Mark,
    /// The waypoints of the active segment before `recovery`.
    pub waypoints: Vec<Waypoint>,
    /// Claims up to this number are older than this file.
    pub claims_floor: u64,
    /// The closed segments, oldest first.
    pub segments: Vec<SegmentRow>,
    /// The start offsets of leader epochs. Epochs that started in the active segment can be
    /// missing.
    pub epochs: Vec<EpochEntry>,
    pub faulty: Vec<FaultyRange>,
    /// The end of the newest damaged records before the start of the log. A snapshot can still have the
    /// transactions whose markers were among them.
    pub deleted_damage_end: NextOffset,
    pub losses: Losses,
    /// There is a producer snapshot at this offset, or a later one before the active segment. 0 says nothing.
    pub snapshot: NextOffset,
    /// They can reach past the end that recovery finds.
    pub ages: Ages,
    /// All records before this offset are compacted.
    pub compacted: Offset,
    /// In segments that start before this offset, missing offsets are not damage.
    pub gaps_to: NextOffset,
    /// All records before this offset are committed. It is not after `recovery`.
    pub high_watermark: Option<NextOffset>,
    /// A truncation that recovery must finish.
    pub truncation: Option<Truncation>,
    /// With [`Truncation::All`]: the first snapshot of the new log. It has no transactions.
    pub producers: Vec<ProducerRow>,
}

/// What the files still contain, although it was removed from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truncation {
    /// Everything after the recovery point.
    End,
    /// All segments and producer snapshots.
    All,
}

const MAGIC: &str = "ottla-log-state 1";

impl StateFile {
    /// The state of a log that starts at 0 and has no records.
    pub(crate) fn empty(identity: LogIdentity) -> StateFile {
        StateFile {
            identity,
            log_start: Offset(0),
            recovery: Mark::default(),
            waypoints: Vec::new(),
            claims_floor: 0,
            segments: Vec::new(),
            epochs: Vec::new(),
            faulty: Vec::new(),
            deleted_damage_end: NextOffset(0),
            losses: Losses::default(),
            snapshot: NextOffset(0),
            ages: Ages::default(),
            compacted: Offset(0),
            gaps_to: NextOffset(0),
            high_watermark: None,
            truncation: None,
            producers: Vec::new(),
        }
    }

    #[must_use]
    pub fn encode(&self) -> String {
        let mut out = String::new();
        let identity = &self.identity;
        let cluster = identity
            .cluster_id
            .map_or_else(|| "-".to_owned(), |id| id.to_string());
        let recovery = &self.recovery;
        // Writing to a string cannot fail.
        let _ = writeln!(out, "{MAGIC}");
        let _ = writeln!(out, "cluster {cluster}");
        let _ = writeln!(out, "topic {} {}", identity.topic_id, identity.topic);
        let _ = writeln!(out, "partition {}", identity.partition.0);
        let _ = writeln!(out, "log-start {}", self.log_start);
        let _ = writeln!(
            out,
            "recovery {} {} {} {:08x}",
            recovery.offset, recovery.segment, recovery.position, recovery.chain
        );
        let _ = writeln!(out, "claims-floor {}", self.claims_floor);
        if (self.compacted, self.gaps_to) != Default::default() {
            let _ = writeln!(out, "compacted {} {}", self.compacted, self.gaps_to);
        }
        if let Some(high_watermark) = self.high_watermark {
            let _ = writeln!(out, "high-watermark {high_watermark}");
        }
        match self.truncation {
            Some(Truncation::End) => out.push_str("truncate end\n"),
            Some(Truncation::All) => out.push_str("truncate all\n"),
            None => {}
        }
        for row in &self.segments {
            let _ = writeln!(
                out,
                "segment {} {} {} {:08x} {} {} {} {} {}",
                row.base,
                row.next,
                row.size,
                row.chain,
                row.max_timestamp,
                row.max_timestamp_offset,
                row.unstable,
                row.closed,
                row.first_timestamp
            );
        }
        for entry in &self.epochs {
            let _ = writeln!(out, "epoch {} {}", entry.epoch.0, entry.start);
        }
        for range in &self.faulty {
            let _ = writeln!(out, "faulty {} {}", range.from, range.to);
        }
        if self.deleted_damage_end > NextOffset(0) {
            let _ = writeln!(out, "open deleted-damage {}", self.deleted_damage_end);
        }
        if let Some(range) = self.losses.records {
            let _ = writeln!(out, "open given-up {} {}", range.from, range.to);
        }
        if let Some(range) = self.losses.producers {
            let _ = writeln!(out, "open lost-producers {} {}", range.from, range.to);
        }
        if self.snapshot > NextOffset(0) {
            let _ = writeln!(out, "open snapshot {}", self.snapshot);
        }
        if self.ages.expired_end > NextOffset(0) {
            let _ = writeln!(out, "open expired {}", self.ages.expired_end);
        }
        for (mark, age_ms) in &self.ages.marks {
            let _ = writeln!(out, "open age {} {} {age_ms}", mark.end, mark.time.0);
        }
        for row in &self.producers {
            let _ = writeln!(
                out,
                "open producer {} {} {} {} {} {}",
                row.producer_id.0,
                row.producer_epoch.0,
                row.last_sequence.0,
                row.last_offset,
                row.offset_delta,
                row.timestamp.0
            );
        }
        for point in &self.waypoints {
            let _ = writeln!(out, "open chain {} {:08x}", point.position, point.chain);
        }
        let crc = records::crc32c(out.as_bytes());
        let _ = writeln!(out, "crc {crc:08x}");
        out
    }

    /// # Errors
    /// Returns what is wrong. There is no default, because a damaged state is not an empty log.
    pub fn decode(bytes: &[u8]) -> Result<StateFile, String> {
        let text = std::str::from_utf8(bytes).map_err(|_| "not a text".to_owned())?;
        let body_len = text.rfind("crc ").ok_or("no checksum")?;
        let (body, last) = text.split_at(body_len);
        let stored = last
            .strip_prefix("crc ")
            .and_then(|hex| hex.strip_suffix('\n'));
        let stored = stored
            .and_then(|hex| u32::from_str_radix(hex, 16).ok())
            .ok_or("no checksum")?;
        if stored != records::crc32c(body.as_bytes()) {
            return Err("checksum mismatch".to_owned());
        }
        let mut lines = body.lines();
        if lines.next() != Some(MAGIC) {
            return Err("not a log-state of this version".to_owned());
        }
        let mut state = StateFile::empty(LogIdentity {
            cluster_id: None,
            topic_id: Uuid::ZERO,
            topic: String::new(),
            partition: PartitionIndex(-1),
        });
        for line in lines {
            state
                .decode_line(line)
                .ok_or_else(|| format!("bad line: {line}"))?;
        }
        Ok(state)
    }

    fn decode_line(&mut self, line: &str) -> Option<()> {
        let mut words = line.split(' ');
        match words.next()? {
            "cluster" => {
                let id = words.next()?;
                self.identity.cluster_id = if id == "-" {
                    None
                } else {
                    Some(id.parse().ok()?)
                };
            }
            "topic" => {
                self.identity.topic_id = words.next()?.parse().ok()?;
                words.next()?.clone_into(&mut self.identity.topic);
            }
            "partition" => self.identity.partition = PartitionIndex(number(&mut words)?),
            "log-start" => self.log_start = Offset(number(&mut words)?),
            "recovery" => {
                self.recovery = Mark {
                    offset: NextOffset(number(&mut words)?),
                    segment: number(&mut words)?,
                    position: number(&mut words)?,
                    chain: u32::from_str_radix(words.next()?, 16).ok()?,
                };
            }
            // Older programs skip lines that start with `open`.
            "open" => match words.next() {
                Some("chain") => self.waypoints.push(Waypoint {
                    position: number(&mut words)?,
                    chain: u32::from_str_radix(words.next()?, 16).ok()?,
                }),
                Some("producer") => self.producers.push(producer(&mut words)?),
                Some("deleted-damage") => self.deleted_damage_end = NextOffset(number(&mut words)?),
                Some("given-up") => self.losses.records = Some(range(&mut words)?),
                Some("lost-producers") => self.losses.producers = Some(range(&mut words)?),
                Some("snapshot") => self.snapshot = NextOffset(number(&mut words)?),
                Some("expired") => self.ages.expired_end = NextOffset(number(&mut words)?),
                Some("age") => {
                    let (end, time) = (
                        NextOffset(number(&mut words)?),
                        TimestampMs(number(&mut words)?),
                    );
                    self.ages
                        .marks
                        .push((AgeMark { end, time }, number(&mut words)?));
                }
                // Older files list open transactions. They are also in the producer snapshot.
                _ => return Some(()),
            },
            "claims-floor" => self.claims_floor = number(&mut words)?,
            "compacted" => {
                self.compacted = Offset(number(&mut words)?);
                self.gaps_to = NextOffset(number(&mut words)?);
            }
            "high-watermark" => self.high_watermark = Some(NextOffset(number(&mut words)?)),
            "truncate" => {
                self.truncation = Some(match words.next()? {
                    "end" => Truncation::End,
                    "all" => Truncation::All,
                    _ => return None,
                });
            }
            "segment" => {
                let base = number(&mut words)?;
                self.segments.push(SegmentRow {
                    base,
                    next: number(&mut words)?,
                    size: number(&mut words)?,
                    chain: u32::from_str_radix(words.next()?, 16).ok()?,
                    max_timestamp: number(&mut words)?,
                    max_timestamp_offset: number(&mut words)?,
                    // Older files do not have the following fields.
                    unstable: optional(&mut words, base)?,
                    closed: optional(&mut words, -1)?,
                    first_timestamp: optional(&mut words, -1)?,
                });
            }
            "epoch" => self.epochs.push(EpochEntry {
                epoch: LeaderEpoch(number(&mut words)?),
                start: Offset(number(&mut words)?),
            }),
            "faulty" => self.faulty.push(range(&mut words)?),
            _ => return None,
        }
        words.next().is_none().then_some(())
    }
}

fn range(words: &mut std::str::Split<'_, char>) -> Option<FaultyRange> {
    Some(FaultyRange {
        from: Offset(number(words)?),
        to: NextOffset(number(words)?),
    })
}

fn producer(words: &mut std::str::Split<'_, char>) -> Option<ProducerRow> {
    Some(ProducerRow {
        producer_id: ProducerId(number(words)?),
        producer_epoch: ProducerEpoch(number(words)?),
        last_sequence: Sequence(number(words)?),
        last_offset: Offset(number(words)?),
        offset_delta: number(words)?,
        timestamp: TimestampMs(number(words)?),
        coordinator_epoch: -1,
        current_txn_first_offset: None,
    })
}

fn optional(words: &mut std::str::Split<'_, char>, default: i64) -> Option<i64> {
    words.next().map_or(Some(default), |word| word.parse().ok())
}

fn number<T: std::str::FromStr>(words: &mut std::str::Split<'_, char>) -> Option<T> {
    words.next()?.parse().ok()
}

/// The file `clean-shutdown`: the log was closed cleanly and ends here. The next start does not
/// scan the log, but checks its last batch. The file is deleted, and the directory synced, before
/// the next write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanMarker {
    pub end: Place,
    /// The timestamp from which the age of the active segment counts, or -1.
    pub first_timestamp: i64,
    /// The time when the active segment was created.
    pub created: i64,
    /// The number of the last claim.
    pub claims: u64,
    /// The first offset of the transactions that are open at the start of the active segment, or
    /// that start.
    pub unstable: i64,
}

impl CleanMarker {
    #[must_use]
    pub fn encode(&self) -> String {
        let (mark, index) = (&self.end.mark, &self.end.index);
        let body = format!(
            "ottla-clean 3 end {} {} {} {:08x} index {} {} {} {} {:08x} {} {} active {} {} {} {} claims {}",
            mark.offset,
            mark.segment,
            mark.position,
            mark.chain,
            index.offsets,
            index.times,
            index.txns,
            index.since_entry,
            index.tag,
            index.max_timestamp,
            index.max_timestamp_offset,
            index.last_batch,
            self.first_timestamp,
            self.created,
            self.unstable,
            self.claims
        );
        super::checked_line(&body)
    }

    /// Returns `None` if the content is damaged. Then the log counts as not closed cleanly.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<CleanMarker> {
        let body = super::body_of_line(bytes)?;
        let mut words = body.strip_prefix("ottla-clean 3 end ")?.split(' ');
        let words = &mut words;
        let mark = Mark {
            offset: NextOffset(number(words)?),
            segment: number(words)?,
            position: number(words)?,
            chain: u32::from_str_radix(words.next()?, 16).ok()?,
        };
        let _index = words.next()?;
        let mut index = BuilderMark {
            offsets: number(words)?,
            times: number(words)?,
            txns: number(words)?,
            since_entry: number(words)?,
            tag: u32::from_str_radix(words.next()?, 16).ok()?,
            chain: mark.chain,
            max_timestamp: number(words)?,
            max_timestamp_offset: number(words)?,
            last_batch: 0,
        };
        let _active = words.next()?;
        index.last_batch = number(words)?;
        let (first_timestamp, created) = (number(words)?, number(words)?);
        let unstable = number(words)?;
        let _claims = words.next()?;
        let claims = number(words)?;
        let end = Place { mark, index };
        words.next().is_none().then_some(CleanMarker {
            end,
            first_timestamp,
            created,
            unstable,
            claims,
        })
    }
}

/// A position, with the state of the segment's indexes there, so that the log can be rolled back to
/// it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place {
    pub mark: Mark,
    pub index: BuilderMark,
}

impl Place {
    /// The start of the segment with the first offset `base`. `seed` is the identity of the log.
    #[must_use]
    pub fn segment_start(base: i64, seed: u32) -> Place {
        let index = IndexBuilder::new(base, seed, 0).mark();
        let mark = Mark {
            offset: NextOffset(base),
            segment: base,
            position: 0,
            chain: index.chain,
        };
        Place { mark, index }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ages {
    /// See [`partition::Replica::expired_end`].
    pub expired_end: NextOffset,
    /// The oldest first. Each has its age in milliseconds.
    pub marks: Vec<(AgeMark, i64)>,
}

impl Ages {
    /// Later batches will be new ones.
    pub(crate) fn truncate(&mut self, end: NextOffset) {
        self.expired_end = self.expired_end.min(end);
        for (mark, _) in &mut self.marks {
            mark.end = mark.end.min(end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> StateFile {
        StateFile {
            identity: LogIdentity {
                cluster_id: Some(Uuid([7; 16])),
                topic_id: Uuid([9; 16]),
                topic: "orders".to_owned(),
                partition: PartitionIndex(3),
            },
            log_start: Offset(5),
            recovery: Mark {
                offset: NextOffset(20),
                segment: 10,
                position: 300,
                chain: 0xab,
            },
            waypoints: vec![Waypoint {
                position: 100,
                chain: 0xef,
            }],
            claims_floor: 4,
            segments: [(0, -1), (4, -1), (0, 77), (4, 77)]
                .map(|(base, closed)| SegmentRow {
                    base,
                    next: 10,
                    size: 900,
                    chain: 0xcd,
                    max_timestamp: -1,
                    max_timestamp_offset: -1,
                    unstable: 0,
                    closed,
                    first_timestamp: 3,
                })
                .to_vec(),
            epochs: vec![EpochEntry {
                epoch: LeaderEpoch(0),
                start: Offset(0),
            }],
            faulty: vec![FaultyRange {
                from: Offset(6),
                to: NextOffset(8),
            }],
            deleted_damage_end: NextOffset(3),
            losses: Losses {
                records: Some(FaultyRange {
                    from: Offset(11),
                    to: NextOffset(13),
                }),
                producers: Some(FaultyRange {
                    from: Offset(1),
                    to: NextOffset(4),
                }),
            },
            snapshot: NextOffset(10),
            ages: Ages {
                expired_end: NextOffset(4),
                marks: vec![(
                    AgeMark {
                        end: NextOffset(8),
                        time: TimestampMs(70),
                    },
                    60,
                )],
            },
            compacted: Offset(9),
            gaps_to: NextOffset(10),
            high_watermark: Some(NextOffset(7)),
            truncation: Some(Truncation::End),
            producers: Vec::new(),
        }
    }

    #[test]
    fn state_round_trips_and_every_flipped_bit_is_noticed() {
        let state = sample();
        let text = state.encode();
        assert_eq!(StateFile::decode(text.as_bytes()), Ok(state));
        for bit in 0..text.len() * 8 {
            let mut bytes = text.clone().into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            // A flipped bit in a hex digit of the checksum may change only its case.
            if !bytes.eq_ignore_ascii_case(text.as_bytes()) {
                assert!(StateFile::decode(&bytes).is_err(), "bit {bit}");
            }
        }
        for cut in 0..text.len() {
            assert!(
                StateFile::decode(&text.as_bytes()[..cut]).is_err(),
                "cut at {cut}"
            );
        }
    }

    #[test]
    fn clean_marker_round_trips() {
        let mark = sample().recovery;
        let index = BuilderMark {
            offsets: 1,
            times: 2,
            txns: 1,
            since_entry: 3,
            tag: 4,
            chain: mark.chain,
            max_timestamp: 5,
            max_timestamp_offset: 6,
            last_batch: 100,
        };
        let end = Place { mark, index };
        let marker = CleanMarker {
            end,
            first_timestamp: -1,
            created: 9,
            unstable: 4,
            claims: 12,
        };
        let text = marker.encode();
        assert_eq!(CleanMarker::decode(text.as_bytes()), Some(marker));
        for cut in 0..text.len() {
            assert_eq!(CleanMarker::decode(&text.as_bytes()[..cut]), None);
        }
    }
}
