//! Where settings come from: the file, environment variables and the command line.

use std::path::Path;

/// The sources of a node's settings, from lowest to highest precedence.
#[derive(Default, Clone, Copy)]
pub struct Sources<'a> {
    pub file: Option<&'a Path>,
    /// Environment variables; those that are not settings are skipped.
    pub variables: &'a [(String, String)],
    pub overrides: &'a [(String, String)],
}
