//! The record keys of the `_schemas` topic, in Confluent's JSON format.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::json;

/// The subject of the `NOOP` record that stores the highest assigned schema id, so that deleting
/// schemas cannot lower it.
const IDS: &str = "__kontiki_ids";
/// The subject prefix of the `NOOP` records that remember permanently deleted schemas. The schema
/// id follows the prefix.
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

/// Estimates the bytes that a record occupies in the registry's state, including its index entries.
pub(super) fn size_in_memory(key: &[u8], value: &[u8]) -> usize {
    1000 + 2 * key.len() + value.len()
}

/// The key of a `_schemas` record. `Config` and `Mode` without a subject are the global settings.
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
    /// Parses a record key. Returns `Ok(None)` for a record type that this registry ignores.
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

    /// Builds the record with this key and `value`. The key's JSON fields are in Confluent's order,
    /// because compaction compares keys as bytes.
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
