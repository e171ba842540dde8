//! Adds schema versions: a registration assigns a schema id, and an import keeps the id given in
//! the request.

use super::call::LATEST;
use super::failure::invalid_schema;
use super::guid::{format_guid, parse_guid};
use super::settings::IMPORT;
use super::submission::{Found, Purpose};
use super::{Code, Decision, Evaluation, Failure, Result, Version};
use crate::language::Parsed;

impl Evaluation<'_> {
    pub(super) fn register(&self, subject: &str) -> Result<Decision> {
        let is_import = self.mode(Some(subject)) == IMPORT;
        let sent = self.submission(subject, Purpose::Register)?;
        let (id, number) = (sent.version.id, sent.version.version);
        if is_import && id > 0 {
            return self.import(sent.version);
        }
        let is_meant =
            |it: &&Version| [0, it.id].contains(&id) && [0, it.version].contains(&number);
        let count = if sent.wants_latest { 1 } else { usize::MAX };
        let live = self.state.of_subject(subject, false).rev().take(count).filter(is_meant);
        let mut candidate = match self.find(&sent, &Vec::from_iter(live))? {
            Found::Stored(found) => return Ok(self.view(found)?.into()),
            Found::New(candidate) => *candidate,
        };
        let is_unchecked = self.request.flag(super::call::UNCHECKED)?;
        if !is_unchecked {
            self.validate_new(&candidate)?;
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
        if sent.is_stamped {
            candidate.version.metadata =
                Some(sent.version.metadata().clone().with_stamp(Some(version)));
        }
        let objections =
            if is_unchecked { String::new() } else { self.objections(&candidate)?.join("; ") };
        if !objections.is_empty() {
            let message = format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{objections}]"
            );
            return Err(Failure { error_code: Code::Incompatible as u16, message });
        }
        let others = self
            .state
            .of_subject(subject, true)
            .chain(self.state.of_family(candidate.version.family()))
            .filter(|it| it.metadata().equals(candidate.version.metadata()));
        let schema = match self.find_equal(&candidate, others)? {
            Some(equal) => equal.clone(),
            None => {
                let id = self.highest_id().checked_add(1);
                let id = id.ok_or_else(|| Code::NotPermitted.because("All schema ids are used"))?;
                let new = Version { id, guid: None, ..candidate.version };
                let guid = self.substitute_guid(&new).unwrap_or_else(|| new.served_guid());
                Version { guid: Some(format_guid(guid)), ..new }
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
            !it.metadata().equals(sent.metadata())
                || it.digest(&it.schema) != sent.digest(&sent.schema)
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
        } else if sent.guid.is_none() {
            sent.guid = self.substitute_guid(&sent).map(format_guid);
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
        version.guid = version.guid.as_ref().map(|_| format_guid(version.served_guid()));
        let record = version.record();
        self.check_room(&record)?;
        Ok(Decision { records: vec![record], ..self.view(&version)?.into() })
    }
}
