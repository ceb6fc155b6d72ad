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
use types::{NextOffset, Offset};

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
    Bytes::from(super::checked_line(&body))
}

/// Returns `None` if the content is damaged.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Offset, NextOffset)> {
    let body = super::body_of_line(bytes)?;
    let body = body.strip_prefix(MAGIC)?.strip_prefix(' ')?;
    let (start, gaps_to) = body.split_once(' ').unwrap_or((body, "0"));
    let (start, gaps_to) = (start.parse().ok()?, gaps_to.parse().ok()?);
    (start >= 0 && gaps_to >= 0).then_some((Offset(start), NextOffset(gaps_to)))
}

/// Kafka's file with the start offsets of all logs in a directory, except those that start at their
/// first segment.
pub(crate) const KAFKA_STARTS: &str = "log-start-offset-checkpoint";

/// Reads Kafka's file: a version, a count, and a line for each log.
pub(crate) fn kafka_start(
    bytes: &[u8],
    topic: &str,
    partition: i32,
) -> Result<Option<Offset>, &'static str> {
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
