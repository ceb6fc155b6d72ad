//! How Kafka's tools print errors, numbers, lists and tables.

use std::fmt::Display;

use admin::exit::Failure;
use admin::output::{Lines, lines, printable};
use anyhow::Result;
use client::Error;
use types::ErrorCode;

use super::say;

/// The broker's message. Errors that Java has no text for say what to do next.
pub(super) fn message(error: &Error) -> Lines<String> {
    Lines(match error {
        Error::Server { message, .. } => printable(message),
        _ => lines!("{}", Failure::client("asking the cluster", error)),
    })
}

/// The same behind the class of Java's exception.
pub(super) fn exception(error: &Error) -> Lines<String> {
    let class = match error.code().unwrap_or(ErrorCode::REQUEST_TIMED_OUT) {
        ErrorCode::UNKNOWN_SERVER_ERROR => "UnknownServer".to_owned(),
        ErrorCode::REQUEST_TIMED_OUT => "Timeout".to_owned(),
        ErrorCode::NON_EMPTY_GROUP => "GroupNotEmpty".to_owned(),
        ErrorCode::KAFKA_STORAGE_ERROR => "KafkaStorage".to_owned(),
        code => {
            let words = code.name().split('_');
            let words = words.filter(|word| !["FAILED", "EXCEPTION"].contains(word));
            words.map(capitalised).collect()
        }
    };
    Lines(format!(
        "org.apache.kafka.common.errors.{class}Exception: {}",
        message(error)
    ))
}

/// `Classic` for `classic` or `CLASSIC`.
pub(super) fn capitalised(word: &str) -> String {
    let mut word = word.to_lowercase();
    if let Some(first) = word.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    word
}

/// `DESCRIBE_CONFIGS` for `DescribeConfigs`.
pub(super) fn constant(name: impl Display) -> String {
    let mut constant = String::new();
    for letter in name.to_string().chars() {
        if letter.is_uppercase() && !constant.is_empty() {
            constant.push('_');
        }
        constant.push(letter.to_ascii_uppercase());
    }
    constant
}

/// As `Double.toString`.
pub(super) fn double(value: f64) -> String {
    if value == 0.0 || !value.is_finite() || (1e-3..1e7).contains(&value.abs()) {
        return format!("{value:?}").replace("inf", "Infinity");
    }
    let text = format!("{value:E}");
    match text.contains('.') {
        true => text,
        false => text.replace('E', ".0E"),
    }
}

pub(super) fn joined(items: impl IntoIterator<Item = impl Display>, separator: &str) -> String {
    let items: Vec<String> = items.into_iter().map(|it| it.to_string()).collect();
    items.join(separator)
}

pub(super) fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// Joins items with a separator that breaks the line. The items cannot break it.
pub(super) fn on_lines(items: impl IntoIterator<Item: Display>, separator: &str) -> Lines<String> {
    let items = items.into_iter().map(|it| printable(&it.to_string()));
    Lines(joined(items, separator))
}

pub(super) fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[derive(Clone, Copy)]
pub(super) enum Width {
    /// A longer cell moves the rest of its line.
    Fixed(usize),
    /// That of the longest cell, but at least this.
    AtLeast(usize),
}

/// A column: its heading, its width, and its cells.
pub(super) type Column<'a> = (&'a str, Width, Vec<String>);

/// The column with a cell for each of the rows.
pub(super) fn column<'a, R, T: Display>(
    rows: &'a [R],
    heading: &'a str,
    width: Width,
    cell: impl Fn(&'a R) -> T,
) -> Column<'a> {
    (
        heading,
        width,
        rows.iter()
            .map(|row| printable(&cell(row).to_string()))
            .collect(),
    )
}

/// The lines of a table, with a blank between the columns.
pub(super) fn lines(columns: &[Column<'_>]) -> Lines<String> {
    let count = columns.first().map_or(0, |(_, _, cells)| cells.len());
    let mut lines = vec![Vec::new(); 1 + count];
    for (heading, width, cells) in columns {
        let width = match *width {
            Width::Fixed(width) => width,
            Width::AtLeast(least) => cells
                .iter()
                .map(|it| it.chars().count())
                .fold(least, usize::max),
        };
        let cells = [*heading]
            .into_iter()
            .chain(cells.iter().map(String::as_str));
        for (line, cell) in lines.iter_mut().zip(cells) {
            line.push(format!("{cell:width$}"));
        }
    }
    on_lines(lines.iter().map(|cells| cells.join(" ")), "\n")
}

/// Prints the other kind of table: each cell is as wide as its column, and ends with a tab.
pub(super) fn print_tabbed<const N: usize>(
    headings: [&str; N],
    rows: &[[String; N]],
) -> Result<()> {
    let headings = [headings.map(str::to_owned)];
    let all = || headings.iter().chain(rows);
    let widths: [usize; N] =
        std::array::from_fn(|at| all().map(|row| row[at].chars().count()).fold(0, usize::max));
    for row in all() {
        let cells = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell:width$}\t"));
        say!("{}", cells.collect::<String>());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles() {
        let values = [
            0.0,
            12.5,
            9_999_999.0,
            1e7,
            10_485_760.0,
            0.0001,
            f64::INFINITY,
        ];
        let expected = "0.0 12.5 9999999.0 1.0E7 1.048576E7 1.0E-4 Infinity";
        assert_eq!(joined(values.map(double), " "), expected);
    }
}
