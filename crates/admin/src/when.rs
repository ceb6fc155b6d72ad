//! Parses durations and times.

use jiff::civil::{Date, DateTime};
use jiff::fmt::friendly::SpanParser;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, SpanRelativeTo, Timestamp};

/// Parses `10s`, `1h30m`, `500ms`, `2d` or `1w` to milliseconds. A number without a unit is seconds.
pub fn duration_ms(text: &str) -> Result<i64, String> {
    let bad = || format!("`{text}` is not a duration: write 500ms, 10s, 5m, 1h30m, 2d or 1w");
    let text = text.trim();
    // jiff also reads signs, fractions, `01:30:00` and `1h ago`.
    if !text.bytes().all(|it| it.is_ascii_alphanumeric()) {
        return Err(bad());
    }
    if let Ok(seconds) = text.parse::<i64>() {
        return seconds.checked_mul(1000).ok_or_else(bad);
    }
    let span = SpanParser::new().parse_span(text);
    let duration = span.and_then(|it| it.to_duration(SpanRelativeTo::days_are_24_hours()));
    let whole = duration
        .ok()
        .filter(|it| it.subsec_nanos() % 1_000_000 == 0);
    whole
        .and_then(|it| it.as_millis().try_into().ok())
        .ok_or_else(bad)
}

/// Parses a time to milliseconds since 1970. Times without a zone are UTC.
pub fn timestamp_ms(text: &str, now: Timestamp) -> Result<i64, String> {
    let text = text.trim();
    let bad = || {
        format!(
            "`{text}` is not a time: write 2026-01-31, 2026-01-31T12:00:00Z, -48h, now, or the seconds (10 digits) or \
             milliseconds (13 digits) since 1970"
        )
    };
    if text == "now" {
        return Ok(now.as_millisecond());
    }
    if let Some(ago) = text.strip_prefix('-') {
        let ago = SignedDuration::from_millis(duration_ms(ago).map_err(|_| bad())?);
        return Ok(now.checked_sub(ago).map_err(|_| bad())?.as_millisecond());
    }
    if text.bytes().all(|b| b.is_ascii_digit()) {
        let number: i64 = text.parse().map_err(|_| bad())?;
        return match text.len() {
            9 | 10 => Ok(number * 1000),
            12 | 13 => Ok(number),
            _ => Err(bad()),
        };
    }
    if let Ok(timestamp) = text.parse::<Timestamp>() {
        return Ok(timestamp.as_millisecond());
    }
    let civil = match text.parse::<Date>() {
        Ok(date) if text.len() == 10 => date.to_datetime(jiff::civil::Time::midnight()),
        _ => text.parse::<DateTime>().map_err(|_| bad())?,
    };
    let zoned = civil.to_zoned_datetime(TimeZone::UTC).map_err(|_| bad())?;
    Ok(zoned.timestamp().as_millisecond())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for (text, ms) in [
            ("10s", 10_000),
            ("10", 10_000),
            ("1h30m", 5_400_000),
            ("500ms", 500),
            ("2d", 172_800_000),
            ("1w", 604_800_000),
            ("0s", 0),
        ] {
            assert_eq!(duration_ms(text), Ok(ms), "{text}");
        }
        for bad in [
            "",
            "s",
            "10x",
            "1h30",
            "-1s",
            "1.5s",
            "5us",
            "1y",
            "99999999999999999999s",
            "9999999999999999w",
        ] {
            assert!(duration_ms(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn times() {
        let now: Timestamp = "2026-02-03T04:05:06Z".parse().unwrap();
        let at = |text: &str| timestamp_ms(text, now);
        assert_eq!(at("1622505600"), Ok(1_622_505_600_000));
        assert_eq!(at("1622505600123"), Ok(1_622_505_600_123));
        assert_eq!(at("2021-06-01"), Ok(1_622_505_600_000));
        assert_eq!(at("2021-06-01T00:00:00"), Ok(1_622_505_600_000));
        assert_eq!(at("2021-06-01T02:00:00+02:00"), Ok(1_622_505_600_000));
        assert_eq!(at("now"), Ok(now.as_millisecond()));
        assert_eq!(at("-1h"), Ok(now.as_millisecond() - 3_600_000));
        for bad in ["", "12", "yesterday", "2021-13-01", "-", "-x"] {
            assert!(at(bad).is_err(), "{bad}");
        }
    }
}
