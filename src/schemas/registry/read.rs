//! The registry's read-only requests: lists of subjects, versions and schemas, and schema lookups.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Value, json};

use super::call::{Id, LATEST, View, without_context};
use super::failure::{invalid_schema, no_subject, no_version, unsupported};
use super::guid::format_guid;
use super::submission::{Found, Purpose};
use super::{Code, Decision, Evaluation, Result, Version};
use crate::language::{AVRO, PROTOBUF, Parsed};

const LIST_SIZE_MAX: usize = 32 << 20;
/// A read by id looks at this many of the id's versions for one that the caller may see.
const USES_SEARCHED_MAX: usize = 100;

impl Evaluation<'_> {
    pub(super) fn list_contexts(&self) -> Result<Decision> {
        let prefix = self.request.text("contextPrefix").unwrap_or_default();
        self.list(Some(".").filter(|it| it.starts_with(prefix)))
    }

    pub(super) fn list_subjects(&self) -> Result<Decision> {
        let only_deleted = self.request.flag("deletedOnly")?;
        let subjects =
            BTreeSet::from_iter(self.selected(self.prefix()?)?.map(|it| &*it.subject)).into_iter();
        self.list(
            subjects.filter(|it| !only_deleted || self.state.version(it, LATEST, false).is_none()),
        )
    }

    pub(super) fn list_schemas(&self) -> Result<Decision> {
        let (only_latest, with_deleted) = (self.request.flag("latestOnly")?, self.with_deleted()?);
        let is_latest = |it: &Version| {
            self.state
                .version(&it.subject, LATEST, with_deleted)
                .is_some_and(|last| last.version == it.version)
        };
        let prefix = self.prefix()?;
        let aliases =
            if self.request.flag("aliases")? { self.aliases(prefix) } else { BTreeMap::new() };
        let versions = self
            .selected(if aliases.is_empty() { prefix } else { "" })?
            .filter(|it| it.subject.starts_with(prefix) || aliases.contains_key(&*it.subject))
            .filter(|it| !only_latest || is_latest(it));
        array(self.request.page(versions)?.map(|it| {
            let mut view = it.view(&it.schema, it.served_guid());
            if let Some(names) = aliases.get(&*it.subject) {
                view["aliases"] = json!(names);
            }
            view
        }))
    }

    pub(super) fn list_versions(&self, subject: &str) -> Result<Decision> {
        let (only_deleted, with_deleted) =
            (self.request.flag("deletedOnly")?, self.with_deleted()?);
        self.find_version(subject, LATEST, with_deleted)?;
        let versions = self.state.of_subject(subject, with_deleted);
        self.list(versions.filter(|it| it.deleted || !only_deleted).map(|it| it.version))
    }

    /// Answers a lookup by schema id or GUID. The schema need not be registered under the subject that the query
    /// parameter `subject` names.
    pub(super) fn by_id(&self, id: Id, view: View) -> Result<Decision> {
        let subject = without_context(self.request.text("subject").unwrap_or_default())?;
        let found = match id {
            Id::Number(number) => self.state.served(number).ok_or_else(|| number.to_string()),
            Id::Guid(guid) => {
                self.state.with_guid(guid).next_back().ok_or_else(|| format_guid(guid))
            }
        };
        let version =
            found.map_err(|id| Code::NoSchema.because(format!("Schema {id} not found")))?;
        let is_shown =
            |it: &Version| it.schema == version.schema && (self.context.is_visible)(&it.subject);
        let is_allowed = match id {
            Id::Number(number) => self.state.with_id(number).any(is_shown),
            Id::Guid(guid) => self.state.with_guid(guid).any(is_shown),
        };
        if !is_allowed {
            return Err(
                Code::Forbidden.because("Reading a schema needs Describe on a subject that has it")
            );
        }
        if !matches!(view, View::Whole) {
            return self.show(version, view);
        }
        let mut view = version.schema_view(&self.text(version)?, version.served_guid());
        let usage = matches!(id, Id::Number(_)).then(|| self.usage(version, subject)).flatten();
        if let Some(it) = usage {
            view["subject"] = json!(it.subject);
            view["version"] = it.version.into();
        }
        view["ts"] = usage.unwrap_or(version).time_ms.into();
        if self.request.flag("fetchMaxId")? {
            view["maxId"] = self.state.highest_id.into();
        }
        Ok(view.into())
    }

    /// Chooses the version that a read by id names, among those with the schema `served` that the caller may see. One
    /// of `subject` is preferred, and then one that is not deleted.
    fn usage(&self, served: &Version, subject: &str) -> Option<&Version> {
        let is_shown = |it: &&Version| {
            it.id == served.id
                && it.schema == served.schema
                && (self.context.is_visible)(&it.subject)
        };
        let subject = self.state.alias(subject).unwrap_or(subject);
        let own = |with_deleted| self.state.of_subject(subject, with_deleted).rfind(is_shown);
        let any = |deleted| {
            let uses = self.state.with_id(served.id).take(USES_SEARCHED_MAX);
            uses.filter(|it| it.deleted == deleted).find(is_shown)
        };
        own(false).or_else(|| own(true)).or_else(|| any(false)).or_else(|| any(true))
    }

    pub(super) fn by_version(&self, subject: &str, number: i32, view: View) -> Result<Decision> {
        let with_deleted =
            self.with_deleted()? || matches!(view, View::Referrers) && number != LATEST;
        self.show(self.find_version(subject, number, with_deleted)?, view)
    }

    /// Returns the latest version of `subject` whose metadata properties contain every `key` and
    /// `value` pair of the query.
    pub(super) fn by_metadata(&self, subject: &str) -> Result<Decision> {
        self.find_version(subject, LATEST, self.with_deleted()?)?;
        let found = self.state.of_subject(subject, self.with_deleted()?).rfind(|it| {
            let property = |key| it.metadata().property(key);
            self.request.all("key").map(property).eq(self.request.all("value").map(Some))
        });
        self.show_found(found)
    }

    pub(super) fn look_up(&self, subject: &str) -> Result<Decision> {
        let with_deleted = self.with_deleted()?;
        self.find_version(subject, LATEST, with_deleted)?;
        let versions = Vec::from_iter(self.state.of_subject(subject, with_deleted).rev());
        self.show_found(
            match self.find(&self.submission(subject, Purpose::LookUp)?, &versions)? {
                Found::Stored(found) => Some(found),
                Found::New(_) => None,
            },
        )
    }

    pub(super) fn find_version(
        &self,
        subject: &str,
        number: i32,
        with_deleted: bool,
    ) -> Result<&Version> {
        self.state.version(subject, LATEST, with_deleted).ok_or_else(|| no_subject(subject))?;
        self.state.version(subject, number, with_deleted).ok_or_else(|| no_version(number))
    }

    pub(super) fn view(&self, version: &Version) -> Result<Value> {
        Ok(version.view(&self.text(version)?, version.served_guid()))
    }

    fn show_found(&self, version: Option<&Version>) -> Result<Decision> {
        self.show(version.ok_or_else(|| Code::NoSchema.because("Schema not found"))?, View::Whole)
    }

    fn show(&self, version: &Version, view: View) -> Result<Decision> {
        let with_deleted = self.with_deleted()?;
        let counts = |it: &&Version| with_deleted || !it.deleted;
        let uses = self
            .state
            .with_id(version.id)
            .filter(counts)
            .filter(|it| (self.context.is_visible)(&it.subject));
        match view {
            View::Whole => Ok(self.view(version)?.into()),
            View::Text => Ok(Decision { body: self.text(version)?, records: Vec::new() }),
            View::Subjects => self.list(BTreeSet::from_iter(uses.map(|it| &it.subject))),
            View::Versions => {
                self.list(uses.map(|it| json!({ "subject": it.subject, "version": it.version })))
            }
            View::Referrers => self.list(BTreeSet::from_iter(
                self.state.referrers(version).filter(counts).map(|it| it.id),
            )),
        }
    }

    fn text(&self, version: &Version) -> Result<String> {
        match self.request.text("format") {
            Some("serialized")
                if version.schema_type() == PROTOBUF
                    && let Parsed::Protobuf(file) = self.state.parse(version)? =>
            {
                Ok(file.serialized())
            }
            Some("resolved")
                if version.schema_type() == AVRO
                    && !version.references().is_empty()
                    && let Parsed::Avro(schema) = self.state.parse(version)? =>
            {
                schema.resolved(false).map_err(invalid_schema)
            }
            Some("ignore_extensions") if version.schema_type() == PROTOBUF => {
                Err(unsupported("format=ignore_extensions"))
            }
            _ => Ok(version.schema.to_string()),
        }
    }

    fn with_deleted(&self) -> Result<bool> {
        Ok(self.request.flag("deleted")? || self.request.flag("deletedOnly")?)
    }

    fn prefix(&self) -> Result<&str> {
        without_context(self.request.text("subjectPrefix").unwrap_or_default())
    }

    fn selected<'s>(&'s self, prefix: &'s str) -> Result<impl Iterator<Item = &'s Version>> {
        let with_deleted = self.with_deleted()?;
        Ok(self.state.with_prefix_after(prefix, self.request.after()?).filter(move |it| {
            (with_deleted || !it.deleted) && (self.context.is_visible)(&it.subject)
        }))
    }

    fn list(&self, items: impl IntoIterator<Item = impl Serialize>) -> Result<Decision> {
        array(self.request.page(items.into_iter())?.map(|it| json!(it)))
    }
}

fn array(items: impl Iterator<Item = Value>) -> Result<Decision> {
    let mut body = "[".to_owned();
    for item in items {
        body += if body.len() > 1 { "," } else { "" };
        body += &item.to_string();
        if body.len() > LIST_SIZE_MAX {
            return Err(Code::Unprocessable
                .because("The list is too large; read it in parts with offset and limit"));
        }
    }
    Ok(Decision { body: body + "]", records: Vec::new() })
}
