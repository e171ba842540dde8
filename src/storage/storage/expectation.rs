//! The logs that a log directory is expected to hold, read before they are opened: from the manifest if it is valid,
//! otherwise from Kafka's offset checkpoints. Read-only; used at startup and by `fsck`.

use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::checkpoint::{OffsetMap, read_offsets};
use super::log::MOVE_MARK;
use super::log_dir::{
    CLEAN_ENDS, CLEAN_SHUTDOWN, HIGH_WATERMARKS, LOG_STARTS, RECOVERY_POINTS, partition_dir,
};
use super::manifest::{LogEntries, LogEntry, Manifest, Offsets};
use super::{Result, fs, rename_list};
use crate::metadata::deleted::{hidden_name, is_hidden};
use crate::types::{BrokerEpoch, Offset, TopicId, TopicPartition};

/// One of Kafka's offset checkpoint files in a log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Checkpoint {
    RecoveryPoints,
    HighWatermarks,
    LogStarts,
    CleanEnds,
}

impl Checkpoint {
    pub(super) const ALL: [Self; 4] =
        [Self::RecoveryPoints, Self::HighWatermarks, Self::LogStarts, Self::CleanEnds];

    pub(super) fn file_name(self) -> &'static str {
        match self {
            Self::RecoveryPoints => RECOVERY_POINTS,
            Self::HighWatermarks => HIGH_WATERMARKS,
            Self::LogStarts => LOG_STARTS,
            Self::CleanEnds => CLEAN_ENDS,
        }
    }

    pub(super) fn of(self, offsets: &Offsets) -> Offset {
        match self {
            Self::RecoveryPoints => offsets.recovery_point,
            Self::HighWatermarks => offsets.high_watermark,
            Self::LogStarts => offsets.log_start,
            Self::CleanEnds => offsets.clean_end,
        }
    }
}

/// A partition directory found at startup, with the offsets and files that it is expected to hold.
pub(super) struct FoundLog {
    pub(super) name: TopicPartition,
    /// The log's expected offsets and files. It lists no files unless `is_manifested` is true.
    pub(super) entry: LogEntry,
    /// True if `entry` comes from a valid manifest (the log directory's list of its logs), not from Kafka's checkpoint
    /// files.
    pub(super) is_manifested: bool,
    /// The log's offsets according to Kafka's checkpoint files.
    pub(super) claimed: Offsets,
    /// True if the directory has the `moving` marker of a move between log directories. Such a copy is used only if
    /// there is no other.
    pub(super) is_moving: bool,
    /// True if the log was closed by a clean shutdown, so that its files can be trusted.
    pub(super) is_trusted: bool,
    /// True if no unsynced write has been lost since the last run, so that a crash cannot explain missing records.
    pub(super) kept_page_cache: bool,
    /// True if the partition has other replicas, from which this log can be repaired.
    pub(super) is_replicated: bool,
    /// True if the log directory's manifest (its list of logs) from the node's previous run is missing or invalid; see
    /// [`Expectation::lost_manifest`].
    pub(super) lost_manifest: bool,
    /// True if Apache Kafka may have written and compacted this log. Unlike Kontiki's cleaner, Kafka's leaves offset
    /// gaps between segments.
    pub(super) may_be_kafkas: bool,
    /// True if this startup has removed or set aside a segment or a producer snapshot of the log.
    pub(super) has_dropped_files: bool,
}

impl FoundLog {
    /// Describes the log `name` when nothing is known about it but `entry`, its expected offsets and files.
    pub(super) fn new(name: TopicPartition, entry: LogEntry) -> Self {
        Self {
            name,
            claimed: entry.offsets,
            entry,
            is_manifested: false,
            is_moving: false,
            is_trusted: false,
            kept_page_cache: false,
            is_replicated: false,
            lost_manifest: false,
            may_be_kafkas: false,
            has_dropped_files: false,
        }
    }

    /// The lowest log end offset that is expected. A log that ends below it has lost records.
    pub(super) fn end_min(&self) -> Offset {
        let Offsets { recovery_point, high_watermark, .. } = self.entry.offsets;
        let is_binding = self.is_manifested && (self.kept_page_cache || self.entry.is_frozen);
        if is_binding { recovery_point.max(high_watermark) } else { recovery_point }
    }
}

#[derive(Deserialize)]
struct CleanShutdown {
    version: i32,
    #[serde(rename = "brokerEpoch")]
    broker_epoch: i64,
}

pub(super) struct Expectation {
    pub(super) path: PathBuf,
    pub(super) manifest: Option<Manifest>,
    /// The content of Kafka's checkpoint files, in the order of [`Checkpoint::ALL`].
    checkpoints: [OffsetMap; 4],
    mark: Option<BrokerEpoch>,
    has_recovery_points: bool,
    pub(super) has_renames: bool,
    /// True if the node's previous run kept a manifest (the list of logs in this log directory) that is now missing or
    /// invalid.
    pub(super) lost_manifest: bool,
    pub(super) kept_page_cache: bool,
}

impl Expectation {
    pub(super) fn read(
        dir: &Path,
        mut manifest: Option<Manifest>,
        kept_page_cache: bool,
    ) -> Result<Self> {
        let mark = fs::read_lossy(&dir.join(CLEAN_SHUTDOWN))?
            .and_then(|content| serde_json::from_slice::<CleanShutdown>(&content).ok())
            .filter(|mark| mark.version == 0)
            .map(|mark| BrokerEpoch(mark.broker_epoch));
        let mut checkpoints = <[OffsetMap; 4]>::default();
        for (offsets, kind) in checkpoints.iter_mut().zip(Checkpoint::ALL) {
            match read_offsets(&dir.join(kind.file_name())) {
                Err(error) if error.is_unreadable() && manifest.is_some() => {}
                read => *offsets = read?,
            }
        }
        let has_renames = rename_list::apply(dir, manifest.as_mut(), &mut checkpoints)?;
        if let Some(manifest) = &mut manifest {
            Self::forget_unused_names(dir, &mut manifest.logs);
        }
        let (path, has_recovery_points) = (dir.to_path_buf(), dir.join(RECOVERY_POINTS).exists());
        Ok(Self {
            path,
            manifest,
            checkpoints,
            mark,
            has_recovery_points: has_recovery_points || has_renames,
            has_renames,
            lost_manifest: false,
            kept_page_cache,
        })
    }

    /// A log that was being renamed is listed under its topic's hidden name and under another. Keeps the entry whose
    /// directory holds the log.
    fn forget_unused_names(dir: &Path, logs: &mut LogEntries) {
        let twins =
            logs.iter().filter(|(name, _)| !is_hidden(&name.topic)).filter_map(|(name, it)| {
                let hidden = TopicPartition { topic: hidden_name(it.topic_id), ..*name };
                let is_hidden_on_disk = || partition_dir(dir, &hidden).symlink_metadata().is_ok();
                logs.contains_key(&hidden)
                    .then(|| if is_hidden_on_disk() { name.clone() } else { hidden.clone() })
            });
        if logs.keys().next_back().is_some_and(|last| is_hidden(&last.topic)) {
            for unused in Vec::from_iter(twins) {
                logs.remove(&unused);
            }
        }
    }

    /// The broker epoch of the node's previous run, if that ended with a clean shutdown.
    pub(super) fn clean_shutdown(&self) -> Option<BrokerEpoch> {
        let mark = self.mark?;
        self.manifest.as_ref().map_or(Some(mark), |manifest| manifest.clean_shutdown)
    }

    /// Returns true if the log directory has a clean-shutdown marker that the node's previous run did not write.
    pub(super) fn has_stale_mark(&self) -> bool {
        self.mark != self.clean_shutdown()
    }

    /// Returns true if the manifest was written by a clean shutdown, and so lists every log that the node had in this
    /// directory.
    pub(super) fn is_complete(&self) -> bool {
        self.manifest.as_ref().is_some_and(|manifest| manifest.clean_shutdown.is_some())
    }

    pub(super) fn find_entry(&self, name: &TopicPartition) -> Option<&LogEntry> {
        self.manifest.as_ref()?.logs.get(name)
    }

    /// Returns true if the node's previous run found a partition directory with this name and topic id, and recorded
    /// that it holds a log which the node did not write there.
    pub(super) fn has_copy(&self, name: &TopicPartition, topic_id: TopicId) -> bool {
        self.manifest.as_ref().is_some_and(|it| it.copies.contains(&(name.clone(), topic_id)))
    }

    /// The partitions listed in Kafka's checkpoint files. A partition appears once for each file that lists it.
    pub(super) fn checkpointed(&self) -> impl Iterator<Item = &TopicPartition> {
        self.checkpoints.iter().flat_map(OffsetMap::keys)
    }

    /// Returns true if the manifest or a checkpoint file of this log directory records a log of this name.
    pub(super) fn knows(&self, name: &TopicPartition) -> bool {
        self.find_entry(name).is_some() || self.claimed(name) != Offsets::default()
    }

    /// The partitions that should have a directory here. Without a manifest, checkpoint files count only after a clean
    /// shutdown, because they name no topic ids.
    pub(super) fn names(&self) -> Vec<&TopicPartition> {
        match &self.manifest {
            Some(manifest) => manifest.logs.keys().collect(),
            None => self.checkpoints[0].keys().filter(|_| self.mark.is_some()).collect(),
        }
    }

    pub(super) fn claimed(&self, name: &TopicPartition) -> Offsets {
        let [recovery_point, high_watermark, log_start, clean_end] =
            self.checkpoints.each_ref().map(|it| it.get(name).map_or(0, |&offset| offset.max(0)));
        Offsets { recovery_point, high_watermark, log_start, clean_end }
    }

    pub(super) fn found_log(&self, name: &TopicPartition, topic_id: TopicId) -> FoundLog {
        let claimed = self.claimed(name);
        let listed = self.find_entry(name).filter(|entry| entry.topic_id == topic_id);
        // After a crash an unlisted log is newer than every checkpoint. After a clean stop an operator has put it here.
        let is_manifested = listed.is_some() || (self.manifest.is_some() && !self.is_complete());
        let unlisted = if is_manifested { Offsets::default() } else { claimed };
        let mut entry = listed.cloned().unwrap_or_else(|| LogEntry::new(topic_id, unlisted));
        // In an unfinished shutdown, earlier releases could mark an entry as closed with offsets from before its end.
        entry.is_closed &= self.is_complete() || entry.is_frozen;
        let is_vouched_for = self.mark.is_some() || self.has_recovery_points;
        if !is_vouched_for && !self.kept_page_cache && !entry.is_frozen {
            // As in Kafka, nothing counts as synced without these two files, and the whole log is recovered.
            (entry.offsets.recovery_point, entry.is_closed) = (0, false);
            entry.segments.clear();
        }
        FoundLog {
            is_manifested,
            claimed,
            is_moving: partition_dir(&self.path, name).join(MOVE_MARK).exists(),
            is_trusted: self.clean_shutdown().is_some() && (entry.is_closed || !is_manifested),
            kept_page_cache: self.kept_page_cache,
            lost_manifest: self.lost_manifest,
            ..FoundLog::new(name.clone(), entry)
        }
    }

    /// Describes how a checkpoint file contradicts the manifest, so that the last run cannot have written it. `None` if
    /// it does not; after a crash, a checkpoint may lag behind the manifest.
    pub(super) fn find_contradiction(&self, checkpoint: Checkpoint) -> Option<String> {
        let logs = &self.manifest.as_ref()?.logs;
        logs.iter().filter(|(_, entry)| !entry.is_frozen && !entry.is_repairing).find_map(
            |(name, entry)| {
                let claimed = checkpoint.of(&self.claimed(name));
                let recorded = checkpoint.of(&entry.offsets);
                (claimed > recorded || (claimed < recorded && self.clean_shutdown().is_some()))
                    .then(|| {
                        format!("has offset {claimed} for {name}; the manifest has {recorded}")
                    })
            },
        )
    }

    /// Whether the offsets in this Kafka checkpoint file differ from those in the log directory's manifest (its list of
    /// logs). False if there is no manifest.
    pub(super) fn differs(&self, checkpoint: Checkpoint) -> bool {
        let Some(manifest) = &self.manifest else { return false };
        manifest.logs.keys().chain(self.checkpoints[checkpoint as usize].keys()).any(|name| {
            let recorded = manifest.logs.get(name).map_or(0, |it| checkpoint.of(&it.offsets));
            recorded != checkpoint.of(&self.claimed(name))
        })
    }
}
