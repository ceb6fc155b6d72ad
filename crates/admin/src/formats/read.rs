//! Parses records.
//!
//! A field ends at the text that follows it in the format, or after the size that comes before it (`%V{big32}%v`). The
//! last field may end with the input.

use std::io::{self, BufRead, Read};

use bytes::Bytes;
use client::ProducerRecord;
use types::TimestampMs;

use super::{Coding, Digits, Piece, TimeForm, from_base64, from_hex, json};

/// The largest field. No request can be larger.
const FIELD_BYTES_MAX: usize = 100 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reader {
    /// One JSON object per line.
    Json,
    /// Each record is one line if the format has several fields and ends with `\n`.
    Pieces(Vec<Piece>),
}

impl Reader {
    /// # Errors
    /// The format is invalid, or records cannot be read with it.
    pub fn new(format: &str) -> Result<Reader, String> {
        if format == super::JSON {
            return Ok(Reader::Json);
        }
        let pieces = super::parse(format)?;
        for (i, piece) in pieces.iter().enumerate() {
            match piece {
                Piece::Headers(_) | Piece::HeadersCount(_) => {
                    return Err(
                        "a format cannot contain headers here: use `-f json` or -H".to_owned()
                    );
                }
                Piece::Offset(_) | Piece::LeaderEpoch(_) => {
                    return Err(
                        "the format cannot contain offsets and epochs: the broker assigns them"
                            .to_owned(),
                    );
                }
                Piece::Timestamp(TimeForm::Rfc3339 | TimeForm::Strftime(_)) => {
                    return Err("write timestamps as {ms} or {s}".to_owned());
                }
                Piece::Key(Coding::Json) | Piece::Value(Coding::Json) => {
                    return Err("{json} is only for output: use `-f json`".to_owned());
                }
                _ => {}
            }
            let delimited = matches!(pieces.get(i + 1), None | Some(Piece::Literal(_)));
            let sized = |size: fn(&Piece) -> bool| pieces[..i].iter().any(size);
            let ends = match piece {
                Piece::Literal(_) => true,
                Piece::Key(_) => delimited || sized(|piece| matches!(piece, Piece::KeySize(_))),
                Piece::Value(_) => delimited || sized(|piece| matches!(piece, Piece::ValueSize(_))),
                Piece::KeySize(Digits::Fixed { .. })
                | Piece::ValueSize(Digits::Fixed { .. })
                | Piece::Partition(Digits::Fixed { .. }) => true,
                _ => delimited,
            };
            if !ends {
                return Err(
                    "the format needs a separator between two fields, or a size before the first"
                        .to_owned(),
                );
            }
        }
        Ok(Reader::Pieces(pieces))
    }

    /// How much may be changed of an input in this format.
    pub fn decoding(&self) -> Decoding {
        let Reader::Pieces(pieces) = self else {
            return Decoding::Lines;
        };
        let names_cr = |piece: &Piece| matches!(piece, Piece::Literal(it) if it.contains(&b'\r'));
        match pieces.last() {
            _ if pieces.iter().any(has_size) => Decoding::None,
            Some(Piece::Literal(end)) if end.ends_with(b"\n") && !pieces.iter().any(names_cr) => {
                Decoding::Lines
            }
            Some(Piece::Literal(_)) => Decoding::Characters,
            _ => Decoding::None,
        }
    }

    /// The next record, or `None` at the end of the input. `lines` counts the lines, if each record is one.
    ///
    /// # Errors
    /// The input cannot be read, or does not match the format ([`io::ErrorKind::InvalidData`]).
    pub fn next(
        &self,
        input: &mut impl BufRead,
        lines: &mut u64,
    ) -> io::Result<Option<ProducerRecord>> {
        while !input.fill_buf()?.is_empty() {
            if let Reader::Pieces(pieces) = self
                && !is_line(pieces)
            {
                return read(pieces, input, None).map(Some);
            }
            let mut line = Vec::new();
            let limit = FIELD_BYTES_MAX as u64 + 1;
            input.take(limit).read_until(b'\n', &mut line)?;
            if !line.ends_with(b"\n") {
                line = checked(line)?;
            }
            *lines += 1;
            let record = match self {
                Reader::Json => read_json(&line, *lines),
                Reader::Pieces(pieces) => read(pieces, &mut &line[..], Some(*lines)),
            };
            // A blank line is left out, unless the format makes a record of it.
            if record.is_ok() || !line.trim_ascii().is_empty() {
                return record.map(Some);
            }
        }
        Ok(None)
    }
}

/// What is changed of an input that is text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decoding {
    None,
    /// The byte order mark is removed, and UTF-16 becomes UTF-8.
    Characters,
    /// The same, and each line ends with `\n`.
    Lines,
}

fn read_json(line: &[u8], number: u64) -> io::Result<ProducerRecord> {
    json::parse(line.trim_ascii_end()).map_err(|why| {
        let why = match line.trim_ascii() {
            [b'[', ..] => {
                "expected one object per line; `jq -c '.[]'` converts an array".to_owned()
            }
            [b'{'] => {
                "expected one object per line; `jq -c .` joins the lines of an object".to_owned()
            }
            _ if str::from_utf8(line).is_err() => {
                "JSON must be UTF-8; `iconv -f ENCODING -t UTF-8` converts it".to_owned()
            }
            _ => why.replace(" at line 1 column", " at column"),
        };
        wrong(format!("line {number}: {why}"))
    })
}

/// Whether this is a size, or a number in binary.
fn has_size(piece: &Piece) -> bool {
    match piece {
        Piece::KeySize(_) | Piece::ValueSize(_) => true,
        Piece::Partition(digits) => fixed(*digits).is_some(),
        _ => false,
    }
}

/// Whether a record is exactly one line. If its fields have sizes, they may contain line ends.
fn is_line(pieces: &[Piece]) -> bool {
    let Some((Piece::Literal(end), fields)) = pieces.split_last() else {
        return false;
    };
    let is_end = |piece: &Piece| matches!(piece, Piece::Literal(text) if text.contains(&b'\n'));
    end == b"\n" && fields.len() > 1 && !fields.iter().any(|piece| has_size(piece) || is_end(piece))
}

fn wrong(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// Reads a record. `line` is the number of its line if it is exactly one.
fn read(
    pieces: &[Piece],
    input: &mut impl BufRead,
    line: Option<u64>,
) -> io::Result<ProducerRecord> {
    let mut record = ProducerRecord::default();
    let (mut key_size, mut value_size) = (None, None);
    let mut i = 0;
    while i < pieces.len() {
        let piece = &pieces[i];
        i += 1;
        let size = match piece {
            Piece::Literal(literal) => {
                let mut found = vec![0; literal.len()];
                input.read_exact(&mut found).map_err(cut_short)?;
                if found != *literal {
                    let (expected, found) = (
                        String::from_utf8_lossy(literal),
                        String::from_utf8_lossy(&found),
                    );
                    return Err(wrong(format!("expected {expected:?}, found {found:?}")));
                }
                continue;
            }
            Piece::Key(_) => key_size,
            Piece::Value(_) => value_size,
            Piece::KeySize(digits) | Piece::ValueSize(digits) | Piece::Partition(digits) => {
                fixed(*digits)
            }
            _ => None,
        };
        let field = match (size, pieces.get(i)) {
            (Some(size), _) => exact(input, size)?,
            (None, Some(Piece::Literal(literal))) => {
                // This reads the literal, too.
                i += 1;
                let field = until(input, literal, i == pieces.len())?;
                field.ok_or_else(|| match line {
                    Some(line) => {
                        let literal = String::from_utf8_lossy(literal);
                        wrong(format!("line {line} has no `{}`", literal.escape_debug()))
                    }
                    None => wrong(CUT_SHORT),
                })?
            }
            (None, _) => {
                let mut field = Vec::new();
                input
                    .take(FIELD_BYTES_MAX as u64 + 1)
                    .read_to_end(&mut field)?;
                checked(field)?
            }
        };
        match piece {
            Piece::Key(coding) => record.key = Some(decoded(field, *coding, "the key")?),
            Piece::Value(coding) => record.value = Some(decoded(field, *coding, "the value")?),
            Piece::Topic => {
                let topic =
                    String::from_utf8(field).map_err(|_| wrong("the topic is not valid UTF-8"))?;
                record.topic = topic.into();
            }
            Piece::KeySize(digits) => key_size = Some(sized(&field, *digits)?),
            Piece::ValueSize(digits) => value_size = Some(sized(&field, *digits)?),
            Piece::Partition(digits) => {
                let number = i32::try_from(number(&field, *digits)?);
                record.partition = Some(number.map_err(|_| wrong("the partition is too large"))?);
            }
            Piece::Timestamp(form) => {
                let unit = if *form == TimeForm::Seconds { 1000 } else { 1 };
                let time = number(&field, Digits::Ascii)?.checked_mul(unit);
                let time = time.ok_or_else(|| wrong("the timestamp is too large"))?;
                record.timestamp = Some(TimestampMs(time));
            }
            other => unreachable!("Reader::new refuses {other:?}"),
        }
    }
    Ok(record)
}

fn fixed(digits: Digits) -> Option<usize> {
    match digits {
        Digits::Fixed { bytes, .. } => Some(bytes),
        Digits::Ascii | Digits::Hex => None,
    }
}

const CUT_SHORT: &str = "the input ends in the middle of a record";

fn cut_short(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => wrong(CUT_SHORT),
        _ => error,
    }
}

fn checked(field: Vec<u8>) -> io::Result<Vec<u8>> {
    if field.len() > FIELD_BYTES_MAX {
        return Err(wrong(format!(
            "a field is larger than {FIELD_BYTES_MAX} bytes"
        )));
    }
    Ok(field)
}

/// Reads `size` bytes. Memory grows with the bytes that arrive, not with `size`, which may be wrong.
fn exact(input: &mut impl BufRead, size: usize) -> io::Result<Vec<u8>> {
    let mut field = Vec::new();
    input.take(size as u64).read_to_end(&mut field)?;
    if field.len() < size {
        return Err(wrong(CUT_SHORT));
    }
    Ok(field)
}

/// Reads up to `end`, and `end` itself. The last field of a record may also end with the input. `None` if `end` is
/// missing.
fn until(input: &mut impl BufRead, end: &[u8], last: bool) -> io::Result<Option<Vec<u8>>> {
    let last_byte = *end.last().expect("the parser makes no empty literals");
    let mut field = Vec::new();
    loop {
        let room = (FIELD_BYTES_MAX + end.len() + 1).saturating_sub(field.len());
        let read = input
            .by_ref()
            .take(room as u64)
            .read_until(last_byte, &mut field)?;
        if field.ends_with(end) {
            field.truncate(field.len() - end.len());
            return Ok(Some(field));
        }
        if read == 0 {
            return Ok(last.then_some(checked(field)?));
        }
    }
}

fn decoded(field: Vec<u8>, coding: Coding, what: &str) -> io::Result<Bytes> {
    let bytes = match coding {
        Coding::Raw | Coding::Json => Ok(field),
        Coding::Hex => from_hex(&field),
        Coding::Base64 => from_base64(&field),
    };
    bytes
        .map(Bytes::from)
        .map_err(|why| wrong(format!("{what} {why}")))
}

fn sized(field: &[u8], digits: Digits) -> io::Result<usize> {
    usize::try_from(number(field, digits)?)
        .ok()
        .filter(|size| *size <= FIELD_BYTES_MAX)
        .ok_or_else(|| wrong(format!("a size must be 0 to {FIELD_BYTES_MAX}")))
}

fn number(field: &[u8], digits: Digits) -> io::Result<i64> {
    let text = || {
        let text = String::from_utf8_lossy(field);
        text.trim().to_owned()
    };
    let parsed = match digits {
        Digits::Ascii => text().parse().ok(),
        Digits::Hex => i64::from_str_radix(&text(), 16).ok(),
        Digits::Fixed { bytes, big_endian } => {
            let mut whole = [0u8; 8];
            if big_endian {
                whole[8 - bytes..].copy_from_slice(field);
                Some(i64::from_be_bytes(whole))
            } else {
                whole[..bytes].copy_from_slice(field);
                Some(i64::from_le_bytes(whole))
            }
        }
    };
    parsed.ok_or_else(|| wrong(format!("{:?} is not a number", text())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(format: &str, mut input: &[u8]) -> io::Result<Vec<ProducerRecord>> {
        let reader = Reader::new(format).unwrap();
        let (mut records, mut lines) = (Vec::new(), 0);
        while let Some(record) = reader.next(&mut input, &mut lines)? {
            records.push(record);
        }
        Ok(records)
    }

    fn pairs(records: &[ProducerRecord]) -> Vec<(Option<&[u8]>, Option<&[u8]>)> {
        records
            .iter()
            .map(|r| (r.key.as_deref(), r.value.as_deref()))
            .collect()
    }

    #[test]
    fn the_last_line_needs_no_line_end() {
        for input in [b"a\nb\n".as_slice(), b"a\nb"] {
            let records = all("%v\\n", input).unwrap();
            assert_eq!(
                pairs(&records),
                [(None, Some(b"a".as_slice())), (None, Some(b"b"))]
            );
        }
        assert_eq!(all("%v\\n", b"").unwrap(), []);
        assert_eq!(all("%v", b"a\nb").unwrap().len(), 1);
    }

    #[test]
    fn separators_of_several_bytes_and_all_fields() {
        let records = all("%t/%p %d %k --> %v--\\n", b"t/3 17 k-- --> v---\n").unwrap();
        assert_eq!(
            pairs(&records),
            [(Some(b"k--".as_slice()), Some(b"v-".as_slice()))]
        );
        assert_eq!(records[0].topic, "t");
        assert_eq!(
            (records[0].partition, records[0].timestamp),
            (Some(3), Some(TimestampMs(17)))
        );
    }

    #[test]
    fn a_line_without_the_separator_does_not_take_the_next_one() {
        let message = |format: &str, input: &[u8]| all(format, input).unwrap_err().to_string();
        assert_eq!(message("%k:%v\\n", b"a:1\nb\nc:3\n"), "line 2 has no `:`");
        assert_eq!(message("%k\\t%v\\n", b"a"), "line 1 has no `\\t`");
        // Here a line end is a part of the value.
        let records = all("%k:%v;\\n", b"a:1\n2;\n").unwrap();
        assert_eq!(
            pairs(&records),
            [(Some(b"a".as_slice()), Some(b"1\n2".as_slice()))]
        );
    }

    #[test]
    fn blank_lines_are_left_out_but_counted() {
        assert_eq!(all("%k\\t%v\\n", b"a\t1\n\nb\t2\n \n\n").unwrap().len(), 2);
        assert_eq!(all("%v\\n", b"a\n\n").unwrap().len(), 2);
        for (format, input, message) in [
            ("%k:%v\\n", "\na:1\n\nb\n", "line 4 has no `:`"),
            ("json", "{}\n\n[\n", "line 3: expected one object per line"),
            ("json", "\n{]\n", "line 2: invalid JSON"),
        ] {
            let error = all(format, input.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(message), "{error}");
        }
    }

    #[test]
    fn only_formats_of_lines_change_line_ends() {
        for (format, decoding) in [
            ("json", Decoding::Lines),
            ("%k\\t%v\\n", Decoding::Lines),
            ("%v\\r\\n", Decoding::Characters),
            ("%v\\0", Decoding::Characters),
            ("%v", Decoding::None),
            ("%V %v\\n", Decoding::None),
        ] {
            assert_eq!(
                Reader::new(format).unwrap().decoding(),
                decoding,
                "{format}"
            );
        }
    }

    #[test]
    fn fields_with_a_size_may_contain_any_bytes() {
        let records = all("%K{big16}%k%V{byte}%v", b"\0\x03a\nb\x02\0\n\0\0\0").unwrap();
        assert_eq!(
            pairs(&records),
            [
                (Some(b"a\nb".as_slice()), Some(b"\0\n".as_slice())),
                (Some(b""), Some(b""))
            ]
        );
        let records = all("%V,%v{hex}\\n", b"4,6869\n").unwrap();
        assert_eq!(pairs(&records), [(None, Some(b"hi".as_slice()))]);
    }

    #[test]
    fn input_that_does_not_match_is_refused() {
        for (format, input) in [
            ("%k\\t%v\\n", b"no tab\n".as_slice()),
            ("%V{big32}%v", b"\0\0\0\x09short"),
            ("%V{big32}%v", b"\xff\xff\xff\xffx"),
            ("%V{big32}%v", b"\0\0"),
            ("%v{hex}\\n", b"xyz\n"),
            ("%p %v\\n", b"one v\n"),
            ("> %v\\n", b"v\n\n\n"),
            ("json", b"{]\n"),
        ] {
            let error = all(format, input).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{format} {error}");
        }
    }

    #[test]
    fn formats_that_cannot_be_read_are_refused() {
        for bad in [
            "%k%v",
            "%p%v",
            "%o %v",
            "%h{%k}",
            "%d{rfc3339} %v",
            "%v{json}",
            "%q",
        ] {
            assert!(Reader::new(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn json_lines() {
        let records = all("json", b"{\"value\":\"a\"}\n\n{\"key\":\"k\"}").unwrap();
        assert_eq!(
            pairs(&records),
            [(None, Some(b"a".as_slice())), (Some(b"k".as_slice()), None)]
        );
    }
}
