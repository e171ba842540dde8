//! For `#[serde(with = "codec::byte_string")]`: copies a `Vec<u8>` as a block instead of one element at a time.
//!
//! The encoded bytes are the same either way.

use std::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserializer, Serializer};

pub fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bytes(bytes)
}

pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    from.deserialize_byte_buf(ByteString)
}

struct ByteString;

impl<'de> Visitor<'de> for ByteString {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("bytes")
    }

    fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
        Ok(bytes)
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.to_vec())
    }

    /// Accepts a list of numbers, for formats without byte strings, such as JSON.
    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Vec<u8>, A::Error> {
        std::iter::from_fn(|| elements.next_element().transpose()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize, Serializer};

    use crate::codec::{decode, encode};

    #[derive(Debug, PartialEq, Deserialize)]
    struct Block(#[serde(with = "super")] Vec<u8>);

    /// Implemented without a derive, because a `Serialize` derive marks a type as stored or sent, and such types need a
    /// recorded encoding under `tests/golden`.
    impl Serialize for Block {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            super::serialize(&self.0, to)
        }
    }

    #[test]
    fn the_layout_is_that_of_a_list() {
        let bytes = encode(&vec![1_u8, 2, 3]);
        assert_eq!(encode(&Block(vec![1, 2, 3])), bytes);
        assert_eq!(decode("block", &bytes, 100), Ok(Block(vec![1, 2, 3])));
        assert_eq!(serde_json::to_string(&Block(vec![1, 2])).unwrap(), "[1,2]");
        assert_eq!(serde_json::from_str::<Block>("[1,2]").unwrap(), Block(vec![1, 2]));
    }

    #[test]
    fn a_length_beyond_the_input_is_refused() {
        assert!(decode::<Block>("block", &encode(&(1_u64 << 50)), u64::MAX).is_err());
    }
}
