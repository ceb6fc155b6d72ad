//! Reads the times that Debezium writes as text, in all years that PostgreSQL has.

/// Microseconds since 1970 for a text such as `2024-02-29T01:02:03.5Z` or `-0043-03-15T12:00+01:00`.
#[must_use]
pub fn microseconds(text: &str) -> Option<i64> {
    wide_microseconds(text)?.try_into().ok()
}

/// As [`microseconds`], also for PostgreSQL's last 30 years, which need more than 64 bits.
#[must_use]
pub fn wide_microseconds(text: &str) -> Option<i128> {
    let (date, rest) = text.split_once(['T', 't', ' '])?;
    let (clock, zone) = rest.split_at(rest.find(['Z', 'z', '+', '-'])?);
    // Java can append the name of the zone in brackets.
    let zone_us = match zone.split('[').next()?.split_at(1) {
        ("Z" | "z", "") => 0,
        ("+", offset) => clock_us(offset)?,
        ("-", offset) => -clock_us(offset)?,
        _ => return None,
    };
    let (year, month, day) = date_parts(date)?;
    let days = text::calendar::checked_days_of(year, month, day)?;
    Some(i128::from(days) * 86_400_000_000 + i128::from(clock_us(clock)? - zone_us))
}

/// The year, the month and the day of `2024-02-29`, which need not be in the calendar.
#[must_use]
pub fn date_parts(date: &str) -> Option<(i64, i64, i64)> {
    let (sign, date) = date.strip_prefix('-').map_or((1, date), |it| (-1, it));
    let mut parts = date
        .splitn(3, '-')
        .map(|it| it.parse::<u32>().ok().map(i64::from));
    Some((sign * parts.next()??, parts.next()??, parts.next()??))
}

/// The microseconds since midnight of `01`, `0102`, `01:02:03` or `01:02:03.5`.
#[must_use]
pub fn clock_us(text: &str) -> Option<i64> {
    let (mut rest, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let digit = |it: u8| char::from(it).to_digit(10).map(i64::from);
    let mut seconds = 0;
    for (unit, limit) in [(3600, 24), (60, 59), (1, 60)] {
        if rest.is_empty() && unit < 3600 {
            break;
        }
        let [tens, ones] = *rest.as_bytes().first_chunk()?;
        seconds += unit * Some(10 * digit(tens)? + digit(ones)?).filter(|it| *it <= limit)?;
        rest = rest[2..].strip_prefix(':').unwrap_or(&rest[2..]);
    }
    let mut digits = fraction.bytes().chain(std::iter::repeat(b'0')).take(6);
    let us = digits.try_fold(seconds, |sum, it| Some(10 * sum + digit(it)?));
    us.filter(|_| rest.is_empty())
}

#[cfg(test)]
mod tests {
    use super::microseconds;

    #[test]
    fn far_years_and_zones_are_read() {
        for (text, us) in [
            ("1970-01-01T01:00:00.5+01:00", Some(500_000)),
            ("2024-02-29T00:00Z", Some(19_782 * 86_400_000_000)),
            ("+10000-01-01T04:59:59Z", Some(253_402_318_799_000_000)),
            ("-0043-03-15T12:00:00Z", Some(-63_517_780_800_000_000)),
            ("2023-02-29T00:00:00Z", None),
            ("2024-02-29T00:00:00", None),
            ("+999999999-01-01T00:00:00Z", None),
        ] {
            assert_eq!(microseconds(text), us, "{text}");
        }
    }
}
