//! Java properties files: their encodings, and the places where the `java-properties` crate differs from Java.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use java_properties::{LineContent, PropertiesIter};
use regex::{Captures, Regex};

const FILE_SIZE_MAX: u64 = 16 << 20;

#[derive(Debug)]
pub(super) struct Property {
    pub(super) key: String,
    pub(super) value: String,
    /// The line where it starts, from 1.
    pub(super) line: usize,
}

/// The text of a file, with its own line endings.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_SIZE_MAX + 1).read_to_end(&mut bytes));
    match read {
        Ok(size) if size as u64 > FILE_SIZE_MAX => Err("the file is larger than 16 MiB".to_owned()),
        Ok(_) => decode(&bytes).map_err(str::to_owned),
        Err(error) => Err(error.to_string()),
    }
    .map_err(|reason| format!("cannot read {}: {reason}", path.display()))
}

fn decode(bytes: &[u8]) -> Result<String, &'static str> {
    let (encoding, mark_size) = Encoding::for_bom(bytes).unwrap_or(match bytes {
        [0, 1..=127, ..] => (UTF_16BE, 0),
        [1..=127, 0, ..] => (UTF_16LE, 0),
        _ => (UTF_8, 0),
    });
    let bytes = &bytes[mark_size..];
    let text: String = if encoding == UTF_8 {
        // Line by line, so that a Latin-1 comment does not change the meaning of a UTF-8 path.
        let lines = bytes.split_inclusive(|byte| b"\r\n".contains(byte));
        let latin1 = encoding_rs::mem::decode_latin1;
        lines.map(|line| str::from_utf8(line).map_or_else(|_| latin1(line), Into::into)).collect()
    } else {
        let text = encoding.decode_without_bom_handling_and_without_replacement(bytes);
        text.ok_or("the file is not valid UTF-16; save it as UTF-8")?.into_owned()
    };
    if text.contains('\0') {
        return Err("the file is not text in UTF-8, Latin-1 or UTF-16");
    }
    Ok(text)
}

/// The lines of a text, without indentation. Concatenated files have byte order marks at the start of a line.
pub(super) fn lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().flat_map(|line| line.split('\r'));
    lines.map(|line| line.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}'))
}

/// The properties in order, repeated keys included.
pub(super) fn parse(text: &str) -> Result<Vec<Property>, String> {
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
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/configs/java-properties.jsonl");
        for case in std::fs::read_to_string(path).unwrap().lines() {
            let (text, java): (String, Option<BTreeMap<String, String>>) =
                serde_json::from_str(case).unwrap();
            let ours = parse(&text).ok();
            let ours = ours.map(|all| all.into_iter().map(|it| (it.key, it.value)).collect());
            assert_eq!(ours, java, "{text:?}");
        }
    }

    #[test]
    fn every_encoding_gives_the_same_text() {
        let text = "rack=Zürich\r\n";
        for marked in [text.to_owned(), format!("\u{feff}{text}")] {
            assert_eq!(decode(marked.as_bytes()).unwrap(), text);
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes: Vec<u8> = marked.encode_utf16().flat_map(order).collect();
                assert_eq!(decode(&bytes).unwrap(), text);
                assert!(decode(&bytes[..bytes.len() - 1]).unwrap_err().contains("UTF-16"));
            }
        }
        assert_eq!(decode(b"#\xfc\nrack=\xc3\xbc").unwrap(), "#ü\nrack=ü");
        assert!(decode(b"\xff\xfe\0\0a\0\0\0").is_err());
    }
}
