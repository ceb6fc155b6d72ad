//! The file `log-start` is a copy of the log's start offset, and of the offset up to which
//! compaction may have left gaps.
//!
//! Everything else in `log-state` can be found by reading the whole log, but not these two. Without
//! the start, records that DeleteRecords deleted could return, because they are still in the files.
//! Without the other, gaps would count as damage. So both are stored twice. The copy is written
//! after `log-state` when the start advances, before anybody is told. It is written before a gap
//! gets to the disk, by compaction or from a compacted leader. A log without gaps that
//! starts at its first segment has no copy.

use std::fmt::Write as _;

use bytes::Bytes;
use env::Disk;
use types::{NextOffset, Offset};

use crate::error::StorageError;
use crate::format::files;
use crate::format::names;
use crate::log::Log;

/// The start of the log, and the start that was requested but is not durable yet. Records in
/// between are still served.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogStart {
    offset: Offset,
    wanted: Offset,
}

impl LogStart {
    pub(crate) fn new(offset: Offset) -> LogStart {
        LogStart {
            offset,
            wanted: offset,
        }
    }

    pub(crate) fn offset(&self) -> Offset {
        self.offset
    }

    /// The requested start.
    pub(crate) fn wanted(&self) -> Offset {
        self.wanted
    }

    /// Requests a later start. Returns false if it was requested before.
    pub(crate) fn ask(&mut self, offset: Offset) -> bool {
        let is_new = offset > self.wanted;
        self.wanted = self.wanted.max(offset);
        is_new
    }

    /// The log durably starts at `offset`. Returns false if it did before.
    pub(crate) fn move_to(&mut self, offset: Offset) -> bool {
        let is_new = offset > self.offset;
        self.offset = self.offset.max(offset);
        self.wanted = self.wanted.max(offset);
        is_new
    }
}

const MAGIC: &str = "ottla-log-start 1";

pub(crate) fn encode(start: Offset, gaps_to: NextOffset) -> Bytes {
    let mut body = format!("{MAGIC} {start}");
    if gaps_to > NextOffset(0) {
        let _ = write!(body, " {gaps_to}"); // Writing to a String cannot fail.
    }
    let crc = records::crc32c(body.as_bytes());
    Bytes::from(format!("{body} crc {crc:08x}\n"))
}

/// Returns `None` if the content is damaged.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Offset, NextOffset)> {
    let text = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
    let (body, crc) = text.rsplit_once(" crc ")?;
    if u32::from_str_radix(crc, 16).ok()? != records::crc32c(body.as_bytes()) {
        return None;
    }
    let body = body.strip_prefix(MAGIC)?.strip_prefix(' ')?;
    let (start, gaps_to) = body.split_once(' ').unwrap_or((body, "0"));
    let (start, gaps_to) = (start.parse().ok()?, gaps_to.parse().ok()?);
    (start >= 0 && gaps_to >= 0).then_some((Offset(start), NextOffset(gaps_to)))
}

/// Kafka's file with the start offsets of all logs in a directory, except those that start at their
/// first segment.
const KAFKA_STARTS: &str = "log-start-offset-checkpoint";

/// Reads Kafka's file: a version, a count, and a line for each log.
fn kafka_start(bytes: &[u8], topic: &str, partition: i32) -> Result<Option<Offset>, &'static str> {
    let text = std::str::from_utf8(bytes).map_err(|_| "not a text")?;
    let mut lines = text.lines();
    if lines.next() != Some("0") {
        return Err("not a checkpoint of version 0");
    }
    let count: usize = lines
        .next()
        .and_then(|line| line.parse().ok())
        .ok_or("no count")?;
    let rows: Vec<&str> = lines.collect();
    if rows.len() != count {
        return Err("not as many lines as it says");
    }
    for row in rows {
        let words: Vec<&str> = row.split(' ').collect();
        let [of, number, start] = words[..] else {
            return Err("a line that is not topic, partition and offset");
        };
        let start: i64 = start.parse().map_err(|_| "an offset that is no number")?;
        if of == topic && number.parse() == Ok(partition) {
            return Ok((start >= 0).then_some(Offset(start)));
        }
    }
    Ok(None)
}

impl<D: Disk> Log<D> {
    /// Reads the copy. Returns `None` if there is none.
    ///
    /// # Errors
    /// The disk fails, or [`StorageError::Damaged`] if the checksum is wrong.
    pub(crate) async fn read_start(&self) -> Result<Option<(Offset, NextOffset)>, StorageError> {
        let Some(bytes) = self.dir.read(names::START).await? else {
            return Ok(None);
        };
        let start = decode(&bytes).ok_or_else(|| {
            let path = self.dir.file(names::START);
            StorageError::damaged(&path, "checksum mismatch")
        });
        start.map(Some)
    }

    /// The start of the log and the end of possible gaps, if there is no `log-state`. `first` is
    /// the start of the first segment.
    ///
    /// # Errors
    /// The process has too many open files. The copy can still be good.
    pub(crate) async fn start_without_state(
        &self,
        first: i64,
        is_ours: bool,
        alarms: &mut Vec<String>,
    ) -> Result<(Offset, NextOffset), StorageError> {
        let found = match self.read_start().await {
            // Kafka may have compacted it.
            Ok(None) if !is_ours => self
                .start_by_kafka()
                .await
                .map(|start| Some((start.unwrap_or_default(), NextOffset(i64::MAX)))),
            other => other,
        };
        Ok(match found {
            Ok(found) => {
                let (start, gaps_to) = found.unwrap_or_default();
                (start.max(Offset(first)), gaps_to)
            }
            Err(error) if error.is_starved() => return Err(error),
            Err(error) => {
                alarms.push(format!(
                    "{error}: nothing says any more where the log starts. It is taken to start with its \
                     first segment, at {first}; if records were deleted after that, delete them again. Records \
                     that compaction took count as damaged"
                ));
                (Offset(first), NextOffset(0))
            }
        })
    }

    /// The start offset in Kafka's file, which is beside the directories of the logs.
    async fn start_by_kafka(&self) -> Result<Option<Offset>, StorageError> {
        let Some(dir) = self.dir.path().parent() else {
            return Ok(None);
        };
        let path = dir.join(KAFKA_STARTS);
        let bytes = files::read_whole(self.dir.disk(), &path).await;
        let Some(bytes) = bytes.map_err(StorageError::io(&path))? else {
            return Ok(None);
        };
        let identity = self.dir.identity();
        kafka_start(&bytes, &identity.topic, identity.partition.0)
            .map_err(|reason| StorageError::damaged(&path, reason))
    }

    /// Writes the copy durably, unless it is already correct.
    pub(crate) async fn write_start(&self) -> Result<(), StorageError> {
        let copy = self.read_start().await;
        let wanted = (self.start.offset(), self.compacted.gaps_to());
        let is_fine = matches!(copy, Ok(copy) if copy.unwrap_or_default() == wanted);
        if is_fine || (wanted.1 == NextOffset(0) && self.dir.omits_start_copy().await) {
            return Ok(());
        }
        let copy = encode(wanted.0, wanted.1);
        self.dir.replace_durably(names::START, copy).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_checkpoint_is_understood_or_refused() {
        let good = b"0\n2\norders 0 35\nother 0 7\n";
        assert_eq!(kafka_start(good, "orders", 0), Ok(Some(Offset(35))));
        assert_eq!(kafka_start(good, "orders", 1), Ok(None));
        for bad in [
            &b""[..],
            b"1\n0\n",
            b"0\n",
            b"0\n2\norders 0 35\n",
            b"0\n1\norders 0\n",
            b"0\n1\norders 0 x\n",
            b"\xff",
        ] {
            assert!(kafka_start(bad, "orders", 0).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn it_round_trips_and_every_flipped_bit_is_noticed() {
        for (start, gaps_to) in [(0, 0), (7, 0), (0, 9), (i64::MAX, i64::MAX)] {
            let (start, gaps_to) = (Offset(start), NextOffset(gaps_to));
            let bytes = encode(start, gaps_to);
            assert_eq!(decode(&bytes), Some((start, gaps_to)));
            for bit in 0..bytes.len() * 8 {
                let mut wrong = bytes.to_vec();
                wrong[bit / 8] ^= 1 << (bit % 8);
                // A flipped bit in a hex digit of the checksum may change only its case.
                if !wrong.eq_ignore_ascii_case(&bytes) {
                    assert_eq!(decode(&wrong), None, "bit {bit}");
                }
            }
            for cut in 0..bytes.len() {
                assert_eq!(decode(&bytes[..cut]), None);
            }
        }
    }
}
