//! Exports the schema registry's subjects in a form that `kontiki apply` can register in a new
//! cluster.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_schemas::registry::LEVELS;

use super::plan::Planner;
use super::{Subject, Subjects, Wanted};
use crate::cli::apply::file::{self, At, Line};
use crate::cli::apply::prefix::Prefix;
use crate::cli::output::warn;
use crate::cli::schema::rehearsal::Rehearsal;
use crate::cli::schema::remote::{ALIAS, LEVEL, Remote};
use crate::cli::schema::version::{Version, in_order};
use crate::client::Error;

pub(in crate::cli::apply) async fn export(
    remote: &Remote,
    prefix: &Prefix,
) -> Result<Vec<At<file::Subject>>, Error> {
    let mut versions = remote.versions("", false).await?;
    let mut needs = BTreeMap::<String, Vec<String>>::new();
    for it in versions.values() {
        needs.entry(it.subject.clone()).or_default().extend(it.referenced().map(|it| it.0));
    }
    // The trial below also needs the subjects that those with the prefix reference.
    let own = needs.keys().filter(|it| prefix.has_subject(it)).cloned();
    let needed =
        BTreeSet::from_iter(in_order(own, |it| needs.get(it).cloned().unwrap_or_default()));
    versions.retain(|(name, _), _| needed.contains(name));
    warn(needed.iter().filter(|it| !prefix.has_subject(it)).map(|it| {
        format!("the file refers to subject {it}, which is not under the prefix; another cluster needs it first")
    }));
    let referenced = BTreeSet::from_iter(versions.values().flat_map(Version::referenced));
    let mut subjects = Subjects::new();
    for (place, it) in versions {
        let subject = subjects
            .entry(it.subject.clone())
            .or_insert_with(|| Subject { level: None, versions: Vec::new() }.into());
        if it.has_rules() {
            warn([format!(
                "version {} of subject {} is missing, because it has a rule set",
                it.version, it.subject
            )]);
            continue;
        }
        let line = Line::default();
        let label = referenced.contains(&place).then_some(it.version);
        let mut schema = Version { id: 0, version: 0, guid: None, ..it };
        // Without the empty metadata, it would inherit that of an earlier version.
        if subject.value.versions.iter().any(|it| it.schema.metadata.is_some()) {
            schema.metadata.get_or_insert_with(|| serde_json::json!({}));
        }
        subject.value.versions.push(Wanted { line, label, is_unchecked: true, schema });
    }
    let mut aliases = BTreeSet::new();
    for (name, it) in &mut subjects {
        let config = remote.setting("config", Some(name)).await?.unwrap_or_default();
        it.value.level = LEVELS.into_iter().find(|it| config[LEVEL] == *it);
        if let Some(target) = config[ALIAS].as_str() {
            warn([format!("subject {name} is missing, because it is an alias of {target}")]);
            aliases.insert(name.clone());
        }
    }
    subjects.retain(|name, _| !aliases.contains(name));
    // Levels change and versions are deleted, so a history need not pass today's level.
    let trial = Planner::run(&subjects, Rehearsal::default(), false);
    warn(trial.plan.problems.iter().map(|it| format!("another cluster would refuse {it}")));
    let entries =
        subjects.iter().filter(|it| prefix.has_subject(it.0)).map(|(name, At { value, .. })| {
            let versions = value.versions.iter().enumerate();
            let versions = versions.map(|(index, it)| {
                entry(it, trial.incompatible.contains(&(name.as_str(), index))).into()
            });
            file::Subject {
                name: name.clone(),
                compatibility: value.level.map(|it| it.to_lowercase().into()),
                versions: versions.collect(),
            }
        });
    Ok(entries.map(At::from).collect())
}

fn entry(Wanted { label, schema, .. }: &Wanted, is_incompatible: bool) -> file::SchemaVersion {
    let number = |it: i32| u32::try_from(it).ok().map(At::from);
    let references = schema.references.iter().flatten().cloned().map(|it| {
        file::SchemaReference { name: it.name, subject: it.subject, version: number(it.version) }
            .into()
    });
    let metadata = schema
        .metadata
        .clone()
        .and_then(|it| serde_json::from_value::<file::SchemaMetadata>(it).ok());
    file::SchemaVersion {
        file: None,
        schema_type: Some(schema.type_name().to_lowercase().into()),
        schema: Some(schema.schema.clone()),
        references: references.collect(),
        referenced_as: label.and_then(number),
        metadata: metadata.map(At::from),
        unchecked: is_incompatible.then_some(true),
    }
}
