//! Splits an input into JSON values: one on each line, pretty-printed, or the items of an array.
//!
//! The stream of `serde_json` gives an array only as a whole, and skips the empty lines that are tombstones here.

use std::io::{self, BufRead};

/// No request can be larger.
const VALUE_BYTES_MAX: usize = super::REQUEST_BYTES_MAX;

pub(super) struct Values {
    /// Whether an array at the top is a list of records, and not itself a record.
    opens_arrays: bool,
    /// Whether an empty line is an empty value.
    keeps_empty_lines: bool,
    /// The line of the next byte, from 1.
    line: u64,
    is_line_empty: bool,
    place: Place,
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Top,
    BeforeFirstItem,
    BeforeItem,
    AfterItem,
}

impl Values {
    pub fn new(opens_arrays: bool, keeps_empty_lines: bool) -> Values {
        Values {
            opens_arrays,
            keeps_empty_lines,
            line: 1,
            is_line_empty: true,
            place: Place::Top,
        }
    }

    /// Returns the next value and its first line. Only the brackets of the value are checked.
    pub fn next(&mut self, input: &mut dyn BufRead) -> io::Result<Option<(Vec<u8>, u64)>> {
        loop {
            let Some(&byte) = input.fill_buf()?.first() else {
                return match self.place {
                    Place::Top => Ok(None),
                    _ => Err(self.wrong("the input ends inside an array")),
                };
            };
            let is_empty_line =
                std::mem::replace(&mut self.is_line_empty, byte == b'\n') && byte == b'\n';
            self.place = match (self.place, byte) {
                (place, _) if byte.is_ascii_whitespace() => place,
                (Place::Top, b'[') if self.opens_arrays => Place::BeforeFirstItem,
                (Place::BeforeFirstItem | Place::AfterItem, b']') => Place::Top,
                (Place::AfterItem, b',') => Place::BeforeItem,
                (Place::AfterItem, _) => {
                    return Err(self.wrong("expected `,` or `]` after an item of the array"));
                }
                (Place::Top, b',') => {
                    return Err(
                        self.wrong("records with commas between them need `[` and `]` around them")
                    );
                }
                (_, b',' | b']') => return Err(self.wrong("expected a value")),
                _ => return self.value(input).map(Some),
            };
            input.consume(1);
            self.line += u64::from(byte == b'\n');
            if is_empty_line && self.keeps_empty_lines && self.place == Place::Top {
                return Ok(Some((Vec::new(), self.line - 1)));
            }
        }
    }

    fn value(&mut self, input: &mut dyn BufRead) -> io::Result<(Vec<u8>, u64)> {
        let mut scan = Scan {
            is_item: self.place != Place::Top,
            ..Scan::default()
        };
        let mut value = Vec::new();
        loop {
            let buffer = input.fill_buf()?;
            let end = buffer
                .iter()
                .enumerate()
                .find_map(|(at, byte)| Some(at + scan.end(*byte)?));
            let (length, is_complete) = (
                end.unwrap_or(buffer.len()),
                end.is_some() || buffer.is_empty(),
            );
            value.extend(&buffer[..length]);
            input.consume(length);
            if value.len() > VALUE_BYTES_MAX {
                return Err(self.wrong(&format!("the value has more than {VALUE_BYTES_MAX} bytes")));
            } else if is_complete {
                break;
            }
        }
        let first = self.line;
        self.line += value.iter().filter(|it| **it == b'\n').count() as u64;
        if scan.is_item {
            self.place = Place::AfterItem;
        }
        Ok((value, first))
    }

    fn wrong(&self, why: &str) -> io::Error {
        io::Error::other(format!("line {}: {why}", self.line))
    }
}

#[derive(Default)]
struct Scan {
    is_item: bool,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// Whether the last byte that is no space ended a value.
    follows_value: bool,
}

impl Scan {
    /// Returns 1 if the value ends with this byte, and 0 if it has ended before it.
    fn end(&mut self, byte: u8) -> Option<usize> {
        if self.is_in_string {
            let is_escaped = self.is_escaped;
            self.is_escaped = byte == b'\\' && !is_escaped;
            self.is_in_string = byte != b'"' || is_escaped;
            return (byte == b'\n').then_some(0);
        }
        match byte {
            // A number or a string at the top takes its whole line, so that `1,5` is an error.
            b'\n' if self.depth == 0 => return Some(0),
            b',' | b']' if self.depth == 0 && self.is_item => return Some(0),
            _ if byte.is_ascii_whitespace() => return None,
            // A bracket is missing, and the next record must not become a part of this one.
            b'{' | b'[' if self.follows_value => return Some(1),
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' if self.depth <= 1 => return Some(1),
            b'}' | b']' => self.depth -= 1,
            b'"' => self.is_in_string = true,
            _ => {}
        }
        self.follows_value = !b"{[,:".contains(&byte);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A buffer of one byte splits each value at every position.
    fn split(mut values: Values, text: &str) -> String {
        let mut input = io::BufReader::with_capacity(1, text.as_bytes());
        let mut found = Vec::new();
        while let Some(next) = values.next(&mut input).transpose() {
            match next {
                Ok((value, line)) => found.push(format!("{line}={}", value.escape_ascii())),
                Err(error) => return format!("{} {error}", found.join(" ")),
            }
        }
        found.join(" ").replace("\\\"", "\"")
    }

    #[test]
    fn values_are_lines_blocks_or_items() {
        for (text, expected) in [
            (
                "{\"a\":1}\n\n{\"a\":\"}\"}{}\n",
                r#"1={"a":1} 3={"a":"}"} 3={}"#,
            ),
            ("{\n \"a\": [1]\n}\n{}", r#"1={\n "a": [1]\n} 4={}"#),
            (
                "[\n {},\n 1, \"a,]\", [2]\n]\n[]\n[3]",
                r#"2={} 3=1 3="a,]" 3=[2] 6=3"#,
            ),
            ("1,5\n\"a\"\n", r#"1=1,5 2="a""#),
            ("{\"a\":1\n{}", r#"1={"a":1\n{ 2=}"#),
            (
                "[{},\n{}",
                "1={} 2={} line 2: the input ends inside an array",
            ),
            ("[{},\n]", "1={} line 2: expected a value"),
            (
                "[{}\n{}]",
                "1={} line 2: expected `,` or `]` after an item of the array",
            ),
        ] {
            assert_eq!(split(Values::new(true, false), text), expected);
        }
    }

    #[test]
    fn an_array_can_be_a_record_and_an_empty_line_a_tombstone() {
        assert_eq!(
            split(Values::new(false, true), "[1,2]\n\n[3]\n"),
            "1=[1,2] 2= 3=[3]"
        );
    }
}
