//! Java's `.properties` format, which Kafka's configuration files have.

use crate::Error;

/// A setting in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The line in which it starts; the first is 1.
    pub line: usize,
    /// The key, without escapes.
    pub key: String,
    /// The value, without escapes. Spaces at its end are a part of it.
    pub value: String,
}

/// Parses the result of [`crate::decode_properties`], in the order of the file. A key may appear several times.
///
/// # Errors
/// A `\u` escape without four hexadecimal digits.
pub fn parse(text: &str) -> Result<Vec<Entry>, Error> {
    let mut out = Vec::new();
    let mut lines = (1..).zip(text.lines());
    while let Some((number, line)) = lines.next() {
        let start = line.trim_start_matches(BLANK);
        if start.is_empty() || start.starts_with(['#', '!']) {
            continue;
        }
        let mut logical = start.to_owned();
        // A line that ends with an odd number of backslashes continues on the next line.
        while ends_in_continuation(&logical) {
            logical.pop();
            match lines.next() {
                Some((_, next)) => logical.push_str(next.trim_start_matches(BLANK)),
                None => break,
            }
        }
        let (key, value) = split(&logical);
        let plain = |text| unescape(text).ok_or(Error::Escape(number));
        out.push(Entry {
            line: number,
            key: plain(key)?,
            value: plain(value)?,
        });
    }
    Ok(out)
}

/// Writes a setting as a line of ASCII, which Java reads as [`parse`] does.
#[must_use]
pub fn line(key: &str, value: &str) -> String {
    let escaped = |text: &str, special: &str| {
        let unit = |(at, unit): (usize, u16)| match u8::try_from(unit).map(char::from) {
            Ok(c) if special.contains(c) || (c == ' ' && at == 0) => format!("\\{c}"),
            Ok(c @ ' '..='~') => c.to_string(),
            _ => format!("\\u{unit:04x}"),
        };
        String::from_iter(text.encode_utf16().enumerate().map(unit))
    };
    format!("{}={}\n", escaped(key, "\\=: #!"), escaped(value, "\\"))
}

const BLANK: [char; 3] = [' ', '\t', '\u{c}'];

fn ends_in_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|b| *b == b'\\').count() % 2 == 1
}

/// The key ends at the first `=`, `:` or space that is not escaped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let mut end = line.len();
    for (at, c) in line.char_indices() {
        if !escaped && (c == '=' || c == ':' || BLANK.contains(&c)) {
            end = at;
            break;
        }
        escaped = c == '\\' && !escaped;
    }
    let rest = line[end..].trim_start_matches(BLANK);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (&line[..end], rest.trim_start_matches(BLANK))
}

/// Resolves the escapes in a key or value. `None` if `\u` lacks four hexadecimal digits.
#[must_use]
pub fn unescape(text: &str) -> Option<String> {
    let mut out = String::with_capacity(text.len());
    let mut units: Vec<u16> = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let mut plain = Some(c);
        if c == '\\' {
            plain = match chars.next() {
                Some('t') => Some('\t'),
                Some('n') => Some('\n'),
                Some('r') => Some('\r'),
                Some('f') => Some('\u{c}'),
                Some('u') => {
                    let mut unit = 0;
                    for _ in 0..4 {
                        unit = unit * 16 + chars.next()?.to_digit(16)? as u16;
                    }
                    units.push(unit);
                    None
                }
                other => other,
            };
        }
        if let Some(c) = plain {
            out.push_str(&String::from_utf16_lossy(&std::mem::take(&mut units)));
            out.push(c);
        }
    }
    out.push_str(&String::from_utf16_lossy(&units));
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        let entries = parse(text).unwrap().into_iter();
        entries.map(|it| (it.key, it.value)).collect()
    }

    #[test]
    fn the_forms_that_java_reads() {
        let text = "# comment\n! too\n\na=1\n b : 2 \nc 3\nd\\=e=f\\tg\nh=one,\\\n   two\nu=\\u00e9\\ud83e\\udd80\nempty=\nalone\n";
        let expected = [
            ("a", "1"),
            ("b", "2 "),
            ("c", "3"),
            ("d=e", "f\tg"),
            ("h", "one,two"),
            ("u", "\u{e9}\u{1f980}"),
            ("empty", ""),
            ("alone", ""),
        ];
        let expected: Vec<_> = expected
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        assert_eq!(pairs(text), expected);
        let lines = parse(text).unwrap().into_iter().map(|it| it.line);
        assert_eq!(Vec::from_iter(lines), [4, 5, 6, 7, 8, 10, 11, 12]);
    }

    #[test]
    fn a_written_line_is_read_back() {
        let (key, value) = ("#a b=c:", " x\\u\"\n\u{e4}\u{1f980} \\");
        assert!(line(key, value).is_ascii());
        assert_eq!(pairs(&line(key, value)), [(key.into(), value.into())]);
    }

    #[test]
    fn a_bad_escape_is_an_error() {
        for text in ["\na=\\u12", "\na=\\uzzzz", "\na=\\u+123"] {
            assert_eq!(parse(text), Err(Error::Escape(2)));
        }
    }
}
