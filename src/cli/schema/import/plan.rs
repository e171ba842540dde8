//! Plans the registry calls of `kontiki schema import`. Each call is first tried on an in-memory copy of the
//! cluster's registry.

use std::collections::BTreeSet;

use kontiki_schemas::registry::{Call, Code, Failure, RESERVATION, is_neutral};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::modes::{self, Modes};
use super::source::{Source, max_id};
use crate::cli::schema::rehearsal::Rehearsal;
use crate::cli::schema::remote::{LEVEL, Remote};
use crate::cli::schema::version::{Place, Version, Versions, deletion, in_order, setting};
use crate::client::Error;

#[derive(Serialize)]
pub(super) struct Change {
    /// The subject that the change applies to; `None` for the registry as a whole.
    pub(super) subject: Option<String>,
    pub(super) detail: String,
    #[serde(skip)]
    pub(super) calls: Vec<Call>,
}

#[derive(Default, Serialize)]
pub(super) struct Plan {
    pub(super) changes: Vec<Change>,
    /// The number of the source's schema versions that the cluster already has.
    pub(super) present: usize,
    /// The conflicts that prevent the whole import.
    pub(super) problems: Vec<String>,
    pub(super) left_out: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) applied: bool,
}

struct Planner<'a> {
    remote: &'a Remote,
    source: &'a Source,
    here: &'a Versions,
    rehearsal: Rehearsal,
    plan: Plan,
}

pub(super) fn label(subject: Option<&str>) -> String {
    subject.map_or("the registry".to_owned(), |it| format!("subject {it}"))
}

fn about(it: &Version, text: impl std::fmt::Display) -> String {
    format!("subject {}, version {}, id {}: {text}", it.subject, it.version, it.id)
}

impl Plan {
    pub(super) async fn new(
        remote: &Remote,
        source: &Source,
        modes: &Modes,
    ) -> Result<Self, Error> {
        let here = &remote.versions("", true).await?;
        let mut rehearsal = Rehearsal::of_import(remote, here).await?;
        // Before the versions: those of a name that is an alias here would go to another subject.
        for name in source.subjects.keys() {
            if let Some(own) = remote.setting("config", Some(name)).await? {
                rehearsal.assume("config", Some(name), &own);
            }
        }
        let plan = Self {
            left_out: source.left_out.clone(),
            warnings: source.warnings.clone(),
            ..Self::default()
        };
        let mut planner = Planner { remote, source, here, rehearsal, plan };
        planner.clear_reservation();
        let start = planner.plan.changes.len();
        let highest_copied = planner.versions();
        planner.find_hidden_ids().await?;
        if let Some(change) = planner.reservation(highest_copied).await? {
            planner.plan.changes.insert(start, change);
        }
        planner.settings(modes);
        let mut plan = planner.plan;
        for it in &modes.read_only {
            if plan.changes.iter().any(|change| it.is_none() || change.subject == *it) {
                plan.problems.push(format!(
                    "{} is read-only; see `kontiki schema mode`",
                    label(it.as_deref())
                ));
            }
        }
        Ok(plan)
    }
}

impl Planner<'_> {
    fn add(&mut self, subject: Option<&str>, detail: String, call: Call) -> Result<(), Failure> {
        self.rehearsal.ask::<Value>(&call)?;
        self.plan.changes.push(Change {
            subject: subject.map(str::to_owned),
            detail,
            calls: vec![call],
        });
        Ok(())
    }

    /// Plans the copy of all schema versions and their soft deletions. Returns the highest schema id that is
    /// copied.
    fn versions(&mut self) -> i32 {
        let all = &self.source.versions;
        // The highest id goes first, so that registrations after an interruption take none of the others.
        let first = all.values().max_by_key(|it| it.id).map(Version::place);
        let needs = |it: &Place| all.get(it).into_iter().flat_map(Version::referenced).collect();
        let order = in_order(first.into_iter().chain(all.keys().cloned()), needs);
        let (mut copied, mut conflicts) = (BTreeSet::new(), BTreeSet::new());
        for it in order.iter().filter_map(|it| all.get(it)) {
            let outcome = match it.referenced().find(|it| !copied.contains(it)) {
                Some(place) if conflicts.contains(&place) => {
                    Err(Code::NotPermitted.because("it refers to a version with a conflict"))
                }
                Some((subject, number)) => Err(Code::InvalidSchema.because(format!(
                    "it refers to version {number} of {subject}, which is not copied"
                ))),
                None => self.version(it),
            };
            match outcome {
                Ok(()) => _ = copied.insert(it.place()),
                Err(conflict) if conflict.is(Code::NotPermitted) => {
                    self.plan.problems.push(about(it, conflict));
                    conflicts.insert(it.place());
                }
                Err(reason) => self.plan.left_out.push(about(it, reason)),
            }
        }
        for it in order.iter().rev().filter(|it| copied.contains(*it)).map(|it| &all[it]) {
            if it.deleted && self.here.get(&it.place()).is_none_or(|it| !it.deleted) {
                let call = deletion(&it.subject, Some(it.version), false);
                if let Err(reason) =
                    self.add(Some(&it.subject), format!("soft-delete version {}", it.version), call)
                {
                    self.plan.left_out.push(about(it, format!("its deletion: {reason}")));
                }
            }
        }
        copied.iter().map(|it| all[it].id).max().unwrap_or(0)
    }

    /// Plans the copy of one schema version. `NotPermitted` means a conflict that blocks the import; any other
    /// error only skips the version.
    fn version(&mut self, it: &Version) -> Result<(), Failure> {
        if it.has_rules() {
            return Err(Code::InvalidSchema.because("Kontiki does not support rule sets"));
        }
        if it.id < 1 || it.version < 1 {
            return Err(Code::InvalidSchema.because("ids and versions start at 1"));
        }
        let forced = it.post("/versions?force=true");
        if let Some(present) = self.here.get(&it.place()) {
            self.rehearsal.decide(&forced)?;
            self.plan.present += 1;
            if present.deleted && !it.deleted {
                self.plan.left_out.push(about(it, "it has been deleted here, and stays so"));
            }
            if it.guid.as_ref().is_some_and(|guid| Some(guid.to_lowercase()) != present.guid) {
                self.plan.left_out.push(about(it, "its GUID, because it has another here"));
            }
            return Ok(());
        }
        let detail = format!("version {}, id {}", it.version, it.id);
        match self.add(Some(&it.subject), detail.clone(), it.post("/versions")) {
            Err(reason) if reason.is(Code::InvalidSchema) => {
                self.add(Some(&it.subject), detail, forced)?;
                self.plan.warnings.push(about(it, format!("it is copied and served, but new versions cannot be compared with it. {reason}")));
                Ok(())
            }
            added => added,
        }
    }

    /// Finds id conflicts with subjects that this user may not describe. The in-memory copy lacks those subjects,
    /// but any user may read a schema by id.
    async fn find_hidden_ids(&mut self) -> Result<(), Error> {
        if !Box::pin(self.remote.admin().may_hide_topics()).await? {
            return Ok(());
        }
        let mut seen = BTreeSet::from_iter(self.here.values().map(|it| it.id));
        for it in self.source.versions.values().filter(|it| seen.insert(it.id)) {
            let found =
                self.remote.find::<Version>(Call::get(format!("/schemas/ids/{}", it.id))).await?;
            if found.is_some_and(|found| found.schema != it.schema) {
                self.plan
                    .problems
                    .push(about(it, "a subject that this user may not describe has this id"));
            }
        }
        Ok(())
    }

    /// Plans the calls that reserve all ids up to the source's highest id, if needed. Records may still carry the
    /// ids of skipped or permanently deleted schemas, so no new schema may get them.
    async fn reservation(&self, highest_copied: i32) -> Result<Option<Change>, Error> {
        let (wanted, mut highest) = (self.source.highest_id, highest_copied);
        if let Some(any) = self.here.values().next() {
            let call = Call::get(format!("/schemas/ids/{}?fetchMaxId=true", any.id));
            highest = highest.max(max_id(self.remote.find(call).await?));
        }
        let holder = Version {
            subject: RESERVATION.to_owned(),
            id: wanted.saturating_add(1),
            schema: r#""null""#.to_owned(),
            ..Version::default()
        };
        let [soft, permanent] = [false, true].map(|it| deletion(RESERVATION, None, it));
        Ok((wanted > highest).then(|| Change {
            subject: None,
            detail: format!("reserve the ids up to {wanted}"),
            calls: vec![holder.post("/versions"), soft, permanent],
        }))
    }

    /// Plans the deletion of the id reservation's temporary subject, if an interrupted import has left it behind.
    fn clear_reservation(&mut self) {
        for (detail, is_permanent) in [("soft-delete", false), ("delete", true)] {
            _ = self.add(
                Some(RESERVATION),
                detail.to_owned(),
                deletion(RESERVATION, None, is_permanent),
            );
        }
    }

    fn settings(&mut self, modes: &Modes) {
        let Source { global, subjects, .. } = self.source;
        let mut inherited = self.supported(None, &global.config);
        // The cluster's own subjects keep their rules. The imported ones then get theirs one by one.
        if self.here.keys().all(|(it, _)| subjects.contains_key(it) || it == RESERVATION) {
            self.configure(None, std::mem::take(&mut inherited));
        }
        let ours = self.rehearsal.setting("config", None).unwrap_or_default();
        inherited.retain(|key, value| differs(&ours, key, value));
        for (name, settings) in subjects {
            let (subject, mut config) = (Some(name.as_str()), inherited.clone());
            if !settings.config.is_empty() {
                config.retain(|key, _| !key.ends_with("Metadata"));
            }
            config.extend(self.supported(subject, &settings.config));
            self.configure(subject, config);
            // A whole registry is made read-only for its move, and some then report that for each subject.
            if settings.is_read_only
                && !global.is_read_only
                && !modes.read_only.contains(&Some(name.clone()))
            {
                self.set(subject, "mode READONLY".to_owned(), modes::set(subject, "READONLY"));
            }
        }
    }

    fn supported(
        &mut self,
        subject: Option<&str>,
        config: &Map<String, Value>,
    ) -> Map<String, Value> {
        let mut kept = Map::new();
        let present = self.rehearsal.setting("config", subject).unwrap_or_default();
        for (key, value) in config {
            match (key.as_str(), value) {
                (LEVEL | "compatibility", Value::String(_)) => {
                    _ = kept.insert(LEVEL.to_owned(), value.clone())
                }
                (_, Value::Null) => {}
                _ => {
                    let trial = setting("config", subject, Some(json!({ key: value })));
                    match self.rehearsal.decide(&trial) {
                        // The registry accepts the value, but has no use for it.
                        Ok(it) if it.records.is_empty() && present.get(key).is_none() => {}
                        Ok(_) => _ = kept.insert(key.clone(), value.clone()),
                        Err(_) if is_neutral(key, value) => {}
                        Err(reason) => {
                            self.plan.left_out.push(format!("{}: {reason}", label(subject)))
                        }
                    }
                }
            }
        }
        kept
    }

    fn configure(&mut self, subject: Option<&str>, mut config: Map<String, Value>) {
        let [old, global] =
            [subject, None].map(|it| self.rehearsal.setting("config", it).unwrap_or_default());
        config.retain(|key, value| {
            old.is_null()
                || differs(&old, key, value)
                || old.get(key).is_none() && differs(&global, key, value)
        });
        let details = Vec::from_iter(config.iter().map(|(key, new)| {
            let old = old.get(key).map_or("unset".to_owned(), Value::to_string);
            format!("{} {old} -> {new}", key.trim_end_matches("Level")).replace('"', "")
        }));
        if !config.is_empty() {
            self.set(subject, details.join(", "), setting("config", subject, Some(config.into())));
        }
    }

    fn set(&mut self, subject: Option<&str>, detail: String, call: Call) {
        if let Err(reason) = self.add(subject, detail.clone(), call) {
            self.plan.left_out.push(format!("{}: {detail}: {reason}", label(subject)));
        }
    }
}

fn differs(config: &Value, key: &str, value: &Value) -> bool {
    config.get(key).map_or_else(|| !is_neutral(key, value), |it| it != value)
}
