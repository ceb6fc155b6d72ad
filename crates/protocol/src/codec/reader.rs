//! Reads messages and checks all lengths.

use bytes::Bytes;
use types::Uuid;

use super::chunks::Records;
use super::error::DecodeError;
use super::text::Str;

#[cfg(any(test, feature = "testing"))]
use super::dice::Dice;

/// Limits for decoding a message.
///
/// The first two are Kafka's. The third limits memory: an array element of 2 bytes can become a
/// struct of 50 bytes. Some valid requests do this, too: a Metadata request for many topics with
/// names of one letter takes 16 times its size. So the limit is generous for small frames and
/// strict for large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecodeLimits {
    /// Elements per array.
    pub array_len_max: usize,
    /// Tagged fields per struct.
    pub tags_max: u32,
    /// Memory for all arrays of the message together, in bytes. Text, byte strings and records are
    /// slices of the frame and do not count, except for text that had to be mended.
    pub decoded_bytes_max: usize,
}

impl DecodeLimits {
    /// The limits for a frame of `len` bytes. The memory limit is 64 KiB, plus 16 bytes for each
    /// byte of the first MiB, plus 4 bytes for each further byte.
    #[must_use]
    pub const fn for_frame(len: usize) -> DecodeLimits {
        const MIB: usize = 1024 * 1024;
        let head = if len < MIB { len } else { MIB };
        DecodeLimits {
            array_len_max: 1_000_000,
            tags_max: 10_000,
            decoded_bytes_max: 64 * 1024 + 16 * head + 4 * (len - head),
        }
    }
}

/// For how many elements an array reserves memory in advance.
const RESERVED_ELEMENTS_MAX: usize = 1000;
/// What a text with memory of its own needs beside its bytes.
const TEXT_OVERHEAD_BYTES: usize = 32;

/// Reads the values of a message. The results share the buffer.
#[derive(Clone, Debug)]
pub struct Reader {
    buf: Bytes,
    pos: usize,
    /// The end of the message, or of the current tagged field.
    end: usize,
    limits: DecodeLimits,
    /// The rest of `limits.decoded_bytes_max`.
    budget: usize,
    #[cfg(any(test, feature = "testing"))]
    dice: Option<Dice>,
}

impl Reader {
    /// Uses the default limits for the length of `buf`.
    #[must_use]
    pub fn new(buf: Bytes) -> Reader {
        let limits = DecodeLimits::for_frame(buf.len());
        Reader::with_limits(buf, limits)
    }

    #[must_use]
    pub fn with_limits(buf: Bytes, limits: DecodeLimits) -> Reader {
        Reader {
            pos: 0,
            end: buf.len(),
            buf,
            limits,
            budget: limits.decoded_bytes_max,
            #[cfg(any(test, feature = "testing"))]
            dice: None,
        }
    }

    /// A reader that returns random values.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn from_dice(dice: Dice) -> Reader {
        let mut r = Reader::with_limits(Bytes::new(), DecodeLimits::for_frame(1 << 30));
        r.dice = Some(dice);
        r
    }

    /// Bytes of memory that the arrays read so far take.
    #[must_use]
    pub fn decoded_bytes(&self) -> usize {
        self.limits.decoded_bytes_max - self.budget
    }

    /// The number of unread bytes.
    #[must_use]
    #[inline]
    pub fn remaining(&self) -> usize {
        self.end - self.pos
    }

    /// The unread bytes.
    #[must_use]
    pub fn rest(&self) -> Bytes {
        self.buf.slice(self.pos..self.end)
    }

    /// Checks that all bytes were read.
    ///
    /// # Errors
    ///
    /// [`DecodeError::TrailingBytes`].
    pub fn expect_end(&self) -> Result<(), DecodeError> {
        match self.remaining() {
            0 => Ok(()),
            left => Err(DecodeError::TrailingBytes(left)),
        }
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(dice) = &mut self.dice {
            return Ok(dice.array());
        }
        match self.buf[self.pos..self.end].first_chunk::<N>() {
            Some(bytes) => {
                self.pos += N;
                Ok(*bytes)
            }
            None => Err(DecodeError::Truncated {
                needed: N,
                remaining: self.remaining(),
            }),
        }
    }

    fn slice(&mut self, len: usize) -> Result<Bytes, DecodeError> {
        if len > self.remaining() {
            return Err(DecodeError::Truncated {
                needed: len,
                remaining: self.remaining(),
            });
        }
        let bytes = self.buf.slice(self.pos..self.pos + len);
        self.pos += len;
        Ok(bytes)
    }

    /// Any byte except 0 is true.
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(dice) = &mut self.dice {
            return Ok(dice.bool());
        }
        Ok(self.array::<1>()? != [0])
    }

    #[inline]
    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        self.array().map(i8::from_be_bytes)
    }

    #[inline]
    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        self.array().map(i16::from_be_bytes)
    }

    pub fn u16(&mut self) -> Result<u16, DecodeError> {
        self.array().map(u16::from_be_bytes)
    }

    #[inline]
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        self.array().map(u32::from_be_bytes)
    }

    #[inline]
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.array().map(i64::from_be_bytes)
    }

    pub fn f64(&mut self) -> Result<f64, DecodeError> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(dice) = &mut self.dice {
            return Ok(dice.f64());
        }
        self.array().map(f64::from_be_bytes)
    }

    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        self.array().map(Uuid)
    }

    /// Reads a variable-length integer: seven bits per byte, the lowest first.
    pub fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.array()?;
            if shift == 28 && byte > 0x0f {
                break;
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong)
    }

    /// In flexible versions, a length is a varint of length + 1, and 0 means null. In other
    /// versions it is a plain number, and -1 means null.
    fn length(&mut self, flexible: bool, short: bool) -> Result<Option<usize>, DecodeError> {
        if flexible {
            // At most 2^32 - 2, which fits into a usize.
            return Ok((self.uvarint()? as usize).checked_sub(1));
        }
        let len = if short {
            i32::from(self.i16()?)
        } else {
            self.i32()?
        };
        match len {
            -1 => Ok(None),
            _ => usize::try_from(len)
                .map(Some)
                .map_err(|_| DecodeError::NegativeLength(len)),
        }
    }

    pub fn opt_str(&mut self, flexible: bool, nullable: bool) -> Result<Option<Str>, DecodeError> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(dice) = &mut self.dice {
            return Ok(dice.text(nullable));
        }
        let Some(len) = self.length(flexible, true)? else {
            return if nullable {
                Ok(None)
            } else {
                Err(DecodeError::UnexpectedNull)
            };
        };
        if len > i16::MAX as usize {
            return Err(DecodeError::StringTooLong(len));
        }
        let bytes = self.slice(len)?;
        match Str::from_utf8(bytes) {
            Ok(text) => Ok(Some(text)),
            Err(_) => self.mend_text(len).map(Some),
        }
    }

    /// Replaces the bytes that are not UTF-8 among the last `len`, as Kafka does. Clients in C and Go
    /// send any bytes as their id, or as the metadata of an offset.
    #[cold]
    fn mend_text(&mut self, len: usize) -> Result<Str, DecodeError> {
        let text = String::from_utf8_lossy(&self.buf[self.pos - len..self.pos]).into_owned();
        // It could not be written again.
        if text.len() > i16::MAX as usize {
            return Err(DecodeError::StringTooLong(text.len()));
        }
        self.charge(text.capacity() + TEXT_OVERHEAD_BYTES)?;
        Ok(Str::from(text))
    }

    pub fn str(&mut self, flexible: bool) -> Result<Str, DecodeError> {
        self.opt_str(flexible, false).map(Option::unwrap_or_default)
    }

    pub fn opt_bytes(
        &mut self,
        flexible: bool,
        nullable: bool,
    ) -> Result<Option<Bytes>, DecodeError> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(dice) = &mut self.dice {
            return Ok(dice.bytes(nullable));
        }
        match self.length(flexible, false)? {
            Some(len) => self.slice(len).map(Some),
            None if nullable => Ok(None),
            None => Err(DecodeError::UnexpectedNull),
        }
    }

    pub fn bytes(&mut self, flexible: bool) -> Result<Bytes, DecodeError> {
        self.opt_bytes(flexible, false)
            .map(Option::unwrap_or_default)
    }

    pub fn records(
        &mut self,
        flexible: bool,
        nullable: bool,
    ) -> Result<Option<Records>, DecodeError> {
        let Some(bytes) = self.opt_bytes(flexible, nullable)? else {
            return Ok(None);
        };
        self.charge(size_of::<Bytes>())?;
        Ok(Some(Records::from(bytes)))
    }

    /// Subtracts `memory` bytes from the budget.
    fn charge(&mut self, memory: usize) -> Result<(), DecodeError> {
        match self.budget.checked_sub(memory) {
            Some(left) => {
                self.budget = left;
                Ok(())
            }
            None => Err(DecodeError::TooLargeDecoded {
                frame: self.buf.len(),
            }),
        }
    }

    /// The byte before an optional struct.
    pub fn present(&mut self) -> Result<bool, DecodeError> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(dice) = &mut self.dice {
            return Ok(dice.bool());
        }
        Ok(self.i8()? >= 0)
    }

    /// Reads the length of an array and checks the limits. Each element takes at least `size_min`
    /// bytes in the message, and `memory` bytes when decoded.
    fn array_len(
        &mut self,
        flexible: bool,
        nullable: bool,
        size_min: usize,
        memory: usize,
    ) -> Result<Option<usize>, DecodeError> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(dice) = &mut self.dice {
            return Ok(dice.array_len(nullable));
        }
        let Some(len) = self.length(flexible, false)? else {
            return if nullable {
                Ok(None)
            } else {
                Err(DecodeError::UnexpectedNull)
            };
        };
        let max = self.limits.array_len_max;
        if len > max {
            return Err(DecodeError::ArrayTooLong { len, max });
        }
        let (needed, remaining) = (len.saturating_mul(size_min), self.remaining());
        if needed > remaining {
            return Err(DecodeError::ArrayExceedsMessage {
                len,
                needed,
                remaining,
            });
        }
        self.charge(len.saturating_mul(memory))?;
        Ok(Some(len))
    }

    fn opt_array<T>(
        &mut self,
        flexible: bool,
        nullable: bool,
        size_min: usize,
        mut element: impl FnMut(&mut Reader) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(len) = self.array_len(flexible, nullable, size_min, size_of::<T>())? else {
            return Ok(None);
        };
        let mut array = Vec::with_capacity(len.min(RESERVED_ELEMENTS_MAX));
        for _ in 0..len {
            array.push(element(self)?);
        }
        Ok(Some(array))
    }

    pub fn opt_numbers<T>(
        &mut self,
        flexible: bool,
        nullable: bool,
        element: fn(&mut Reader) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        self.opt_array(flexible, nullable, size_of::<T>(), element)
    }

    pub fn numbers<T>(
        &mut self,
        flexible: bool,
        element: fn(&mut Reader) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.opt_numbers(flexible, false, element)
            .map(Option::unwrap_or_default)
    }

    pub fn opt_strs(
        &mut self,
        flexible: bool,
        nullable: bool,
    ) -> Result<Option<Vec<Str>>, DecodeError> {
        self.opt_array(flexible, nullable, if flexible { 1 } else { 2 }, |r| {
            r.str(flexible)
        })
    }

    pub fn strs(&mut self, flexible: bool) -> Result<Vec<Str>, DecodeError> {
        self.opt_strs(flexible, false)
            .map(Option::unwrap_or_default)
    }

    /// Each struct takes at least `size_min` bytes.
    pub fn opt_structs<T>(
        &mut self,
        flexible: bool,
        nullable: bool,
        size_min: usize,
        version: i16,
        decode: fn(&mut Reader, i16) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        self.opt_array(flexible, nullable, size_min, |r| decode(r, version))
    }

    /// Each struct takes at least `size_min` bytes.
    pub fn structs<T>(
        &mut self,
        flexible: bool,
        size_min: usize,
        version: i16,
        decode: fn(&mut Reader, i16) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.opt_structs(flexible, false, size_min, version, decode)
            .map(Option::unwrap_or_default)
    }

    /// Starts reading the tagged fields at the end of a struct. Then call [`Tags::next`].
    pub fn tags(&mut self) -> Result<Tags, DecodeError> {
        let outer_end = self.end;
        #[cfg(any(test, feature = "testing"))]
        if self.dice.is_some() {
            return Ok(Tags {
                left: Dice::TAGS,
                current: None,
                outer_end,
            });
        }
        let count = self.uvarint()?;
        let max = self.limits.tags_max;
        if count > max {
            return Err(DecodeError::TooManyTags { count, max });
        }
        Ok(Tags {
            left: count,
            current: None,
            outer_end,
        })
    }

    /// Skips all tagged fields of a struct.
    pub fn skip_tags(&mut self) -> Result<(), DecodeError> {
        let mut tags = self.tags()?;
        if tags.left == 0 {
            return Ok(());
        }
        while tags.next(self)?.is_some() {
            self.skip_tag();
        }
        Ok(())
    }

    /// Skips the value of an unknown tagged field.
    pub fn skip_tag(&mut self) {
        self.pos = self.end;
    }
}

/// The tagged fields of a struct. Between two calls of [`Tags::next`], the reader ends at the end
/// of the current field.
#[derive(Debug)]
pub struct Tags {
    left: u32,
    current: Option<u32>,
    outer_end: usize,
}

impl Tags {
    /// The tag of the next field. `None` after the last one.
    pub fn next(&mut self, r: &mut Reader) -> Result<Option<u32>, DecodeError> {
        #[cfg(any(test, feature = "testing"))]
        if let Some(dice) = &mut r.dice {
            return Ok(dice.next_tag(&mut self.left));
        }
        if let Some(tag) = self.current {
            match r.remaining() {
                0 => r.end = self.outer_end,
                left => return Err(DecodeError::TagSize { tag, left }),
            }
        }
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        let tag = r.uvarint()?;
        if self.current.is_some_and(|previous| previous >= tag) {
            return Err(DecodeError::TagOrder(tag));
        }
        let size = r.uvarint()? as usize;
        if size > r.remaining() {
            return Err(DecodeError::Truncated {
                needed: size,
                remaining: r.remaining(),
            });
        }
        self.current = Some(tag);
        r.end = r.pos + size;
        Ok(Some(tag))
    }
}
