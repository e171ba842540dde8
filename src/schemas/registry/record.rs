//! The keys of `_schemas`, in Confluent's JSON.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;

/// The subject of the `NOOP` record that keeps the highest id through deletions.
const IDS: &str = "__kontiki_ids";
/// With an id, the subject of the `NOOP` record that remembers a permanently deleted schema.
const RETIRED: &str = "__kontiki_id_";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

impl Record {
    pub(super) fn size(&self) -> usize {
        size_in_memory(&self.key, self.value.as_deref().unwrap_or_default())
    }
}

/// An estimate, with the indexes.
pub(super) fn size_in_memory(key: &[u8], value: &[u8]) -> usize {
    1000 + 2 * key.len() + value.len()
}

/// A config or mode without a subject is the global one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Schema(Arc<str>, i32),
    Config(Option<Arc<str>>),
    Mode(Option<Arc<str>>),
    DeleteSubject(Arc<str>),
    ClearSubject(Option<Arc<str>>),
    Ids,
    Retired(i32),
}

#[derive(Deserialize)]
struct Fields {
    keytype: String,
    subject: Option<Arc<str>>,
    version: Option<i32>,
}

impl Key {
    /// `None` for a record type that has no effect here.
    pub(super) fn parse(bytes: &[u8]) -> Result<Option<Self>, &'static str> {
        let Fields { keytype, subject, version } =
            serde_json::from_slice(bytes).map_err(|_| "its key is malformed")?;
        Ok(Some(match (keytype.as_str(), subject, version) {
            // Each context counts its own ids.
            (_, Some(subject), _) if subject.starts_with(":.") => {
                return Err("contexts are not supported");
            }
            ("SCHEMA", Some(subject), Some(version @ 1..)) => Self::Schema(subject, version),
            ("SCHEMA", ..) => return Err("its key lacks a subject or version"),
            ("CONFIG", subject, _) => Self::Config(subject),
            ("MODE", subject, _) => Self::Mode(subject),
            ("DELETE_SUBJECT", Some(subject), _) => Self::DeleteSubject(subject),
            ("CLEAR_SUBJECT", subject, _) => Self::ClearSubject(subject),
            ("NOOP", Some(subject), _) if &*subject == IDS => Self::Ids,
            ("NOOP", Some(subject), _) => {
                return Ok(subject
                    .strip_prefix(RETIRED)
                    .and_then(|it| it.parse().ok())
                    .map(Self::Retired));
            }
            _ => return Ok(None),
        }))
    }

    /// The fields are in Confluent's order, because compaction compares bytes.
    pub(super) fn record(&self, value: &impl Serialize) -> Record {
        let (keytype, subject) = match self {
            Self::Schema(subject, _) => ("SCHEMA", json!(subject)),
            Self::Config(subject) => ("CONFIG", json!(subject)),
            Self::Mode(subject) => ("MODE", json!(subject)),
            Self::DeleteSubject(subject) => ("DELETE_SUBJECT", json!(subject)),
            Self::ClearSubject(subject) => ("CLEAR_SUBJECT", json!(subject)),
            Self::Ids => ("NOOP", json!(IDS)),
            Self::Retired(id) => ("NOOP", json!(format!("{RETIRED}{id}"))),
        };
        let rest = match self {
            Self::Schema(_, version) => format!(r#""version":{version},"magic":1"#),
            _ => r#""magic":0"#.to_owned(),
        };
        let key = format!(r#"{{"keytype":"{keytype}","subject":{subject},{rest}}}"#);
        Record {
            key: key.into(),
            value: Some(serde_json::to_vec(value).expect("maps have string keys")),
        }
    }
}
