//! The text and the arithmetic of decimals, which are those of Java's `BigDecimal`.
//!
//! The crate `bigdecimal` has other texts: it writes Java's `2E+9` as `2000000000` and `0E-8` as `0`, and reads `1_0`.

use std::fmt::{self, Display};

use num_bigint::{BigInt, Sign};

use crate::Decimal;

/// The most zeros that [`Decimal::with_scale`] adds or removes. A short exponent must not cost much memory.
const SHIFT_MAX: u32 = 2000;

impl Decimal {
    /// A decimal from an integer in big-endian two's complement of any length. No bytes are zero.
    #[must_use]
    pub fn from_bytes(unscaled: &[u8], scale: i32) -> Decimal {
        Decimal::of(&BigInt::from_signed_bytes_be(unscaled), scale)
    }

    /// Reads a number such as `-1.50` or `2e9`, and keeps all of its digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Decimal> {
        let (mantissa, exponent) = match text.split_once(['e', 'E']) {
            Some((mantissa, exponent)) => (mantissa, exponent.parse::<i64>().ok()?),
            None => (text, 0),
        };
        let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits: Vec<u8> = (whole.bytes().chain(fraction.bytes()))
            .map(|byte| byte.wrapping_sub(b'0'))
            .collect();
        if digits.is_empty() {
            return None;
        }
        let sign = if text.starts_with('-') {
            Sign::Minus
        } else {
            Sign::Plus
        };
        let scale = i32::try_from((fraction.len() as i64).checked_sub(exponent)?).ok()?;
        Some(Decimal::of(
            &BigInt::from_radix_be(sign, &digits, 10)?,
            scale,
        ))
    }

    /// The same number with another scale, unless that would drop a digit other than zero.
    #[must_use]
    pub fn with_scale(&self, scale: i32) -> Option<Decimal> {
        if scale == self.scale {
            return Some(self.clone());
        }
        let shift = Some(scale.abs_diff(self.scale)).filter(|it| *it <= SHIFT_MAX)?;
        let (integer, factor) = (self.integer(), BigInt::from(10).pow(shift));
        if scale > self.scale {
            return Some(Decimal::of(&(integer * factor), scale));
        }
        (&integer % &factor == BigInt::ZERO).then(|| Decimal::of(&(integer / factor), scale))
    }

    /// The number as an integer, if it is one and fits.
    #[must_use]
    pub fn to_i64(&self) -> Option<i64> {
        self.with_scale(0)?.integer().try_into().ok()
    }

    /// The lowest 64 bits of the part before the point.
    pub(crate) fn wrapping_i64(&self) -> i64 {
        let integer = self.integer();
        let shift = self.scale.unsigned_abs();
        let whole = match self.scale {
            ..=-64 => return 0,
            -63..=0 => integer * BigInt::from(10).pow(shift),
            _ if u64::from(shift) > integer.bits() => return 0,
            _ => integer / BigInt::from(10).pow(shift),
        };
        let low = whole.iter_u64_digits().next().unwrap_or(0).cast_signed();
        if whole.sign() == Sign::Minus {
            low.wrapping_neg()
        } else {
            low
        }
    }

    fn of(integer: &BigInt, scale: i32) -> Decimal {
        let unscaled = integer.to_signed_bytes_be().into();
        Decimal { unscaled, scale }
    }

    fn integer(&self) -> BigInt {
        BigInt::from_signed_bytes_be(&self.unscaled)
    }
}

/// Writes an exponent if the scale is negative or the number is below 0.000001, as Java does.
impl Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.integer().to_string();
        let digits = text.trim_start_matches('-');
        let sign = &text[..text.len() - digits.len()];
        let exponent = digits.len() as i64 - 1 - i64::from(self.scale);
        if self.scale == 0 {
            f.write_str(&text)
        } else if self.scale < 0 || exponent < -6 {
            let (first, rest) = digits.split_at(1);
            let point = if rest.is_empty() { "" } else { "." };
            write!(f, "{sign}{first}{point}{rest}E{exponent:+}")
        } else if exponent >= 0 {
            let (whole, fraction) = digits.split_at(exponent as usize + 1);
            write!(f, "{sign}{whole}.{fraction}")
        } else {
            write!(
                f,
                "{sign}0.{}{digits}",
                "0".repeat((-exponent - 1) as usize)
            )
        }
    }
}
