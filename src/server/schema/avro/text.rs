//! What a JSON parser refuses or forgets in the text of a schema or record.

use std::borrow::Cow;
use std::sync::LazyLock;

use apache_avro::BigDecimal;
use regex::{Captures, Regex};

/// A string, a comment or a number.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#""(?:[^"\\]|\\.)*"?|//.*|/\*(?s:.*?)(?:\*/|$)|-?[0-9][0-9.eE+-]*"#)
        .expect("the pattern is valid")
});

/// Java's Avro allows comments. Errors keep their positions.
pub(super) fn without_comments(schema: &str) -> Cow<'_, str> {
    if !schema.contains('/') {
        return schema.into();
    }
    TOKEN.replace_all(schema, |it: &Captures<'_>| match it[0].starts_with('/') {
        true => it[0].replace(|it| it != '\n', " "),
        false => it[0].to_owned(),
    })
}

/// In ascending order, the numbers that a 64-bit float does not give back.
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
