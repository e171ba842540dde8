//! Where settings come from: the file, environment variables and the command line.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use super::keys::{DATA_DIR, LOG_DIRS};
use super::providers::Providers;
use super::{Problems, properties};
use crate::metadata::config::list_items;

/// The inputs of a node, weakest first.
#[derive(Default, Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub(crate) file: Option<&'a Path>,
    /// Environment variables; those that are not settings are skipped.
    pub(crate) variables: &'a [(String, String)],
    pub(crate) overrides: &'a [(String, String)],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    Line(usize),
    Variable(String),
    Override,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(line) => write!(f, "line {line}"),
            Self::Variable(name) => f.write_str(name),
            Self::Override => f.write_str("command line"),
        }
    }
}

/// One assignment as the operator wrote it. It is not `Debug`, because the value may be a secret.
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) value: String,
    pub(super) origin: Origin,
}

pub(super) fn read_file(path: &Path, warnings: &mut Vec<String>) -> Result<Vec<Entry>, String> {
    let text = properties::read_text(path)?;
    let mut escaped = String::new();
    for line in properties::lines(&text) {
        if names_directory_with_backslash(line) {
            warnings.push(format!(
                "{line}: backslashes are read literally because that directory exists; write each as \\\\"
            ));
            escaped.push_str(&line.replace('\\', "\\\\"));
        } else {
            escaped.push_str(line);
        }
        escaped.push('\n');
    }
    let parsed = properties::parse(&escaped).map_err(|it| format!("{}: {it}", path.display()))?;
    let entries = parsed.into_iter().map(|property| Entry {
        key: property.key.trim().to_owned(),
        value: property.value.trim().to_owned(),
        origin: Origin::Line(property.line),
    });
    Ok(entries.collect())
}

/// The first release did not read escapes, so a node may have its data under such a name.
fn names_directory_with_backslash(line: &str) -> bool {
    let exists = |path: &str| path.contains('\\') && Path::new(path).is_dir();
    line.split_once('=').is_some_and(|(key, value)| match key.trim() {
        DATA_DIR => exists(value.trim()),
        LOG_DIRS => list_items(value).any(exists),
        _ => false,
    })
}

/// Any properties file, such as a client's, with trimmed values and config providers resolved.
pub(crate) fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, Problems> {
    let entries = read_file(path, &mut Vec::new()).map_err(|problem| Problems(vec![problem]))?;
    let providers = Providers::declared_in(&entries);
    let last: BTreeMap<_, _> = entries.iter().map(|entry| (&entry.key, &entry.value)).collect();
    let resolved = last.into_iter().map(|(key, value)| match providers.resolve(value) {
        Ok(value) => Ok((key.clone(), value.trim().to_owned())),
        Err(reason) => Err(Problems(vec![format!("{key}: {reason}")])),
    });
    resolved.collect()
}
