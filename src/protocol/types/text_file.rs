//! Reads configuration files in the encodings that editors save.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

const FILE_SIZE_MAX: u64 = 16 << 20;

/// Reads and decodes a text file, leaving its line endings unchanged.
pub fn read_text(path: &Path) -> Result<String, String> {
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

pub fn decode(bytes: &[u8]) -> Result<String, &'static str> {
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

#[cfg(test)]
mod tests {
    use super::*;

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
