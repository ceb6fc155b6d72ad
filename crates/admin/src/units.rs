//! The values of settings as people write them: `3 days`, `1.5d` or `1GB`.

use bytesize::ByteSize;

use crate::when;

/// The number that a broker expects for `key`. `None` if the key has no unit, or the text has none that fits.
pub fn plain(key: &str, text: &str) -> Option<i64> {
    let text = text.trim();
    if !text.ends_with(|it: char| it.is_ascii_alphabetic()) {
        return None;
    }
    let (number, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit() && it != '.')?);
    let unit = unit.trim_start();
    let is_single = unit.bytes().all(|it| it.is_ascii_alphabetic());
    if key.ends_with(".ms") && is_single {
        times(number, when::duration_ms(&format!("1{unit}")).ok()?)
    } else if key.ends_with(".ms") {
        let words = Vec::from_iter(text.split_whitespace());
        // Without its space, `1 5d` would be 15 days.
        let joins_digits = words.array_windows().any(|[a, b]| {
            a.ends_with(|it: char| it.is_ascii_digit())
                && b.starts_with(|it: char| it.is_ascii_digit())
        });
        when::duration_ms(&words.concat())
            .ok()
            .filter(|_| !joins_digits)
    } else if key.split('.').any(|it| it == "bytes") && is_single && unit.ends_with(['b', 'B']) {
        // The unit must be whole, because `1G` can mean GB or GiB.
        let ByteSize(bytes) = format!("1{unit}").parse().ok()?;
        times(number, bytes.try_into().ok()?)
    } else {
        None
    }
}

/// Multiplies a decimal number without the errors of floats. It rounds up, so that no limit becomes 0.
fn times(number: &str, unit: i64) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let product = digits.checked_mul(unit.try_into().ok()?)?;
    product.div_ceil(scale).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::plain;

    #[test]
    fn durations() {
        for (text, ms) in [
            ("3 days", 259_200_000),
            (" 1.5d ", 129_600_000),
            ("60h", 216_000_000),
            ("1h30m", 5_400_000),
            ("1 day 12 hours", 129_600_000),
            ("0.1 ms", 1),
        ] {
            assert_eq!(plain("retention.ms", text), Some(ms), "{text}");
        }
        for other in [
            "7", " 7", "-1", "1.5", "d", "1 5d", "1,5d", "1.2.3d", "-1d", "1 month", "1GB",
            "1h ago",
        ] {
            assert_eq!(plain("retention.ms", other), None, "{other}");
        }
    }

    #[test]
    fn sizes() {
        for (text, bytes) in [("1GB", 1_000_000_000), ("1 GiB", 1 << 30), ("1.1kb", 1100)] {
            assert_eq!(plain("retention.bytes", text), Some(bytes), "{text}");
        }
        for other in ["1G", "1 000 B", "3 days", "99999999999 PB"] {
            assert_eq!(plain("retention.bytes", other), None, "{other}");
        }
        assert_eq!(plain("cleanup.policy", "1GB"), None);
    }
}
