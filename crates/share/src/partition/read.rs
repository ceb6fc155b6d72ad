//! Batches of the log, as a share partition needs to know them.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use records::{Batch, BatchError, BatchHeader, Batches, RecordIter, RecordView};
use types::{Offset, TimestampMs, Wall, knob};

use super::Rules;

/// A read ends after so many inspected records. Compressed batches can have millions.
const INSPECTED_MAX: usize = 20_000;

/// The time of a record whose delay cannot be read.
pub const NEVER: Wall = Wall(i64::MAX);
/// As milliseconds, these numbers are times before September 2001. Their writers have meant seconds, a duration or the
/// digits of a date. Zero means "at once".
const NO_TIMES: Range<i64> = 1..1_000_000_000_000;

/// All batches that the log has from `from` to the end of the last one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogRead {
    from: Offset,
    pub batches: Vec<LogBatch>,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogBatch {
    pub offsets: Range<i64>,
    pub bytes: Bytes,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A control batch, or one of an aborted transaction.
    Nothing,
    /// Compaction has removed all its records.
    Removed,
    /// No rule needs the records, or they cannot be decoded. Members report the gaps between them.
    Unread,
    Records(Vec<RecordFacts>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFacts {
    pub offset: i64,
    /// A hash. Two keys with one hash only wait for each other.
    pub key: Option<u64>,
    pub not_before: Wall,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub offsets: Range<i64>,
}

impl LogRead {
    /// `chunks` are the result of a read at `from`. `aborted` is empty for `read_uncommitted`.
    /// The read ends with the batch at which it has decompressed `decompressed_bytes_max`.
    #[must_use]
    pub fn new(
        from: Offset,
        chunks: &[Bytes],
        aborted: &[AbortedTransaction],
        rules: &Rules,
        decompressed_bytes_max: usize,
    ) -> LogRead {
        let mut room = knob!("records inspected in a read of a queue": INSPECTED_MAX, 1..=10);
        let mut batches = Vec::new();
        let (mut decompressed, mut aborted) = (0, aborted.to_vec());
        aborted.sort_unstable_by_key(|it| (it.producer_id, it.offsets.end));
        for batch in whole_batches(chunks) {
            let header = batch.header();
            let mut offsets = header.base_offset.0..header.next_offset().0;
            let content = if has_nothing(header, &aborted) {
                Content::Nothing
            } else if header.records_count == 0 {
                Content::Removed
            } else if rules.need_records() {
                let body = batch.body(decompressed_bytes_max);
                decompressed += body.as_ref().map_or(decompressed_bytes_max, Bytes::len);
                match body.and_then(|body| inspect(header, body, from, room, rules)) {
                    Ok(records) => Content::Records(records),
                    Err(_) if rules.can_delay() => {
                        Content::Records(guess(header, from, room, rules))
                    }
                    Err(_) => Content::Unread,
                }
            } else {
                Content::Unread
            };
            if let Content::Records(records) = &content {
                room -= records.len();
                if let Some(last) = records.last().filter(|_| room == 0) {
                    offsets.end = last.offset + 1;
                }
            }
            batches.push(LogBatch {
                offsets,
                bytes: batch.into_bytes(),
                content,
            });
            if room == 0 || decompressed >= decompressed_bytes_max {
                break;
            }
        }
        LogRead::of(from, batches)
    }

    #[must_use]
    pub fn of(from: Offset, batches: Vec<LogBatch>) -> LogRead {
        let bytes = batches.iter().map(|batch| batch.bytes.len()).sum();
        LogRead {
            from,
            batches,
            bytes,
        }
    }

    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The first record whose delay cannot be read.
    #[must_use]
    pub fn malformed_time(&self) -> Option<Offset> {
        self.batches.iter().find_map(|batch| match &batch.content {
            Content::Records(records) => {
                let malformed = records.iter().find(|it| it.not_before == NEVER);
                malformed.map(|it| Offset(it.offset))
            }
            _ => None,
        })
    }

    /// Whether the read tells what is at `offset`.
    #[must_use]
    pub fn has(&self, offset: Offset) -> bool {
        offset >= self.from && (self.batches.last()).is_some_and(|it| offset.0 < it.offsets.end)
    }
}

/// The batches in the result of a read. Only a batch that is split between chunks is copied.
#[must_use]
pub fn whole_batches(chunks: &[Bytes]) -> Vec<Batch> {
    let (mut all, mut split) = (Vec::new(), BytesMut::new());
    for chunk in chunks {
        let mut chunk = chunk.clone();
        while !split.is_empty() && !chunk.is_empty() {
            let size =
                BatchHeader::parse(&split).map_or(records::HEADER_SIZE, |it| it.total_size());
            let missing = size.saturating_sub(split.len()).max(1);
            split.extend_from_slice(&chunk.split_to(missing.min(chunk.len())));
            if BatchHeader::parse(&split).is_ok_and(|it| it.total_size() == split.len()) {
                all.extend(Batch::parse(&split.split().freeze()));
            }
        }
        let mut batches = Batches::new(chunk.clone());
        all.extend(batches.by_ref().map_while(Result::ok));
        split.extend_from_slice(&chunk[batches.position()..]);
    }
    all
}

/// `aborted` is sorted by producers and ends.
fn has_nothing(header: &BatchHeader, aborted: &[AbortedTransaction]) -> bool {
    let (producer_id, offset) = (header.producer_id.0, header.base_offset.0);
    let next =
        aborted.partition_point(|it| (it.producer_id, it.offsets.end) <= (producer_id, offset));
    let is_in =
        |it: &AbortedTransaction| it.producer_id == producer_id && it.offsets.contains(&offset);
    header.attributes.is_control()
        || (header.attributes.is_transactional() && aborted.get(next).is_some_and(is_in))
}

/// At most `records_max` records of a batch, from `from` on.
fn inspect(
    header: &BatchHeader,
    body: Bytes,
    from: Offset,
    records_max: usize,
    rules: &Rules,
) -> Result<Vec<RecordFacts>, BatchError> {
    let records = RecordIter::new(*header, body)?;
    let mut all = Vec::new();
    for view in records.views() {
        let view = view?;
        let offset = header.offset_of(view.offset_delta);
        if all.len() == records_max {
            break;
        }
        if offset >= from {
            let timestamp = header.timestamp_of(view.timestamp_delta);
            all.push(RecordFacts {
                offset: offset.0,
                key: view.key.filter(|_| rules.is_ordered_by_key).map(hash),
                not_before: stated_time(&view, rules).max(end_of_delay(timestamp, rules)),
            });
        }
    }
    Ok(all)
}

/// The same for a batch that cannot be decoded. None of its records is due before the newest.
fn guess(
    header: &BatchHeader,
    from: Offset,
    records_max: usize,
    rules: &Rules,
) -> Vec<RecordFacts> {
    let not_before = match rules.not_before_header.is_empty() {
        true => end_of_delay(header.max_timestamp, rules),
        false => NEVER,
    };
    let offsets = header.base_offset.max(from).0..header.next_offset().0;
    let facts = |offset| RecordFacts {
        offset,
        key: None,
        not_before,
    };
    offsets.take(records_max).map(facts).collect()
}

/// When the delay of the topic ends for a record.
fn end_of_delay(timestamp: TimestampMs, rules: &Rules) -> Wall {
    match (rules.delay_ms, timestamp.0) {
        (..=0, _) => Wall(i64::MIN),
        (_, ..0) => NEVER,
        (delay_ms, ms) => Wall(ms.saturating_add(delay_ms)),
    }
}

/// The time in the record's header. Without that header, it is long ago.
fn stated_time(view: &RecordView<'_>, rules: &Rules) -> Wall {
    let name = rules.not_before_header.as_bytes();
    let named = (view.headers()).filter(|(key, _)| !name.is_empty() && *key == name);
    let Some((_, value)) = named.last() else {
        return Wall(i64::MIN);
    };
    let ms = value.and_then(|it| str::from_utf8(it).ok()?.parse::<i64>().ok());
    ms.filter(|it| !NO_TIMES.contains(it)).map_or(NEVER, Wall)
}

/// FNV-1a.
fn hash(key: &[u8]) -> u64 {
    key.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
