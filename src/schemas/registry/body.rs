//! The JSON bodies of requests. Unknown fields are skipped, because clients send back what they have read.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeOwned, Error, IgnoredAny, Visitor};
use serde::{Deserialize, Deserializer};

use super::metadata::Metadata;
use super::version::Reference;
use super::{Code, Request, Result};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaBody {
    pub(super) schema: Option<String>,
    pub(super) schema_type: Option<String>,
    pub(super) references: Option<Vec<Reference>>,
    pub(super) metadata: Option<Metadata>,
    #[serde(default, deserialize_with = "optional_number")]
    pub(super) id: Option<i32>,
    #[serde(default, deserialize_with = "optional_number")]
    pub(super) version: Option<i32>,
    pub(super) guid: Option<String>,
    pub(super) rule_set: Option<RuleSet>,
    pub(super) schema_tags_to_add: Option<Vec<IgnoredAny>>,
    pub(super) schema_tags_to_remove: Option<Vec<IgnoredAny>>,
    pub(super) propagate_schema_tags: Option<bool>,
}

/// A JSON scalar as text. Confluent's server takes a number in quotes, and a number or boolean for a string.
struct Scalar(String);

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_any(ScalarVisitor).map(Self)
    }
}

struct ScalarVisitor;

impl Visitor<'_> for ScalarVisitor {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or a number")
    }

    fn visit_str<E>(self, value: &str) -> Result<String, E> {
        Ok(value.to_owned())
    }

    fn visit_bool<E>(self, value: bool) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_i64<E>(self, value: i64) -> Result<String, E> {
        Ok(value.to_string())
    }

    fn visit_u64<E>(self, value: u64) -> Result<String, E> {
        Ok(value.to_string())
    }
}

pub(super) fn number<'de, D: Deserializer<'de>>(input: D) -> Result<i32, D::Error> {
    Scalar::deserialize(input)?.0.trim().parse().map_err(D::Error::custom)
}

fn optional_number<'de, D: Deserializer<'de>>(input: D) -> Result<Option<i32>, D::Error> {
    let text = Option::<Scalar>::deserialize(input)?;
    text.map(|it| it.0.trim().parse().map_err(D::Error::custom)).transpose()
}

pub(super) fn texts<'de, D: Deserializer<'de>>(
    input: D,
) -> Result<Option<BTreeMap<String, String>>, D::Error> {
    let map = Option::<BTreeMap<String, Scalar>>::deserialize(input)?;
    Ok(map.map(|it| it.into_iter().map(|(key, it)| (key, it.0)).collect()))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RuleSet {
    domain_rules: Option<Vec<IgnoredAny>>,
    migration_rules: Option<Vec<IgnoredAny>>,
    encoding_rules: Option<Vec<IgnoredAny>>,
}

impl RuleSet {
    pub(super) fn has_rules(&self) -> bool {
        [&self.domain_rules, &self.migration_rules, &self.encoding_rules]
            .into_iter()
            .flatten()
            .any(|it| !it.is_empty())
    }
}

impl Request {
    pub(super) fn body<T: DeserializeOwned>(&self) -> Result<T> {
        let text = &self.call.body;
        serde_json::from_str(text).map_err(|error| {
            let code = if error.is_data() || text.is_empty() {
                Code::Unprocessable
            } else {
                Code::BadRequest
            };
            code.because(format!("Invalid request body: {error}"))
        })
    }
}
