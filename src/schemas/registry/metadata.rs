//! The metadata of a schema: tags, properties, and the names of sensitive properties.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::body::texts;

/// The property that holds a schema's version number. It gives a repeated schema a new id.
const STAMP: &str = "confluent:version";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Metadata {
    #[serde(skip_serializing_if = "Option::is_none")]
    tags: Option<BTreeMap<String, BTreeSet<String>>>,
    #[serde(default, deserialize_with = "texts", skip_serializing_if = "Option::is_none")]
    properties: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sensitive: Option<BTreeSet<String>>,
}

/// The metadata of a schema that has none.
pub(super) static NONE: Metadata = Metadata { tags: None, properties: None, sensitive: None };

impl Metadata {
    pub(super) fn without_empty_parts(mut self) -> Option<Self> {
        self.tags.take_if(|it| it.is_empty());
        self.properties.take_if(|it| it.is_empty());
        self.sensitive.take_if(|it| it.is_empty());
        (self != NONE).then_some(self)
    }

    pub(super) fn property(&self, key: &str) -> Option<&str> {
        self.properties.as_ref()?.get(key).map(String::as_str)
    }

    pub(super) fn stamp(&self) -> Option<&str> {
        self.property(STAMP)
    }

    pub(super) fn with_stamp(mut self, version: Option<i32>) -> Self {
        let properties = self.properties.get_or_insert_default();
        properties.remove(STAMP);
        properties.extend(version.map(|it| (STAMP.to_owned(), it.to_string())));
        self
    }

    /// Adds the entries of `other`, which replace those with the same key.
    pub(super) fn merge(mut self, other: Self) -> Self {
        self.tags.get_or_insert_default().extend(other.tags.unwrap_or_default());
        self.properties.get_or_insert_default().extend(other.properties.unwrap_or_default());
        self.sensitive.get_or_insert_default().extend(other.sensitive.unwrap_or_default());
        self
    }

    /// Whether both have the same entries, apart from the version stamp.
    pub(super) fn resembles(&self, other: &Self) -> bool {
        let [ours, theirs] =
            [self, other].map(|it| it.properties.iter().flatten().filter(|(key, _)| *key != STAMP));
        ours.eq(theirs)
            && self.tags.iter().flatten().eq(other.tags.iter().flatten())
            && self.sensitive.iter().flatten().eq(other.sensitive.iter().flatten())
    }

    /// Whether both have the same entries. An empty part equals an absent one.
    pub(super) fn equals(&self, other: &Self) -> bool {
        self.stamp() == other.stamp() && self.resembles(other)
    }
}
