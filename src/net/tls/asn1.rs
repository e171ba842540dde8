//! A minimal ASN.1 reader for BER, of which DER is a subset. Bouncy Castle and NSS write key stores
//! in BER.

use x509_parser::asn1_rs::{Any, Class, FromBer, Tag};

/// How deep the segments of an octet string may nest.
const NESTING_MAX: usize = 4;

pub(super) struct Value<'a> {
    any: Any<'a>,
    /// The value's complete encoding, including tag and length.
    pub(super) encoded: &'a [u8],
}

impl<'a> Value<'a> {
    /// Parses the first ASN.1 value in `bytes`.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (rest, any) = Any::from_ber(bytes).ok()?;
        Some(Self { any, encoded: &bytes[..bytes.len() - rest.len()] })
    }

    /// The members of a sequence or set, or the value inside an explicit tag.
    pub(super) fn items(&self) -> Option<Vec<Self>> {
        let (mut rest, mut items) = (self.any.data, Vec::new());
        while !rest.is_empty() {
            let item = Self::parse(rest).filter(|_| self.any.header.is_constructed())?;
            rest = &rest[item.encoded.len()..];
            items.push(item);
        }
        Some(items)
    }

    pub(super) fn item(&self, index: usize) -> Option<Self> {
        self.items()?.into_iter().nth(index)
    }

    /// The value inside the member with the explicit tag `[number]`.
    pub(super) fn explicit(&self, number: u32) -> Option<Self> {
        let is_it =
            |it: &Self| it.any.class() == Class::ContextSpecific && it.any.tag().0 == number;
        self.items()?.into_iter().find(is_it)?.item(0)
    }

    /// Returns this value as an object identifier in dotted form.
    pub(super) fn oid(&self) -> Option<String> {
        self.any.as_oid().ok().map(|oid| oid.to_id_string())
    }

    /// Returns this value as an unsigned integer. Accepts leading zero bytes, which some encoders
    /// write.
    pub(super) fn number(&self) -> Option<u32> {
        let mut bytes = (self.any.tag() == Tag::Integer).then_some(self.any.data)?.iter();
        bytes.try_fold(0u32, |number, byte| Some(number.checked_mul(256)? + u32::from(*byte)))
    }

    /// The content of a string, with its segments joined.
    pub(super) fn octets(&self) -> Option<Vec<u8>> {
        self.joined(NESTING_MAX)
    }

    fn joined(&self, depth: usize) -> Option<Vec<u8>> {
        if !self.any.header.is_constructed() {
            return Some(self.any.data.to_vec());
        }
        let mut joined = Vec::new();
        for segment in self.items()? {
            joined.extend(segment.joined(depth.checked_sub(1)?)?);
        }
        Some(joined)
    }
}
