//! Compatibility levels: which earlier versions a new schema is compared with, and in which
//! direction.

use serde_json::json;

use super::call::LATEST;
use super::candidate::Candidate;
use super::failure::no_version;
use super::submission::Purpose;
use super::{Decision, Evaluation, Result, Version};
use crate::language::common::Policy;

impl Evaluation<'_> {
    /// Answers a compatibility check against version `number` of `subject`. If `number` is `None`,
    /// runs the same check as a registration would.
    pub(super) fn check(&self, subject: &str, number: Option<i32>) -> Result<Decision> {
        let named = number.and_then(|it| self.state.version(subject, it, false));
        if let Some(number) = number.filter(|it| *it != LATEST && named.is_none()) {
            return Err(no_version(number));
        }
        let sent = self.submission(subject, Purpose::Check)?;
        let candidate = self.candidate(sent.version.clone())?;
        let is_stored = || {
            let versions = self.state.of_subject(subject, false).filter(|it| sent.admits(it));
            self.find_equal(&candidate, versions).map(|it| it.is_some())
        };
        if let Err(invalid) = self.validate_new(&candidate)
            && !is_stored()?
        {
            return Err(invalid);
        }
        let messages = match named {
            Some(version) => {
                let mut messages = self.reserved_name_objections(&candidate, named);
                if self.share_group(&candidate.version, version) {
                    messages.extend(self.objections_of(&candidate, version));
                }
                messages
            }
            None if is_stored()? => Vec::new(),
            None => self.objections(&candidate)?,
        };
        let mut verdict = json!({ "is_compatible": messages.is_empty() });
        if self.request.flag("verbose")? {
            verdict["messages"] = messages.into();
        }
        Ok(verdict.into())
    }

    /// Checks `candidate` against the versions that the subject's compatibility level covers,
    /// newest first. Returns the messages for the first incompatible version, or none if all are
    /// compatible.
    pub(super) fn objections(&self, candidate: &Candidate) -> Result<Vec<String>> {
        let subject = &candidate.version.subject;
        let count = if self.level(Some(subject)).ends_with("_TRANSITIVE") { usize::MAX } else { 1 };
        let reserved =
            self.reserved_name_objections(candidate, self.state.version(subject, LATEST, false));
        if !reserved.is_empty() {
            return Ok(reserved);
        }
        let earlier = self.state.of_subject(subject, false).rev();
        for version in earlier.filter(|it| self.share_group(&candidate.version, it)).take(count) {
            self.check_not_cancelled()?;
            let objections = self.objections_of(candidate, version);
            if !objections.is_empty() {
                return Ok(objections);
            }
        }
        Ok(Vec::new())
    }

    fn objections_of(&self, candidate: &Candidate, version: &Version) -> Vec<String> {
        let (level, number) = (self.level(Some(&version.subject)), version.version);
        if level == "NONE" {
            return Vec::new();
        }
        let (new, old) = match self.state.parse(version) {
            Ok(old) => (&candidate.parsed, old),
            Err(reason) => {
                return vec![format!(
                    "{level}: version {number} cannot be compared; delete it, or set the level NONE. {reason}"
                )];
            }
        };
        let policy =
            if self.is_lenient(&version.subject) { Policy::Lenient } else { Policy::Strict };
        let mut objections = Vec::new();
        if !level.starts_with("FORWARD") {
            let found = new.incompatibilities(&old, policy).into_iter();
            objections.extend(
                found.map(|it| {
                    format!("{level}: the new schema cannot read version {number}: {it}")
                }),
            );
        }
        if !level.starts_with("BACKWARD") {
            let found = old.incompatibilities(new, policy).into_iter();
            objections.extend(
                found.map(|it| {
                    format!("{level}: version {number} cannot read the new schema: {it}")
                }),
            );
        }
        objections
    }
}
