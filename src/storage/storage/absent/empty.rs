//! `kontiki-empty`: the replicas and log directories that held no record at the last clean stop.
//!
//! If a log directory is missing at the next start, any replica without files in another directory may have lost its
//! records there. The listed replicas are known to have had none.
//!
//! Invariant: each start removes the file, and trusts it only if it was written under the broker's latest registration.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::super::StorageConfig;
use super::super::fs::{self, Durable};
use super::super::start::OpenedDir;
use crate::codec::Envelope;
use crate::types::log::warn;
use crate::types::probes::regressed;
use crate::types::{BrokerEpoch, DirectoryId, TopicIdPartition};

pub(in crate::storage) const EMPTY: &str = "kontiki-empty";
const ENVELOPE: Envelope =
    Envelope { what: "list of empty replicas", magic: *b"KTle", version: 1, size_max: 1 << 30 };

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EmptyAtStop {
    broker_epoch: BrokerEpoch,
    pub dirs: BTreeSet<DirectoryId>,
    pub replicas: BTreeSet<TopicIdPartition>,
}

impl Default for EmptyAtStop {
    fn default() -> Self {
        Self { broker_epoch: BrokerEpoch::NONE, dirs: BTreeSet::new(), replicas: BTreeSet::new() }
    }
}

impl EmptyAtStop {
    /// Reads and removes the `kontiki-empty` files. `clean_epoch` is the broker epoch on which the clean-shutdown
    /// markers agree.
    pub(in crate::storage) fn take(
        dirs: &[OpenedDir],
        clean_epoch: BrokerEpoch,
        config: &StorageConfig,
    ) -> Self {
        // The node may have run on other directories since, which only its metadata knows.
        let registered = config.metadata.broker(config.owner.node_id);
        let last_epoch = registered.map_or(clean_epoch, |broker| broker.broker_epoch);
        let mut found = Self::default();
        for OpenedDir { dir, .. } in dirs.iter().filter(|it| it.dir.offline().is_none()) {
            let path = dir.path.join(EMPTY);
            let Some(list) = super::read::<Self>(&path, &ENVELOPE) else { continue };
            let removed = fs::Change::of(&dir.path).remove([path]);
            if removed.is_ok()
                && list.broker_epoch == last_epoch
                && [BrokerEpoch::NONE, last_epoch].contains(&clean_epoch)
                && !regressed!(LoseEmptyReplicas)
            {
                found = list;
            }
        }
        found
    }

    /// Writes the `kontiki-empty` files at shutdown, after all logs are closed. `self` is the list from the previous
    /// shutdown, which is written again if the broker has not registered since.
    pub(in crate::storage) fn write_next(&self, dirs: &[OpenedDir], broker_epoch: BrokerEpoch) {
        let has_registered = ![BrokerEpoch::NONE, self.broker_epoch].contains(&broker_epoch);
        let list = match has_registered {
            true if dirs.len() > 1 => Self::of(dirs, broker_epoch),
            false if self.broker_epoch != BrokerEpoch::NONE => self.clone(),
            _ => return,
        };
        let content = ENVELOPE.seal(&list);
        for OpenedDir { dir, .. } in dirs.iter().filter(|it| it.dir.offline().is_none()) {
            if let Err(error) = fs::replace(&dir.path.join(EMPTY), &content, Durable::Now) {
                warn!(%error, "cannot write the list of empty replicas");
            }
        }
    }

    fn of(dirs: &[OpenedDir], broker_epoch: BrokerEpoch) -> Self {
        let mut list = Self { broker_epoch, ..Self::default() };
        for OpenedDir { dir, id, .. } in dirs.iter().filter(|it| it.dir.offline().is_none()) {
            let has_absent = dir.manifest.lock().as_ref().is_some_and(|it| !it.absent.is_empty());
            let logs = dir.logs.lock();
            let empty = || logs.values().filter(|log| !log.is_damaged() && log.end_offset() == 0);
            list.dirs.extend(id.filter(|_| !has_absent && empty().count() == logs.len()));
            list.replicas.extend(empty().map(|log| log.id()));
        }
        list
    }
}
