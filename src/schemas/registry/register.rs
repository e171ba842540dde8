//! Adds schema versions: a registration assigns a schema id, and an import keeps the id given in
//! the request.

use super::call::LATEST;
use super::failure::invalid_schema;
use super::settings::IMPORT;
use super::version::{format_guid, parse_guid};
use super::{Code, Decision, Evaluation, Failure, Result, Version};
use crate::language::Parsed;

impl Evaluation<'_> {
    pub(super) fn register(&self, subject: &str) -> Result<Decision> {
        let is_import = self.mode(Some(subject)) == IMPORT;
        let sent = self.sent_version(subject, is_import)?;
        if is_import && sent.id > 0 {
            return self.import(sent);
        }
        let (id, number) = (sent.id, sent.version);
        let is_meant =
            |it: &&Version| [0, it.id].contains(&id) && [0, it.version].contains(&number);
        if let Some(found) = self.find_verbatim(&sent, false).filter(is_meant) {
            return Ok(self.view(found)?.into());
        }
        let candidate = self.candidate(sent)?;
        let live = self.state.of_subject(subject, false).rev().filter(is_meant);
        if let Some(found) = self.find_equal(&candidate, live)? {
            return Ok(self.view(found)?.into());
        }
        self.check_writable(Some(subject))?;
        if is_import || id > 0 {
            let problem = if is_import {
                "is in import mode, which needs an id"
            } else {
                "is not in import mode, so it takes no id"
            };
            return Err(Code::NotPermitted.because(format!("Subject {subject} {problem}")));
        }
        let version = self.next_number(subject)?;
        if ![0, version].contains(&number) {
            return Err(invalid_schema(format!("the next version is {version}, not {number}")));
        }
        let objections = match self.request.flag(super::call::UNCHECKED)? {
            true => String::new(),
            false => self.objections(&candidate)?.join("; "),
        };
        if !objections.is_empty() {
            let message = format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{objections}]"
            );
            return Err(Failure { error_code: Code::Incompatible as u16, message });
        }
        let others = self
            .state
            .of_subject(subject, true)
            .chain(self.state.of_family(candidate.version.family()));
        let schema = match self.find_equal(&candidate, others)? {
            Some(equal) => equal.clone(),
            None => {
                let id = self.highest_id().checked_add(1);
                let id = id.ok_or_else(|| Code::NotPermitted.because("All schema ids are used"))?;
                let guid = format_guid(candidate.version.digest(&candidate.version.schema));
                Version { id, guid: Some(guid), ..candidate.version }
            }
        };
        self.add(
            Version { subject: subject.into(), version, deleted: false, ..schema },
            Some(&candidate.parsed),
        )
    }

    /// Imports a version with its given id, keeping its text unchanged. With `?force=true`, a
    /// schema that fails validation is accepted too.
    fn import(&self, mut sent: Version) -> Result<Decision> {
        let parsed = self.state.parse(&sent);
        let parsed = if self.request.flag("force")? { parsed.ok() } else { Some(parsed?) };
        let (subject, id) = (sent.subject.clone(), sent.id);
        let differs = |it: &Version| {
            it.digest(&it.schema) != sent.digest(&sent.schema)
                && self
                    .state
                    .identity(it, false)
                    .is_none_or(|it| Some(it) != self.state.identity(&sent, false))
        };
        let holder = self.state.served(id);
        if holder.is_some_and(differs) {
            return Err(Code::NotPermitted
                .because(format!("Overwrite new schema with id {id} is not permitted.")));
        }
        if holder.is_none() {
            self.check_not_retired(&sent, parsed.as_ref())?;
        }
        if let Some(guid) = &sent.guid {
            let parsed = parse_guid(guid).ok_or_else(|| invalid_schema("its guid is no UUID"))?;
            if self.state.with_guid(parsed).next_back().is_some_and(differs) {
                return Err(
                    Code::NotPermitted.because(format!("Another schema has the guid {guid}"))
                );
            }
        }
        let present = match sent.version {
            0 => self.state.of_subject(&subject, false).find(|it| it.id == id),
            number => self.state.version(&subject, number, true),
        };
        match present {
            Some(it) if it.id != id => {
                return Err(Code::NotPermitted.because(format!(
                    "Version {} of subject {subject} has the id {}, not {id}",
                    it.version, it.id
                )));
            }
            Some(it) if !it.deleted => return Ok(self.view(it)?.into()),
            _ => {}
        }
        if sent.version == 0 {
            sent.version = self.next_number(&subject)?;
        }
        if let Some(holder) = holder {
            sent.schema = holder.schema.clone();
            sent.guid = sent.guid.or_else(|| holder.guid.clone());
        }
        self.add(sent, parsed.as_ref())
    }

    fn next_number(&self, subject: &str) -> Result<i32> {
        let last = self.state.version(subject, LATEST, true).map_or(0, |it| it.version);
        last.checked_add(1)
            .ok_or_else(|| Code::NotPermitted.because("All version numbers are used"))
    }

    fn add(&self, mut version: Version, parsed: Option<&Parsed>) -> Result<Decision> {
        version.subject_record_names = parsed.map(Parsed::record_names).unwrap_or_default();
        version.subject_record_names.retain(|it| version.subject.ends_with(it));
        version.guid = version.guid.as_ref().map(|_| format_guid(version.guid()));
        let record = version.record();
        self.check_room(&record)?;
        Ok(Decision { records: vec![record], ..self.view(&version)?.into() })
    }
}
