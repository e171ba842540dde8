//! The `kontiki fsck` checks of a log directory's journal: finds damage and records missing from the
//! segments, and replays the journal.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::super::error::Failure;
use super::{Issue, Outcome, Plan, Report};
use crate::storage::journal::{Lack, Replayed, StoredJournal, find_lacks};
use crate::storage::survey::Survey;

const WHAT: &str = "journal";
const REPLAY: &str = "replay the journal, as a start does";
const REPLAY_REST: &str = "replay what is intact, as a start does; the latest records may be lost";
const LOST: &str = "replayed what was intact, but the latest records of this log directory may be lost; partitions with other \
    replicas fetch them when the node starts; a damaged file is kept as kontiki-journal.stray";
const DROP: &str = "replay its intact frames, as a start does; the segments have every record";

/// A journal that a crash has left behind. Its presence alone is not reported as a problem.
pub(super) struct Seen {
    path: PathBuf,
    is_replayed: bool,
}

impl Seen {
    pub(super) fn to_json(&self) -> Value {
        json!({ "path": self.path, "replayed": self.is_replayed })
    }

    pub(super) fn to_line(&self) -> String {
        let state = match self.is_replayed {
            true => "replayed",
            false => "the node did not stop cleanly; a start or --repair replays it",
        };
        format!("{}: {state}\n", self.path.display())
    }
}

impl Report {
    pub(super) fn journal(&mut self, dir: &Path, survey: &Survey) -> Result<(), Failure> {
        let lock = self.locks.get(dir);
        let Some(stored) = StoredJournal::read(dir, lock)? else { return Ok(()) };
        let (path, damage) = (stored.path.clone(), stored.damage.clone());
        let found = if self.replays {
            drop(stored);
            survey.replay_journal(lock)?
        } else {
            Replayed { restored: find_lacks(&stored, self.kept_page_cache)?, loss: None }
        };
        let plan = Plan::Replay(if self.kept_page_cache { DROP } else { REPLAY_REST });
        let outcome = || if self.replays { Outcome::Repaired } else { Outcome::Open };
        let of_damage =
            if found.loss.is_some() { Outcome::Failed(LOST.to_owned()) } else { outcome() };
        let damage = found.loss.or(damage).map(|reason| Issue::new(WHAT, &path, reason, plan));
        self.issues.extend(damage.map(|issue| Issue { outcome: of_damage, ..issue }));
        let lacks = found.restored.into_iter().map(|Lack { path, records }| {
            let reason = format!("only the journal has {records} of its records");
            Issue::new(WHAT, &path, reason, Plan::Replay(REPLAY))
        });
        self.issues.extend(lacks.map(|issue| Issue { outcome: outcome(), ..issue }));
        self.journals.push(Seen { path, is_replayed: self.replays });
        Ok(())
    }
}
