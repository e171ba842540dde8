//! Java properties files, and the places where the `java-properties` crate differs from Java.

use encoding_rs::UTF_8;
use java_properties::{LineContent, PropertiesIter};
use regex::{Captures, Regex};

#[derive(Debug)]
pub struct Property {
    pub key: String,
    pub value: String,
    /// The line where it starts, from 1.
    pub(super) line: usize,
}

/// The lines of a text, without indentation. Concatenated files have byte order marks at the start of a line.
pub(super) fn lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    lines.map(|line| line.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}'))
}

/// The properties in order, repeated keys included.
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

/// Java writes a character beyond U+FFFF as two escapes, which the crate refuses.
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

    /// Each line holds a text and what `java.util.Properties.load` read from it; null is an exception.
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
