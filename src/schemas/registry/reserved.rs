//! The config `validateFields`: a schema must not use a field name that its metadata reserves, nor release one.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::candidate::Candidate;
use super::{Evaluation, Version};
use crate::language::Parsed;
use crate::language::common::shorten;

/// The metadata property that lists the reserved names, separated by commas.
const RESERVED: &str = "confluent:reserved";
const OBJECTIONS_MAX: usize = 20;

impl Evaluation<'_> {
    /// The reasons why `candidate` may not follow the version `previous`, whatever the compatibility level.
    pub(super) fn reserved_name_objections(
        &self,
        candidate: &Candidate,
        previous: Option<&Version>,
    ) -> Vec<String> {
        if !self.validates_fields(&candidate.version.subject) {
            return Vec::new();
        }
        let (names, before) = (reserved(&candidate.version), previous.map(reserved));
        let released = before.iter().flat_map(|it| it.difference(&names)).map(|it| {
            format!(
                "validateFields: the new schema has reserved field {it} removed from its metadata"
            )
        });
        let fields = top_level_fields(&candidate.parsed).unwrap_or_default();
        let used = fields.iter().filter(|it| names.contains(it.as_str())).map(|it| {
            format!("validateFields: the new schema has a field that conflicts with the reserved field {it}")
        });
        released.chain(used).take(OBJECTIONS_MAX).map(shorten).collect()
    }
}

fn reserved(version: &Version) -> BTreeSet<&str> {
    let list = version.metadata().property(RESERVED).unwrap_or_default();
    list.split(',').map(str::trim).filter(|it| !it.is_empty()).collect()
}

/// The field names of an Avro record, of a JSON object, or of the outermost messages of a Protobuf file. `None` for
/// any other schema.
fn top_level_fields(schema: &Parsed) -> Option<Vec<String>> {
    #[derive(Deserialize)]
    struct Record {
        fields: Vec<Field>,
    }
    #[derive(Deserialize)]
    struct Field {
        name: String,
    }
    #[derive(Deserialize)]
    struct Object {
        properties: BTreeMap<String, IgnoredAny>,
    }
    Some(match schema {
        Parsed::Avro(_) => {
            let record: Record = serde_json::from_str(&schema.text(false)).ok()?;
            record.fields.into_iter().map(|it| it.name).collect()
        }
        Parsed::Json(_) => {
            let object: Object = serde_json::from_str(&schema.text(false)).ok()?;
            object.properties.into_keys().collect()
        }
        Parsed::Protobuf(file) => {
            let bytes = STANDARD.decode(file.serialized()).ok()?;
            let messages = FileDescriptorProto::decode(&*bytes).ok()?.message_type;
            messages.into_iter().flat_map(|it| it.field).filter_map(|it| it.name).collect()
        }
    })
}
