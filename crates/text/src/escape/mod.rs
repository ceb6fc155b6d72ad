//! Keeps names as text. Clients choose the names of groups, users and much else, and servers choose their error texts.
//! None of them may run as a command, start a line or steer a terminal.
//!
//! | Output | Function |
//! |---|---|
//! | a line of a log or a message, a cell of a table | [`printable`] |
//! | a message of several lines | [`lines!`] |
//! | a command that a user pastes into a shell | [`command!`] |
//! | a candidate of Tab completion | [`completion`] |
//! | a field of CSV | [`csv`] |
//! | a JSON document that people read | [`json`] |

mod message;
mod shell;

use std::fmt::Write as _;

pub use self::message::{Lines, with_lines_of};
pub use self::shell::{Insertion, command_line, completion};
#[doc(inline)]
pub use crate::{__command as command, __lines as lines};

/// Shows control characters as escapes such as `\n` and `\u{1b}`. Tabs stay. A second call changes nothing.
pub fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for character in text.chars() {
        match is_control(character) && character != '\t' {
            true => printable.extend(character.escape_default()),
            false => printable.push(character),
        }
    }
    printable
}

/// Applies [`printable`] to each line of a text whose line breaks are the program's own.
pub fn printable_lines(text: &str) -> String {
    Vec::from_iter(text.split('\n').map(printable)).join("\n")
}

/// Writes a field of CSV. A field that a spreadsheet would take for a formula gets a `'` before it, which
/// [`from_csv`] removes.
pub fn csv(field: &str) -> String {
    let guard = if is_formula(field) { "'" } else { "" };
    // Spreadsheets also split at semicolons, and readers trim what has no quotes.
    let is_special = |it: char| ",;\"".contains(it) || it.is_whitespace() || is_control(it);
    match field.contains(is_special) {
        true => format!("\"{guard}{}\"", without_nul(field).replace('"', "\"\"")),
        false => format!("{guard}{field}"),
    }
}

/// The name in a field that a CSV reader has returned.
pub fn from_csv(field: &str) -> &str {
    let guarded = field.strip_prefix('\'').filter(|it| is_formula(it));
    guarded.unwrap_or(field)
}

/// Also true behind a `'`, so that the names `=a` and `'=a` stay different.
fn is_formula(field: &str) -> bool {
    let start = field.trim_start_matches(|it: char| it == '\'' || it.is_whitespace());
    start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
}

/// Escapes the control characters that JSON allows in strings. The document keeps its value.
pub fn json(document: &str) -> String {
    let mut escaped = String::with_capacity(document.len());
    for character in document.chars() {
        match is_control(character) && character > ' ' {
            true => _ = write!(escaped, "\\u{:04x}", u32::from(character)),
            false => escaped.push(character),
        }
    }
    escaped
}

/// Whether a character steers a terminal, ends a line, changes the direction of text, or hides in it. The joiners
/// U+200C and U+200D are not among them, because Persian and emoji need them.
fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}'
                | '\u{200b}'
                | '\u{200e}'..='\u{200f}'
                | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}'
                | '\u{feff}'
                | '\u{fff9}'..='\u{fffb}'
        )
}

/// Arguments and text files cannot hold a zero byte. A shell would cut the name there, and so name something else.
fn without_nul(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_shown() {
        let shown = printable("a\r\n\x1b[2J\u{9b}\u{202e}\u{2028}\tü\\");
        assert_eq!(shown, "a\\r\\n\\u{1b}[2J\\u{9b}\\u{202e}\\u{2028}\tü\\");
        assert_eq!(printable(&shown), shown);
    }

    #[test]
    fn a_field_of_csv_is_one_field_and_no_formula() {
        for (name, field) in [
            ("a-b", "a-b"),
            ("'a", "'a"),
            ("a,\"b\"\n", "\"a,\"\"b\"\"\n\""),
            ("a;=1", "\"a;=1\""),
            ("=1+1", "'=1+1"),
            ("'=1", "''=1"),
            ("\t@a", "\"'\t@a\""),
        ] {
            assert_eq!(csv(name), field);
        }
        assert_eq!(["'a", "'=1", "''=1"].map(from_csv), ["'a", "=1", "'=1"]);
    }

    #[test]
    fn json_keeps_its_layout() {
        assert_eq!(json("[\n\"\u{7f}\u{202e}ü\"]"), "[\n\"\\u007f\\u202eü\"]");
    }
}
