//! Decodes lines while they arrive, from an input that can also be binary.
//!
//! Binary data must stay as they are, so this guesses less than [`crate::decode`] does:
//!
//! * UTF-16 needs its byte order mark, and a first line that is text.
//! * `\r\n` ends a line that is text. After a binary line nothing is changed, unless the first line ended with `\r\n`.
//! * `\r` alone ends lines only in a text without `\n`. Elsewhere it is a part of its line.
//!
//! The result does not depend on the pieces in which the input arrives.

use std::io::{self, BufRead, Read};

use crate::Error;
use crate::encoding::{Encoding, MARKS};

/// If this many bytes have no line end, they decide how the input is read.
const LOOK_AHEAD_BYTES: usize = 1 << 20;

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
    /// A line looks like text in an encoding such as Latin-1. Its characters stay as they are.
    OtherEncoding,
}

/// Gives the lines of its input in UTF-8, each ended by `\n`. It passes on each line as soon as that is complete.
///
/// Damaged UTF-16 is an error of the kind [`io::ErrorKind::InvalidData`], after the lines before it.
pub struct Reader<R, F> {
    input: R,
    report: F,
    reported: Vec<Finding>,
    /// `None` until the start of the input shows it.
    encoding: Option<Encoding>,
    line_ends: LineEnds,
    undecoded: Vec<u8>,
    /// The decoded start of a line.
    unfinished: Vec<u8>,
    ready: io::Cursor<Vec<u8>>,
    /// The number of lines that were decoded from UTF-16.
    lines: usize,
    /// What follows `ready`, if the input has ended.
    end: Option<Result<(), Error>>,
}

/// How the first line ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LineEnds {
    Unknown,
    Lf,
    CrLf,
    Cr,
    /// They stay as they are.
    Kept,
}

impl<R: BufRead, F: FnMut(Finding)> Reader<R, F> {
    /// `report` is called once for each kind of finding.
    pub fn new(input: R, report: F) -> Self {
        Reader {
            input,
            report,
            reported: Vec::new(),
            encoding: None,
            line_ends: LineEnds::Unknown,
            undecoded: Vec::new(),
            unfinished: Vec::new(),
            ready: io::Cursor::default(),
            lines: 0,
            end: None,
        }
    }

    /// Only decodes, for an input whose records are not lines.
    #[must_use]
    pub fn keeping_line_ends(mut self) -> Self {
        self.line_ends = LineEnds::Kept;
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
        self.undecoded.extend_from_slice(piece);
        self.input.consume(length);
        let Some(encoding) = self.encoding.or_else(|| self.detect(is_last)) else {
            return Ok(());
        };
        let searched = self.unfinished.len();
        if encoding == Encoding::Utf8 {
            self.unfinished.append(&mut self.undecoded);
        } else {
            let mut text = String::new();
            let taken = encoding.decode(&self.undecoded, &mut text);
            self.undecoded.drain(..taken);
            self.lines += text.matches('\n').count();
            self.unfinished.extend_from_slice(text.as_bytes());
        }
        if is_damaged(&self.undecoded, is_last) {
            self.end = Some(Err(Error::NotUtf16(self.lines + 1)));
        } else if is_last {
            self.end = Some(Ok(()));
        }
        self.finish_lines(searched);
        Ok(())
    }

    /// Sets the encoding and removes its mark. `None` if that needs more input.
    fn detect(&mut self, is_last: bool) -> Option<Encoding> {
        let start = &self.undecoded[..];
        let is_in_mark = |mark: &[u8]| mark.len() > start.len() && mark.starts_with(start);
        let (encoding, body) = match Encoding::marked(start) {
            None if !is_last && MARKS.iter().any(|(mark, _)| is_in_mark(mark)) => return None,
            Some((Encoding::Utf8, body)) => (Encoding::Utf8, body),
            Some((utf16, body)) if starts_with_text(utf16, body, is_last)? => (utf16, body),
            _ => (Encoding::Utf8, start),
        };
        let mark_bytes = start.len() - body.len();
        self.undecoded.drain(..mark_bytes);
        match encoding {
            Encoding::Utf16 { .. } => self.found(Finding::Utf16),
            Encoding::Utf8 if mark_bytes > 0 => self.found(Finding::ByteOrderMark),
            Encoding::Utf8 => {}
        }
        self.encoding = Some(encoding);
        self.encoding
    }

    /// Moves the complete lines to `ready`. No line ends in the first `searched` bytes.
    fn finish_lines(&mut self, mut searched: usize) {
        let mut text = std::mem::take(&mut self.unfinished);
        let is_last = self.end == Some(Ok(()));
        if self.line_ends == LineEnds::Unknown && (is_last || text.len() >= LOOK_AHEAD_BYTES) {
            let start = &text[..text.len().min(LOOK_AHEAD_BYTES)];
            if !start.contains(&b'\n') && start.contains(&b'\r') && kind(start) != Kind::Binary {
                (self.line_ends, searched) = (LineEnds::Cr, 0);
            }
        }
        if searched > LINE_BYTES_MAX {
            self.line_ends = LineEnds::Kept;
        }
        let is_cr = self.line_ends == LineEnds::Cr;
        // A `\r` at the end of the piece can be the start of `\r\n`.
        let ends_line = |at: &usize| match text[*at] {
            b'\r' => is_cr && text.get(at + 1).is_some_and(|next| *next != b'\n'),
            byte => byte == b'\n',
        };
        let line_ends = (searched.saturating_sub(1)..text.len()).filter(ends_line);
        let mut start = 0;
        for end in line_ends {
            if self.line_ends == LineEnds::Kept {
                break;
            }
            self.finish_line(&text[start..=end]);
            start = end + 1;
        }
        if start < text.len() && (is_last || self.line_ends == LineEnds::Kept) {
            self.finish_line(&text[start..]);
            start = text.len();
        }
        text.drain(..start);
        self.unfinished = text;
    }

    fn finish_line(&mut self, line: &[u8]) {
        let kind = match self.line_ends {
            LineEnds::Kept => Kind::Binary,
            _ => kind(line),
        };
        let content = line.strip_suffix(b"\n").unwrap_or(line).strip_suffix(b"\r");
        self.line_ends = match (self.line_ends, kind) {
            (LineEnds::Unknown | LineEnds::Lf, Kind::Binary) => LineEnds::Kept,
            (LineEnds::Unknown, _) if content.is_some() => LineEnds::CrLf,
            (LineEnds::Unknown, _) => LineEnds::Lf,
            (known, _) => known,
        };
        if kind == Kind::OtherEncoding {
            self.found(Finding::OtherEncoding);
        }
        match content.filter(|_| kind != Kind::Binary || self.line_ends == LineEnds::Cr) {
            Some(content) => {
                self.found(Finding::LineEnd);
                self.ready.get_mut().extend_from_slice(content);
                self.ready.get_mut().push(b'\n');
            }
            None => self.ready.get_mut().extend_from_slice(line),
        }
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

/// Whether the bytes that could not be decoded are more than the start of a character.
fn is_damaged(undecoded: &[u8], is_last: bool) -> bool {
    undecoded.len() >= 4 || (is_last && !undecoded.is_empty())
}

/// Whether the first line is text in this encoding. `None` if that needs more input.
fn starts_with_text(encoding: Encoding, bytes: &[u8], is_last: bool) -> Option<bool> {
    let start = &bytes[..bytes.len().min(LOOK_AHEAD_BYTES)];
    let mut text = String::new();
    let taken = encoding.decode(start, &mut text);
    let line = match text.find(['\r', '\n']) {
        Some(end) => &text[..=end],
        None if is_damaged(&start[taken..], is_last) => return Some(false),
        None if is_last || start.len() == LOOK_AHEAD_BYTES => &text,
        None => return None,
    };
    // Nearly any two bytes are a character, but few are one of ASCII.
    Some(kind(line.as_bytes()) == Kind::Utf8 && line.chars().any(|it| it.is_ascii()))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Utf8,
    OtherEncoding,
    Binary,
}

fn kind(line: &[u8]) -> Kind {
    let is_control = |byte: &u8| *byte < b' ' && !byte.is_ascii_whitespace() && *byte != 0x1b;
    if line.iter().any(is_control) {
        return Kind::Binary;
    }
    let content = line.trim_ascii_end();
    match str::from_utf8(line) {
        // The look-ahead can end in the middle of a character.
        Err(error) if error.error_len().is_some() || line.len() < LOOK_AHEAD_BYTES => {
            match 2 * content.iter().filter(|it| it.is_ascii()).count() > content.len() {
                true => Kind::OtherEncoding,
                false => Kind::Binary,
            }
        }
        _ => Kind::Utf8,
    }
}

#[cfg(test)]
mod tests {
    use super::Finding::*;
    use super::*;

    #[track_caller]
    fn check(input: &[u8], expected: &[u8], findings: &[Finding]) {
        let smallest = if input.len() < 1000 { 1 } else { 100_001 };
        for piece_bytes in [smallest, smallest + 1, smallest + 2, input.len() + 1] {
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
        check(b"f\xfcr\r\n", b"f\xfcr\n", &[OtherEncoding, LineEnd]);
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let input = utf16("\u{4e0a}\r\n\u{1f980}", bytes);
            check(&input, "\u{4e0a}\n\u{1f980}".as_bytes(), &[Utf16, LineEnd]);
        }
    }

    #[test]
    fn inputs_longer_than_the_look_ahead() {
        let lines = |end: &str| format!("\u{4e0a}\u{4e0a}{end}").repeat(LOOK_AHEAD_BYTES / 6);
        let input = lines("\r") + "a\r\n";
        let expected = lines("\n") + "a\n";
        check(input.as_bytes(), expected.as_bytes(), &[LineEnd]);
        let (input, expected) = (lines("") + "long\r\n", lines("") + "long\n");
        check(input.as_bytes(), expected.as_bytes(), &[LineEnd]);
    }

    #[test]
    fn binary_data_and_a_carriage_return_inside_a_line_stay() {
        for input in [
            b"10%\r20%\nb\n".as_slice(),
            b"\x08\r\nplain\r\n",
            b"plain\n\0\r\nplain\r\n",
            b"\0\r\x01\r",
            b"\xff\xfd\r\n",
            b"\xff\xfe",
            b"\xff\xfe\n",
            b"\xff\xfe\0\x01",
            b"\xff\xfe\x01\0\n\0",
            b"\xfe\xff\xd8\0\0a\0\n",
            b"\xef\xbb",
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
