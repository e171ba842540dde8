//! How an [`ErrorCode`] is stored and sent in Kontiki's own formats, independent of its place in the enum.
//!
//! The codes that existed at format level 1 are encoded as their index in [`LEVEL_1`]. Any later code is encoded as
//! [`LATER_BASE`] plus its Kafka number, and a reader that does not know the code sees `UnknownServerError`. Text
//! formats use the variant's name.

use std::fmt;

use serde::de::{self, DeserializeSeed, EnumAccess, VariantAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::ErrorCode;

/// The Kafka error codes that existed in version 1 of Kontiki's storage and wire formats. A code's index in this table
/// is its encoding, so the table must never change.
const LEVEL_1: [i16; 93] = [
    -1, 0, 1, 2, 3, 5, 6, 7, 10, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27,
    28, 32, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52, 53, 54, 55, 56,
    57, 59, 68, 69, 73, 70, 71, 74, 75, 76, 77, 78, 79, 80, 81, 82, 83, 84, 85, 86, 87, 88, 89, 90,
    95, 100, 101, 102, 103, 104, 105, 106, 107, 108, 110, 111, 112, 113, 114, 115, 119, 120, 129,
    128,
];

const LATER_BASE: u32 = 1000;

fn encoded(kafka_code: i16) -> u32 {
    let frozen = (0..).zip(LEVEL_1).find(|(_, code)| *code == kafka_code);
    frozen.map_or(LATER_BASE + u32::from(kafka_code.unsigned_abs()), |(number, _)| number)
}

fn kafka_code(encoded: u64) -> Option<i16> {
    match encoded.checked_sub(LATER_BASE.into()) {
        Some(later) => i16::try_from(later).ok(),
        None => LEVEL_1.get(usize::try_from(encoded).ok()?).copied(),
    }
}

impl Serialize for ErrorCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let name = Self::VARIANT_NAMES[*self as usize];
        serializer.serialize_unit_variant("ErrorCode", encoded(self.code()), name)
    }
}

impl<'de> Deserialize<'de> for ErrorCode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_enum("ErrorCode", Self::VARIANT_NAMES, CodeVisitor)
    }
}

struct CodeVisitor;

impl<'de> Visitor<'de> for CodeVisitor {
    type Value = ErrorCode;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an error code")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<ErrorCode, A::Error> {
        let (code, variant) = access.variant_seed(self)?;
        variant.unit_variant().map(|()| code)
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<ErrorCode, E> {
        let code = kafka_code(number).map(ErrorCode::from_code);
        code.ok_or_else(|| E::invalid_value(de::Unexpected::Unsigned(number), &self))
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<ErrorCode, E> {
        let position = ErrorCode::VARIANT_NAMES.iter().position(|known| *known == name);
        let code = position.map(|position| ErrorCode::VARIANTS[position]);
        code.ok_or_else(|| E::unknown_variant(name, ErrorCode::VARIANT_NAMES))
    }
}

impl<'de> DeserializeSeed<'de> for CodeVisitor {
    type Value = ErrorCode;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<ErrorCode, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn a_code_added_in_kafka_order_shifts_no_other() {
        // 29 is TOPIC_AUTHORIZATION_FAILED, between two codes of level 1.
        assert_eq!([28, 29, 32].map(encoded), [25, 1029, 26]);
        assert_eq!([25, 1029, 26].map(kafka_code), [28, 29, 32].map(Some));
    }

    #[test]
    fn a_later_code_reads_as_unknown_and_a_wrong_number_is_refused() {
        let decode = |number: u32| codec::decode::<ErrorCode>("code", &number.to_le_bytes(), 4);
        assert_eq!(decode(1999), Ok(ErrorCode::UnknownServerError));
        assert!(decode(93).is_err());
        assert!(decode(u32::MAX).is_err());
    }

    #[test]
    fn json_uses_variant_names() {
        for code in ErrorCode::VARIANTS {
            let json = serde_json::to_string(code).unwrap();
            assert_eq!(json, format!("\"{code:?}\""));
            assert_eq!(serde_json::from_str::<ErrorCode>(&json).unwrap(), *code);
        }
    }
}
