//! Reads the tokens of JSON. Strings without escapes are slices of the input.
//!
//! `serde_json` rounds a number of 30 digits, and the converter must keep them all.

use std::collections::BTreeMap;

use super::plan::VALUE_WEIGHT;
use crate::{Bytes, Error, Result, Str};

/// The deepest nesting of arrays and objects. Everything that walks a value recurses.
const DEPTH_MAX: usize = 128;
/// The longest number: Jackson's 1,000 digits, with a sign, a point and an exponent.
const NUMBER_BYTES_MAX: usize = 1016;

#[derive(Clone)]
pub(super) struct Reader<'a> {
    input: &'a Bytes,
    rest: &'a [u8],
    depth: usize,
    /// Missing fields, defaults and the columns of a null take memory but no bytes, so they have a limit.
    weight_left: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(input: &'a Bytes) -> Reader<'a> {
        Reader {
            input,
            rest: input,
            depth: 0,
            weight_left: VALUE_WEIGHT * (4096 + 20 * input.len()),
        }
    }

    /// The next byte behind any white space.
    pub(super) fn peek(&mut self) -> Option<u8> {
        while let [b' ' | b'\n' | b'\r' | b'\t', rest @ ..] = self.rest {
            self.rest = rest;
        }
        self.rest.first().copied()
    }

    /// Takes `byte` if it is next, behind any white space.
    pub(super) fn eat(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    /// Takes `bytes` if they are next.
    pub(super) fn eat_bytes(&mut self, bytes: &[u8]) -> bool {
        self.rest
            .strip_prefix(bytes)
            .map(|rest| self.rest = rest)
            .is_some()
    }

    pub(super) fn expect(&mut self, byte: u8) -> Result<()> {
        match self.eat(byte) {
            true => Ok(()),
            false => Err(self.expected(&format!("'{}'", char::from(byte)))),
        }
    }

    /// Takes `null`, `true` or `false`.
    pub(super) fn literal(&mut self) -> Result<Option<bool>> {
        for (text, value) in [("null", None), ("true", Some(true)), ("false", Some(false))] {
            if self.eat_bytes(text.as_bytes()) {
                return Ok(value);
            }
        }
        Err(self.expected("a value"))
    }

    /// Takes a number. It can have leading zeros, as in Java.
    pub(super) fn number(&mut self) -> Result<&'a str> {
        let start = self.rest;
        self.eat_bytes(b"-");
        self.digits()?;
        if self.eat_bytes(b".") {
            self.digits()?;
        }
        if self.eat_bytes(b"e") || self.eat_bytes(b"E") {
            if !self.eat_bytes(b"-") {
                self.eat_bytes(b"+");
            }
            self.digits()?;
        }
        let text = &start[..start.len() - self.rest.len()];
        if text.len() > NUMBER_BYTES_MAX {
            return Err(self.expected("a number of at most 1000 characters"));
        }
        Ok(str::from_utf8(text).expect("numbers are ASCII"))
    }

    pub(super) fn string(&mut self) -> Result<Str> {
        self.expect(b'"')?;
        let plain = self.plain_text();
        let bytes = if self.eat_bytes(b"\"") {
            self.input.slice_ref(plain)
        } else {
            let mut text = plain.to_vec();
            while !self.eat_bytes(b"\"") {
                let escaped = self
                    .escape()
                    .ok_or_else(|| self.expected("a valid escape or the end of the string"))?;
                text.extend_from_slice(escaped.encode_utf8(&mut [0; 4]).as_bytes());
                text.extend_from_slice(self.plain_text());
            }
            text.into()
        };
        Str::from_utf8(bytes).map_err(|_| self.expected("a string in UTF-8"))
    }

    /// Takes the name of a member, and its colon.
    pub(super) fn name(&mut self) -> Result<Str> {
        let name = self.string()?;
        self.expect(b':')?;
        Ok(name)
    }

    /// Takes an array or an object. `item` takes each item, or each name with its value.
    pub(super) fn list(
        &mut self,
        [open, close]: [u8; 2],
        mut item: impl FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.expect(open)?;
        if self.depth == DEPTH_MAX {
            return Err(Error::bad_record(format_args!(
                "the JSON has more than {DEPTH_MAX} levels"
            )));
        }
        self.depth += 1;
        if !self.eat(close) {
            item(self)?;
            while self.eat(b',') {
                item(self)?;
            }
            self.expect(close)?;
        }
        self.depth -= 1;
        Ok(())
    }

    /// Takes an object, and returns the text of each member. Of two with one name, the later counts.
    pub(super) fn members(&mut self) -> Result<BTreeMap<Str, Bytes>> {
        let mut members = BTreeMap::new();
        self.list(*b"{}", |this| {
            members.insert(this.name()?, this.input.slice_ref(this.skip()?));
            Ok(())
        })?;
        Ok(members)
    }

    /// Takes any value, and returns its text.
    pub(super) fn skip(&mut self) -> Result<&'a [u8]> {
        let first = self.peek();
        let start = self.rest;
        match first {
            Some(b'{') => self.list(*b"{}", |this| {
                this.name().and_then(|_| this.skip()).map(drop)
            }),
            Some(b'[') => self.list(*b"[]", |this| this.skip().map(drop)),
            Some(b'"') => self.string().map(drop),
            Some(b'-' | b'0'..=b'9') => self.number().map(drop),
            _ => self.literal().map(drop),
        }?;
        Ok(&start[..start.len() - self.rest.len()])
    }

    /// Raises the limit of [`Reader::spend`].
    pub(super) fn allow(&mut self, weight: usize) {
        self.weight_left += weight;
    }

    /// Counts what the schema adds to the JSON, in the unit of [`VALUE_WEIGHT`].
    pub(super) fn spend(&mut self, weight: usize) -> Result<()> {
        let left = self.weight_left.checked_sub(weight);
        self.weight_left = left.ok_or_else(|| {
            Error::bad_record(
                "the schema adds far more fields and defaults than the JSON has bytes",
            )
        })?;
        Ok(())
    }

    /// Checks that only white space is left.
    pub(super) fn end(&mut self) -> Result<()> {
        match self.peek() {
            None => Ok(()),
            Some(_) => Err(self.expected("the end")),
        }
    }

    fn digits(&mut self) -> Result<()> {
        let count = self
            .rest
            .iter()
            .take_while(|it| it.is_ascii_digit())
            .count();
        self.rest = &self.rest[count..];
        if count == 0 {
            Err(self.expected("a digit"))
        } else {
            Ok(())
        }
    }

    fn plain_text(&mut self) -> &'a [u8] {
        let length = run_length(self.rest, |byte| {
            (byte < 0x20) | (byte == b'"') | (byte == b'\\')
        });
        let plain;
        (plain, self.rest) = self.rest.split_at(length);
        plain
    }

    fn escape(&mut self) -> Option<char> {
        let [b'\\', letter, rest @ ..] = self.rest else {
            return None;
        };
        if *letter == b'u' {
            let first = self.utf16_unit()?;
            let units = std::iter::once(first).chain(std::iter::from_fn(|| self.utf16_unit()));
            return char::decode_utf16(units).next()?.ok();
        }
        let index = b"\"\\/bfnrt".iter().position(|it| it == letter)?;
        self.rest = rest;
        Some(b"\"\\/\x08\x0c\n\r\t"[index].into())
    }

    fn utf16_unit(&mut self) -> Option<u16> {
        let (digits, rest) = self.rest.strip_prefix(b"\\u")?.split_at_checked(4)?;
        self.rest = rest;
        (digits.iter()).try_fold(0, |unit, digit| {
            Some((unit << 4) | char::from(*digit).to_digit(16)? as u16)
        })
    }

    #[cold]
    fn expected(&self, what: &str) -> Error {
        let position = self.input.len() - self.rest.len();
        Error::bad_record(format_args!(
            "invalid JSON at byte {position}: expected {what}"
        ))
    }
}

/// The number of bytes before the first special one.
#[inline]
pub(super) fn run_length(bytes: &[u8], is_special: impl Fn(u8) -> bool) -> usize {
    // A test of 16 bytes without a branch compiles to vector instructions.
    let is_plain = |chunk: &&[u8; 16]| {
        !chunk
            .iter()
            .fold(false, |found, it| found | is_special(*it))
    };
    let start = 16
        * bytes
            .as_chunks::<16>()
            .0
            .iter()
            .take_while(is_plain)
            .count();
    start
        + bytes[start..]
            .iter()
            .take_while(|it| !is_special(**it))
            .count()
}
