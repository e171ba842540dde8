//! One version of a subject: the value of a `SCHEMA` record, and what is derived from it.

use std::sync::{Arc, OnceLock};

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Record;
use super::body::number;
use super::candidate::Identities;
use super::guid::format_guid;
use super::metadata::{Metadata, NONE};
use super::record::Key;
use crate::language::{AVRO, PROTOBUF};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Reference {
    pub(super) name: String,
    pub(super) subject: Arc<str>,
    #[serde(deserialize_with = "number")]
    pub(super) version: i32,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Version {
    #[serde(default)]
    pub subject: Arc<str>,
    #[serde(default)]
    pub version: i32,
    pub id: i32,
    /// The schema's GUID. Only a version written by another registry can lack one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) guid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schema_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) references: Option<Vec<Reference>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<Metadata>,
    pub(super) schema: Arc<str>,
    #[serde(default)]
    pub deleted: bool,
    /// The schema's record names that the subject name ends with. They are stored so that record validation need not
    /// parse the schema.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) subject_record_names: Vec<String>,
    /// Unknown fields written by other registries. They are kept so that a soft deletion writes them back.
    #[serde(flatten)]
    pub(super) others: Map<String, Value>,
    #[serde(skip)]
    pub(super) offset: i64,
    /// The timestamp of the version's record.
    #[serde(skip)]
    pub(super) time_ms: i64,
    /// The digests by which equal schemas are recognized. Like `record_names`, they are cached once the schema has been
    /// parsed.
    #[serde(skip)]
    pub(super) identities: OnceLock<Identities>,
    #[serde(skip)]
    pub(super) record_names: OnceLock<Vec<String>>,
}

impl Version {
    /// The full names of the record types that the schema defines, for the record name subject strategies. May be
    /// limited to those that the subject name ends with, and may be `None` before [`super::State::find_record_names`]
    /// is called.
    pub fn record_names(&self) -> Option<&[String]> {
        Some(&self.subject_record_names)
            .filter(|it| !it.is_empty())
            .or(self.record_names.get())
            .map(Vec::as_slice)
    }

    pub(super) fn schema_type(&self) -> &str {
        self.schema_type.as_deref().unwrap_or(AVRO)
    }

    pub(super) fn references(&self) -> &[Reference] {
        self.references.as_deref().unwrap_or_default()
    }

    pub(super) fn key(&self) -> Key {
        Key::Schema(self.subject.clone(), self.version)
    }

    pub(super) fn record(&self) -> Record {
        self.key().record(self)
    }

    pub(super) fn metadata(&self) -> &Metadata {
        self.metadata.as_ref().unwrap_or(&NONE)
    }

    /// Hashes `text` together with the schema's type, references and rule set. Metadata is compared separately.
    pub(super) fn digest(&self, text: &str) -> u128 {
        self.digest_with(None, text)
    }

    /// Hashes `text` together with all other attributes that determine a schema id. GUIDs and the records of retired
    /// ids hold this digest, so its definition must never change.
    pub(super) fn fingerprint(&self, text: &str) -> u128 {
        self.digest_with(
            self.metadata.clone().and_then(Metadata::without_empty_parts).as_ref(),
            text,
        )
    }

    fn digest_with(&self, metadata: Option<&Metadata>, text: &str) -> u128 {
        let references = Vec::from_iter(std::collections::BTreeSet::from_iter(self.references()));
        let rest = json!([self.schema_type(), references, metadata, self.others.get("ruleSet")]);
        let digest = digest(&SHA256, (rest.to_string() + text).as_bytes());
        u128::from_be_bytes(*digest.as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }

    /// A hash that is computed without parsing and is equal for canonical texts of the same schema, to narrow the
    /// search for an equal schema. For Protobuf it covers only the `package` and top-level `message` lines, because
    /// type names may or may not be qualified.
    pub(super) fn family(&self) -> u64 {
        use std::hash::{DefaultHasher, Hash, Hasher};
        let mut hasher = DefaultHasher::new();
        if self.schema_type() == PROTOBUF {
            let lines = self
                .schema
                .lines()
                .filter(|it| it.starts_with("package ") || it.starts_with("message "));
            lines.for_each(|it| it.hash(&mut hasher));
        } else {
            self.schema.hash(&mut hasher);
        }
        hasher.finish()
    }

    /// The schema as the REST API returns it. `text` is the schema text in the requested format.
    pub(super) fn schema_view(&self, text: &str, guid: u128) -> Value {
        let mut view = json!({ "schema": text, "guid": format_guid(guid) });
        let optional = [
            ("schemaType", json!(self.schema_type.as_ref().filter(|it| *it != AVRO))),
            ("references", json!(self.references.as_ref().filter(|it| !it.is_empty()))),
            ("metadata", json!(self.metadata)),
            ("ruleSet", json!(self.others.get("ruleSet"))),
        ];
        for (name, value) in optional.into_iter().filter(|(_, it)| !it.is_null()) {
            view[name] = value;
        }
        view
    }

    pub(super) fn view(&self, text: &str, guid: u128) -> Value {
        let mut view = self.schema_view(text, guid);
        view["subject"] = json!(self.subject);
        view["version"] = self.version.into();
        view["id"] = self.id.into();
        if self.deleted {
            view["deleted"] = true.into();
        }
        view
    }
}
