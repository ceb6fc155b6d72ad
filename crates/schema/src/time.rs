//! Dates and times. They are written as in RFC 3339, and read in the usual spellings of ISO 8601
//! and of SQL. Nothing is rounded.
//!
//! Connect's `iso` module has another grammar: it refuses `2024/1/31 0:00 UTC`, and cuts off nanoseconds.
//!
//! `digits` is the number of decimal places of a second.

use text::calendar::{checked_days_of, date_of, days_of};

const SECONDS_PER_DAY: i64 = 86_400;

pub(crate) fn format_timestamp(number: i128, digits: u32, is_local: bool) -> Option<String> {
    let per_day = i128::from(per_day(digits));
    Some(format!(
        "{}T{}{}",
        format_date(number.div_euclid(per_day).try_into().ok()?)?,
        format_clock(number.rem_euclid(per_day) as i64, digits)?,
        if is_local { "" } else { "Z" }
    ))
}

/// A time without a zone is in UTC, and a date alone is its midnight. A local time has no zone.
pub(crate) fn parse_timestamp(text: &str, digits: u32, is_local: bool) -> Option<i128> {
    let text = text.trim();
    let (date, rest) = text.split_once(['T', 't', ' ']).unwrap_or((text, "00:00"));
    let clock_end = rest.find(|it: char| !it.is_ascii_digit() && !":.,".contains(it));
    let (clock, zone) = rest.split_at(clock_end.unwrap_or(rest.len()));
    // Only the compact form of a date makes digits without colons a time.
    if (is_local && !zone.is_empty()) || (!clock.contains(':') && date.len() != 8) {
        return None;
    }
    let in_day = parse_clock(clock, digits)? - offset_minutes(zone)? * 60 * 10i64.pow(digits);
    let days = parse_day(date, date.len() < text.len())?;
    Some(i128::from(days) * i128::from(per_day(digits)) + i128::from(in_day))
}

/// Also takes a timestamp at midnight in UTC, which is how JavaScript writes a date.
pub(crate) fn parse_date(text: &str) -> Option<i64> {
    let seconds = i64::try_from(parse_timestamp(text, 0, false)?).ok()?;
    (seconds % SECONDS_PER_DAY == 0).then_some(seconds / SECONDS_PER_DAY)
}

pub(crate) fn parse_clock(text: &str, digits: u32) -> Option<i64> {
    let (clock, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let parts: Vec<_> = match clock.len() {
        6 if !clock.contains(':') => vec![clock.get(..2)?, clock.get(2..4)?, clock.get(4..)?],
        _ => clock.split(':').collect(),
    };
    let (hours, minutes, seconds) = match parts[..] {
        [hours, minutes] if fraction.is_empty() => (hours, minutes, "00"),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };
    let (hours, minutes, seconds) = (
        number(hours, 1, 2)?,
        number(minutes, 2, 2)?,
        number(seconds, 2, 2)?,
    );
    let width = digits as usize;
    let fraction = format!("0{:0<width$}", fraction.trim_end_matches('0'));
    let fraction = number(&fraction, width + 1, width + 1)?;
    (hours < 24 && minutes < 60 && seconds < 60)
        .then(|| ((hours * 60 + minutes) * 60 + seconds) * 10i64.pow(digits) + fraction)
}

pub(crate) fn format_clock(number: i64, digits: u32) -> Option<String> {
    let (seconds, fraction) = (number / 10i64.pow(digits), number % 10i64.pow(digits));
    let (hours, minutes, width) = (seconds / 3600, seconds / 60 % 60, digits as usize);
    (0..per_day(digits)).contains(&number).then(|| {
        format!(
            "{hours:02}:{minutes:02}:{:02}.{fraction:0width$}",
            seconds % 60
        )
    })
}

pub(crate) fn format_date(days: i64) -> Option<String> {
    (days_of(0, 1, 1)..days_of(10_000, 1, 1))
        .contains(&days)
        .then(|| date_of(days))
        .map(|(year, month, day)| format!("{year:04}-{month:02}-{day:02}"))
}

/// Eight digits alone could be a number in quotes, so the compact form needs a time after it.
fn parse_day(text: &str, has_time: bool) -> Option<i64> {
    let parts: Vec<_> = match text.split(['-', '/']).collect::<Vec<_>>() {
        parts if parts.len() > 1 || !has_time || text.len() != 8 => parts,
        _ => vec![text.get(..4)?, text.get(4..6)?, text.get(6..)?],
    };
    let [year, month, day] = parts[..] else {
        return None;
    };
    checked_days_of(
        number(year, 4, 4)?,
        number(month, 1, 2)?,
        number(day, 1, 2)?,
    )
}

fn offset_minutes(zone: &str) -> Option<i64> {
    // Java appends the name of the region to the offset, as in `+01:00[Europe/Paris]`.
    let zone = match zone.split_once('[') {
        Some((offset, region)) if !offset.is_empty() && region.ends_with(']') => offset,
        _ => zone,
    };
    let zone = zone.trim().to_ascii_uppercase();
    let offset = ["UTC", "GMT", "Z"]
        .iter()
        .find_map(|it| zone.strip_prefix(it));
    let (sign, offset) = match offset.unwrap_or(&zone).split_at_checked(1) {
        None => return offset.unwrap_or(&zone).is_empty().then_some(0),
        Some(("+", offset)) => (1, offset),
        Some(("-", offset)) => (-1, offset),
        Some(_) => return None,
    };
    let (hours, minutes) = match offset.len() {
        1 | 2 => (offset, "00"),
        _ => offset.split_once(':').or(offset.split_at_checked(2))?,
    };
    let (hours, minutes) = (number(hours, 1, 2)?, number(minutes, 2, 2)?);
    (hours < 24 && minutes < 60).then_some(sign * (hours * 60 + minutes))
}

fn per_day(digits: u32) -> i64 {
    SECONDS_PER_DAY * 10i64.pow(digits)
}

fn number(text: &str, digits_min: usize, digits_max: usize) -> Option<i64> {
    let fits = (digits_min..=digits_max).contains(&text.len());
    (fits && text.bytes().all(|it| it.is_ascii_digit())).then(|| text.parse().ok())?
}
