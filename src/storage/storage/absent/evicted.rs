//! The `kontiki-evicted` file: for each log of a log directory, the range of offsets that the log knows to be in tiered
//! storage (see `log::base`).
//!
//! Invariant: unless the disk is full, this file is written before the log start offsets that it accounts for.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::super::fs::{self, Durable};
use super::super::log_dir::LogDir;
use super::super::{KnownTier, PartitionLog, Result};
use crate::codec::Envelope;
use crate::types::TopicIdPartition;
use crate::types::gather::Gather;

pub(in crate::storage) const EVICTED: &str = "kontiki-evicted";
const ENVELOPE: Envelope =
    Envelope { what: "list of evicted records", magic: *b"KTlv", version: 1, size_max: 1 << 30 };

pub(super) type KnownTiers = BTreeMap<TopicIdPartition, KnownTier>;

/// The content of a log directory's `kontiki-evicted` file, as last read or written.
#[derive(Default)]
pub(in crate::storage) struct Evicted(Mutex<KnownTiers>);

impl Evicted {
    /// Reads the `kontiki-evicted` file of `dir` and applies it to `logs`. Pass the logs of all directories, because an
    /// operator may have moved a log.
    pub(in crate::storage) fn load(dir: &LogDir, logs: &[Arc<PartitionLog>]) {
        let Some(stored) = super::read::<KnownTiers>(&dir.path.join(EVICTED), &ENVELOPE) else {
            return;
        };
        for log in logs {
            if let Some(known) = stored.get(&log.id()) {
                log.learn_tier(*known);
            }
        }
        *dir.evicted.0.lock() = stored;
    }

    pub(in crate::storage) fn write<'a>(
        dir: &LogDir,
        logs: impl Iterator<Item = &'a PartitionLog>,
    ) -> Result<()> {
        let known: KnownTiers = logs.filter_map(|log| Some((log.id(), log.known_tier()?))).gather();
        let mut stored = dir.evicted.0.lock();
        if known != *stored {
            match fs::replace(&dir.path.join(EVICTED), &ENVELOPE.seal(&known), Durable::Now) {
                Ok(()) => *stored = known,
                // Evictions make the room for the next attempt.
                Err(error) if error.is_full() => dir.on_high_watermark(),
                Err(error) => return Err(dir.fail(error)),
            }
        }
        Ok(())
    }
}
