//! The format of the YAML or JSON file of `kontiki apply`. The doc comments of its types become the descriptions in
//! `docs/apply.schema.json`.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_saphyr::Spanned;

use super::syntax::{count, topic_configs};
use crate::types::nearest;

/// A place in the files of one run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Line {
    /// `None` where a message names the file anyway: while it is read, and if it is the only one.
    pub(super) file: Option<&'static Path>,
    /// 0 for a value that comes from the cluster.
    pub(super) number: u64,
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(file) = self.file {
            write!(f, "{}: ", file.display())?;
        }
        write!(f, "line {}", self.number)
    }
}

/// A value from the file, with its line number for error messages.
#[derive(Debug, Serialize)]
#[serde(transparent)]
pub(super) struct At<T> {
    pub(super) value: T,
    #[serde(skip)]
    pub(super) line: Line,
}

impl<T> From<T> for At<T> {
    fn from(value: T) -> Self {
        Self { value, line: Line::default() }
    }
}

impl<'a, T: Deserialize<'a>> Deserialize<'a> for At<T> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        let Spanned { value, referenced, .. } = Spanned::deserialize(from)?;
        Ok(Self { line: Line { file: None, number: referenced.line() }, value })
    }
}

/// Deserializes an optional field and rejects a blank value, so that an unset template variable cannot select the
/// default.
pub(super) fn given<'a, D: Deserializer<'a>, T: Deserialize<'a>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    let At { line, value } = At::<Option<T>>::deserialize(from)?;
    value.map(Some).ok_or_else(|| {
        D::Error::custom(format!(
            "{line}: a value is blank; give one, write [] for an empty list, or remove its key"
        ))
    })
}

/// The same for a required field.
fn filled<'a, D: Deserializer<'a>, T: Deserialize<'a> + Default>(from: D) -> Result<T, D::Error> {
    given(from).map(Option::unwrap_or_default)
}

pub(super) type Configs = BTreeMap<String, At<String>>;

/// Topics, subjects, roles, ACLs, users, quotas, protections and limits for `kontiki apply`. A section that is left out is not managed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(extend("patternProperties" = {"^x-": {}})))]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    /// For editors.
    #[serde(rename = "$schema")]
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) schema: Option<String>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) topics: Option<Vec<At<Topic>>>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) subjects: Option<Vec<At<Subject>>>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) roles: Option<Vec<At<Role>>>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) acls: Option<Vec<At<Acl>>>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) users: Option<Vec<At<User>>>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) quotas: Option<Vec<At<Quota>>>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) protections: Option<Vec<At<Protection>>>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) limits: Option<Vec<At<Limit>>>,
}

/// A list of members, who get the ACLs of the principal `Role:NAME`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Role {
    pub(super) name: String,
    /// `viewer`, `producer`, `consumer`, `owner` or `admin`. It stands for ordinary ACLs.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) template: Option<At<String>>,
    /// The template's rights apply to the topics, groups and transactional ids that start with this text.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) prefix: Option<String>,
    /// As in `User:alice` or `Group:payments`.
    #[serde(deserialize_with = "filled")]
    pub(super) members: Vec<At<String>>,
}

/// Limits on the topics of a name or prefix. They hold for every client, and never delete anything.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Limit {
    /// The name of a topic.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) topic: Option<String>,
    /// The beginning of the names of present and later topics, instead of `topic`.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) prefix: Option<String>,
    /// Of all the topics together.
    #[serde(default, deserialize_with = "count", skip_serializing_if = "Option::is_none")]
    pub(super) max_partitions: Option<At<u32>>,
    #[serde(default, deserialize_with = "count", skip_serializing_if = "Option::is_none")]
    pub(super) min_replication_factor: Option<At<u16>>,
    /// With a unit, as in `30d`.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) max_retention: Option<At<String>>,
}

/// A protection against deletion, trims and a shorter retention. `--prune` never removes one.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Protection {
    /// The name of a topic.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) topic: Option<String>,
    /// The beginning of the names of present and later topics, instead of `topic`.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) prefix: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Topic {
    pub(super) name: String,
    /// Can only grow. Default: as it is, or the cluster's default.
    #[serde(default, deserialize_with = "count", skip_serializing_if = "Option::is_none")]
    pub(super) partitions: Option<At<u32>>,
    /// Cannot change. Default: as it is, or the cluster's default.
    #[serde(default, deserialize_with = "count", skip_serializing_if = "Option::is_none")]
    pub(super) replication_factor: Option<At<u16>>,
    /// Durations and sizes may have a unit: `3d`, `1GB`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "topic_configs")]
    #[cfg_attr(test, schemars(schema_with = "tests::topic_configs"))]
    pub(super) configs: Configs,
}

/// A subject of the built-in schema registry.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Subject {
    pub(super) name: String,
    /// `none`, `backward`, `forward`, `full`, or one such as `full_transitive`. Default: as it is, or the registry's.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) compatibility: Option<At<String>>,
    /// Oldest first. Those that the subject lacks are registered.
    pub(super) versions: Vec<At<SchemaVersion>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SchemaVersion {
    /// An `.avsc`, `.proto` or `.json` file, relative to this one.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) file: Option<PathBuf>,
    /// `avro`, `protobuf` or `json`. Default: by the extension of `file`.
    #[serde(rename = "type")]
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) schema_type: Option<At<String>>,
    /// The text, instead of `file`.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) schema: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) references: Vec<At<SchemaReference>>,
    /// The `version` by which references in this file mean this entry, whatever number the registry gives it.
    #[serde(default, deserialize_with = "count", skip_serializing_if = "Option::is_none")]
    pub(super) referenced_as: Option<At<u32>>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<At<SchemaMetadata>>,
    /// Register it even if it is incompatible.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) unchecked: Option<bool>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SchemaReference {
    /// An Avro type, a Protobuf import or a `$ref`.
    pub(super) name: String,
    pub(super) subject: String,
    /// Default: the subject's last in this file, or else its latest.
    #[serde(default, deserialize_with = "count", skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<At<u32>>,
}

/// As in Confluent's API.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SchemaMetadata {
    #[serde(skip_serializing_if = "Option::is_none")]
    tags: Option<BTreeMap<String, Vec<String>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    properties: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sensitive: Option<Vec<String>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Acl {
    /// As in `User:alice`, `Role:payments` or `Group:payments`.
    pub(super) principal: String,
    /// `topic`, `group`, `cluster`, `transactional_id`, `delegation_token` or `user`.
    pub(super) resource_type: At<String>,
    /// `*` for all. Not needed for the cluster.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) resource_name: Option<String>,
    /// `literal`, the default, or `prefixed`.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) pattern_type: Option<At<String>>,
    /// Such as `read`, `write`, `describe` or `all`.
    pub(super) operations: Vec<At<String>>,
    /// `allow`, the default, or `deny`.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) permission: Option<At<String>>,
    /// An IP address or a CIDR range. Default: all.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) host: Option<String>,
}

/// A SCRAM user. Its password is needed only to create it, or with `--update-passwords`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct User {
    pub(super) name: String,
    /// The environment variable that holds the password.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) password_env: Option<String>,
    /// The file that holds the password, relative to this one.
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) password_file: Option<PathBuf>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct Quota {
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) user: Option<String>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) client_id: Option<String>,
    #[serde(default, deserialize_with = "given", skip_serializing_if = "Option::is_none")]
    pub(super) ip: Option<String>,
    /// `user`, `client_id` or `ip`: the quota applies to each one that has none of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) defaults: Vec<At<String>>,
    /// Such as `producer_byte_rate: 1MB`.
    #[cfg_attr(test, schemars(schema_with = "tests::configs"))]
    pub(super) configs: Configs,
}

/// Returns a "did you mean" clause to append to an error, or an empty string if no known word is close to `word`.
pub(super) fn suggestion<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    nearest(word, known).map(|it| format!("; did you mean {it}?")).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use schemars::transform::{RecursiveTransform, Transform};
    use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema, schema_for};

    use super::*;

    impl<T: JsonSchema> JsonSchema for At<T> {
        fn inline_schema() -> bool {
            true
        }

        fn schema_name() -> Cow<'static, str> {
            T::schema_name()
        }

        fn json_schema(generator: &mut SchemaGenerator) -> Schema {
            T::json_schema(generator)
        }
    }

    pub(super) fn configs(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "object", "additionalProperties": {"type": ["string", "number", "boolean"]}})
    }

    pub(super) fn topic_configs(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "object", "additionalProperties": {"type": ["string", "number", "boolean", "array"], "items": {"type": "string"}}})
    }

    /// Removes `null` from the JSON Schema type of an optional field, because [`given`] rejects blank values.
    fn refuse_null(schema: &mut Schema) {
        if let Some(types) = schema.get_mut("type")
            && types[1] == "null"
        {
            *types = types[0].take();
        }
    }

    /// Lets an integer field take its digits in quotes too.
    fn allow_quotes(schema: &mut Schema) {
        if schema.get("type").is_some_and(|it| it == "integer") {
            schema.insert("type".to_owned(), serde_json::json!(["integer", "string"]));
            schema.insert("pattern".to_owned(), "^[0-9]+$".into());
        }
    }

    #[test]
    fn generated_docs_apply_schema() {
        let mut schema = schema_for!(File);
        RecursiveTransform(refuse_null).transform(&mut schema);
        RecursiveTransform(allow_quotes).transform(&mut schema);
        let (path, text) = (
            concat!(env!("CARGO_MANIFEST_DIR"), "/docs/apply.schema.json"),
            format!("{:#}\n", schema.to_value()),
        );
        if std::env::var("KONTIKI_DOCS").as_deref() == Ok("write") {
            std::fs::write(path, &text).unwrap();
        }
        assert!(std::fs::read_to_string(path).unwrap() == text, "run `make docs`");
    }
}
