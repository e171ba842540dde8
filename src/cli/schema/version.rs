//! A version of a subject as the REST API spells it, and the calls that name one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::ValueEnum;
use kontiki_schemas::language::{AVRO, JSON, PROTOBUF};
use kontiki_schemas::registry::{Call, Request, escape};
use kontiki_server::schema::{Format, format_of, read_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(in crate::cli) const LATEST: i32 = -1;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::cli) struct Reference {
    pub(in crate::cli) name: String,
    pub(in crate::cli) subject: String,
    pub(in crate::cli) version: i32,
}

/// An id or number of 0 is not known, or left to the registry.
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
}

/// A subject and a number.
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

    /// The text of a file, and its type. That is found by the extension, unless it is `given`.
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

    /// Posts it to the path of its subject, followed by `rest`.
    pub(in crate::cli) fn post(&self, rest: &str) -> Call {
        Call::new("POST", path("subjects", Some(&self.subject)) + rest, json!(self).to_string())
    }
}

pub(in crate::cli) fn path(root: &str, subject: Option<&str>) -> String {
    subject.map_or_else(|| format!("/{root}"), |it| format!("/{root}/{}", escape(it)))
}

/// Sets a `config` or `mode`, or without a body resets it.
pub(in crate::cli) fn setting(root: &str, subject: Option<&str>, body: Option<Value>) -> Call {
    match body {
        Some(body) => Call::new("PUT", path(root, subject), body.to_string()),
        None => Call::new("DELETE", path(root, subject), ""),
    }
}

/// Without a version, of the whole subject.
pub(in crate::cli) fn deletion(subject: &str, version: Option<i32>, is_permanent: bool) -> Call {
    let version = version.map(|it| format!("/versions/{it}")).unwrap_or_default();
    Call::new(
        "DELETE",
        format!("{}{version}?permanent={is_permanent}", path("subjects", Some(subject))),
        "",
    )
}

/// As the registry will name it.
pub(in crate::cli) fn parse_subject(text: &str) -> Result<String, String> {
    let request = Request::route(Call::get(path("subjects", Some(text)) + "/versions"));
    Ok(request.map_err(|it| it.message)?.subject().unwrap_or(text).to_owned())
}

/// Each item after those that it `needs`. A circle is cut anywhere.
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
