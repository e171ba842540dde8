//! Schema GUIDs. A version has the GUID that its record stores, or else one that is derived from its content.
//!
//! Invariant: a GUID that was served once keeps naming its schema, so neither derivation may change.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use serde_json::Value;

use super::{Evaluation, Version};

pub(super) fn parse_guid(text: &str) -> Option<u128> {
    u128::from_str_radix(&text.replace('-', ""), 16).ok().filter(|_| text.len() == 36)
}

pub(super) fn format_guid(guid: u128) -> String {
    let hex = format!("{guid:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

impl Version {
    /// The GUID that is served for this version.
    pub(super) fn served_guid(&self) -> u128 {
        self.guid.as_deref().and_then(parse_guid).unwrap_or_else(|| self.md5())
    }

    /// The GUID of this version, and the other one by which it is found: Confluent's if the record stores a GUID, and
    /// otherwise the one that was served before format level 8.
    pub(super) fn guids(&self) -> [u128; 2] {
        match self.guid.as_deref().and_then(parse_guid) {
            Some(stored) => [stored, self.md5()],
            None => [self.md5(), self.fingerprint(&self.schema)],
        }
    }

    /// The GUID that Confluent's registry derives for this version.
    fn md5(&self) -> u128 {
        // Confluent stores the digest if it has encrypted a part of the metadata.
        let stored = self.others.get("md5").and_then(|it| STANDARD.decode(it.as_str()?).ok());
        if let Some(bytes) = stored.and_then(|it| it.try_into().ok()) {
            return u128::from_be_bytes(bytes);
        }
        let mut md5 = Md5::new_with_prefix(&*self.schema);
        for it in self.references() {
            md5.update(&it.name);
            md5.update(&*it.subject);
            md5.update(it.version.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            let metadata = serde_json::json!(metadata);
            md5.update([1]);
            for part in ["tags", "properties", "sensitive"] {
                hash(&mut md5, &metadata[part]);
            }
        }
        if let Some(rule_set) = self.others.get("ruleSet").filter(|it| it.is_object()) {
            md5.update([1]);
            hash_rules(&mut md5, rule_set);
        }
        u128::from_be_bytes(md5.finalize().into())
    }
}

fn hash_rules(md5: &mut Md5, rule_set: &Value) {
    let lists =
        ["migrationRules", "domainRules", "encodingRules"].map(|it| rule_set[it].as_array());
    for rule in lists.into_iter().flatten().flatten() {
        let fields = "name doc kind mode type tags params expr onSuccess onFailure disabled";
        for field in fields.split(' ') {
            match (field, &rule[field]) {
                ("kind", Value::Null) => md5.update("TRANSFORM"),
                ("mode", Value::Null) => md5.update("WRITEREAD"),
                (_, value) => hash(md5, value),
            }
        }
    }
    hash(md5, &rule_set["enableAt"]);
}

/// Hashes the strings in `value` without separators. Sets and maps are in Java's order, which is by UTF-16 code units.
fn hash(md5: &mut Md5, value: &Value) {
    let mut entries: Vec<(&str, &Value)> = match value {
        Value::String(text) => return md5.update(text),
        Value::Bool(true) => return md5.update([1]),
        Value::Array(set) => {
            set.iter().filter_map(|it| Some((it.as_str()?, &Value::Null))).collect()
        }
        Value::Object(map) => map.iter().map(|(key, it)| (key.as_str(), it)).collect(),
        _ => return,
    };
    entries.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
    for (key, value) in entries {
        md5.update(key);
        hash(md5, value);
    }
}

impl Evaluation<'_> {
    /// The GUID to store for a schema that has none yet, if the derived one names another schema. Confluent's digest
    /// is easy to repeat: it omits the schema's type, and has no separators.
    pub(super) fn substitute_guid(&self, version: &Version) -> Option<u128> {
        let holder = self.state.with_guid(version.md5()).next_back()?;
        let own = version.fingerprint(&version.schema);
        (holder.fingerprint(&holder.schema) != own).then_some(own)
    }
}
