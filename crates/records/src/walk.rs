//! Iterates over uncompressed records without copying or allocating.
//!
//! ```text
//! length varint | attributes i8 | timestampDelta varlong | offsetDelta varint
//! keyLength varint, key | valueLength varint, value | headersCount varint
//! each header: keyLength varint, key | valueLength varint, value
//! ```
//!
//! A negative length means null. The key of a header cannot be null. Each record must fill its
//! declared length, and the records must fill the body.

use crate::layout::{BatchError, RECORD_SIZE_MIN};
use crate::varint::{Cursor, SHORT};

/// A record that borrows the memory of its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView<'a> {
    /// Not used by Kafka.
    pub attributes: i8,
    /// Relative to the base timestamp of the batch.
    pub timestamp_delta: i64,
    /// Relative to the base offset of the batch.
    pub offset_delta: i32,
    pub key: Option<&'a [u8]>,
    /// `None` is a tombstone on a compacted topic.
    pub value: Option<&'a [u8]>,
    pub headers_count: i32,
    /// The headers as bytes, already checked.
    headers: &'a [u8],
}

impl<'a> RecordView<'a> {
    /// The headers in their order, with duplicates.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let mut cursor = Cursor::new(self.headers);
        (0..self.headers_count).map_while(move |_| header(&mut cursor).ok())
    }

    /// The headers without their count.
    pub(crate) fn raw_headers(&self) -> &'a [u8] {
        self.headers
    }

    #[inline(always)]
    pub(crate) fn read(cursor: &mut Cursor<'a>) -> Result<RecordView<'a>, &'static str> {
        let length = cursor.varint()?;
        let length = usize::try_from(length).map_err(|_| LENGTH_NEGATIVE)?;
        if length > cursor.remaining() {
            return Err("its length goes beyond the batch");
        }
        // Only this length decides where the next record starts, so the processor can begin with it
        // early.
        let mut fields = Cursor::new(cursor.take(length)?);
        let attributes = fields.byte()? as i8;
        let timestamp_delta = fields.varlong()?;
        let offset_delta = fields.varint()?;
        let key = nullable(&mut fields)?;
        let value = nullable(&mut fields)?;
        let headers_count = fields.varint()?;
        let headers = if headers_count == 0 {
            &[]
        } else {
            headers(&mut fields, headers_count)?
        };
        if fields.remaining() > 0 {
            return Err(UNFILLED);
        }
        Ok(RecordView {
            attributes,
            timestamp_delta,
            offset_delta,
            key,
            value,
            headers_count,
            headers,
        })
    }
}

#[inline(always)]
fn nullable<'a>(cursor: &mut Cursor<'a>) -> Result<Option<&'a [u8]>, &'static str> {
    let length = cursor.varint()?;
    match usize::try_from(length) {
        Ok(length) => cursor.take(length).map(Some),
        Err(_) => Ok(None),
    }
}

fn header<'a>(cursor: &mut Cursor<'a>) -> Result<(&'a [u8], Option<&'a [u8]>), &'static str> {
    let key = nullable(cursor)?.ok_or(NO_HEADER_KEY)?;
    Ok((key, nullable(cursor)?))
}

/// `remaining` is the number of bytes of the record after the count.
pub(crate) fn checked_headers_count(count: i32, remaining: usize) -> Result<usize, &'static str> {
    let count = usize::try_from(count).map_err(|_| "its number of headers is negative")?;
    if count > remaining {
        return Err("it declares more headers than it has bytes");
    }
    Ok(count)
}

fn headers<'a>(cursor: &mut Cursor<'a>, count: i32) -> Result<&'a [u8], &'static str> {
    let count = checked_headers_count(count, cursor.remaining())?;
    let mut end = *cursor;
    for _ in 0..count {
        header(&mut end)?;
    }
    cursor.take(end.position() - cursor.position())
}

/// Iterates over the records of a body. Stops after the first error.
#[derive(Clone, Debug)]
pub struct RecordViews<'a> {
    cursor: Cursor<'a>,
    index: i32,
    count: i32,
}

impl<'a> RecordViews<'a> {
    /// `body` must contain exactly `count` records.
    ///
    /// **Errors**: if `body` is too short for `count` records of any kind.
    pub fn new(body: &'a [u8], count: i32) -> Result<Self, BatchError> {
        let wanted = usize::try_from(count).map_err(|_| BatchError::BadCount(count))?;
        if body.len() / RECORD_SIZE_MIN < wanted {
            let index = i32::try_from(body.len() / RECORD_SIZE_MIN).unwrap_or(i32::MAX);
            return Err(BatchError::BadRecord {
                index,
                reason: SHORT,
            });
        }
        let views = Self {
            cursor: Cursor::new(body),
            index: 0,
            count,
        };
        if count == 0 && !body.is_empty() {
            return Err(BatchError::BadRecord {
                index: 0,
                reason: TRAILING,
            });
        }
        Ok(views)
    }

    /// Continues from a position that an earlier iteration reached.
    pub(crate) fn resume(body: &'a [u8], at: usize, index: i32, count: i32) -> Self {
        Self {
            cursor: Cursor::at(body, at),
            index,
            count,
        }
    }

    pub(crate) fn position(&self) -> usize {
        self.cursor.position()
    }

    #[must_use]
    pub fn remaining(&self) -> i32 {
        self.count - self.index
    }
}

pub(crate) const LENGTH_NEGATIVE: &str = "its length is negative";
pub(crate) const NO_HEADER_KEY: &str = "a header has no key";
pub(crate) const UNFILLED: &str = "its fields do not fill its length";
pub(crate) const TRAILING: &str = "bytes follow the last record";

impl<'a> Iterator for RecordViews<'a> {
    type Item = Result<RecordView<'a>, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.index == self.count {
            return None;
        }
        let index = self.index;
        self.index += 1;
        let mut read = RecordView::read(&mut self.cursor);
        if read.is_ok() && self.index == self.count && self.cursor.remaining() > 0 {
            read = Err(TRAILING);
        }
        Some(read.map_err(|reason| {
            self.count = self.index;
            BatchError::BadRecord { index, reason }
        }))
    }
}
