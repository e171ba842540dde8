//! Avro names and namespaces. The null namespace is represented by the empty string.

use std::sync::LazyLock;

use regex::Regex;

use crate::language::common::Invalid;

const PRIMITIVES: [&str; 8] =
    ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
pub(super) const COMPLEX: [&str; 6] = ["record", "enum", "fixed", "array", "map", "union"];

static IDENTIFIER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"^[\pL_][\pL\d_]*$").expect("the pattern is valid"));

pub(super) fn primitive(name: &str) -> Option<&'static str> {
    PRIMITIVES.into_iter().find(|it| *it == name)
}

/// Checks that `name` is a valid Avro identifier. As in Java, letters and digits of any script are
/// allowed if they fit in one UTF-16 code unit.
pub(super) fn check(name: &str) -> Result<(), Invalid> {
    if IDENTIFIER.is_match(name) && name.chars().all(|it| it.len_utf16() == 1) {
        return Ok(());
    }
    Err(Invalid::new(format!(
        "'{name}' is not a valid name: use a letter or '_', then letters, digits or '_'"
    )))
}

/// Splits a full name into its namespace and its simple name.
pub(super) fn split(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

pub(super) fn qualify(name: &str, namespace: &str) -> String {
    match namespace.is_empty() || name.contains('.') {
        true => name.to_owned(),
        false => format!("{namespace}.{name}"),
    }
}

/// Returns the name `full` as it is written inside `namespace`: the simple name if that is
/// unambiguous, otherwise the full name.
pub(super) fn relative<'a>(full: &'a str, namespace: &str) -> &'a str {
    let (own, simple) = split(full);
    let is_keyword = PRIMITIVES.contains(&simple) || COMPLEX.contains(&simple);
    if own == namespace && (own.is_empty() || !is_keyword) { simple } else { full }
}
