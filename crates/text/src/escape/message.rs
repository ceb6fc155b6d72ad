//! Messages of several lines. The program's own line breaks stay, and those in names do not.

use std::{fmt, ptr};

use super::{printable, printable_lines};

/// Formats like `format!`, and escapes control characters. Only the format string and arguments of the type [`Lines`]
/// can break lines. If another argument tries, the line breaks inside the format string are escaped too, because they
/// cannot be told apart.
///
/// ```
/// use ottla_text::escape::lines;
///
/// assert_eq!(lines!("group: {}\n", "a\x1b"), "group: a\\u{1b}\n");
/// assert_eq!(lines!("group: {}\n", "a\nb"), "group: a\\nb\n");
/// ```
#[doc(hidden)]
#[macro_export]
macro_rules! __lines {
    ($format:literal $($arguments:tt)*) => {{
        // The statement ends the life of the arguments, which cannot be held across an `await`.
        let text = $crate::escape::with_lines_of($format, format_args!($format $($arguments)*));
        text
    }};
}

/// A text whose line breaks are the program's own, such as a table. The names in it must be escaped already.
/// [`lines!`](super::lines) keeps its lines, also if it is written by the `Display` of another argument.
#[derive(Clone, Copy, Debug)]
pub struct Lines<T>(pub T);

/// How [`Lines`] writes a line break. No name can have this address.
static OWN_BREAK: [u8; 1] = *b"\n";

impl<T: AsRef<str>> fmt::Display for Lines<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, line) in self.0.as_ref().split('\n').enumerate() {
            if number > 0 {
                f.write_str(str::from_utf8(&OWN_BREAK).expect("a line break is UTF-8"))?;
            }
            f.write_str(line)?;
        }
        Ok(())
    }
}

/// The function behind [`lines!`](super::lines). `format` is the format string of `arguments`.
#[doc(hidden)]
pub fn with_lines_of(format: &str, arguments: fmt::Arguments<'_>) -> String {
    let mut parts = Parts(vec![String::new()]);
    // If an argument fails, the message has what was written before.
    let _ = fmt::write(&mut parts, arguments);
    let Parts(parts) = parts;
    let breaks = |text: &str| text.matches('\n').count();
    if parts.iter().map(|it| breaks(it)).sum::<usize>() == breaks(format) {
        return printable_lines(&parts.join("\n"));
    }
    // Line breaks at the ends of the format string are still known to be its own.
    let rest = format.trim_start_matches('\n');
    let before = &format[..format.len() - rest.len()];
    let after = &rest[rest.trim_end_matches('\n').len()..];
    let last = parts.len() - 1;
    let inner = parts.iter().enumerate().map(|(number, part)| {
        let part = part.as_str();
        let part = part
            .strip_prefix(before)
            .filter(|_| number == 0)
            .unwrap_or(part);
        printable(
            part.strip_suffix(after)
                .filter(|_| number == last)
                .unwrap_or(part),
        )
    });
    [before, &Vec::from_iter(inner).join("\n"), after].concat()
}

/// The text between the line breaks of [`Lines`]. There is always a last part.
struct Parts(Vec<String>);

impl fmt::Write for Parts {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        match self.0.last_mut() {
            Some(last) if !ptr::eq(text.as_bytes(), OWN_BREAK.as_slice()) => last.push_str(text),
            _ => self.0.push(String::new()),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Lines;
    use crate::escape::lines;

    #[test]
    fn a_name_breaks_no_line() {
        let message = |name: &str| lines!("\n{name} failed\nnext: {name}\n");
        assert_eq!(message("a\r"), "\na\\r failed\nnext: a\\r\n");
        assert_eq!(message("\n"), "\n\\n failed\\nnext: \\n\n");
    }

    #[test]
    fn a_table_keeps_its_lines() {
        let table = Lines("a\nb\n");
        let nested = std::fmt::from_fn(|f| write!(f, "{table}"));
        assert_eq!(lines!("{}:\n{nested}", "g"), "g:\na\nb\n");
        assert_eq!(lines!("{}: {nested}", "\n"), "\\n: a\nb\n");
    }
}
