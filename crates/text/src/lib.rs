//! Reads text as people save it: in UTF-8 or UTF-16, with or without a byte order mark, and with the line ends of any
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
//! [`properties`] and [`pattern`] read two notations of Java: properties files and regular expressions.
//! [`prometheus`] writes metrics, and [`calendar`] serves all notations of dates. [`escape`] keeps names as text.
#![warn(missing_docs)]

pub mod calendar;
mod encoding;
pub mod escape;
pub mod pattern;
pub mod prometheus;
pub mod properties;
mod stream;

use encoding::Encoding;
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
    /// The bytes are binary data, or UTF-32.
    #[error("line {0} has a zero byte, so this is not text in UTF-8 or UTF-16")]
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
    let (encoding, body) = Encoding::of_file(bytes);
    let mut text = String::new();
    let decoded = encoding.decode(body, &mut text);
    let text = finish(text)?;
    match encoding {
        _ if decoded == body.len() => Ok(text),
        Encoding::Utf8 => Err(Error::NotUtf8(last_line(&text))),
        Encoding::Utf16 { .. } => Err(Error::NotUtf16(last_line(&text))),
    }
}

/// Decodes a file of Java properties. Java reads them as ISO-8859-1 (Latin-1), so each line that is not valid UTF-8 is
/// read that way. A comment in Latin-1 therefore does not change a value in UTF-8.
///
/// # Errors
/// The bytes are not text.
pub fn decode_properties(bytes: &[u8]) -> Result<String, Error> {
    let (Encoding::Utf8, body) = Encoding::of_file(bytes) else {
        return decode(bytes);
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

    /// The text in each encoding, with and without a byte order mark.
    fn encoded(text: &str) -> Vec<Vec<u8>> {
        let forms = |text: String| {
            let units = || text.encode_utf16();
            [
                units().flat_map(u16::to_le_bytes).collect(),
                units().flat_map(u16::to_be_bytes).collect(),
                text.clone().into_bytes(),
            ]
        };
        [forms(text.to_owned()), forms(format!("\u{feff}{text}"))].concat()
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
            (b"ab\ncd\n\0", Error::NotText(3)),
        ] {
            assert_eq!(decode(bytes), Err(error.clone()));
            assert_eq!(decode_properties(bytes), Err(error));
        }
    }
}
