//! Records as JSON: Avro, Protobuf and JSON Schema in Confluent's wire format, and the internal topics.
//!
//! [`Decoder`] and [`Encoder`] take their schemas from a [`Registry`], or in commands from a [`SchemaFile`].
//!
//! Invariant: no schema or record stops a node. A panic aborts the process, so the libraries see only a reduced copy
//! of a schema, and depth, memory and output are bounded. A name in a schema is never fetched as a URL.

mod avro;
mod compiled;
mod decoder;
mod encoder;
mod file;
#[cfg(any(test, feature = "testing", fuzzing))]
pub mod fuzz;
mod internal;
mod json;
mod limits;
mod output;
mod permit;
mod protobuf;
mod registry;
mod wire;

#[cfg(test)]
mod exact_test;
#[cfg(test)]
mod formats_test;
#[cfg(test)]
mod limits_test;
#[cfg(test)]
#[path = "../../../tests/support/mock_registry.rs"]
mod mock_registry;

use std::fmt::{self, Display};

use schemars::JsonSchema;
use serde::Serialize;

pub(crate) use self::decoder::RawRecord;
pub use self::decoder::{Decoded, Decoder, Doubt, Part};
pub use self::encoder::Encoder;
pub use self::file::{SchemaFile, format_of, read_schema};
pub use self::permit::Permit;
pub use self::registry::{Registry, RegistrySettings, RestReader, Selector};
pub use self::wire::looks_framed;

/// The stack size for a thread that compiles schemas or decodes or encodes records. In a debug build, the deepest
/// Avro record takes 3.5 MiB.
pub(crate) const STACK_SIZE: usize = kontiki_schemas::language::common::STACK_SIZE;

type Result<T, E = Error> = std::result::Result<T, E>;

/// The format from which a key or value was decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "SchemaFormat")]
pub enum Format {
    Avro,
    Protobuf,
    JsonSchema,
    Internal,
}

impl Format {
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "avro",
            Self::Protobuf => "protobuf",
            Self::JsonSchema => "json-schema",
            Self::Internal => "internal",
        }
    }
}

impl Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A failure to load a schema, or to decode or encode a record. The text may quote a schema, a record or the
/// registry, so escape it for display.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    text: String,
    is_unavailable: bool,
}

impl Error {
    const SIZE_MAX: usize = 600;

    /// Creates an error for invalid input. A long reason is shortened in the middle, because its end states the
    /// cause.
    fn invalid(reason: impl Display) -> Self {
        let mut text = reason.to_string();
        if text.len() > Self::SIZE_MAX {
            let head = text.floor_char_boundary(Self::SIZE_MAX / 2);
            let tail = text.ceil_char_boundary(text.len() - Self::SIZE_MAX / 2);
            text = format!("{}...{}", &text[..head], &text[tail..]);
        }
        Self { text, is_unavailable: false }
    }

    fn unavailable(reason: impl Display) -> Self {
        Self { is_unavailable: true, ..Self::invalid(reason) }
    }

    fn within(self, context: impl Display) -> Self {
        Self { text: Self::invalid(format!("{context}: {self}")).text, ..self }
    }

    /// Returns true if the cause is a registry that is down, too slow or rejects the credentials, rather than
    /// invalid input.
    pub fn is_unavailable(&self) -> bool {
        self.is_unavailable
    }
}
