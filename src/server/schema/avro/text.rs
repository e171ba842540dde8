//! Scans the raw text of an Avro schema or record for what a JSON parser rejects (comments) or
//! loses (the digits of long numbers).

use std::borrow::Cow;
use std::sync::LazyLock;

use apache_avro::BigDecimal;
use regex::{Captures, Regex};

/// Matches a string, a comment or a number in JSON text.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#""(?:[^"\\]|\\.)*"?|//.*|/\*(?s:.*?)(?:\*/|$)|-?[0-9][0-9.eE+-]*"#)
        .expect("the pattern is valid")
});

/// Replaces the comments in a schema, which Java's Avro allows, with spaces, so that parse errors
/// keep their positions.
pub(super) fn without_comments(schema: &str) -> Cow<'_, str> {
    if !schema.contains('/') {
        return schema.into();
    }
    TOKEN.replace_all(schema, |it: &Captures<'_>| match it[0].starts_with('/') {
        true => it[0].replace(|it| it != '\n', " "),
        false => it[0].to_owned(),
    })
}

/// Returns the numbers in `json` that may lose digits when parsed as `f64`, in ascending order.
pub(super) fn shortened_numbers(json: &str) -> Vec<f64> {
    const SAFE_SIZE: usize = 15;
    const COMPARED_SIZE_MAX: usize = 100;
    let shortened = |token: &str| {
        let (number, digits) = (token.parse::<f64>().ok()?, |it: &str| {
            it.parse::<BigDecimal>().ok().map(|it| it.normalized().into_bigint_and_exponent())
        });
        (token.len() > COMPARED_SIZE_MAX
            || number == 0.0 && token.contains(['e', 'E'])
            || token.len() > SAFE_SIZE && digits(token) != digits(&format!("{number:e}")))
        .then_some(number)
    };
    let mut numbers = Vec::from_iter(TOKEN.find_iter(json).filter_map(|it| shortened(it.as_str())));
    numbers.sort_by(f64::total_cmp);
    numbers
}
