//! Dates, times and intervals in the Gregorian calendar, for all years that PostgreSQL has.
//!
//! Days and microseconds count from 1970. The largest and smallest numbers stand for the infinities.

use std::fmt::Write;

use ::text::calendar::{date_of, days_of};
use connect::data::iso::{clock_us, date_parts};

const SECOND_US: i64 = 1_000_000;
const DAY_US: i64 = 86_400 * SECOND_US;
/// A month of Debezium's has 365.25 / 12 days.
const MONTH_US: i64 = 2_629_800 * SECOND_US;

/// Parses `2024-02-29` or `0044-03-15 BC`.
pub(crate) fn parse_date(text: &str) -> Option<i32> {
    match text {
        "infinity" => Some(i32::MAX),
        "-infinity" => Some(i32::MIN),
        _ => days(text.trim_end_matches(" BC"), text.ends_with(" BC"))?
            .try_into()
            .ok(),
    }
}

/// Parses `2024-02-29 01:02:03.5`, which can go on with `+00` and ` BC`, in units of `unit_ns` nanoseconds.
pub(crate) fn parse_timestamp(text: &str, unit_ns: i64) -> Option<i64> {
    match text {
        "infinity" => Some(i64::MAX),
        "-infinity" => Some(i64::MIN),
        _ => {
            let (days, time_us) = split_timestamp(text)?;
            let us = i128::from(days) * i128::from(DAY_US) + i128::from(time_us);
            let units = (us * 1000).div_euclid(unit_ns.into()).try_into().ok();
            units.filter(|it| !matches!(*it, i64::MIN | i64::MAX))
        }
    }
}

fn split_timestamp(text: &str) -> Option<(i64, i64)> {
    let bare = text.trim_end_matches(" BC").trim_end_matches("+00");
    let (date, time) = bare.split_once(' ')?;
    Some((days(date, text.ends_with(" BC"))?, clock_us(time)?))
}

/// Parses `P1Y2M-3DT4H5M6.78S` as microseconds.
pub(crate) fn parse_interval(text: &str) -> Option<i64> {
    let units_us = [
        12 * MONTH_US,
        MONTH_US,
        DAY_US,
        3600 * SECOND_US,
        60 * SECOND_US,
    ];
    let parts = interval_parts(text)?;
    let mut sum = seconds_as_us(parts[5])?;
    for (number, unit_us) in parts.iter().zip(units_us) {
        sum = sum.checked_add(number.parse::<i64>().ok()?.checked_mul(unit_us)?)?;
    }
    Some(sum)
}

/// The years, months, days, hours, minutes and seconds of an interval.
pub(crate) fn interval_parts(text: &str) -> Option<[&str; 6]> {
    let (mut parts, mut is_time) = (["0"; 6], false);
    for part in text.strip_prefix('P')?.split_inclusive(char::is_alphabetic) {
        let (number, unit) = part.split_at_checked(part.len() - 1)?;
        match unit {
            "Y" => parts[0] = number,
            "M" if !is_time => parts[1] = number,
            "D" => parts[2] = number,
            "T" => is_time = true,
            "H" => parts[3] = number,
            "M" => parts[4] = number,
            "S" => parts[5] = number,
            _ => return None,
        }
    }
    Some(parts)
}

/// Turns a timestamp in UTC into ISO 8601, with at least `digits` digits after the point.
pub(crate) fn timestamp_as_iso(text: &str, digits: usize) -> Option<String> {
    if text.ends_with("infinity") {
        return Some(text.to_owned());
    }
    let (days, time_us) = split_timestamp(text)?;
    let mut out = iso_day(days);
    out.push('T');
    write_clock(time_us, digits, &mut out);
    Some(out + "Z")
}

/// Turns a date into `2024-02-29Z`.
pub(crate) fn date_as_iso(text: &str) -> Option<String> {
    match text.ends_with("infinity") {
        true => Some(text.to_owned()),
        false => Some(iso_day(parse_date(text)?.into()) + "Z"),
    }
}

fn iso_day(days: i64) -> String {
    let (year, month, day) = date_of(days);
    let mut out = String::with_capacity(32);
    out.push_str(match year {
        ..0 => "-",
        0..10_000 => "",
        _ => "+",
    });
    let _ = write!(out, "{:04}-{month:02}-{day:02}", year.abs());
    out
}

/// Turns `01:02:03+05:30` into ISO 8601 in UTC.
pub(crate) fn time_as_iso(text: &str) -> Option<String> {
    let (time, zone) = text.split_at(text.find(['+', '-'])?);
    let zone_us = clock_us(&zone[1..])? * if zone.starts_with('-') { -1 } else { 1 };
    let mut out = String::new();
    write_time(
        clock_us(time)?.checked_sub(zone_us)?.rem_euclid(DAY_US),
        &mut out,
    );
    Some(out + "Z")
}

/// PostgreSQL reads ISO 8601, except for the signs of years and the year 0.
pub(crate) fn write_iso_timestamp(text: &str, out: &mut String) {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let year = unsigned
        .split_once('-')
        .and_then(|(year, rest)| Some((year.parse::<u32>().ok()?, rest)));
    match year {
        Some((year, rest)) if year == 0 || text.starts_with('-') => {
            let _ = write!(out, "{:04}-{rest} BC", u64::from(year) + 1);
        }
        _ => out.push_str(text.strip_prefix('+').unwrap_or(text)),
    }
}

pub(crate) fn write_date(days: i32, out: &mut String) {
    match days {
        i32::MAX => out.push_str("infinity"),
        i32::MIN => out.push_str("-infinity"),
        _ => write_day(days.into(), None, out),
    }
}

pub(crate) fn write_timestamp(us: i64, out: &mut String) {
    match us {
        i64::MAX => out.push_str("infinity"),
        i64::MIN => out.push_str("-infinity"),
        _ => write_day(us.div_euclid(DAY_US), Some(us.rem_euclid(DAY_US)), out),
    }
}

pub(crate) fn write_time(us: i64, out: &mut String) {
    write_clock(us, 0, out);
}

fn write_day(days: i64, time_us: Option<i64>, out: &mut String) {
    let (year, month, day) = date_of(days);
    let _ = write!(
        out,
        "{:04}-{month:02}-{day:02}",
        if year > 0 { year } else { 1 - year }
    );
    if let Some(us) = time_us {
        out.push(' ');
        write_time(us, out);
    }
    out.push_str(if year > 0 { "" } else { " BC" });
}

/// Zeros at the end of the fraction are written only to reach `digits_min`.
fn write_clock(us: i64, digits_min: usize, out: &mut String) {
    let (seconds, mut fraction, mut digits) = (us / SECOND_US, us % SECOND_US, 6);
    let _ = write!(
        out,
        "{:02}:{:02}:{:02}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    );
    while digits > digits_min && fraction % 10 == 0 {
        (fraction, digits) = (fraction / 10, digits - 1);
    }
    if digits > 0 {
        let _ = write!(out, ".{fraction:0digits$}");
    }
}

fn seconds_as_us(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let factor = 10_i64.pow(6_u32.checked_sub(fraction.len() as u32)?);
    let fraction_us = i64::from(fraction.parse::<u32>().ok()?) * factor;
    let sign = if text.starts_with('-') { -1 } else { 1 };
    whole
        .parse::<i64>()
        .ok()?
        .checked_mul(SECOND_US)?
        .checked_add(sign * fraction_us)
}

fn days(date: &str, is_before_christ: bool) -> Option<i64> {
    let (year, month, day) = date_parts(date)?;
    let year = if is_before_christ { 1 - year } else { year };
    Some(days_of(year, month, day))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn years_before_christ_and_negative_intervals_keep_their_signs() {
        let (iso, mut out) = (
            timestamp_as_iso("0044-03-15 12:00:00+00 BC", 0).unwrap(),
            String::new(),
        );
        write_iso_timestamp(&iso, &mut out);
        assert_eq!(
            (&*iso, &*out),
            ("-0043-03-15T12:00:00Z", "0044-03-15T12:00:00Z BC")
        );
        assert_eq!(parse_interval("P-1DT-0.5S"), Some(-DAY_US - 500_000));
        assert_eq!(parse_date("2024-02-29"), Some(19_782));
    }

    proptest! {
        #[test]
        fn dates_and_timestamps_survive(days: i32, us in -210_000_000_000_000_000..i64::MAX) {
            let (mut date, mut timestamp) = (String::new(), String::new());
            write_date(days, &mut date);
            write_timestamp(us, &mut timestamp);
            prop_assert_eq!((parse_date(&date), parse_timestamp(&timestamp, 1000)), (Some(days), Some(us)));
        }
    }
}
