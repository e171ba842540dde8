//! A schema version as the registry's REST API represents it, and builders for registry calls.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::ValueEnum;
use kontiki_schemas::language::{AVRO, JSON, PROTOBUF};
use kontiki_schemas::registry::{Call, Request, escape};
use kontiki_server::schema::{Format, format_of, read_schema};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use super::remote::LEVEL;

pub(in crate::cli) const LATEST: i32 = -1;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::cli) struct Reference {
    pub(in crate::cli) name: String,
    pub(in crate::cli) subject: String,
    pub(in crate::cli) version: i32,
}

/// One version of a subject, in the REST API's format. An `id` or `version` of 0 is unknown, or
/// left for the registry to assign.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(in crate::cli) struct Version {
    pub(in crate::cli) subject: String,
    pub(in crate::cli) version: i32,
    pub(in crate::cli) id: i32,
    pub(in crate::cli) guid: Option<String>,
    pub(in crate::cli) schema_type: Option<String>,
    pub(in crate::cli) schema: String,
    pub(in crate::cli) references: Option<Vec<Reference>>,
    pub(in crate::cli) metadata: Option<Value>,
    pub(in crate::cli) rule_set: Option<Value>,
    pub(in crate::cli) deleted: bool,
    /// The aliases of the subject. Only a list has them.
    #[serde(skip_serializing, deserialize_with = "or_empty")]
    pub(in crate::cli) aliases: Vec<String>,
}

fn or_empty<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}

/// Identifies a schema version by subject and version number.
pub(in crate::cli) type Place = (String, i32);
pub(in crate::cli) type Versions = BTreeMap<Place, Version>;

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(in crate::cli) enum SchemaType {
    Avro,
    Protobuf,
    Json,
}

impl SchemaType {
    pub(in crate::cli) fn name(self) -> &'static str {
        match self {
            Self::Avro => AVRO,
            Self::Protobuf => PROTOBUF,
            Self::Json => JSON,
        }
    }

    /// Reads a schema file and returns its text and type. The type is `given`, or else derived from
    /// the file extension.
    pub(in crate::cli) fn read(path: &Path, given: Option<Self>) -> Result<(String, Self), String> {
        let text = read_schema(path).map_err(|it| it.to_string())?;
        let found = match given.ok_or_else(|| format_of(path, &text)) {
            Ok(given) => given,
            Err(Ok(Format::Avro)) => Self::Avro,
            Err(Ok(Format::Protobuf)) => Self::Protobuf,
            Err(Ok(_)) => Self::Json,
            Err(Err(error)) => return Err(format!("{}: {error}", path.display())),
        };
        Ok((text, found))
    }
}

impl Version {
    pub(in crate::cli) fn place(&self) -> Place {
        (self.subject.clone(), self.version)
    }

    pub(in crate::cli) fn type_name(&self) -> &str {
        self.schema_type.as_deref().unwrap_or(AVRO)
    }

    pub(in crate::cli) fn referenced(&self) -> impl Iterator<Item = Place> {
        self.references.iter().flatten().map(|it| (it.subject.clone(), it.version))
    }

    pub(in crate::cli) fn has_rules(&self) -> bool {
        let mut lists =
            self.rule_set.iter().filter_map(Value::as_object).flat_map(|it| it.values());
        lists.any(|it| it.as_array().is_some_and(|it| !it.is_empty()))
    }

    /// Builds a POST of this schema to `/subjects/SUBJECT`, followed by `rest`.
    pub(in crate::cli) fn post(&self, rest: &str) -> Call {
        Call::new("POST", path("subjects", Some(&self.subject)) + rest, json!(self).to_string())
    }
}

pub(in crate::cli) fn path(root: &str, subject: Option<&str>) -> String {
    subject.map_or_else(|| format!("/{root}"), |it| format!("/{root}/{}", escape(it)))
}

/// Builds the call that sets a `config` or `mode`, or that resets it if `body` is `None`.
pub(in crate::cli) fn setting(root: &str, subject: Option<&str>, body: Option<Value>) -> Call {
    match body {
        Some(body) => Call::new("PUT", path(root, subject), body.to_string()),
        None => Call::new("DELETE", path(root, subject), ""),
    }
}

/// Whether `config` has more than a compatibility level and `normalize`, which a reset of the level must keep.
pub(in crate::cli) fn has_other_configs(config: &Value) -> bool {
    let mut names = config.as_object().into_iter().flat_map(|it| it.keys());
    names.any(|it| it != LEVEL && it != "normalize")
}

/// Builds the call that resets the compatibility level of `subject`, whose own config is `config`.
pub(in crate::cli) fn level_reset(subject: Option<&str>, config: &Value) -> Call {
    setting("config", subject, has_other_configs(config).then(|| json!({ "compatibility": null })))
}

/// Builds the call that deletes one version of a subject, or the whole subject if `version` is
/// `None`.
pub(in crate::cli) fn deletion(subject: &str, version: Option<i32>, is_permanent: bool) -> Call {
    let version = version.map(|it| format!("/versions/{it}")).unwrap_or_default();
    Call::new(
        "DELETE",
        format!("{}{version}?permanent={is_permanent}", path("subjects", Some(subject))),
        "",
    )
}

/// Validates a subject name, and returns it in the form that the registry stores.
pub(in crate::cli) fn parse_subject(text: &str) -> Result<String, String> {
    let request = Request::route(Call::get(path("subjects", Some(text)) + "/versions"));
    Ok(request.map_err(|it| it.message)?.subject().unwrap_or(text).to_owned())
}

/// Sorts items topologically: each comes after the items that it `needs`. A cycle is broken at an
/// arbitrary point.
pub(in crate::cli) fn in_order<T: Ord + Clone>(
    items: impl IntoIterator<Item = T>,
    needs: impl Fn(&T) -> Vec<T>,
) -> Vec<T> {
    let (mut seen, mut ordered) = (BTreeSet::new(), Vec::new());
    for item in items {
        let mut stack = vec![(item, false)];
        while let Some((item, is_ready)) = stack.pop() {
            if is_ready {
                ordered.push(item);
            } else if seen.insert(item.clone()) {
                stack.push((item.clone(), true));
                stack.extend(needs(&item).into_iter().map(|it| (it, false)));
            }
        }
    }
    ordered
}
