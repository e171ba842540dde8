//! Switches the registry to `IMPORT` mode, which keeps concurrent registrations from taking ids, and back again.
//!
//! Before it switches a mode, the import leaves a marker: a mode on a special subject without versions. After a killed
//! import, the next run uses the marker to tell its own `IMPORT` mode from one that a user has set, which it keeps.

use std::collections::BTreeSet;

use kontiki_schemas::registry::{Call, IMPORT_MARKER};
use serde_json::{Value, json};

use super::source::Source;
use crate::cli::schema::remote::Remote;
use crate::cli::schema::version::setting;
use crate::client::Error;

/// The modes of the registry (`None`) and of the subjects that have their own mode, as found before an import.
#[derive(Default)]
pub(super) struct Modes {
    writable: BTreeSet<Option<String>>,
    /// The subjects (`None` for the whole registry) that an interrupted earlier import switched to `IMPORT` mode,
    /// according to the markers that it left.
    noted: BTreeSet<Option<String>>,
    pub(super) read_only: BTreeSet<Option<String>>,
}

fn note(subject: Option<&str>) -> String {
    format!("{IMPORT_MARKER}{}", subject.unwrap_or_default())
}

pub(super) fn set(subject: Option<&str>, mode: &str) -> Call {
    let call = setting("mode", subject, Some(json!({ "mode": mode })));
    Call { target: call.target + "?force=true", ..call }
}

impl Modes {
    pub(super) async fn read(remote: &Remote, source: &Source) -> Result<Self, Error> {
        let mut subjects: BTreeSet<Option<String>> =
            remote.ask(Call::get("/subjects?deleted=true")).await?;
        subjects.extend(source.subjects.keys().cloned().map(Some).chain([None]));
        let mut modes = Self::default();
        for subject in subjects {
            let Some(own) = remote.setting("mode", subject.as_deref()).await? else { continue };
            if remote.setting("mode", Some(&note(subject.as_deref()))).await?.is_some() {
                modes.noted.insert(subject.clone());
            }
            match own["mode"].as_str() {
                Some("IMPORT") => {}
                Some("READWRITE") => _ = modes.writable.insert(subject),
                _ => _ = modes.read_only.insert(subject),
            }
        }
        Ok(modes)
    }

    pub(super) fn closing(&self) -> Vec<Call> {
        let subjects = self.writable.iter().map(Option::as_deref);
        subjects.flat_map(|it| [set(Some(&note(it)), "READONLY"), set(it, "IMPORT")]).collect()
    }

    pub(super) async fn restore(&self, remote: &Remote, has_closed: bool) -> Result<(), Error> {
        let closed = self.writable.iter().filter(|_| has_closed);
        for subject in closed.chain(&self.noted).map(Option::as_deref) {
            if remote.setting("mode", subject).await?.is_some_and(|it| it["mode"] == "IMPORT") {
                remote.ask::<Value>(set(subject, "READWRITE")).await?;
            }
            remote.find::<Value>(setting("mode", Some(&note(subject)), None)).await?;
        }
        Ok(())
    }
}
