//! `kontiki-deleted`: the replicas that this broker has deleted or set aside.
//!
//! Metadata from before a deletion can return, with a restored controller or after `kontiki quorum recover`. That
//! metadata lists the deleted replica as complete. Such a replica is opened as damaged: a leader repairs it, or an
//! operator accepts the loss.
//!
//! Invariant: an entry stays until the replica is repaired or is in the ISR again with records, or until the list is
//! full and the entry is among the oldest.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::super::fs::{self, Durable};
use super::super::log_dir::LogDir;
use super::super::{PartitionLog, Result};
use crate::codec::Envelope;
use crate::metadata::PartitionImage;
use crate::types::probes::regressed;
use crate::types::{LeaderEpoch, NodeId, Offset, PartitionEpoch, TopicIdPartition};

pub(in crate::storage) const DELETED: &str = "kontiki-deleted";
const ENVELOPE: Envelope =
    Envelope { what: "list of deleted replicas", magic: *b"KTld", version: 1, size_max: 16 << 20 };

/// The maximum length of the list of deleted replicas. Beyond it, the oldest tenth is dropped.
pub(super) const ENTRIES_MAX: usize = 100_000;

/// The [`Deletion::returned_in`] value of a deleted replica that outdated metadata still lists as in sync or electable.
/// No partition epoch exceeds it, so the replica never counts as reassigned back to this broker.
const NEVER: PartitionEpoch = PartitionEpoch(i32::MAX);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct DeletedList {
    /// Increases with each change of the list. Of the copies in several log directories, the one with the highest
    /// generation is used.
    generation: u64,
    pub(super) replicas: BTreeMap<TopicIdPartition, Deletion>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Deletion {
    generation: u64,
    /// The leader epoch of the deleted replica's last record.
    leader_epoch: LeaderEpoch,
    /// The log end offset of the deleted replica. `Offset::MAX` if the broker crashed before recording it.
    end_offset: Offset,
    /// The partition epoch in which a reassignment brought the replica back to this broker. Metadata with a later epoch
    /// is newer than the deletion.
    returned_in: Option<PartitionEpoch>,
}

impl DeletedList {
    pub(super) fn add(&mut self, id: TopicIdPartition, end: (LeaderEpoch, Offset)) {
        self.generation += 1;
        // A later copy that was never completed says less about the partition.
        let earlier = self.replicas.get(&id).map(|it| (it.leader_epoch, it.end_offset));
        let (leader_epoch, end_offset) = earlier.filter(|it| it.1 > end.1).unwrap_or(end);
        let generation = self.generation;
        self.replicas
            .insert(id, Deletion { generation, leader_epoch, end_offset, returned_in: None });
        if self.replicas.len() > ENTRIES_MAX {
            let mut ages: Vec<u64> = self.replicas.values().map(|it| it.generation).collect();
            let oldest_kept = *ages.select_nth_unstable(ENTRIES_MAX / 10).1;
            self.replicas.retain(|_, it| it.generation >= oldest_kept);
        }
    }
}

/// The list of replicas that this broker has deleted, shared by all its log directories. Only the methods that write
/// the file wait for a disk.
#[derive(Default)]
pub struct DeletedReplicas {
    list: Mutex<DeletedList>,
    /// The log directories that hold a copy of the list. Unset if storage is used as a library without a broker; no
    /// list is kept then.
    dirs: OnceLock<Vec<Weak<LogDir>>>,
}

impl DeletedReplicas {
    /// Loads the newest copy of the list of deleted replicas from `dirs`, and adds the deletions that it lacks.
    /// `leftovers` are replicas of which only `-delete` directories remain, each with the highest list generation in
    /// the names of these directories. `strays` are replicas in `-stray` directories. Those are never removed, so they
    /// are added only if their generation is newer than the list's.
    pub(in crate::storage) fn load(
        &self,
        dirs: &[&Arc<LogDir>],
        leftovers: impl Iterator<Item = (TopicIdPartition, Option<u64>)>,
        strays: &[(TopicIdPartition, u64)],
    ) {
        let copies = dirs.iter().filter_map(|dir| {
            let copy: DeletedList = super::read(&dir.path.join(DELETED), &ENVELOPE)?;
            *dir.deleted_generation.lock() = copy.generation;
            Some(copy)
        });
        let mut list = copies.max_by_key(|copy| copy.generation).unwrap_or_default();
        let written = list.generation;
        let strays = strays.iter().filter(|it| it.1 > written).map(|it| (it.0, Some(it.1)));
        for (id, generation) in leftovers.chain(strays) {
            // An entry from before the deletion may say that the replica has moved back.
            let later = generation.filter(|generation| *generation > written);
            if later.is_some() || !list.replicas.contains_key(&id) {
                list.generation = list.generation.max(later.unwrap_or(0));
                list.add(id, (LeaderEpoch::NONE, Offset::MAX));
            }
        }
        let is_used = list.generation > 0;
        *self.list.lock() = list;
        self.dirs.get_or_init(|| dirs.iter().map(|dir| Arc::downgrade(dir)).collect());
        if is_used {
            self.write_soon();
        }
    }

    /// Records the deletion of `log`, which must take no more appends and whose files are about to be removed. Returns
    /// the first generation of the list that includes the deletion, or `None` if no list is kept.
    pub(in crate::storage) fn add(&self, log: &PartitionLog) -> Option<u64> {
        self.dirs.get()?;
        let epoch = log.recent_epochs(1).pop().map_or(LeaderEpoch::NONE, |(epoch, _)| epoch);
        let end = log.end_before_damage().unwrap_or((epoch, log.end_offset()));
        let mut list = self.list.lock();
        list.add(log.id(), end);
        let generation = list.generation;
        drop(list);
        self.write_soon();
        Some(generation)
    }

    /// Checks `log` before it serves as broker `me`'s replica of a partition whose metadata is `state`. If the broker
    /// has deleted that replica and `state` predates the deletion, marks the log as damaged and returns true.
    pub fn check(&self, log: &PartitionLog, state: &PartitionImage, me: NodeId) -> bool {
        let Some(deletion) = self.list.lock().replicas.get(&log.id()).copied() else {
            return false;
        };
        let complete = [&state.isr, &state.elr, &state.last_known_elr];
        if state.adding.contains(&me) && !complete.iter().any(|nodes| nodes.contains(&me)) {
            // After a crash, the length of the new copy would not show whether it is complete.
            self.set_returned(log.id(), state.partition_epoch);
            return false;
        }
        let is_back = match deletion.returned_in {
            Some(epoch) => epoch < state.partition_epoch,
            // A release without this list may have copied it again.
            None => log.is_on_disk() && log.end_offset() >= deletion.end_offset,
        };
        if !is_back {
            self.set_returned(log.id(), NEVER);
        }
        if is_back || log.is_damaged() || regressed!(ReviveMovedReplica) {
            return false;
        }
        log.on_found_deleted(deletion.leader_epoch, deletion.end_offset);
        true
    }

    fn set_returned(&self, id: TopicIdPartition, epoch: PartitionEpoch) {
        let (mut list, epoch) = (self.list.lock(), Some(epoch));
        if let Some(deletion) = list.replicas.get_mut(&id).filter(|it| it.returned_in != epoch) {
            deletion.returned_in = epoch;
            list.generation += 1;
            drop(list);
            self.write_soon();
        }
    }

    /// Forgets the reassignments that have brought deleted replicas back, because the cluster has lost metadata. Partition
    /// epochs count on from the older metadata, so a later epoch no longer shows that a copy was completed.
    ///
    /// Returns whether every log directory has stored the change.
    pub fn cancel_returns(&self) -> bool {
        let mut list = self.list.lock();
        let returned = list.replicas.values_mut().filter_map(|it| it.returned_in.as_mut());
        let changed = returned.map(|epoch| *epoch = NEVER).count();
        list.generation += u64::from(changed > 0);
        drop(list);
        let dirs = self.dirs.get().into_iter().flatten().filter_map(Weak::upgrade);
        dirs.filter(|dir| self.write_to(dir).is_err()).count() == 0
    }

    /// Removes a replica from the list of deleted replicas: it is complete again, its loss was accepted, or its
    /// partition is new.
    pub fn forget(&self, id: TopicIdPartition) {
        let mut list = self.list.lock();
        if list.replicas.remove(&id).is_some() {
            list.generation += 1;
            drop(list);
            self.write_soon();
        }
    }

    /// A counter that increases with each change of the list of deleted replicas.
    pub fn generation(&self) -> u64 {
        self.list.lock().generation
    }

    /// Writes the list of deleted replicas to the log directory of `log`, unless that directory hangs. Errors are
    /// ignored: the housekeeper threads also write the list, and report a failure.
    pub fn write_now(&self, log: &PartitionLog) {
        if log.blocked_for().is_zero() {
            let _ = self.write_to(&log.dir());
        }
    }

    fn write_soon(&self) {
        for dir in self.dirs.get().into_iter().flatten().filter_map(Weak::upgrade) {
            dir.chores.add(|chores| chores.deleted_replicas = true);
        }
    }

    /// Writes the list of deleted replicas to `dir`, unless the copy there is current.
    pub(in crate::storage) fn write_to(&self, dir: &LogDir) -> Result<()> {
        let mut written = dir.deleted_generation.lock();
        let list = self.list.lock();
        if list.generation == *written || dir.offline().is_some() {
            return Ok(());
        }
        let (generation, content) = (list.generation, ENVELOPE.seal(&*list));
        drop(list);
        fs::replace(&dir.path.join(DELETED), &content, Durable::Now)?;
        *written = generation;
        Ok(())
    }
}
