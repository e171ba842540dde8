//! The JSON bodies of requests. Unknown fields are skipped, because clients send back what they have read.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use super::version::Reference;
use super::{Code, Request, Result};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaBody {
    pub(super) schema: Option<String>,
    pub(super) schema_type: Option<String>,
    pub(super) references: Option<Vec<Reference>>,
    pub(super) metadata: Option<Metadata>,
    pub(super) id: Option<i32>,
    pub(super) version: Option<i32>,
    pub(super) guid: Option<String>,
    pub(super) rule_set: Option<RuleSet>,
    pub(super) schema_tags_to_add: Option<Vec<IgnoredAny>>,
    pub(super) schema_tags_to_remove: Option<Vec<IgnoredAny>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Metadata {
    #[serde(skip_serializing_if = "Option::is_none")]
    tags: Option<BTreeMap<String, BTreeSet<String>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) properties: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sensitive: Option<BTreeSet<String>>,
}

impl Metadata {
    pub(super) fn without_empty_parts(mut self) -> Option<Self> {
        self.tags.take_if(|it| it.is_empty());
        self.properties.take_if(|it| it.is_empty());
        self.sensitive.take_if(|it| it.is_empty());
        (self != Self::default()).then_some(self)
    }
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
        let text = self.call.body.trim_start_matches('\u{feff}');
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
