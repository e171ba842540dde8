//! Handles the schema that a request submits: checks its size, resolves its references, and finds a stored version
//! that equals it.

use std::collections::{BTreeMap, BTreeSet};

use super::body::SchemaBody;
use super::call::{Operation, without_context};
use super::failure::{invalid_schema, unsupported};
use super::guid::format_guid;
use super::metadata::Metadata;
use super::version::Reference;
use super::{Code, Evaluation, Result, State, Version};
use crate::language::common::Source;
use crate::language::{AVRO, PROTOBUF, Parsed};

const TEXT_SIZE_MAX: usize = 1 << 20;
/// The size limit for a schema's text together with the texts of all its references.
const TOTAL_SIZE_MAX: usize = 4 << 20;
const REFERENCES_MAX: usize = 100;
/// The size limit for a schema's metadata and reference list, measured as JSON. They take far more space in memory.
pub(super) const ATTRIBUTES_SIZE_MAX: usize = 32 << 10;

pub(super) struct Candidate {
    /// The version to store, with its canonical or normalized text. Its id and version number are 0 unless the request
    /// gave them.
    pub(super) version: Version,
    pub(super) parsed: Parsed,
    identities: Identities,
    normalize: bool,
}

/// The digests by which equal schemas are recognized.
#[derive(Debug, Clone, Copy)]
pub(super) struct Identities {
    exact: u128,
    normalized: u128,
    /// For Avro, the digest of the normalized text with the referenced types written out, and without references.
    resolved: u128,
}

impl Identities {
    fn of(version: &Version, parsed: &Parsed) -> Self {
        let [exact, normalized] = [false, true].map(|it| version.digest(&parsed.identity(it)));
        let resolved = match parsed {
            Parsed::Avro(schema)
                if !version.references().is_empty()
                    && let Ok(text) = schema.resolved(true) =>
            {
                Version { references: None, ..version.clone() }.digest(&text)
            }
            _ => normalized,
        };
        Self { exact, normalized, resolved }
    }

    fn get(self, normalize: bool) -> u128 {
        if normalize { self.normalized } else { self.exact }
    }
}

impl State {
    pub(super) fn parse(&self, version: &Version) -> Result<Parsed> {
        check_size(&version.schema)?;
        let mut references = Vec::new();
        self.gather(version, &mut (BTreeSet::new(), version.schema.len()), &mut references)?;
        Parsed::new(
            version.schema_type(),
            Source { text: &version.schema, references: &references },
        )
        .map_err(invalid_schema)
    }

    /// Appends the name and text of each transitive reference of `version` to `texts`, dependencies first. `seen`
    /// holds the names visited and the total size so far.
    fn gather<'a>(
        &'a self,
        version: &'a Version,
        seen: &mut (BTreeSet<&'a str>, usize),
        texts: &mut Vec<(String, String)>,
    ) -> Result<()> {
        for reference in version.references() {
            if !seen.0.insert(&reference.name) {
                continue;
            }
            let found = self.referenced(reference, true)?;
            seen.1 += found.schema.len();
            if seen.0.len() > REFERENCES_MAX || seen.1 > TOTAL_SIZE_MAX {
                return Err(invalid_schema(format!(
                    "it has more than {REFERENCES_MAX} references, or more than {TOTAL_SIZE_MAX} bytes with them"
                )));
            }
            check_size(&found.schema)?;
            self.gather(found, seen, texts)?;
            texts.push((reference.name.clone(), found.schema.to_string()));
        }
        Ok(())
    }

    fn referenced(&self, reference: &Reference, with_deleted: bool) -> Result<&Version> {
        let Reference { name, subject, version } = reference;
        self.version(without_context(subject)?, *version, with_deleted).ok_or_else(|| {
            invalid_schema(format!(
                "reference '{name}': subject '{subject}' has no version {version}"
            ))
        })
    }

    /// Fills the `record_names` cache of `version`. Only the first call parses the schema.
    pub fn find_record_names(&self, version: &Version) {
        version
            .record_names
            .get_or_init(|| self.parse(version).map(|it| it.record_names()).unwrap_or_default());
    }

    pub(super) fn identity(&self, version: &Version, normalize: bool) -> Option<u128> {
        Some(self.identities(version)?.get(normalize))
    }

    fn identities(&self, version: &Version) -> Option<Identities> {
        if version.identities.get().is_none() {
            _ = version.identities.set(Identities::of(version, &self.parse(version).ok()?));
        }
        version.identities.get().copied()
    }
}

/// Returns true if `version` has the kind of GUID that was given before format level 8, when every Protobuf map was printed
/// as `map<>`. Its producers may have sent the entries as messages, and must still find it.
fn may_have_lost_map_entries(version: &Version) -> bool {
    version.guid == Some(format_guid(version.fingerprint(&version.schema)))
}

fn check_size(text: &str) -> Result<()> {
    if text.len() > TEXT_SIZE_MAX {
        return Err(invalid_schema(format!(
            "its {} bytes are over the limit of {TEXT_SIZE_MAX}",
            text.len()
        )));
    }
    Ok(())
}

impl Evaluation<'_> {
    /// Builds a `Version` from the request body, with the schema text exactly as sent. A reference to the latest
    /// version is resolved to that version's number.
    pub(super) fn sent_version(
        &self,
        subject: &str,
        body: SchemaBody,
        refers_to_deleted: bool,
    ) -> Result<Version> {
        if body.rule_set.is_some_and(|it| it.has_rules()) {
            return Err(unsupported("rule sets (ruleSet) or field encryption"));
        }
        if [body.schema_tags_to_add, body.schema_tags_to_remove]
            .iter()
            .flatten()
            .any(|it| !it.is_empty())
        {
            return Err(unsupported("schemaTagsToAdd or schemaTagsToRemove"));
        }
        let schema = body.schema.filter(|it| !it.trim().is_empty());
        let schema = schema.ok_or_else(|| Code::InvalidSchema.because("Empty schema"))?;
        check_size(&schema)?;
        let mut references = body.references.filter(|it| !it.is_empty());
        if !serde_json::to_vec(&(&references, &body.metadata))
            .is_ok_and(|it| it.len() <= ATTRIBUTES_SIZE_MAX)
        {
            return Err(invalid_schema(format!(
                "its references and metadata are over the limit of {ATTRIBUTES_SIZE_MAX} bytes"
            )));
        }
        let mut named = BTreeMap::new();
        for reference in references.iter_mut().flatten() {
            // The resolved form of a schema shows what it refers to.
            if !(self.context.is_visible)(without_context(&reference.subject)?) {
                return Err(Code::Forbidden.because(format!(
                    "reference '{}' needs Describe on its subject",
                    reference.name
                )));
            }
            let found = self
                .state
                .referenced(reference, false)
                .or_else(|_| self.state.referenced(reference, refers_to_deleted))?;
            (reference.subject, reference.version) = (found.subject.clone(), found.version);
            if *named.entry(reference.name.clone()).or_insert(found.id) != found.id {
                return Err(invalid_schema(format!(
                    "two references have the name '{}'",
                    reference.name
                )));
            }
        }
        Ok(Version {
            subject: subject.into(),
            version: body.version.unwrap_or(0).max(0),
            id: body.id.unwrap_or(0).max(0),
            guid: body.guid.filter(|it| !it.is_empty()),
            schema_type: body.schema_type.filter(|it| !it.is_empty() && it != AVRO),
            references,
            metadata: body.metadata.and_then(Metadata::without_empty_parts),
            schema: schema.into(),
            ..Version::default()
        })
    }

    pub(super) fn candidate(&self, mut version: Version) -> Result<Candidate> {
        let mut parsed = self.state.parse(&version)?;
        // A serializer leaves map entries out of its message indexes only if it asks for normalization itself.
        let normalize = self.request.flag("normalize")?
            || self.normalizes(&version.subject) && !parsed.counts_map_entries();
        version.schema = parsed.text(normalize).into();
        check_size(&version.schema)?;
        if normalize && parsed.counts_map_entries() {
            parsed = self.state.parse(&version)?;
        }
        let identities = Identities::of(&version, &parsed);
        Ok(Candidate { version, parsed, identities, normalize })
    }

    /// Applies the checks that a stored schema need not pass, unless `validateNewSchemas` is false.
    pub(super) fn validate_new(&self, candidate: &Candidate) -> Result<()> {
        match &candidate.parsed {
            Parsed::Avro(schema) if self.validates_new_schemas(&candidate.version.subject) => {
                schema.validate().map_err(|reason| {
                    invalid_schema(format!(
                        "{reason} (the config validateNewSchemas=false allows this)"
                    ))
                })
            }
            _ => Ok(()),
        }
    }

    /// Returns the first of `versions` whose schema equals `candidate` and is still the schema served under its id.
    /// If there is none, returns the first that is equivalent.
    pub(super) fn find_equal<'v>(
        &self,
        candidate: &Candidate,
        versions: impl Iterator<Item = &'v Version>,
    ) -> Result<Option<&'v Version>> {
        let Candidate { identities: sent, normalize, .. } = *candidate;
        let is_avro = candidate.version.schema_type() == AVRO;
        let is_look_up = matches!(self.request.operation, Operation::LookUp);
        let with_maps = (is_look_up && candidate.parsed.counts_map_entries())
            .then(|| candidate.version.digest(&candidate.parsed.text(true)));
        let mut equivalent = None;
        for version in versions {
            self.check_not_cancelled()?;
            let matches = |is_equal: &dyn Fn(Identities) -> bool| {
                let is_equal = |it: &Version| self.state.identities(it).is_some_and(is_equal);
                is_equal(version) && self.state.served(version.id).is_some_and(is_equal)
            };
            if matches(&|it| it.get(normalize) == sent.get(normalize)) {
                return Ok(Some(version));
            }
            let is_own_avro = is_avro && version.subject == candidate.version.subject;
            // Karapace, which writes no GUID, sorts the keys of a schema.
            let may_be_reordered = is_own_avro || version.guid.is_none();
            // Java's records carry their schema with its references written out. A deleted version does not lend its id
            // to a new one in this way, because its references may be deleted too.
            let may_be_resolved = is_own_avro && (is_look_up || !version.deleted);
            let is_equivalent = matches(&|it| {
                may_be_reordered && it.normalized == sent.normalized
                    || may_be_resolved && it.resolved == sent.normalized
                    || Some(it.normalized) == with_maps && may_have_lost_map_entries(version)
            });
            if is_equivalent {
                equivalent.get_or_insert(version);
            }
        }
        Ok(equivalent)
    }

    /// Finds the first of `versions` that has exactly the text and references of `sent`. This also finds a schema
    /// that another registry stored and Kontiki cannot parse.
    pub(super) fn find_verbatim<'v>(
        &self,
        sent: &Version,
        mut versions: impl Iterator<Item = &'v Version>,
    ) -> Option<&'v Version> {
        // The sender's message indexes are then those of the normalized text.
        if self.request.flag("normalize").unwrap_or(false)
            && sent.schema_type() == PROTOBUF
            && sent.schema.contains("map_entry")
            && self.state.parse(sent).is_ok_and(|it| it.counts_map_entries())
        {
            return None;
        }
        let is_equal = |it: &Version| it.schema == sent.schema && it.digest("") == sent.digest("");
        versions.find(|it| is_equal(it) && self.state.served(it.id).is_some_and(is_equal))
    }
}
