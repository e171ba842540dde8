//! Exact decimal JSON numbers. Floats would make adjacent 64-bit integer bounds compare as equal.

use std::cmp::Ordering;
use std::fmt::{self, Display};

/// The number `sign * 0.digits * 10^point`. `digits` has no leading or trailing zeros.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Decimal {
    pub sign: i8,
    point: i32,
    digits: String,
}

impl Decimal {
    /// Parses a JSON number. `None` if the length of the text or the exponent does not fit in an
    /// `i16`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        i16::try_from(text.len()).ok()?;
        let (sign, text) = text.strip_prefix('-').map_or((1, text), |it| (-1, it));
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = format!("{whole}{fraction}");
        let digits = digits.trim_start_matches('0');
        if digits.is_empty() {
            return Some(Self::default());
        }
        Some(Self {
            sign,
            point: i32::from(exponent.parse::<i16>().ok()?) + length(digits) - length(fraction),
            digits: digits.trim_end_matches('0').to_owned(),
        })
    }

    pub(super) fn one() -> Self {
        Self { sign: 1, point: 1, digits: "1".to_owned() }
    }

    pub(super) fn digit_count(&self) -> usize {
        self.digits.len()
    }

    pub(super) fn is_integer(&self) -> bool {
        0 <= self.scale()
    }

    /// Returns true if this number is a multiple of `divisor`. Returns false if deciding that needs
    /// more than 128 bits.
    pub(super) fn is_multiple_of(&self, divisor: &Self) -> bool {
        let remainder = || {
            let shift = u32::try_from(self.scale() - divisor.scale()).ok()?;
            let dividend = 10_u128.checked_pow(shift)?.checked_mul(self.digits.parse().ok()?)?;
            dividend.checked_rem(divisor.digits.parse().ok()?)
        };
        self == divisor || remainder() == Some(0)
    }

    pub(super) fn compare(&self, other: &Self) -> Ordering {
        let size = (self.point, &self.digits).cmp(&(other.point, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { size.reverse() } else { size })
    }

    /// The power of ten of the last digit.
    fn scale(&self) -> i32 {
        self.point - length(&self.digits)
    }
}

impl Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, digits) = (if self.sign < 0 { "-" } else { "" }, &self.digits);
        let places = self.point.unsigned_abs() as usize;
        match self.point {
            _ if self.sign == 0 => f.write_str("0"),
            -6..=0 => write!(f, "{sign}0.{}{digits}", "0".repeat(places)),
            1..=20 if self.is_integer() => write!(f, "{sign}{digits:0<places$}"),
            1..=20 => write!(f, "{sign}{}.{}", &digits[..places], &digits[places..]),
            _ => write!(f, "{sign}{digits}e{}", self.scale()),
        }
    }
}

fn length(digits: &str) -> i32 {
    i32::try_from(digits.len()).expect("parse limits the length")
}
