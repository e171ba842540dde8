//! The `subjects` section of a `kontiki apply` file: reading its schemas, comparing it with the
//! registry, and exporting it.

pub(super) mod export;
pub(super) mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::ValueEnum;
use kontiki_schemas::registry::LEVELS;
use serde_json::json;

use super::file::{self, At, Line};
use super::manifest::{at, one_of, positive};
use crate::cli::schema::version::{LATEST, Reference, SchemaType, Version, parse_subject};

pub(super) type Subjects = BTreeMap<String, At<Subject>>;

pub(super) struct Subject {
    level: Option<&'static str>,
    versions: Vec<Wanted>,
}

struct Wanted {
    line: Line,
    /// The entry's `referenced_as` value: the version number by which other schemas in the `kontiki apply` file refer
    /// to it.
    label: Option<i32>,
    is_unchecked: bool,
    /// The schema to register; its id and version number are not set.
    schema: Version,
}

/// Validates one subject entry and reads its schema files, whose paths are relative to the manifest
/// at `path`.
pub(super) fn read(
    path: &Path,
    line: Line,
    subject: file::Subject,
) -> Result<(String, Subject), String> {
    let name = parse_subject(&subject.name).map_err(|it| at(line, it))?;
    let level = subject.compatibility.map(|it| one_of(it.line, &it.value, &LEVELS, |it| it));
    let versions = subject.versions.into_iter().map(|it| read_version(path, &name, it));
    let (versions, mut labels) = (versions.collect::<Result<Vec<_>, _>>()?, BTreeSet::new());
    if let Some(it) = versions.iter().find(|it| it.label.is_some_and(|it| !labels.insert(it))) {
        return Err(at(it.line, "an earlier entry has the same `referenced_as`"));
    }
    Ok((name, Subject { level: level.transpose()?, versions }))
}

fn read_version(
    path: &Path,
    subject: &str,
    At { line, value }: At<file::SchemaVersion>,
) -> Result<Wanted, String> {
    let given = value
        .schema_type
        .map(|it| one_of(it.line, &it.value, SchemaType::value_variants(), SchemaType::name));
    let (schema, schema_type) = match (value.file, value.schema, given.transpose()?) {
        (Some(file), None, given) => {
            SchemaType::read(&path.parent().unwrap_or(path).join(file), given)
                .map_err(|it| at(line, it))?
        }
        (None, Some(text), Some(given)) => (text, given),
        _ => return Err(at(line, "give either `file`, or `schema` and `type`")),
    };
    let references = value.references.into_iter().map(|At { value: it, .. }| {
        Ok(Reference {
            name: it.name,
            subject: it.subject,
            version: positive(it.version)?.unwrap_or(LATEST),
        })
    });
    let schema = Version {
        subject: subject.to_owned(),
        schema_type: Some(schema_type.name().to_owned()),
        schema,
        references: Some(references.collect::<Result<_, String>>()?),
        metadata: value.metadata.map(|it| json!(it.value)),
        ..Version::default()
    };
    Ok(Wanted {
        line,
        label: positive(value.referenced_as)?,
        is_unchecked: value.unchecked == Some(true),
        schema,
    })
}
