//! Compares numbers by their digits. An `f64` would make neighbouring ids equal, and a big integer takes quadratic time
//! to parse.

use std::cmp::Ordering;

/// The number `0.DIGITS × 10^exponent`. The digits neither begin nor end with a zero.
#[derive(Clone, Copy)]
pub(super) struct Decimal<'a> {
    /// Compared with zero.
    sign: Ordering,
    exponent: i128,
    /// Those from before the point, and those from after it.
    digits: [&'a str; 2],
    /// Whether it is written as amounts are. `007`, `+49` and `12e4` are more likely ids.
    pub is_plain: bool,
}

impl<'a> Decimal<'a> {
    /// Reads the numbers of JSON, and also `+1`, `01`, `1.` and `.5`.
    pub fn parse(text: &'a str) -> Option<Decimal<'a>> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, power) = match unsigned.split_once(['e', 'E']) {
            Some((mantissa, power)) => (mantissa, Some(power.parse::<i64>().ok()?)),
            None => (unsigned, None),
        };
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = || whole.bytes().chain(fraction.bytes());
        if all().next().is_none() || !all().all(|it| it.is_ascii_digit()) {
            return None;
        }
        let zeros = all().take_while(|it| *it == b'0').count();
        let before = whole.trim_start_matches('0');
        let after = fraction[zeros.saturating_sub(whole.len())..].trim_end_matches('0');
        let digits = match after.is_empty() {
            true => [before.trim_end_matches('0'), ""],
            false => [before, after],
        };
        Some(Decimal {
            sign: match (digits, text.starts_with('-')) {
                (["", ""], _) => Ordering::Equal,
                (_, true) => Ordering::Less,
                (_, false) => Ordering::Greater,
            },
            exponent: whole.len() as i128 - zeros as i128 + i128::from(power.unwrap_or(0)),
            digits,
            is_plain: power.is_none()
                && !text.starts_with('+')
                && (whole.len() <= 1 || before == whole),
        })
    }

    pub fn compare(self, other: Decimal<'_>) -> Ordering {
        let size = || {
            let digits = || self.digits().cmp(other.digits());
            self.exponent.cmp(&other.exponent).then_with(digits)
        };
        self.sign.cmp(&other.sign).then_with(|| match self.sign {
            Ordering::Equal => Ordering::Equal,
            Ordering::Greater => size(),
            Ordering::Less => size().reverse(),
        })
    }

    fn digits(self) -> impl Iterator<Item = u8> {
        self.digits.into_iter().flat_map(str::bytes)
    }
}
