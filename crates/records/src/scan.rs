//! Reads the records of a stream, which need not fit into memory. Keys, values and headers are
//! skipped. The format and its rules are those of [`crate::walk`].

use std::io::Write;

use crate::compression::Stream;
use crate::layout::BatchError;
use crate::varint::{Cursor, SHORT, varint_size, varlong_size, write_varint, write_varlong};
use crate::walk::{
    LENGTH_NEGATIVE, NO_HEADER_KEY, RecordView, TRAILING, UNFILLED, checked_headers_count,
};

/// The fields of a record that validation needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outline {
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    pub has_key: bool,
}

/// Calls `visit` with the index and the outline of each record. `stream` must contain exactly
/// `count` records. Returns their size in bytes.
#[inline]
pub(crate) fn scan(
    stream: &mut Stream<'_>,
    count: i32,
    mut visit: impl FnMut(i32, Outline),
) -> Result<usize, BatchError> {
    let (mut index, mut size) = (0, 0);
    while index < count {
        let (mut cursor, mut whole) = (Cursor::new(stream.peek()?), 0);
        while index < count
            && let Ok(view) = RecordView::read(&mut cursor)
        {
            let outline = Outline {
                timestamp_delta: view.timestamp_delta,
                offset_delta: view.offset_delta,
                has_key: view.key.is_some(),
            };
            visit(index, outline);
            (index, whole) = (index + 1, cursor.position());
        }
        stream.consume(whole);
        size += whole;
        if index < count {
            // This record is invalid, or it goes on in the next piece.
            let mut fields = Fields::of_next_record(stream, index)?;
            visit(index, fields.outline()?);
            (index, size) = (index + 1, size + fields.position);
        }
    }
    if !stream.peek()?.is_empty() {
        let (index, reason) = (count - 1, TRAILING);
        return Err(BatchError::BadRecord { index, reason });
    }
    Ok(size)
}

/// Copies `count` records to `out`, with the offset deltas 0, 1, 2, ...
///
/// **Panics** if `out` fails.
pub(crate) fn renumber(
    stream: &mut Stream<'_>,
    count: i32,
    out: &mut dyn Write,
) -> Result<(), BatchError> {
    let mut write = |bytes: &[u8]| {
        out.write_all(bytes)
            .expect("writing to memory does not fail");
    };
    let mut head = Vec::new();
    for index in 0..count {
        let mut fields = Fields::of_next_record(stream, index)?;
        let (attributes, timestamp_delta, _) =
            (fields.byte()?, fields.varlong()?, fields.varint()?);
        let rest = fields.remaining();
        let length = 1 + varlong_size(timestamp_delta) + varint_size(index) + rest;
        let length = i32::try_from(length).map_err(|_| fields.bad("it is too long"))?;
        head.clear();
        write_varint(&mut head, length);
        head.push(attributes);
        write_varlong(&mut head, timestamp_delta);
        write_varint(&mut head, index);
        write(&head);
        fields.pass(rest, &mut write)?;
    }
    Ok(())
}

/// Reads the fields of one record, across the pieces of a stream.
struct Fields<'s, 'a> {
    stream: &'s mut Stream<'a>,
    index: i32,
    /// The bytes read so far, with those of the record's length.
    position: usize,
    end: usize,
}

impl<'s, 'a> Fields<'s, 'a> {
    fn of_next_record(stream: &'s mut Stream<'a>, index: i32) -> Result<Self, BatchError> {
        let mut fields = Fields {
            stream,
            index,
            position: 0,
            end: usize::MAX,
        };
        let length = usize::try_from(fields.varint()?).map_err(|_| fields.bad(LENGTH_NEGATIVE))?;
        fields.end = fields.position + length;
        Ok(fields)
    }

    fn outline(&mut self) -> Result<Outline, BatchError> {
        let _attributes = self.byte()?;
        let outline = Outline {
            timestamp_delta: self.varlong()?,
            offset_delta: self.varint()?,
            has_key: self.skip_nullable()?,
        };
        self.skip_nullable()?;
        let count = checked_headers_count(self.varint()?, self.remaining());
        for _ in 0..count.map_err(|reason| self.bad(reason))? {
            if !self.skip_nullable()? {
                return Err(self.bad(NO_HEADER_KEY));
            }
            self.skip_nullable()?;
        }
        match self.remaining() {
            0 => Ok(outline),
            _ => Err(self.bad(UNFILLED)),
        }
    }

    fn remaining(&self) -> usize {
        self.end - self.position
    }

    /// Returns false if the field is null.
    fn skip_nullable(&mut self) -> Result<bool, BatchError> {
        match usize::try_from(self.varint()?) {
            Ok(length) => self.pass(length, |_| {}).map(|()| true),
            Err(_) => Ok(false),
        }
    }

    /// Consumes `count` bytes, and shows them to `see`.
    #[inline]
    fn pass(&mut self, mut count: usize, mut see: impl FnMut(&[u8])) -> Result<(), BatchError> {
        if count > self.remaining() {
            return Err(self.bad(SHORT));
        }
        self.position += count;
        while count > 0 {
            let piece = self.stream.peek()?;
            let step = piece.len().min(count);
            if step == 0 {
                return Err(self.bad(SHORT));
            }
            see(&piece[..step]);
            self.stream.consume(step);
            count -= step;
        }
        Ok(())
    }

    #[inline]
    fn byte(&mut self) -> Result<u8, BatchError> {
        let mut byte = 0;
        self.pass(1, |bytes| byte = bytes[0])?;
        Ok(byte)
    }

    fn varint(&mut self) -> Result<i32, BatchError> {
        let bytes = self.varint_bytes()?;
        Cursor::new(&bytes).varint().map_err(|it| self.bad(it))
    }

    fn varlong(&mut self) -> Result<i64, BatchError> {
        let bytes = self.varint_bytes()?;
        Cursor::new(&bytes).varlong().map_err(|it| self.bad(it))
    }

    #[inline]
    fn varint_bytes(&mut self) -> Result<[u8; 10], BatchError> {
        let mut bytes = [0; 10];
        for byte in &mut bytes {
            *byte = self.byte()?;
            if *byte < 0x80 {
                break;
            }
        }
        Ok(bytes)
    }

    fn bad(&self, reason: &'static str) -> BatchError {
        let index = self.index;
        BatchError::BadRecord { index, reason }
    }
}
