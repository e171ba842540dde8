//! Parses Java properties files, correcting the cases in which the `java-properties` crate differs from Java.

use encoding_rs::UTF_8;
use java_properties::{LineContent, PropertiesIter};
use regex::{Captures, Regex};

use crate::types::text_file::check;

#[derive(Debug)]
pub struct Property {
    pub key: String,
    pub value: String,
    /// The 1-based number of the line on which the property starts.
    pub(super) line: usize,
}

/// Splits `text` into lines, removing indentation and the byte order marks that concatenated files leave at
/// the start of a line.
pub(super) fn lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    lines.map(|line| line.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}'))
}

/// Parses `text` and returns its properties in order, including repeated keys.
pub fn parse(text: &str) -> Result<Vec<Property>, String> {
    let lines: Vec<&str> = lines(text).collect();
    // Without a final line ending, the crate drops a last line that ends in a backslash.
    let text = join_surrogates(lines.join("\n") + "\n");
    let mut properties = Vec::new();
    for parsed in PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8) {
        match parsed {
            Ok(parsed) => {
                let line = parsed.line_number();
                if let LineContent::KVPair(key, value) = parsed.consume_content() {
                    check(&key).and(check(&value)).map_err(|it| format!("line {line}: {it}"))?;
                    properties.push(Property { key, value, line });
                }
            }
            Err(error) => {
                // The crate reads escapes in comments too, such as `# C:\users`.
                let line = error.line_number().unwrap_or(1);
                if !lines.get(line - 1).is_some_and(|text| text.starts_with(['#', '!'])) {
                    return Err(format!(
                        "line {line}: malformed \\uxxxx escape; write a backslash as \\\\"
                    ));
                }
            }
        }
    }
    Ok(properties)
}

/// Replaces each surrogate pair of `\u` escapes with its character. Java writes characters beyond U+FFFF this
/// way, and the `java-properties` crate rejects them.
fn join_surrogates(text: String) -> String {
    if !text.contains("\\u") {
        return text;
    }
    let pair = r"\\\\|\\u([dD][89abAB][[:xdigit:]]{2})\\u([dD][c-fC-F][[:xdigit:]]{2})";
    let pair = Regex::new(pair).expect("a valid pattern");
    let joined = pair.replace_all(&text, |found: &Captures<'_>| {
        let unit = |group| u16::from_str_radix(found.get(group)?.as_str(), 16).ok();
        match (unit(1), unit(2)) {
            (Some(high), Some(low)) => String::from_utf16_lossy(&[high, low]),
            _ => found[0].to_owned(),
        }
    });
    joined.into_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Each fixture line holds a text and what `java.util.Properties.load` read from it; null means
    /// that Java threw an exception.
    #[test]
    fn texts_are_read_as_java_reads_them() {
        let path =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/configs/java-properties.jsonl");
        for case in std::fs::read_to_string(path).unwrap().lines() {
            let (text, java): (String, Option<BTreeMap<String, String>>) =
                serde_json::from_str(case).unwrap();
            let ours = parse(&text).ok();
            let ours = ours.map(|all| all.into_iter().map(|it| (it.key, it.value)).collect());
            assert_eq!(ours, java, "{text:?}");
        }
    }
}
