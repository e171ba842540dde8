//! Reads the whole source registry of an import, using only the REST routes that every
//! implementation has.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use kontiki_server::schema::{self, RegistrySettings, RestReader};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::cli::error::Failure;
use crate::cli::output::{Progress, escape};
use crate::cli::schema::version::{LATEST, Version, Versions, parse_subject, path};

const SUBJECTS_AT_ONCE: usize = 4;

#[derive(Default)]
pub(super) struct Settings {
    pub(super) config: Map<String, Value>,
    pub(super) is_read_only: bool,
}

impl Settings {
    fn is_alias(&self) -> bool {
        self.config.get("alias").and_then(Value::as_str).is_some_and(|it| !it.is_empty())
    }
}

/// An entry of `/schemas?aliases=true`.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
struct Aliased {
    subject: String,
    aliases: Option<Vec<String>>,
}

#[derive(Default)]
pub(super) struct Source {
    pub(super) global: Settings,
    pub(super) subjects: BTreeMap<String, Settings>,
    pub(super) versions: Versions,
    /// The source's highest schema id, including permanently deleted schemas if the source reports
    /// them.
    pub(super) highest_id: i32,
    pub(super) left_out: Vec<String>,
    pub(super) warnings: Vec<String>,
}

fn unreadable(reason: impl std::fmt::Display) -> Failure {
    Failure::refused(escape(&format!("cannot read the other registry: {reason}")))
}

impl Source {
    pub(super) async fn read(settings: RegistrySettings) -> Result<Self, Failure> {
        let rest = &RestReader::new(settings).map_err(unreadable)?;
        let mut names: BTreeSet<String> = list(rest, "/subjects?deleted=true")
            .await?
            .ok_or_else(|| unreadable("it has no /subjects; check the URL"))?;
        let mut source = Self {
            global: read_settings(rest, None).await.map_err(unreadable)?,
            ..Self::default()
        };
        let contexts: Option<Vec<String>> = rest.get("/contexts").await.map_err(unreadable)?;
        let contexts = contexts.into_iter().flatten().filter(|it| it != ".");
        source
            .left_out
            .extend(contexts.map(|it| format!("context {it}: Kontiki does not support contexts")));
        let listed = names.clone();
        match list::<Aliased>(rest, "/schemas?aliases=true&latestOnly=true").await {
            Ok(all) => names.extend(all.into_iter().flatten().flat_map(|it| it.aliases).flatten()),
            Err(_) => source.warnings.push(
                "the other registry does not list its aliases, so they are not copied".to_owned(),
            ),
        }
        names.retain(|name| {
            // A proxy may unescape the path before it resolves dots.
            let has_dots = name.split(['/', '\\']).any(|it| it == "..");
            let problem =
                parse_subject(name).err().or(has_dots.then(|| "a URL cannot name it".to_owned()));
            source.left_out.extend(problem.as_ref().map(|it| format!("subject {name}: {it}")));
            problem.is_none()
        });
        let progress = Progress::start(Some(names.len() as u64), "subjects");
        let reads =
            stream::iter(&names).map(|name| async move { (name, read_subject(rest, name).await) });
        let mut reads = reads.buffered(SUBJECTS_AT_ONCE);
        while let Some((name, read)) = reads.next().await {
            let (settings, versions) = read?;
            if settings.is_alias() && listed.contains(name) {
                source
                    .left_out
                    .push(format!("subject {name}: its own versions, which its alias hides"));
            }
            source.subjects.insert(name.clone(), settings);
            source.versions.extend(versions.into_iter().map(|it| (it.place(), it)));
            progress.advance(1);
        }
        source.pin_references();
        if let Some(id) = source.versions.values().map(|it| it.id).max() {
            let told: Option<Value> = rest
                .get(&format!("/schemas/ids/{id}?fetchMaxId=true"))
                .await
                .map_err(unreadable)?;
            source.highest_id = id.max(max_id(told));
        }
        Ok(source)
    }

    /// Replaces references to the latest version with version numbers, so that they do not depend
    /// on the order of the copy.
    fn pin_references(&mut self) {
        let mut latest = BTreeMap::new();
        latest.extend(self.versions.values().filter(|it| !it.deleted).map(Version::place));
        for it in self.versions.values_mut().flat_map(|it| it.references.iter_mut().flatten()) {
            if let Ok(subject) = parse_subject(&it.subject) {
                it.subject = subject;
            }
            if it.version == LATEST {
                it.version = latest.get(&it.subject).copied().unwrap_or(LATEST);
            }
        }
    }
}

pub(super) fn max_id(answer: Option<Value>) -> i32 {
    answer.and_then(|it| it["maxId"].as_i64()?.try_into().ok()).unwrap_or(0)
}

/// Reads a complete list, page by page. Some registries silently truncate long lists, and others
/// ignore `offset`.
async fn list<T: DeserializeOwned + Ord>(
    rest: &RestReader,
    path: &str,
) -> Result<Option<BTreeSet<T>>, Failure> {
    let Some(mut all) = rest.get::<BTreeSet<T>>(path).await.map_err(unreadable)? else {
        return Ok(None);
    };
    let mut offset = 0;
    while all.len() > offset {
        offset = all.len();
        let more: Option<Vec<T>> =
            rest.get(&format!("{path}&offset={offset}")).await.map_err(unreadable)?;
        all.extend(more.into_iter().flatten());
    }
    Ok(Some(all))
}

async fn read_settings(
    rest: &RestReader,
    subject: Option<&str>,
) -> Result<Settings, schema::Error> {
    let mode: Value = rest.get(&path("mode", subject)).await?.unwrap_or_default();
    Ok(Settings {
        config: rest.get(&path("config", subject)).await?.unwrap_or_default(),
        is_read_only: mode["mode"].as_str().is_some_and(|it| it.starts_with("READONLY")),
    })
}

async fn read_subject(rest: &RestReader, name: &str) -> Result<(Settings, Vec<Version>), Failure> {
    let settings = read_settings(rest, Some(name)).await.map_err(unreadable)?;
    if settings.is_alias() {
        return Ok((settings, Vec::new()));
    }
    let base = path("subjects", Some(name)) + "/versions";
    let missing = |path: &str| {
        unreadable(format!(
            "it lists {path}, but does not serve it; if it is being changed, try again"
        ))
    };
    // In this order, so that a version which is added meanwhile does not seem deleted.
    let all =
        list::<i32>(rest, &format!("{base}?deleted=true")).await?.ok_or_else(|| missing(&base))?;
    let live = list::<i32>(rest, &format!("{base}?deleted=false")).await?.unwrap_or_default();
    let mut versions = Vec::new();
    for version in all {
        let path = format!("{base}/{version}?deleted=true");
        let found = rest.get::<Version>(&path).await.map_err(unreadable)?;
        let found = found.filter(|it| !it.schema.is_empty()).ok_or_else(|| missing(&path))?;
        versions.push(Version {
            subject: name.to_owned(),
            version,
            deleted: !live.contains(&version),
            ..found
        });
    }
    Ok((settings, versions))
}
