//! The input and result types that the Avro, Protobuf and JSON Schema modules share.

use std::fmt::{self, Display};

/// The stack size, in bytes, that a thread needs to parse, print or compare schemas.
pub const STACK_SIZE: usize = 16 << 20;
/// A comparison of two schemas stops after finding this number of incompatibilities.
pub(super) const INCOMPATIBILITIES_MAX: usize = 20;

/// The text of a schema and the texts of all its direct and transitive references.
#[derive(Debug, Clone, Copy)]
pub struct Source<'a> {
    pub text: &'a str,
    /// The name and text of each referenced schema, in dependency order: a schema comes after those
    /// it refers to.
    pub references: &'a [(String, String)],
}

/// The config `compatibilityPolicy`. Only JSON Schema has two policies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Strict,
    /// An object may gain and lose optional properties, whether it is open or closed.
    Lenient,
}

/// The reason why a text is not a valid schema. It may quote the text, so escape it for display.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(String);

impl Invalid {
    pub(super) fn new(reason: impl Display) -> Self {
        Self(shorten(reason.to_string()))
    }
}

/// One reason why a reader schema cannot read data written with a writer schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// The location in the schema, as a path of field names such as `Order.customer.email` or
    /// `#/properties/email`.
    pub path: String,
    /// The name of the violated rule, such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    pub description: String,
}

impl Incompatibility {
    pub(super) fn new(path: impl Display, rule: &'static str, description: impl Display) -> Self {
        Self {
            path: shorten(path.to_string()),
            rule,
            description: shorten(description.to_string()),
        }
    }
}

impl Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} ({})", self.path, self.description, self.rule)
    }
}

/// Shortens a long error message by cutting out its middle. The end is kept because it states the
/// cause.
pub fn shorten(text: String) -> String {
    const SIZE_MAX: usize = 600;
    if text.len() <= SIZE_MAX {
        return text;
    }
    let head = text.floor_char_boundary(SIZE_MAX / 2);
    let tail = text.ceil_char_boundary(text.len() - SIZE_MAX / 2);
    format!("{}...{}", &text[..head], &text[tail..])
}
