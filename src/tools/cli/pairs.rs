//! Arguments of the form `KEY=VALUE`.

use crate::types::units::without_unit;

pub fn parse_pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("{text:?} is not KEY=VALUE")),
    }
}

/// Parses a topic config `KEY=VALUE`, and converts a value with a unit, such as `7d`, to Kafka's
/// plain number.
pub fn parse_config(text: &str) -> Result<(String, String), String> {
    let (key, value) = parse_pair(text)?;
    without_unit(&key, &value).map(|value| (key, value))
}
