//! Reads the properties file of a client or a node.

mod providers;
mod syntax;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

pub use self::providers::Providers;
pub use self::syntax::parse;
use crate::types::gather::Gather;
use crate::types::settings::keys::{DATA_DIR, LOG_DIRS};
use crate::types::settings::list_items;
use crate::types::text_file::read_commented;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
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
pub struct Entry {
    pub key: String,
    pub value: String,
    pub origin: Origin,
}

pub fn read_file(path: &Path, warnings: &mut Vec<String>) -> Result<Vec<Entry>, String> {
    let text = read_commented(path)?;
    let mut escaped = String::new();
    for line in syntax::lines(&text) {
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
    let parsed = parse(&escaped).map_err(|it| format!("{}: {it}", path.display()))?;
    let entries = parsed.into_iter().map(|property| Entry {
        key: property.key.trim().to_owned(),
        value: property.value.trim().to_owned(),
        origin: Origin::Line(property.line),
    });
    Ok(entries.collect())
}

/// Returns true if `line` sets a data directory to an existing path with a literal backslash. The first
/// release did not interpret escapes, so a node may have its data under such a path.
fn names_directory_with_backslash(line: &str) -> bool {
    let exists = |path: &str| path.contains('\\') && Path::new(path).is_dir();
    line.split_once('=').is_some_and(|(key, value)| match key.trim() {
        DATA_DIR => exists(value.trim()),
        LOG_DIRS => list_items(value).any(exists),
        _ => false,
    })
}

/// Reads a properties file, such as a client's, trimming the values and resolving config provider
/// placeholders.
pub fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let entries = read_file(path, &mut Vec::new())?;
    let providers = Providers::declared_in(&entries);
    let last: BTreeMap<_, _> = entries.iter().map(|entry| (&entry.key, &entry.value)).gather();
    let resolved = last.into_iter().map(|(key, value)| match providers.resolve(value) {
        Ok(value) => Ok((key.clone(), value.trim().to_owned())),
        Err(reason) => Err(format!("{key}: {reason}")),
    });
    resolved.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        read_properties(file.path())
    }

    #[test]
    fn a_file_reads_the_same_however_an_editor_saved_it() {
        let line = "broker.rack=Zürich-€\r\n";
        let marked = format!("\u{feff}{line}");
        for bytes in [
            line.into(),
            marked.clone().into_bytes(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            [b"# Z\xfcrich\r\n", line.as_bytes()].concat(),
            format!("# Two files, joined\n{marked}").into_bytes(),
        ] {
            assert_eq!(read(&bytes), Ok([("broker.rack".into(), "Zürich-€".into())].into()));
        }
    }

    #[test]
    fn a_key_or_value_in_another_encoding_is_refused() {
        for bytes in [
            &b"a=1\nbroker.rack=Z\xfcrich-\x80\n"[..],
            b"a=1\nZ\xfcrich=1\n",
            b"a=1\nb=\\\n#Z\xfcrich\n",
            b"\nZ\0=\0a\0",
        ] {
            let error = read(bytes).unwrap_err();
            assert!(
                error.ends_with("line 2: the text is not valid UTF-8; save it as UTF-8"),
                "{error}"
            );
        }
    }
}
