//! The journal of a log directory in `kontiki fsck`: records that only it has, damage, and its replay.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::super::error::Failure;
use super::{Issue, Outcome, Plan, Report};
use crate::storage::journal::{Lack, Replayed, StoredJournal, find_lacks};
use crate::storage::survey::Survey;

const WHAT: &str = "journal";
const REPLAY: &str = "replay the journal, as a start does";
const REPLAY_REST: &str =
    "replay its intact frames, as a start does; replicas fetch the rest from their leaders";
const DROP: &str = "replay its intact frames, as a start does; the segments have every record";

/// A journal that a crash has left. That alone is no problem.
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
            true => "replayed and removed",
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
        let damage = found.loss.or(damage).map(|reason| Issue::new(WHAT, &path, reason, plan));
        let lacks = found.restored.into_iter().map(|Lack { path, records }| {
            let reason = format!("only the journal has {records} of its records");
            Issue::new(WHAT, &path, reason, Plan::Replay(REPLAY))
        });
        for issue in damage.into_iter().chain(lacks) {
            let outcome = if self.replays { Outcome::Repaired } else { Outcome::Open };
            self.issues.push(Issue { outcome, ..issue });
        }
        self.journals.push(Seen { path, is_replayed: self.replays });
        Ok(())
    }
}
