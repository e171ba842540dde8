//! How numbers are written into records, so that a torn or foreign one is noticed.

/// The number, its checksum, and dots up to `size`.
pub(super) fn encode(value: u64, size: usize) -> Vec<u8> {
    let mut text = format!("{value} {:08x} ", crc32c::crc32c(&value.to_be_bytes())).into_bytes();
    text.resize(text.len().max(size), b'.');
    text
}

pub(super) fn decode(bytes: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (value, rest) = text.split_once(' ')?;
    let (checksum, dots) = rest.split_once(' ')?;
    let value: u64 = value.parse().ok()?;
    let is_right = u32::from_str_radix(checksum, 16) == Ok(crc32c::crc32c(&value.to_be_bytes()));
    (is_right && dots.bytes().all(|byte| byte == b'.')).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_read_back_only_when_it_is_whole() {
        let bytes = encode(1234, 100);
        assert_eq!((bytes.len(), decode(&bytes)), (100, Some(1234)));
        for damaged in [&bytes[1..], b"", b"1234 00000000 ", b"x y z", &[0xff; 40]] {
            assert_eq!(decode(damaged), None);
        }
        let mut flipped = bytes;
        flipped[60] ^= 1;
        assert_eq!(decode(&flipped), None);
    }
}
