//! The syncer for the simulator, which lets other work run between the beginning, the sync and the end of a flush.

use std::mem::take;

use super::{Round, advance, grow_journal, write_behind};
use crate::storage::OnDurable;
use crate::storage::fs::Unsynced;
use crate::storage::journal::Checkpoint;
use crate::storage::log_dir::LogDir;
use crate::types::time::now;

#[derive(Default)]
pub(in crate::storage) struct Steps {
    begun: Option<Round>,
    synced: Option<Round>,
    checkpoint: Option<Checkpoint>,
}

impl Steps {
    /// Runs the next step of the simulated syncer. Returns true if another step must follow.
    pub(in crate::storage) fn take(&mut self, dir: &LogDir, on_durable: &OnDurable) -> bool {
        if let Some(round) = self.begun.take() {
            let sync = if dir.journal.is_enabled() { Unsynced::sync_each } else { Unsynced::sync };
            self.synced = Some(round).filter(|it| it.sync(dir, sync));
        } else if let Some(round) = self.synced.take() {
            round.end(dir, now(), on_durable);
        } else if let Some(checkpoint) = self.checkpoint.take() {
            self.checkpoint = advance(dir, checkpoint, on_durable);
        } else {
            self.begin(dir);
        }
        self.begun.is_some() || self.synced.is_some() || self.checkpoint.is_some()
    }

    fn begin(&mut self, dir: &LogDir) {
        let (mut logs, grows, is_due) = {
            let mut queue = dir.sync.work.lock();
            let is_due = queue.checkpoint.take_if(|due| *due <= now()).is_some();
            (take(&mut queue.dirty), take(&mut queue.grows_journal), is_due)
        };
        if !dir.journal.is_enabled() {
            logs.append(&mut dir.flush.work.lock().dirty);
        }
        if grows {
            grow_journal(dir);
        }
        while write_behind(dir) {}
        self.checkpoint = is_due.then(|| dir.journal.begin_checkpoint(dir)).flatten();
        // Half of a checkpoint's logs are flushed in steps. The others test `advance`.
        let listed = self.checkpoint.iter().flat_map(|it| &it.logs).step_by(2);
        logs.extend(listed.filter(|log| log.journal_backlog() > 0).cloned());
        if !logs.is_empty() {
            self.begun = Round::begin(dir, &logs);
        }
    }
}
