//! The envelope: a message with its own number and version.
//!
//! Metadata rows, controller requests, calls and pushes are [`Message`]s. Each receiver has a [`Registry`] of the message
//! kinds that it knows. See `docs/decisions/0027-numbered-messages.md`.
//!
//! Invariant: an unknown kind or version is an error. It is never skipped or read with another layout.

mod bridge_8;
#[cfg(test)]
mod envelope_test;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use self::bridge_8::Form;
use super::native::{Frame, Kind};
use crate::codec;

const MAGIC: [u8; 4] = *b"KTev";
const HEADER_SIZE: usize = MAGIC.len() + 2 + 2 + 8;
const WHAT: &str = "envelope";

/// The lowest format level that a message kind may have, because the releases up to level 5 cannot read envelopes. Test
/// builds allow level 5, which the test-only kinds have.
const LEVEL_MIN: i16 = if cfg!(any(test, feature = "testing")) { 5 } else { 6 };

/// Identifies one version of one kind of envelope message.
#[derive(Debug, Clone, Copy)]
pub struct Schema {
    /// The message's name, for errors and audit events.
    pub name: &'static str,
    /// The number that identifies the message kind. Unique within its registry, and never reused.
    pub number: u16,
    /// The version of the message's layout, starting at 1.
    pub version: u16,
    /// The format level that the cluster must have finalised before this message may be used.
    pub level: i16,
}

/// A message that can be carried in an envelope. Its layout is frozen: a changed layout is a new type with the same
/// number and the next version.
pub trait Message: Serialize + DeserializeOwned + Send + 'static {
    const SCHEMA: Schema;

    /// Converts an earlier version of this message. A message kind that is stored must implement
    /// this from its second version on.
    fn from_older(older: &Sealed) -> Result<Self, Error> {
        Err(older.unknown_version(Self::SCHEMA))
    }
}

/// Why an envelope cannot be read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("envelope kind {0} is unknown to this release; upgrade this node")]
    UnknownKind(u16),
    #[error("version {version} of {name} is unknown to this release; upgrade this node")]
    UnknownVersion { name: &'static str, version: u16 },
    #[error("version {version} of {name} is no longer served; upgrade the program that sent it")]
    RetiredVersion { name: &'static str, version: u16 },
    #[error(transparent)]
    Malformed(#[from] codec::Error),
}

/// An encoded message: `"KTev" | number u16 | version u16 | body length u64 | body`, little endian.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    magic: [u8; 4],
    number: u16,
    version: u16,
    #[serde(with = "codec::byte_string")]
    body: Vec<u8>,
}

impl std::fmt::Debug for Sealed {
    /// Leaves out the body, which may hold secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "kind {} in version {}", self.number, self.version)
    }
}

impl Sealed {
    pub fn new<M: Message>(message: &M) -> Self {
        Self::under(M::SCHEMA, message)
    }

    /// Wraps a value that has no schema of its own in an envelope with `schema`, such as a reply
    /// with its request's schema.
    pub fn under(schema: Schema, value: &impl Serialize) -> Self {
        let Schema { number, version, .. } = schema;
        Self { magic: MAGIC, number, version, body: codec::encode(value) }
    }

    /// Decodes the envelope as `M`, converting from an earlier version if necessary.
    pub fn open<M: Message>(&self) -> Result<M, Error> {
        if self.number == M::SCHEMA.number && self.version < M::SCHEMA.version {
            return M::from_older(self);
        }
        self.open_under(M::SCHEMA)
    }

    /// Decodes a value that [`Sealed::under`] wrapped with `schema`.
    pub fn open_under<T: DeserializeOwned>(&self, schema: Schema) -> Result<T, Error> {
        if self.number != schema.number {
            return Err(Error::UnknownKind(self.number));
        }
        if self.version != schema.version {
            return Err(self.unknown_version(schema));
        }
        Ok(codec::decode(schema.name, &self.body, self.body.len() as u64)?)
    }

    pub fn number(&self) -> u16 {
        self.number
    }

    pub fn version(&self) -> u16 {
        self.version
    }

    /// The bytes of the encoded envelope.
    pub fn size(&self) -> usize {
        HEADER_SIZE + self.body.len()
    }

    /// Returns true if `frame` appears to hold an envelope.
    pub fn is_in(frame: &Frame) -> bool {
        frame.kind == Kind::Message || bridge_8::is_carrier(frame)
    }

    pub fn from_frame(frame: &Frame) -> Result<Self, Error> {
        if !frame.payload.is_empty() {
            return Err(malformed("its frame has a payload"));
        }
        Self::from_bytes(&frame.body)
    }

    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        if !bytes.starts_with(&MAGIC) {
            return Err(malformed("wrong magic number"));
        }
        Ok(codec::decode(WHAT, bytes, bytes.len() as u64)?)
    }

    fn unknown_version(&self, known: Schema) -> Error {
        let (name, version) = (known.name, self.version);
        match version < known.version {
            true => Error::RetiredVersion { name, version },
            false => Error::UnknownVersion { name, version },
        }
    }
}

pub fn malformed(reason: &str) -> Error {
    Error::Malformed(codec::Error::Malformed { what: WHAT, reason: reason.to_owned() })
}

/// The message kinds that one receiver knows, with a handler for each version.
pub struct Registry<H: 'static>(&'static [(Schema, H)]);

impl<H> Registry<H> {
    /// Creates a registry of message kinds.
    ///
    /// # Panics
    /// If a kind needs a format level that older releases support, if its versions are not listed in
    /// order and without a gap, or if its number is already used. In a constant this is a compile error.
    pub const fn new(entries: &'static [(Schema, H)]) -> Self {
        let mut at = 0;
        while at < entries.len() {
            let schema = entries[at].0;
            assert!(schema.level >= LEVEL_MIN, "released binaries support this format level");
            let (mut earlier, mut follows) = (0, true);
            while earlier < at {
                let other = entries[earlier].0;
                if other.number == schema.number {
                    follows = other.name.eq_ignore_ascii_case(schema.name)
                        && other.version + 1 == schema.version;
                }
                earlier += 1;
            }
            assert!(follows, "a number is taken, or a version is missing");
            at += 1;
        }
        Self(entries)
    }

    pub fn handler_of(&self, sealed: &Sealed) -> Result<&'static (Schema, H), Error> {
        let first = self.first_version(sealed.number)?;
        let is_it = |it: &Schema| (it.number, it.version) == (sealed.number, sealed.version);
        let found = self.0.iter().find(|(schema, _)| is_it(schema));
        found.ok_or_else(|| sealed.unknown_version(first.0))
    }

    pub fn newest_version(&self, number: u16) -> Result<&'static (Schema, H), Error> {
        self.0.iter().rfind(|(schema, _)| schema.number == number).ok_or(Error::UnknownKind(number))
    }

    pub fn first_version(&self, number: u16) -> Result<&'static (Schema, H), Error> {
        self.0.iter().find(|(schema, _)| schema.number == number).ok_or(Error::UnknownKind(number))
    }
}

#[cfg(any(test, feature = "testing"))]
pub mod testing {
    //! Test helpers that build envelopes which no release knows.

    use serde::{Deserialize, Serialize};

    use super::{Message, Schema, Sealed};

    /// A message of a format level that no cluster has finalised.
    #[derive(Debug, Serialize, Deserialize)]
    pub struct Unfinalized;

    impl Message for Unfinalized {
        const SCHEMA: Schema = Schema { level: i16::MAX, ..schema("Unfinalized", 60_001) };
    }

    pub const fn schema(name: &'static str, number: u16) -> Schema {
        Schema { name, number, version: 1, level: 5 }
    }

    /// Returns three unreadable envelopes, each with a fragment of its expected error: an unknown kind, an unknown
    /// version of `known`, and a truncated body.
    pub fn unreadable(known: Schema) -> [(Sealed, String); 3] {
        let name = known.name;
        [
            (Sealed::under(Schema { number: 999, ..known }, &()), "kind 999 is unknown".into()),
            (Sealed::under(Schema { version: 9, ..known }, &()), format!("version 9 of {name} is")),
            (Sealed::under(known, &()), format!("{name}: malformed")),
        ]
    }
}
