//! Completes the schema of a request with inherited and configured metadata, and finds the version that it means.

use super::body::SchemaBody;
use super::call::LATEST;
use super::candidate::{ATTRIBUTES_SIZE_MAX, Candidate};
use super::failure::{invalid_schema, unsupported};
use super::metadata::{Metadata, NONE};
use super::settings::IMPORT;
use super::{Evaluation, Result, Version};

/// With the value `false`, this query parameter makes a registration's `version` only a condition, and leaves
/// `confluent:version` as sent. Confluent's API lacks it.
const STAMP: &str = "stamp";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    LookUp,
    Check,
    Register,
}

/// A condition on the metadata of a stored version.
#[derive(Clone)]
enum Wanted {
    Equal(Metadata),
    /// Equal, except that only one side has a version stamp.
    Restamped(Metadata),
}

impl Wanted {
    fn admits(&self, version: &Version) -> bool {
        let stored = version.metadata();
        match self {
            Self::Equal(wanted) => wanted.equals(stored),
            Self::Restamped(wanted) => match (wanted.stamp(), stored.stamp()) {
                (None, Some(_)) => wanted.resembles(stored),
                (Some(stamp), None) => {
                    stamp.parse() == Ok(version.version) && wanted.resembles(stored)
                }
                _ => false,
            },
        }
    }
}

pub(super) struct Submission {
    /// The schema text as sent, with the metadata that a new version would get, apart from its stamp.
    pub(super) version: Version,
    /// Whether a new version gets its number as `confluent:version`.
    pub(super) is_stamped: bool,
    /// Whether the request has `"version":-1`, which is satisfied only by the latest version.
    pub(super) wants_latest: bool,
    /// The metadata with which a stored version is the submitted one, best match first.
    wanted: Vec<Wanted>,
}

impl Submission {
    pub(super) fn admits(&self, version: &Version) -> bool {
        self.wanted.iter().any(|it| it.admits(version))
    }
}

pub(super) enum Found<'a> {
    Stored(&'a Version),
    New(Box<Candidate>),
}

impl Evaluation<'_> {
    pub(super) fn submission(&self, subject: &str, purpose: Purpose) -> Result<Submission> {
        let mut body: SchemaBody = self.request.body()?;
        if body.propagate_schema_tags == Some(true) {
            return Err(unsupported("propagateSchemaTags"));
        }
        let registers = purpose == Purpose::Register;
        let is_import = registers && self.mode(Some(subject)) == IMPORT;
        let latest = self.state.version(subject, LATEST, false).filter(|_| !is_import);
        let stamps =
            registers && (self.request.text(STAMP).is_none() || self.request.flag(STAMP)?);
        let number = body.version.filter(|_| stamps).unwrap_or(0);
        // A request with only metadata or a version number repeats the latest schema.
        let repeated = latest.filter(|_| {
            stamps
                && (body.metadata.is_some() || number != 0)
                && body.schema.as_ref().is_none_or(|it| it.trim().is_empty())
        });
        if let Some(it) = repeated {
            body.schema = Some(it.schema.to_string());
            (body.schema_type, body.references) = (it.schema_type.clone(), it.references.clone());
        }
        let inherited = latest.filter(|_| body.metadata.is_none()).map(Version::metadata);
        let mut version =
            self.sent_version(subject, body, is_import || purpose == Purpose::LookUp)?;
        let sent = version.metadata().clone();
        let configured = self.configured_metadata(subject).filter(|_| !is_import);
        let takes_sent = !registers || configured.is_none() && repeated.is_none();
        let [default, overriding] = configured.unwrap_or_default();
        let own = inherited.map_or_else(|| sent.clone(), |it| it.clone().with_stamp(None));
        let merged = default.merge(own).merge(overriding);
        version.metadata = merged.clone().without_empty_parts();
        if registers
            && !serde_json::to_vec(&version.metadata)
                .is_ok_and(|it| it.len() <= ATTRIBUTES_SIZE_MAX)
        {
            return Err(invalid_schema(format!(
                "with the configured metadata, its metadata is over the limit of {ATTRIBUTES_SIZE_MAX} bytes"
            )));
        }
        let has_stamp = merged.stamp().or(inherited.unwrap_or(&NONE).stamp()).is_some();
        let mut wanted = Vec::new();
        if takes_sent {
            wanted.extend([Wanted::Equal(sent.clone()), Wanted::Restamped(sent.clone())]);
        }
        if !takes_sent || !merged.equals(&sent) {
            wanted.extend((number != LATEST).then(|| Wanted::Equal(merged.clone())));
            wanted.push(Wanted::Restamped(merged));
        }
        // Confluent's clients rely on the refusal of a number that another writer has taken, even for the same schema.
        if number > 0 && version.id == 0 {
            wanted.retain(|it| matches!(it, Wanted::Equal(_)));
        }
        let is_stamped = stamps && (number != 0 || has_stamp);
        Ok(Submission { version, is_stamped, wants_latest: number == LATEST, wanted })
    }

    /// Returns the best match for `submission` among `versions`, or else the parsed schema. A schema that is stored with
    /// exactly the submitted text is found even if it cannot be parsed.
    pub(super) fn find<'v>(
        &self,
        submission: &Submission,
        versions: &[&'v Version],
    ) -> Result<Found<'v>> {
        let parse = || self.candidate(submission.version.clone());
        let mut candidate = None;
        for wanted in &submission.wanted {
            let admitted = || versions.iter().copied().filter(|it| wanted.admits(it));
            if let Some(found) = self.find_verbatim(&submission.version, admitted()) {
                return Ok(Found::Stored(found));
            }
            if admitted().next().is_some()
                && let Ok(candidate) = candidate.get_or_insert_with(parse)
                && let Some(found) = self.find_equal(candidate, admitted())?
            {
                return Ok(Found::Stored(found));
            }
        }
        Ok(Found::New(candidate.unwrap_or_else(parse)?.into()))
    }
}
