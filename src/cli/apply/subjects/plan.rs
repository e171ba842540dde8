//! Plans the registry calls that register a file's subjects. Each call is first tried on an
//! in-memory copy of the registry.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_schemas::registry::{Call, Code, Failure};
use serde_json::{Value, json};

use super::{Subjects, Wanted};
use crate::cli::apply::Options;
use crate::cli::apply::file::Line;
use crate::cli::apply::manifest::at;
use crate::cli::apply::plan::{Action, Change, KEPT, Plan};
use crate::cli::apply::steps::Step;
use crate::cli::schema::rehearsal::Rehearsal;
use crate::cli::schema::remote::{ALIAS, LEVEL, Remote};
use crate::cli::schema::version::{
    LATEST, Reference, Version, Versions, deletion, has_other_configs, in_order, level_reset, path,
    setting,
};
use crate::client::Error;
use crate::service::review::names;

/// Identifies a schema in the file: the subject name, and the index into that subject's `versions`.
pub(super) type Entry<'a> = (&'a str, usize);

pub(super) struct Planner<'a> {
    wanted: &'a Subjects,
    rehearsal: Rehearsal,
    pub(super) plan: Plan,
    /// The version number that each entry has in the registry once the plan is applied.
    numbers: BTreeMap<Entry<'a>, i32>,
    /// The incompatible or invalid entries, which are accepted only because they are marked `unchecked`.
    pub(super) incompatible: BTreeSet<Entry<'a>>,
}

/// `topics` has the own configs that each topic will have.
pub(in crate::cli::apply) async fn plan(
    remote: &Remote,
    wanted: &Subjects,
    options: &Options,
    topics: &BTreeMap<String, BTreeMap<String, String>>,
) -> Result<Plan, Error> {
    if !remote.is_on().await? {
        let line = wanted.values().map(|it| it.line).min();
        let problem = line.map(|it| at(it, "subjects need the built-in schema registry, which is off; see schema.registry.listeners"));
        return Ok(Plan { problems: Vec::from_iter(problem), ..Plan::default() });
    }
    let mut present = remote.versions("", true).await?;
    let mut rehearsal = Rehearsal::of(remote, &present).await?;
    present.retain(|(name, _), it| {
        options.prefix().has_subject(name)
            && options.prunes(name)
            && !it.deleted
            && !wanted.contains_key(name)
    });
    for name in BTreeSet::from_iter(wanted.keys().chain(present.keys().map(|it| &it.0))) {
        rehearsal.load_settings(remote, Some(name)).await?;
    }
    let mut planner = Planner::run(wanted, rehearsal, options.prune);
    planner.prune(&present, topics);
    Ok(planner.plan)
}

impl<'a> Planner<'a> {
    pub(super) fn run(wanted: &'a Subjects, rehearsal: Rehearsal, prunes: bool) -> Self {
        let mut this = Self {
            wanted,
            rehearsal,
            plan: Plan::default(),
            numbers: BTreeMap::new(),
            incompatible: BTreeSet::new(),
        };
        for (name, it) in wanted {
            this.level(name, it.line, it.value.level, prunes);
        }
        let entries = wanted
            .iter()
            .flat_map(|(name, it)| (0..it.value.versions.len()).map(move |it| (name.as_str(), it)));
        let order = in_order(entries, |&(name, index)| {
            let references = this.at((name, index)).schema.references.iter().flatten();
            let before = index.checked_sub(1).map(|it| (name, it));
            references.filter_map(|it| this.entry_of(it)).chain(before).collect()
        });
        let (mut added, mut unknown) = (BTreeSet::new(), BTreeSet::new());
        for entry in order {
            match this.version(entry, &mut added) {
                Ok(number) => _ = this.numbers.insert(entry, number),
                Err(reason) => {
                    this.refuse(entry.0, this.line(entry), &reason);
                    let referenced = this.at(entry).schema.referenced().map(|it| it.0);
                    unknown.extend(referenced.filter(|it| this.is_unknown(it)));
                }
            }
        }
        this.plan.warnings.extend(unknown.iter().map(|name| {
            format!("subject {name} does not exist, or this user may not describe it")
        }));
        this
    }

    /// Whether neither the file nor the registry has the subject `name`.
    fn is_unknown(&mut self, name: &str) -> bool {
        let versions = Call::get(path("subjects", Some(name)) + "/versions?deleted=true");
        !self.wanted.contains_key(name)
            && self.rehearsal.ask::<Value>(&versions).is_err_and(|it| it.is(Code::NoSubject))
    }

    fn at(&self, (name, index): Entry<'_>) -> &'a Wanted {
        &self.wanted[name].value.versions[index]
    }

    fn line(&self, entry: Entry<'_>) -> Line {
        Line { number: self.at(entry).line.number, ..self.wanted[entry.0].line }
    }

    /// Resolves a schema reference to an entry of the file: the one whose `referenced_as` is the
    /// referenced version, or else the last one that could get that version number.
    fn entry_of(&self, reference: &Reference) -> Option<Entry<'a>> {
        let (name, subject) = self.wanted.get_key_value(&reference.subject)?;
        let versions = &subject.value.versions;
        let labelled = versions.iter().position(|it| it.label == Some(reference.version));
        let count = versions.len().min(reference.version.try_into().unwrap_or(usize::MAX));
        Some((name, labelled.or(count.checked_sub(1))?))
    }

    /// Adds a problem with subject `name` to the plan. A `line` of 0 means that no line of the file
    /// applies.
    fn refuse(&mut self, name: &str, line: Line, reason: &Failure) {
        let problem = format!("subject {name}: {reason}");
        self.plan.problems.push(if line.number == 0 { problem } else { at(line, problem) });
    }

    fn add(&mut self, action: Action, name: &str, line: Option<Line>, detail: String, call: Call) {
        let (subject, step) = (format!("subject {name}"), Step::Registry(call));
        self.plan.changes.push(Change { action, subject, details: vec![detail], line, step });
    }

    fn level(&mut self, name: &str, line: Line, new: Option<&str>, prunes: bool) {
        let [own, global] =
            [Some(name), None].map(|it| self.rehearsal.setting("config", it).unwrap_or_default());
        let [from, to] = [own[LEVEL].as_str(), new].map(|it| it.unwrap_or("inherited"));
        // Every config has a level, so one that is kept for its other fields has the global level.
        if from == to || new.is_none() && has_other_configs(&own) && own[LEVEL] == global[LEVEL] {
            return;
        }
        let call = match new {
            Some(level) => setting("config", Some(name), Some(json!({ "compatibility": level }))),
            None => level_reset(Some(name), &own),
        };
        if new.is_none() && !prunes {
            return self.plan.warnings.push(format!(
                "subject {name} keeps compatibility {from}, which the file lacks; --prune resets it"
            ));
        }
        match self.rehearsal.ask::<Value>(&call) {
            Ok(_) => self.add(
                Action::Change,
                name,
                Some(line),
                format!("compatibility: {from} -> {to}"),
                call,
            ),
            Err(reason) => self.refuse(name, line, &reason),
        }
    }

    /// Plans the registration of one entry, unless it is already registered, and returns its
    /// version number. `added` collects the subjects that get a new version.
    fn version(&mut self, entry: Entry<'a>, added: &mut BTreeSet<&'a str>) -> Result<i32, Failure> {
        let (name, wanted) = (entry.0, self.at(entry));
        if self.numbers.contains_key(&(name, entry.1 + 1)) {
            return Err(
                Code::InvalidSchema.because("its references lead to a later entry of this subject")
            );
        }
        let mut schema = wanted.schema.clone();
        for it in schema.references.iter_mut().flatten() {
            if let Some(target) = self.entry_of(it)
                && (it.version == LATEST || self.at(target).label == Some(it.version))
            {
                it.version = *self.numbers.get(&target).ok_or_else(|| {
                    Code::InvalidSchema.because(format!(
                        "its reference {} cannot be registered before it",
                        it.name
                    ))
                })?;
            }
        }
        if let Some(version) = self.look_up(&schema) {
            let latest = Call::get(path("subjects", Some(name)) + "/versions/latest");
            let latest = self.rehearsal.ask::<Version>(&latest)?.version;
            if version < latest && added.contains(name) {
                return Err(Code::InvalidVersion.because(format!("this is version {version}, so the new entry before it would become the latest; move or remove that")));
            }
            if version < latest && entry.1 + 1 == self.wanted[name].value.versions.len() {
                self.plan.warnings.push(format!("subject {name} keeps version {latest} as its latest; the file ends with version {version}"));
            }
            return Ok(version);
        }
        let mut route = "/versions?stamp=false";
        let mut registered = self.rehearsal.ask::<Version>(&schema.post(route));
        let remark = match &registered {
            Err(it) if it.is(Code::Incompatible) => ", although it is incompatible",
            Err(it) if it.is(Code::InvalidSchema) => ", although a new schema would be invalid",
            _ => "",
        };
        if wanted.is_unchecked && !remark.is_empty() {
            route = "/versions?stamp=false&unchecked=true";
            registered = self.rehearsal.ask(&schema.post(route));
            self.incompatible.extend(registered.is_ok().then_some(entry));
        }
        // The registry then refuses it if the subject has changed since the plan.
        schema.version = registered?.version;
        let detail = format!("version {}: {}{remark}", schema.version, schema.type_name());
        self.add(Action::Create, name, Some(self.line(entry)), detail, schema.post(route));
        added.insert(name);
        Ok(schema.version)
    }

    /// Finds the number of the version that has `schema`. Without metadata it matches a version with any, because
    /// it may have inherited that of an earlier one.
    fn look_up(&mut self, schema: &Version) -> Option<i32> {
        let found = self.rehearsal.ask::<Version>(&schema.post("")).ok().or_else(|| {
            let stored =
                schema.metadata.is_none().then(|| self.rehearsal.metadata_of(&schema.subject))?;
            stored.into_iter().find_map(|it| {
                self.rehearsal.ask(&Version { metadata: Some(it), ..schema.clone() }.post("")).ok()
            })
        });
        found.map(|it| it.version)
    }

    /// Plans soft deletions of the unwanted subjects. A subject is deleted before the subjects that
    /// it references.
    fn prune(&mut self, unwanted: &Versions, topics: &BTreeMap<String, BTreeMap<String, String>>) {
        let mut needs = BTreeMap::<String, Vec<String>>::new();
        for it in unwanted.values() {
            needs.entry(it.subject.clone()).or_default().extend(it.referenced().map(|it| it.0));
        }
        let order =
            in_order(needs.keys().cloned(), |it| needs.get(it).cloned().unwrap_or_default());
        let mut referenced = BTreeSet::new();
        for name in order.iter().rev().filter(|it| needs.contains_key(*it)) {
            let aliases = unwanted.range((name.clone(), 0)..).next().map(|(_, it)| &it.aliases);
            let reviews =
                Vec::from_iter([name].into_iter().chain(aliases.into_iter().flatten()).map(|it| {
                    names::deleted_subject(
                        it,
                        topics.iter().map(|(topic, configs)| (topic.as_str(), configs)),
                    )
                }));
            let config = self.rehearsal.setting("config", Some(name)).unwrap_or_default();
            if let Some(target) = config[ALIAS].as_str() {
                self.plan.warnings.push(format!("--prune keeps subject {name}: it is an alias of {target}, which hides its own versions"));
                referenced.extend(&needs[name]);
                continue;
            }
            let reason = reviews
                .iter()
                .find_map(|it| it.first(&KEPT))
                .or(referenced.contains(name).then_some("a kept subject references it"));
            if let Some(reason) = reason {
                self.plan.warnings.push(format!("--prune keeps subject {name}: {reason}; to delete it, use `kontiki schema delete`"));
                referenced.extend(&needs[name]);
                continue;
            }
            let call = deletion(name, None, false);
            match self.rehearsal.ask::<Value>(&call) {
                Ok(_) => self.add(
                    Action::Delete,
                    name,
                    None,
                    "a soft deletion; records stay readable".to_owned(),
                    call,
                ),
                Err(reason) => self.refuse(name, Line::default(), &reason),
            }
        }
    }
}
