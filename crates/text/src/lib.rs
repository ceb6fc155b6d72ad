//! Reads text as people save it: in UTF-8, or in UTF-16 behind a byte order mark, and with the line ends of any
//! system. The result is UTF-8 in which each line ends with `\n`.
//!
//! ```
//! assert_eq!(ottla_text::decode(b"\xef\xbb\xbfa\r\nb\rc\n")?, "a\nb\nc\n");
//! # Ok::<(), ottla_text::Error>(())
//! ```
//!
//! [`decode`] takes a whole file that must be text. [`Reader`] takes a stream that can also be binary.
//! No error quotes the text, because it can contain a password.
//!
//! [`properties`] and [`pattern`] read two notations of Java: properties files and regular expressions. [`placeholders`] finds
//! `${env:NAME}` in settings.
//! [`prometheus`] writes metrics, and [`calendar`] serves all notations of dates. [`escape`] keeps names as text.
#![warn(missing_docs)]

pub mod calendar;
pub mod escape;
pub mod pattern;
mod placeholders;
pub mod prometheus;
pub mod properties;
mod stream;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
pub use placeholders::{Placeholder, placeholders};
pub use stream::{Finding, Reader};

/// Why a text cannot be read. The first line has the number 1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The text has another encoding, such as Windows-1252.
    #[error("line {0} is not valid UTF-8: save the file as UTF-8")]
    NotUtf8(usize),
    /// The text starts as UTF-16, but is damaged or cut short.
    #[error("line {0} is not valid UTF-16: save the file as UTF-8")]
    NotUtf16(usize),
    /// The bytes are binary data, UTF-32, or UTF-16 without a byte order mark.
    #[error(
        "line {0} has a zero byte, as UTF-16 without a byte order mark has: save the file as UTF-8"
    )]
    NotText(usize),
    /// A property has an invalid `\u` escape.
    #[error("line {0}: \\u needs four hexadecimal digits; write \\\\ for a backslash")]
    Escape(usize),
}

/// Decodes a whole file.
///
/// # Errors
/// The bytes are not text in UTF-8 or UTF-16.
pub fn decode(bytes: &[u8]) -> Result<String, Error> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let (text, is_valid) = convert(&mut decoder, &bytes[mark_bytes..], true);
    let text = finish(text)?;
    match is_valid {
        true => Ok(text),
        false if encoding == UTF_8 => Err(Error::NotUtf8(last_line(&text))),
        false => Err(Error::NotUtf16(last_line(&text))),
    }
}

/// Decodes a file of Java properties. Java reads them as ISO-8859-1 (Latin-1), so each line that is not valid UTF-8 is
/// read that way. A comment in Latin-1 therefore does not change a value in UTF-8.
///
/// # Errors
/// The bytes are not text.
pub fn decode_properties(bytes: &[u8]) -> Result<String, Error> {
    let body = match Encoding::for_bom(bytes) {
        Some((encoding, _)) if encoding != UTF_8 => return decode(bytes),
        Some((_, mark_bytes)) => &bytes[mark_bytes..],
        None => bytes,
    };
    let mut text = String::with_capacity(body.len());
    for line in body.split_inclusive(|byte| matches!(byte, b'\r' | b'\n')) {
        match str::from_utf8(line) {
            Ok(line) => text.push_str(line),
            Err(_) => text.extend(line.iter().copied().map(char::from)),
        }
    }
    finish(text)
}

/// The characters before the first invalid one, and whether all were valid.
fn convert(decoder: &mut Decoder, bytes: &[u8], is_last: bool) -> (String, bool) {
    let room = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = "\0".repeat(room.expect("the bytes fit into memory"));
    let (result, _, written) = decoder.decode_to_str_without_replacement(bytes, &mut text, is_last);
    text.truncate(written);
    (text, result == DecoderResult::InputEmpty)
}

/// Ends each line with `\n`, and refuses binary data.
fn finish(mut text: String) -> Result<String, Error> {
    if text.contains('\r') {
        text = text.replace("\r\n", "\n").replace('\r', "\n");
    }
    match text.split_once('\0') {
        Some((before, _)) => Err(Error::NotText(last_line(before))),
        None => Ok(text),
    }
}

fn last_line(text: &str) -> usize {
    1 + text.matches('\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text in UTF-8, and in each encoding with a byte order mark.
    fn encoded(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("\u{feff}{text}");
        [
            text.into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.into(),
        ]
    }

    #[test]
    fn each_encoding_and_line_end_gives_the_same_text() {
        let text = "a=\u{fc}\n\n\u{4e0a}=\u{1f980}\n";
        for end in ["\n", "\r\n", "\r"] {
            for bytes in encoded(&text.replace('\n', end)) {
                assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:x?}");
                assert_eq!(decode_properties(&bytes).as_deref(), Ok(text));
            }
        }
        for bytes in encoded("") {
            assert_eq!(decode(&bytes).as_deref(), Ok(""));
        }
    }

    #[test]
    fn only_properties_fall_back_to_latin_1() {
        let bytes = b"a=\xc3\xa4\r\n# f\xfcr\rb=\xe4\n";
        assert_eq!(decode(bytes), Err(Error::NotUtf8(2)));
        assert_eq!(
            decode_properties(bytes).as_deref(),
            Ok("a=\u{e4}\n# f\u{fc}r\nb=\u{e4}\n")
        );
    }

    #[test]
    fn what_is_not_text_is_refused_with_its_line() {
        for (bytes, error) in [
            (b"\xff\xfea\0\n\0b".as_slice(), Error::NotUtf16(2)),
            (b"\xfe\xff\0a\xd8\x3e\0b", Error::NotUtf16(1)),
            (b"\xff\xfe\0\0a\0\0\0", Error::NotText(1)),
            (b"a\0=\0\xe4\0", Error::NotText(1)),
            (b"ab\ncd\n\0", Error::NotText(3)),
        ] {
            assert_eq!(decode(bytes), Err(error.clone()));
            assert_eq!(decode_properties(bytes), Err(error));
        }
    }
}
