//! Decodes lines while they arrive, from an input that can also be binary.
//!
//! * A byte order mark names the encoding. Without one, no character is converted.
//! * `\r\n` ends a line of UTF-8. A line in another encoding stays as it is.
//! * A line with control characters is binary. Nothing is changed from there on, unless a line has ended with `\r\n`.
//! * `\r` alone ends lines only in a text without `\n`. Elsewhere it is a part of its line.
//!
//! The result does not depend on the pieces in which the input arrives.

use std::io::{self, BufRead, Read};

use encoding_rs::{Decoder, Encoding, UTF_8};

use crate::{Error, convert};

/// A longer line counts as binary, so that it need not be kept in memory.
const LINE_BYTES_MAX: usize = 128 << 20;

/// What a [`Reader`] has found in its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// It removed the byte order mark of UTF-8.
    ByteOrderMark,
    /// It converts UTF-16.
    Utf16,
    /// It changed a line end to `\n`.
    LineEnd,
    /// A line has no control characters, but is not UTF-8. It stays as it is.
    OtherEncoding,
}

/// Gives the lines of its input in UTF-8, each ended by `\n`. It passes on each line as soon as that is complete.
///
/// Damaged UTF-16 is an error of the kind [`io::ErrorKind::InvalidData`], after the lines before it.
pub struct Reader<R, F> {
    input: R,
    report: F,
    reported: Vec<Finding>,
    /// Whether a byte order mark can still come.
    is_at_start: bool,
    utf16: Option<Decoder>,
    keeps_line_ends: bool,
    /// The decoded start of a line.
    unfinished: Vec<u8>,
    ready: io::Cursor<Vec<u8>>,
    /// The number of `\n` that were passed on.
    lines: usize,
    /// What follows `ready`, if the input has ended.
    end: Option<Result<(), Error>>,
}

impl<R: BufRead, F: FnMut(Finding)> Reader<R, F> {
    /// `report` is called once for each kind of finding.
    pub fn new(input: R, report: F) -> Self {
        Reader {
            input,
            report,
            reported: Vec::new(),
            is_at_start: true,
            utf16: None,
            keeps_line_ends: false,
            unfinished: Vec::new(),
            ready: io::Cursor::default(),
            lines: 0,
            end: None,
        }
    }

    /// Only decodes, for an input whose records are not lines.
    #[must_use]
    pub fn keeping_line_ends(mut self) -> Self {
        self.keeps_line_ends = true;
        self
    }

    fn found(&mut self, finding: Finding) {
        if !self.reported.contains(&finding) {
            self.reported.push(finding);
            (self.report)(finding);
        }
    }

    fn read_piece(&mut self) -> io::Result<()> {
        let piece = self.input.fill_buf()?;
        let (length, is_last) = (piece.len(), piece.is_empty());
        let mut searched = self.unfinished.len();
        self.unfinished.extend_from_slice(piece);
        self.input.consume(length);
        if self.is_at_start {
            if !is_last && matches!(self.unfinished[..], [0xef | 0xfe | 0xff] | [0xef, 0xbb]) {
                return Ok(());
            }
            (self.is_at_start, searched) = (false, 0);
            self.follow_mark();
        }
        let mut is_valid = true;
        if let Some(decoder) = &mut self.utf16 {
            let text;
            (text, is_valid) = convert(decoder, &self.unfinished[searched..], is_last);
            self.unfinished.splice(searched.., text.into_bytes());
        }
        self.finish_lines(searched, is_last && is_valid);
        self.end = match is_valid {
            true => is_last.then_some(Ok(())),
            false => Some(Err(Error::NotUtf16(self.lines + 1))),
        };
        Ok(())
    }

    fn follow_mark(&mut self) {
        let Some((encoding, mark_bytes)) = Encoding::for_bom(&self.unfinished) else {
            return;
        };
        self.unfinished.drain(..mark_bytes);
        if encoding == UTF_8 {
            self.found(Finding::ByteOrderMark);
        } else {
            self.found(Finding::Utf16);
            self.utf16 = Some(encoding.new_decoder_without_bom_handling());
        }
    }

    /// Moves the complete lines to `ready`. No line ends in the first `searched` bytes.
    fn finish_lines(&mut self, searched: usize, is_last: bool) {
        let mut text = std::mem::take(&mut self.unfinished);
        self.keeps_line_ends |= searched > LINE_BYTES_MAX;
        let last_end = text[searched..].iter().rposition(|it| *it == b'\n');
        let mut complete = last_end.map_or(0, |at| searched + at + 1);
        if is_last || self.keeps_line_ends {
            complete = text.len();
        }
        for line in text[..complete].split_inclusive(|it| *it == b'\n') {
            self.finish_line(line);
        }
        text.drain(..complete);
        self.unfinished = text;
    }

    fn finish_line(&mut self, line: &[u8]) {
        let is_whole_input = self.lines == 0 && !line.ends_with(b"\n");
        self.lines += usize::from(line.ends_with(b"\n"));
        let changed = self.as_text(line).and_then(|text| match is_whole_input {
            true => text.contains('\r').then(|| text.replace('\r', "\n")),
            false => Some([text.trim_suffix('\n').strip_suffix('\r')?, "\n"].concat()),
        });
        if changed.is_some() {
            self.found(Finding::LineEnd);
        }
        let line = changed.as_ref().map_or(line, String::as_bytes);
        self.ready.get_mut().extend_from_slice(line);
    }

    /// `None` if the line must stay as it is.
    fn as_text<'a>(&mut self, line: &'a [u8]) -> Option<&'a str> {
        let is_control = |byte: &u8| *byte < b' ' && !byte.is_ascii_whitespace() && *byte != 0x1b;
        if self.keeps_line_ends || line.iter().any(is_control) {
            self.keeps_line_ends |= !self.reported.contains(&Finding::LineEnd);
            return None;
        }
        let text = str::from_utf8(line);
        text.inspect_err(|_| self.found(Finding::OtherEncoding))
            .ok()
    }
}

impl<R: BufRead, F: FnMut(Finding)> BufRead for Reader<R, F> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.ready.fill_buf()?.is_empty() {
            self.ready.get_mut().clear();
            self.ready.set_position(0);
            match self.end.clone() {
                None => self.read_piece()?,
                Some(Ok(())) => break,
                Some(Err(error)) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
            }
        }
        self.ready.fill_buf()
    }

    fn consume(&mut self, amount: usize) {
        self.ready.consume(amount);
    }
}

impl<R: BufRead, F: FnMut(Finding)> Read for Reader<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.ready.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::Finding::*;
    use super::*;

    #[track_caller]
    fn check(input: &[u8], expected: &[u8], findings: &[Finding]) {
        for piece_bytes in [1, 2, 3, input.len() + 1] {
            let (mut read, mut found) = (Vec::new(), Vec::new());
            let pieces = io::BufReader::with_capacity(piece_bytes, input);
            let mut reader = Reader::new(pieces, |it| found.push(it));
            reader.read_to_end(&mut read).unwrap();
            assert!(read == expected, "{}", read.escape_ascii());
            assert_eq!(found, findings);
        }
    }

    fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let units = [0xfeff].into_iter().chain(text.encode_utf16());
        units.flat_map(bytes).collect()
    }

    #[test]
    fn text_of_each_system() {
        check(b"", b"", &[]);
        check(b"a\n\nb", b"a\n\nb", &[]);
        check(b"\xef\xbb\xbfa\n", b"a\n", &[ByteOrderMark]);
        check(b"a\r\n\r\nb\r\n", b"a\n\nb\n", &[LineEnd]);
        check(b"a\nb\r\nc", b"a\nb\nc", &[LineEnd]);
        check(b"a\r\rb\r", b"a\n\nb\n", &[LineEnd]);
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let input = utf16("\u{4e0a}\r\n\u{1f980}", bytes);
            check(&input, "\u{4e0a}\n\u{1f980}".as_bytes(), &[Utf16, LineEnd]);
        }
    }

    #[test]
    fn a_line_in_another_encoding_stays() {
        for input in [b"f\xfcr\r\n".as_slice(), b"\xff\xfd\r\n", b"\xef\xbb"] {
            check(input, input, &[OtherEncoding]);
        }
    }

    #[test]
    fn binary_data_and_a_carriage_return_inside_a_line_stay() {
        for input in [
            b"10%\r20%\nb\n".as_slice(),
            b"\x08\r\nplain\r\n",
            b"plain\n\0\r\nplain\r\n",
            b"\0\r\x01\r",
        ] {
            check(input, input, &[]);
        }
        check(b"a\r\n\0\r\nb\r\n", b"a\n\0\r\nb\n", &[LineEnd]);
    }

    #[test]
    fn damaged_utf16_fails_after_the_whole_lines() {
        let mut input = utf16("a\nbc", u16::to_le_bytes);
        input.pop();
        let mut lines = Reader::new(&input[..], |_| {}).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "a");
        let error = lines.next().unwrap().unwrap_err();
        assert_eq!(error.to_string(), Error::NotUtf16(2).to_string());
    }

    #[test]
    fn a_line_does_not_wait_for_the_next_one() {
        let mut input = io::BufReader::with_capacity(3, &b"a\r\nb\r\n"[..]);
        let first = Reader::new(&mut input, |_| {}).lines().next();
        assert_eq!(first.unwrap().unwrap(), "a");
        assert_eq!(input.into_inner(), b"b\r\n");
    }
}
