//! The patterns of Java's `SimpleDateFormat`, in UTC and American English, and how they write a time.

use std::fmt::Write;

use super::calendar::{DAY_MS, date_of, days_of, weekday};

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub(super) const WEEKDAYS: [&str; 7] = [
    "Sunday",
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
];

/// A pattern such as `yyyy-MM-dd`.
pub(crate) struct DateFormat(pub(super) Vec<Piece>);

/// A part of a pattern for dates.
#[derive(Clone, Copy)]
pub enum Piece {
    /// A character that stands for itself.
    Literal(char),
    /// A letter, and how often it is repeated.
    Field(char, usize),
}

impl Piece {
    /// Splits a pattern of Java or of Joda-Time, which differ only in their fields. `refusal` says what is wrong with a
    /// field. The error is a sentence for the user.
    pub fn split(
        pattern: &str,
        refusal: fn(char, usize) -> Option<String>,
    ) -> Result<Vec<Piece>, String> {
        let (mut pieces, mut is_quoted) = (Vec::new(), false);
        let mut rest = pattern.chars().peekable();
        while let Some(next) = rest.next() {
            if next == '\'' && rest.next_if_eq(&'\'').is_none() {
                is_quoted = !is_quoted;
            } else if is_quoted || !next.is_ascii_alphabetic() {
                pieces.push(Piece::Literal(next));
            } else {
                let count = 1 + std::iter::from_fn(|| rest.next_if_eq(&next)).count();
                if let Some(why) = refusal(next, count) {
                    return Err(format!("{why}. Put other text between single quotes."));
                }
                pieces.push(Piece::Field(next, count));
            }
        }
        if is_quoted {
            return Err("A single quote is not closed.".to_owned());
        }
        Ok(pieces)
    }
}

impl DateFormat {
    /// The error is a sentence for the user.
    pub(crate) fn new(pattern: &str) -> Result<DateFormat, String> {
        let refusal = |letter: char, count| {
            let field = String::from(letter).repeat(count);
            (!"GyYMLwWDdFEuaHkKhmsSzZX".contains(letter) || (letter == 'X' && count > 3))
                .then(|| format!("SimpleDateFormat has no field {field}"))
        };
        Piece::split(pattern, refusal).map(DateFormat)
    }

    /// The text for milliseconds since 1970.
    pub(crate) fn format(&self, epoch_ms: i64) -> String {
        let (days, ms) = (epoch_ms.div_euclid(DAY_MS), epoch_ms.rem_euclid(DAY_MS));
        let (year, month, day) = date_of(days);
        let hour = ms / 3_600_000;
        // A week belongs to the year of its Saturday.
        let saturday = days + 6 - weekday(days);
        let mut out = String::new();
        for piece in &self.0 {
            let (letter, count) = match *piece {
                Piece::Literal(literal) => {
                    out.push(literal);
                    continue;
                }
                Piece::Field(letter, count) => (letter, count),
            };
            let name = |name: &'static str| Err(if count < 4 { &name[..3] } else { name });
            let cut = |year: i64| Ok(if count == 2 { year % 100 } else { year });
            let of_era = |year: i64| if year > 0 { year } else { 1 - year };
            let number_or_text = match letter {
                'G' => Err(if year > 0 { "AD" } else { "BC" }),
                'y' => cut(of_era(year)),
                'Y' => cut(of_era(date_of(saturday).0)),
                'M' | 'L' if count >= 3 => name(MONTHS[month as usize - 1]),
                'M' | 'L' => Ok(month),
                'w' => Ok((saturday - days_of(date_of(saturday).0, 1, 1)) / 7 + 1),
                'W' => Ok((saturday - days_of(year, month, 1)) / 7 + 1),
                'D' => Ok(days - days_of(year, 1, 1) + 1),
                'd' => Ok(day),
                'F' => Ok((day - 1) / 7 + 1),
                'E' => name(WEEKDAYS[weekday(days) as usize]),
                'u' => Ok((weekday(days) + 6) % 7 + 1),
                'a' => Err(if hour < 12 { "AM" } else { "PM" }),
                'H' => Ok(hour),
                'k' => Ok((hour + 23) % 24 + 1),
                'K' => Ok(hour % 12),
                'h' => Ok((hour + 11) % 12 + 1),
                'm' => Ok(ms / 60_000 % 60),
                's' => Ok(ms / 1000 % 60),
                'S' => Ok(ms % 1000),
                'z' if count < 4 => Err("UTC"),
                'z' => Err("Coordinated Universal Time"),
                'Z' => Err("+0000"),
                _ => Err("Z"),
            };
            match number_or_text {
                Ok(number) => {
                    let digits = number.checked_ilog10().unwrap_or(0) as usize + 1;
                    out.extend(std::iter::repeat_n('0', count.saturating_sub(digits)));
                    write!(out, "{number}").expect("a String takes any text");
                }
                Err(text) => out.push_str(text),
            }
        }
        out
    }
}
