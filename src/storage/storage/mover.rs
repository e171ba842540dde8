//! Moves logs between the directories of a broker, one at a time, at a pace. What was copied when the process ends is
//! taken up by the next one. A move whose target runs short of space is given up, and its copy is removed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::dirs::put_away_name;
use super::log::{Move, PartitionLog};
use super::log_dir::{LogDir, Queue};
use crate::types::TopicPartition;
use crate::types::log::{info, warn};
use crate::types::time::now;

/// Shorter waits are saved up.
const WAIT_MIN: Duration = Duration::from_millis(20);
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Why a replica is not moved.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MoveRefusal {
    #[error("{0} is not a log directory of this broker")]
    NoSuchDirectory(PathBuf),
    #[error("log directory {0} is offline")]
    Offline(PathBuf),
}

#[derive(Default)]
pub(super) struct Mover {
    pub(super) moves: Queue<Moves>,
    /// Held while a log changes its directory.
    pub(super) settling: Mutex<()>,
}

#[derive(Default)]
pub(super) struct Moves {
    /// `None` until somebody has said it: no more than the first bytes are copied.
    bytes_per_second_max: Option<u64>,
    pub(super) wanted: BTreeMap<TopicPartition, Arc<Move>>,
    /// Not wanted any more, or done. Something of them may be left.
    ended: Vec<Arc<Move>>,
    /// Where replicas go that are not there yet.
    pub(super) preferred: BTreeMap<TopicPartition, PathBuf>,
    pub(super) stopping: bool,
}

/// Replicas that may have a preferred directory before they are there.
const PREFERRED_MAX: usize = 100_000;

impl Mover {
    /// Also holds for the move that is under way.
    pub(super) fn set_rate(&self, bytes_per_second_max: u64) {
        if self.moves.work.lock().bytes_per_second_max != Some(bytes_per_second_max) {
            self.moves.add(|moves| moves.bytes_per_second_max = Some(bytes_per_second_max));
        }
    }

    /// In the place of what was wanted before.
    pub(super) fn want(&self, log: &Arc<PartitionLog>, to: &Arc<LogDir>) {
        self.moves.add(|moves| {
            let before = moves.wanted.get(log.name());
            let ended = if Arc::ptr_eq(&log.dir(), to) {
                moves.wanted.remove(log.name())
            } else if before.is_none_or(|before| !Arc::ptr_eq(&before.to, to)) {
                let path = to.path.join(put_away_name(log.name(), "future"));
                moves.wanted.insert(log.name().clone(), Arc::new(Move::new(log, to, path)))
            } else {
                None
            };
            moves.ended.extend(ended);
        });
    }

    /// Goes on with the move of which `copy`, in `to`, was left when the last process ended.
    pub(super) fn take_up(&self, logs: &[Arc<PartitionLog>], to: &Arc<LogDir>, copy: &Path) {
        let name = copy.file_name().and_then(|name| future_of(name.to_str()?));
        let mut moves = self.moves.work.lock();
        let log = logs.iter().find(|log| {
            Some(log.name()) == name.as_ref()
                && !Arc::ptr_eq(&log.dir(), to)
                && !moves.wanted.contains_key(log.name())
        });
        match log {
            Some(log) => {
                let taken_up = Arc::new(Move::new(log, to, copy.to_owned()));
                moves.wanted.insert(log.name().clone(), taken_up);
            }
            None => to.chores.add(|chores| chores.doom(now(), [copy.to_owned()])),
        }
    }

    pub(super) fn prefer(&self, name: TopicPartition, dir: &Path) {
        let mut moves = self.moves.work.lock();
        if moves.preferred.len() < PREFERRED_MAX {
            moves.preferred.insert(name, dir.to_owned());
        }
    }

    /// Runs until the queue says `stopping`.
    pub(super) fn run(&self) {
        loop {
            let next = {
                let mut moves = self.moves.work.lock();
                loop {
                    if moves.stopping {
                        return;
                    }
                    moves.ended.drain(..).for_each(|ended| ended.clear_away());
                    if let Some(next) = moves.wanted.first_key_value() {
                        break Arc::clone(next.1);
                    }
                    self.moves.wake.wait(&mut moves);
                }
            };
            self.carry_out(&next);
            let mut moves = self.moves.work.lock();
            if is_wanted(&moves, &next) && !moves.stopping {
                moves.wanted.remove(next.log.name());
            }
            moves.ended.push(next);
        }
    }

    fn carry_out(&self, next: &Arc<Move>) {
        let (log, to) = (next.log.name(), next.to.path.display());
        // Bytes that were copied too early.
        let (mut owed, mut since) = (0.0, now());
        // The headroom has room for the first chunk, and for the one after each check.
        let has_room = || {
            let size = next.log.size();
            let checked = next.to.room.check_copy(&next.to.path, 0, size);
            let shortage = checked.err().filter(|_| size > 0);
            shortage.inspect(|error| warn!(%log, %to, %error, "log move given up for lack of space")).is_none()
        };
        if !has_room() {
            return;
        }
        let done = next.run(
            |bytes| {
                if !has_room() {
                    return false;
                }
                owed += bytes as f64;
                let mut moves = self.moves.work.lock();
                while !moves.stopping && is_wanted(&moves, next) {
                    let rate = moves.bytes_per_second_max.unwrap_or(0) as f64;
                    let at = now();
                    let elapsed = at - std::mem::replace(&mut since, at);
                    owed = (owed - rate * elapsed.as_secs_f64()).max(0.0);
                    let wait = Duration::from_secs_f64((owed / rate).min(WAIT_MAX.as_secs_f64()));
                    if wait < WAIT_MIN {
                        return true;
                    }
                    self.moves.wake.wait_for(&mut moves, wait);
                }
                false
            },
            &self.settling,
        );
        match done {
            Ok(true) => info!(%log, %to, "log moved to another directory"),
            Ok(false) => info!(%log, %to, "log move cancelled"),
            Err(error) => warn!(%log, %to, %error, "cannot move log"),
        }
    }
}

fn is_wanted(moves: &Moves, asked: &Arc<Move>) -> bool {
    moves.wanted.get(asked.log.name()).is_some_and(|wanted| Arc::ptr_eq(wanted, asked))
}

/// The partition that a directory `<topic>-<partition>.<unique>-future` is a copy of.
fn future_of(file_name: &str) -> Option<TopicPartition> {
    let (name, _unique) = file_name.strip_suffix("-future")?.rsplit_once('.')?;
    TopicPartition::parse(name)
}
