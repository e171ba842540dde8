//! Doubles as Java reads and prints them. Kafka's tools send values such as `1.0E-4` and compare what comes back.

/// Parses a decimal or hexadecimal Java double literal. Rejects `NaN`.
pub(crate) fn parse(text: &str) -> Option<f64> {
    let text = text.trim().to_ascii_lowercase();
    let text = text.strip_suffix(['d', 'f']).unwrap_or(&text);
    let Some(hex) = text.strip_prefix('+').unwrap_or(text).strip_prefix("0x") else {
        return text.parse().ok().filter(|number: &f64| !number.is_nan());
    };
    let (digits, exponent) = hex.split_once('p')?;
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let mantissa = u64::from_str_radix(&[whole, fraction].concat(), 16).ok()?;
    let shift = 4 * i32::from(u8::try_from(fraction.len()).ok()?);
    Some(mantissa as f64 * 2_f64.powi(exponent.parse::<i32>().ok()?.checked_sub(shift)?))
}

/// Rewrites a ratio from 0 to 1 without sign or exponent, the only spelling that nodes of the oldest cluster format
/// (level 1) can read. `None` for any other value.
pub fn plain_ratio(text: &str) -> Option<String> {
    parse(text).filter(|ratio| (0.0..=1.0).contains(ratio)).map(|ratio| ratio.abs().to_string())
}

/// Parses a Java double and returns its integer part, clamped to the range of `u64`.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates, as intended")]
pub fn whole(text: &str) -> Option<u64> {
    parse(text).map(|number| number as u64)
}

/// Parses a finite Java double and formats it as Java's `Double.toString` does.
pub fn print(text: &str) -> Option<String> {
    let number = parse(text).filter(|number| number.is_finite())?;
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return Some(format!("{number:?}"));
    }
    let scientific = format!("{number:E}");
    Some(if scientific.contains('.') { scientific } else { scientific.replace('E', ".0E") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_read_and_printed_as_in_java() {
        for (text, plain, printed) in [
            ("1e-2", "0.01", "0.01"),
            ("1.0E-4", "0.0001", "1.0E-4"),
            ("+.5d", "0.5", "0.5"),
            ("-0.0", "0", "0.0"),
            ("1.", "1", "1.0"),
            ("0x1.8p-1", "0.75", "0.75"),
        ] {
            assert_eq!(plain_ratio(text).as_deref(), Some(plain));
            assert_eq!(print(plain).as_deref(), Some(printed));
        }
        for text in ["", "NaN", "Infinity", "1e1", "-1e-2", "0,5", "0x1", "50%"] {
            assert_eq!(plain_ratio(text), None, "{text}");
        }
        assert_eq!(whole("1.7976931348623157E308"), Some(u64::MAX));
    }
}
