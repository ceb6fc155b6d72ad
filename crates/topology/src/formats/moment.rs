//! The place of a record in the order of the whole application, and the header that carries it.
//!
//! The value of the header is the time (8 bytes), the rank (8 bytes), and 1 if an operator has
//! changed the timestamp, or else 0. A record without the header has the moment of its timestamp.

use client::{ConsumerRecord, Header};

use super::{concat, split_first_long};

pub(crate) const HEADER: &str = "__streams.moment";

/// When a record would be written if each input record were processed at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    /// The time of the input record that has caused it, or the time at which its timer was due.
    pub time: i64,
    /// The results of timers come before the records of their time, in the order of their timestamps.
    pub rank: i64,
}

impl Moment {
    pub const FIRST: Moment = Moment::of_record(-1);

    pub const fn of_record(time: i64) -> Moment {
        Moment {
            time,
            rank: i64::MAX,
        }
    }

    /// The moment of a record, and whether an operator has changed its timestamp.
    pub fn read(record: &ConsumerRecord) -> (Moment, bool) {
        let header = record.headers.iter().rfind(|it| it.key == HEADER);
        let read = |header: &Header| {
            let (time, rest) = split_first_long(header.value.as_ref()?)?;
            let (rank, rest) = split_first_long(rest)?;
            Some((Moment { time, rank }, *rest.first()? == 1))
        };
        (header.and_then(read)).unwrap_or((Moment::of_record(record.timestamp.0), false))
    }

    pub fn header(self, is_shifted: bool) -> Header {
        let (time, rank) = (self.time.to_be_bytes(), self.rank.to_be_bytes());
        Header::new(HEADER, Some(concat(&[&time, &rank, &[is_shifted.into()]])))
    }
}
