//! Avro's dates, times and decimals as text.

use apache_avro::schema::DecimalSchema;
use apache_avro::{BigDecimal, Decimal, Schema};
use prost_reflect::prost_types::Timestamp;

/// The limit on the digits of a decimal, because converting a decimal takes quadratic time.
pub(super) const DIGITS_MAX: u64 = 1000;
const SECOND_NS: i128 = 1_000_000_000;
/// The supported timestamps, in seconds since the Unix epoch: the years 1 to 9999.
const SECONDS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;

/// An Avro date or time type. Its text form is an RFC 3339 timestamp with `prefix` and `suffix`
/// removed.
pub(super) struct TimeType {
    unit_ns: i128,
    prefix: &'static str,
    suffix: &'static str,
}

impl TimeType {
    pub(super) fn of(schema: &Schema) -> Option<Self> {
        let (unit_ns, prefix, suffix) = match schema {
            Schema::Date => (86_400 * SECOND_NS, "", "T00:00:00Z"),
            Schema::TimeMillis => (1_000_000, "1970-01-01T", "Z"),
            Schema::TimeMicros => (1000, "1970-01-01T", "Z"),
            Schema::TimestampMillis => (1_000_000, "", ""),
            Schema::TimestampMicros => (1000, "", ""),
            Schema::TimestampNanos => (1, "", ""),
            Schema::LocalTimestampMillis => (1_000_000, "", "Z"),
            Schema::LocalTimestampMicros => (1000, "", "Z"),
            Schema::LocalTimestampNanos => (1, "", "Z"),
            _ => return None,
        };
        Some(Self { unit_ns, prefix, suffix })
    }

    /// Formats `count` units since the epoch as a date or time. `None` if the value is out of
    /// range.
    pub(super) fn format(&self, count: i64) -> Option<String> {
        let ns = i128::from(count) * self.unit_ns;
        let seconds =
            i64::try_from(ns.div_euclid(SECOND_NS)).ok().filter(|it| SECONDS.contains(it))?;
        let nanos = i32::try_from(ns.rem_euclid(SECOND_NS)).ok()?;
        let text = Timestamp { seconds, nanos }.to_string();
        Some(text.strip_prefix(self.prefix)?.strip_suffix(self.suffix)?.to_owned())
    }

    /// Parses a date or time into units since the epoch. `None` if the text is invalid or more
    /// precise than the type.
    pub(super) fn parse(&self, text: &str) -> Option<i64> {
        // A signed year can overflow in the parser.
        if text.starts_with(['+', '-']) {
            return None;
        }
        let time: Timestamp = format!("{}{text}{}", self.prefix, self.suffix).parse().ok()?;
        let ns = i128::from(time.seconds) * SECOND_NS + i128::from(time.nanos);
        i64::try_from(ns / self.unit_ns).ok().filter(|_| ns % self.unit_ns == 0)
    }
}

/// Formats a decimal without an exponent. `None` if it has far more than [`DIGITS_MAX`] digits.
pub(super) fn format_decimal(decimal: Decimal, schema: &DecimalSchema) -> Option<String> {
    let number = BigDecimal::new(decimal.into(), i64::try_from(schema.scale).ok()?);
    let bits = number.as_bigint_and_scale().0.bits();
    (bits <= 4 * DIGITS_MAX).then(|| number.to_plain_string())
}

/// Parses a decimal without rounding. `None` if the text is invalid or does not fit the schema's
/// precision and scale.
pub(super) fn parse_decimal(text: &str, schema: &DecimalSchema) -> Option<Decimal> {
    if text.len() as u64 > 2 * DIGITS_MAX {
        return None;
    }
    let number: BigDecimal = text.parse().ok()?;
    if number.fractional_digit_count().unsigned_abs() > DIGITS_MAX {
        return None;
    }
    let scaled = number.with_scale(i64::try_from(schema.scale).ok()?);
    if scaled != number || scaled.digits() > schema.precision.get() as u64 {
        return None;
    }
    Decimal::new(scaled.into_bigint_and_exponent().0.to_signed_bytes_be()).ok()
}
