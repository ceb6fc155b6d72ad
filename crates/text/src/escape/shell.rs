//! Names in a shell: in advice that a user pastes, and after Tab.

use std::fmt::{Display, Write as _};

use super::{is_control, without_nul};

/// Writes a command between backticks, for a user to paste into a shell. Each `{}` takes a value, and each word is
/// quoted if it needs that. A value that begins with a dash does not become an option.
///
/// A word behind an option counts as its value, so write an option that has no value last.
///
/// ```
/// use ottla_text::escape::command;
///
/// let seek = |group| command!("ottla group seek {} --to start", group);
/// assert_eq!(seek("billing"), "`ottla group seek billing --to start`");
/// assert_eq!(seek("a;b"), "`ottla group seek 'a;b' --to start`");
/// assert_eq!(seek("-y"), "`ottla group seek --to start -- -y`");
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! __command {
    ($template:literal $(, $value:expr)* $(,)?) => {
        format!("`{}`", $crate::escape::command_line($template, &[$(&$value),*]))
    };
}

/// [`command!`](super::command) without the backticks.
pub fn command_line(template: &'static str, values: &[&dyn Display]) -> String {
    debug_assert_eq!(template.matches("{}").count(), values.len(), "{template}");
    let mut values = values.iter();
    let mut words: Vec<String> = Vec::new();
    // From the first operand that begins with a dash, all operands go behind `--`.
    let mut operands = Vec::new();
    let mut follows_option = false;
    for pattern in template.split(' ') {
        let mut parts = pattern.split("{}");
        let mut text = parts.next().unwrap_or_default().to_owned();
        for (part, value) in parts.zip(&mut values) {
            let _ = write!(text, "{value}{part}");
        }
        let is_option = pattern.starts_with('-');
        let has_dash = !is_option && text.starts_with('-');
        let word = quoted(&text);
        match words.last_mut() {
            Some(option) if follows_option && has_dash => _ = write!(option, "={word}"),
            _ if is_option || follows_option => words.push(word),
            _ if has_dash || !operands.is_empty() => operands.push(word),
            _ => words.push(word),
        }
        follows_option = is_option && !pattern.contains('=');
    }
    if !operands.is_empty() {
        words.push("--".to_owned());
        words.append(&mut operands);
    }
    words.join(" ")
}

/// One word for sh, bash, zsh and fish. It has no control character and no backtick, which would end the advice.
/// Those need `$'…'`, which fish refuses and an old sh reads as another name; neither runs a part of it.
fn quoted(word: &str) -> String {
    let word = without_nul(word);
    // Zsh replaces `=name` with the path of a program.
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word;
    }
    let is_hidden = |it: char| is_control(it) || it == '`';
    let needs_escapes = word.contains(is_hidden);
    let mut quoted = String::from(if needs_escapes { "$'" } else { "'" });
    for character in word.chars() {
        let is_quoting = matches!(character, '\'' | '\\');
        if needs_escapes && (is_quoting || is_hidden(character)) {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(quoted, "\\{byte:03o}");
            }
        } else if is_quoting {
            // Between single quotes, only fish takes a backslash as an escape. Outside, all shells do.
            let _ = write!(quoted, "'\\{character}'");
        } else {
            quoted.push(character);
        }
    }
    quoted + "'"
}

fn is_plain(character: char) -> bool {
    character.is_alphanumeric() || "_-.,/:=+@".contains(character)
}

/// How a shell puts a candidate of Tab completion on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Insertion {
    /// The shell quotes it: zsh, fish and elvish.
    QuotedByShell,
    /// Bash inserts it as it is.
    Bash,
    /// Bash inserts it behind an opening quote that the user has typed.
    BashInQuotes,
    /// PowerShell inserts it as it is.
    PowerShell,
}

/// Writes a candidate of Tab completion. `None` if the shell cannot take it safely, so that it must not be offered.
pub fn completion(candidate: &str, insertion: Insertion) -> Option<String> {
    // The scripts read one candidate from each line, and the shells print them.
    if candidate.contains(is_control) {
        return None;
    }
    match insertion {
        Insertion::QuotedByShell => Some(candidate.to_owned()),
        Insertion::Bash => {
            let mut escaped = String::new();
            for character in candidate.chars() {
                if character.is_ascii() && !is_plain(character) {
                    escaped.push('\\');
                }
                escaped.push(character);
            }
            Some(escaped)
        }
        // Bash drops and adds quotes at the ends of a candidate, so no escape is reliable here.
        Insertion::BashInQuotes if candidate.contains(['\'', '"', '\\', '$', '`', '!']) => None,
        Insertion::BashInQuotes => Some(candidate.to_owned()),
        Insertion::PowerShell
            if candidate
                .chars()
                .all(|it| is_plain(it) && !",@".contains(it)) =>
        {
            Some(candidate.to_owned())
        }
        Insertion::PowerShell => {
            let mut quoted = String::from("'");
            for character in candidate.chars() {
                // It takes typographic quotes as quotes, too.
                if matches!(character, '\'' | '\u{2018}'..='\u{201b}') {
                    quoted.push(character);
                }
                quoted.push(character);
            }
            Some(quoted + "'")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_one_word() {
        for (value, word) in [
            ("User:jörg", "User:jörg"),
            ("", "''"),
            ("=ls", "'=ls'"),
            ("$(a) {} *", "'$(a) {} *'"),
            ("a'b\\c", r"'a'\''b'\\'c'"),
            ("a\n'`\u{202e}", r"$'a\012\047\140\342\200\256'"),
            ("a\0b", "'a\u{fffd}b'"),
        ] {
            assert_eq!(command_line("x {}", &[&value]), format!("x {word}"));
        }
    }

    #[test]
    fn a_value_is_no_option() {
        assert_eq!(
            command_line(
                "x --group {} {}={} --id={} last --yes",
                &[&"-g", &"-k", &"a b", &"-1"]
            ),
            "x --group=-g --id=-1 --yes -- '-k=a b' last"
        );
    }

    #[test]
    fn a_candidate_is_quoted_for_its_shell() {
        let of = |name, insertion| completion(name, insertion).unwrap_or_default();
        assert_eq!(of("a;b 'ü'", Insertion::Bash), r"a\;b\ \'ü\'");
        assert_eq!(of("a;b", Insertion::BashInQuotes), "a;b");
        assert_eq!(of("a'b", Insertion::BashInQuotes), "");
        assert_eq!(of("a'’;b", Insertion::PowerShell), "'a''’’;b'");
        assert_eq!(of("a\nb", Insertion::QuotedByShell), "");
    }
}
