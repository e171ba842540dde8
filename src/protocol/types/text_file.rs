//! Turns files and request bodies into text. They are UTF-8, or UTF-16 if a byte order mark says so.
//!
//! Invariant: no encoding is guessed, and an error never quotes the text, which may be a password.

use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use encoding_rs::UTF_8;

const FILE_SIZE_MAX: u64 = 16 << 20;
const MALFORMED: &str = "the text is not valid UTF-8; save it as UTF-8";

/// Reads a text file, leaving its line endings unchanged. Malformed bytes are an error.
pub fn read_text(path: &Path) -> Result<String, String> {
    read(path, decode)
}

/// Reads a text file whose comments may have malformed bytes. Each becomes U+FFFD, so the parser
/// must pass everything but comments to [`check`].
pub fn read_commented(path: &Path) -> Result<String, String> {
    read(path, |bytes| refuse(decode_lossy(bytes), &['\0']))
}

/// Refuses a key or value from [`read_commented`] that had a malformed byte.
pub fn check(part: &str) -> Result<(), &'static str> {
    if part.contains(char::REPLACEMENT_CHARACTER) { Err(MALFORMED) } else { Ok(()) }
}

/// Decodes `bytes`, without their byte order mark. Malformed bytes are an error, and so is NUL,
/// because UTF-16 without a mark is often valid UTF-8.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    refuse(text, if is_malformed { &['\0', char::REPLACEMENT_CHARACTER] } else { &['\0'] })
}

/// Decodes `bytes`, without their byte order mark. Each malformed byte becomes U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Fails with the number of the first line that has one of the `forbidden` characters.
fn refuse<'a>(text: Cow<'a, str>, forbidden: &[char]) -> Result<Cow<'a, str>, String> {
    let Some(at) = text.find(forbidden) else { return Ok(text) };
    let line = text[..at].replace("\r\n", "\n").split(['\r', '\n']).count();
    Err(format!("line {line}: {MALFORMED}"))
}

fn read(path: &Path, decode: fn(&[u8]) -> Result<Cow<'_, str>, String>) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_SIZE_MAX + 1).read_to_end(&mut bytes));
    match read {
        Ok(size) if size as u64 > FILE_SIZE_MAX => Err("the file is larger than 16 MiB".to_owned()),
        Ok(_) => decode(&bytes).map(Cow::into_owned),
        Err(error) => Err(error.to_string()),
    }
    .map_err(|reason| format!("cannot read {}: {reason}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        let text = "rack=Zürich \u{fffd}\r\n";
        let marked = format!("\u{feff}{text}");
        assert_eq!(decode(text.as_bytes()).unwrap(), text);
        assert_eq!(decode(marked.as_bytes()).unwrap(), text);
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = marked.encode_utf16().flat_map(order).collect();
            assert_eq!(decode(&bytes).unwrap(), text);
            assert!(decode(&bytes[..bytes.len() - 1]).is_err());
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_line_and_the_remedy() {
        for (bytes, line) in [
            (&b"a\r\nb\rZ\xfcrich-\x80\n"[..], 3),
            (b"a\0=\0b\0", 1),
            (b"\0a\0=\0b", 1),
            (b"\xff\xfe\0\0a\0\0\0", 1),
        ] {
            assert_eq!(decode(bytes), Err(format!("line {line}: {MALFORMED}")));
        }
    }
}
