//! How a user names a schema in a registry: `ID`, `SUBJECT` or `SUBJECT:VERSION`.

use std::fmt;
use std::str::FromStr;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selector {
    Id(u32),
    /// A version of a subject. If `version` is `None`, the latest version.
    Subject {
        name: String,
        version: Option<u32>,
    },
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || "expected ID, SUBJECT or SUBJECT:VERSION, with numbers from 1".to_owned();
        let is_number = |text: &str| text.bytes().all(|it| it.is_ascii_digit());
        let number = |text: &str| {
            text.parse::<i32>().ok().filter(|it| *it > 0).map(i32::unsigned_abs).ok_or_else(invalid)
        };
        let (name, version) = match text.rsplit_once(':') {
            None if is_number(text) => return number(text).map(Self::Id),
            Some(("", _)) => return Err(invalid()),
            Some((name, "latest")) => (name, None),
            Some((name, version)) if is_number(version) => (name, Some(number(version)?)),
            _ => (text, None),
        };
        Ok(Self::Subject { name: name.to_owned(), version })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "schema {id}"),
            Self::Subject { name, version: None } => write!(f, "subject {name}"),
            Self::Subject { name, version: Some(it) } => write!(f, "subject {name}, version {it}"),
        }
    }
}
