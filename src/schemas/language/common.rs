//! What the three schema languages take and return.

use std::fmt::{self, Display};

/// For a thread that parses, prints or compares schemas.
pub const STACK_SIZE: usize = 16 << 20;
/// A comparison stops when it has found this many.
pub(super) const INCOMPATIBILITIES_MAX: usize = 20;

/// The text of a schema, and of all that it refers to, directly or not.
#[derive(Debug, Clone, Copy)]
pub struct Source<'a> {
    pub text: &'a str,
    /// Names and texts, each after its own references.
    pub references: &'a [(String, String)],
}

/// Why a text is no schema. It may quote the text, so escape it for display.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(String);

impl Invalid {
    pub(super) fn new(reason: impl Display) -> Self {
        Self(shorten(reason.to_string()))
    }
}

/// One reason why a reader cannot read what a writer wrote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// By field names, such as `Order.customer.email` or `#/properties/email`.
    pub path: String,
    /// Such as `READER_FIELD_MISSING_DEFAULT_VALUE`.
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

/// Cuts the middle out of a long text, because the cause comes last.
pub fn shorten(text: String) -> String {
    const SIZE_MAX: usize = 600;
    if text.len() <= SIZE_MAX {
        return text;
    }
    let head = text.floor_char_boundary(SIZE_MAX / 2);
    let tail = text.ceil_char_boundary(text.len() - SIZE_MAX / 2);
    format!("{}...{}", &text[..head], &text[tail..])
}
