//! The broker's part in scheduled backups: the tier metadata that a backup pins, the objects that pins protect, and the
//! backup status. A *pin* is a copy of the tier metadata in the bucket, which keeps the objects that it refers to from
//! being deleted.
//!
//! Invariant (INV-34): no object of a pinned root (a partition's top-level object list) is deleted.
//! `storage::remote::pins` describes the order of steps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::bucket::corrupt;
use super::{Error, Result, Tiering};
use crate::broker::Broker;
use crate::controller::Refusal;
use crate::controller::tier::NoteBackup;
use crate::metadata::tier::{LastBackup, Tier};
use crate::net::bucket::Location;
use crate::storage::remote::{BACKUPS, NOTING_MAX, PINS, PinName, Pins};
use crate::types::gather::Gather;
use crate::types::probes::regressed;
use crate::types::tasks::boxed;
use crate::types::{ClusterId, NodeId, TimestampMs, Uuid, time};

#[derive(Debug, Default)]
pub(super) struct Backups {
    /// A cache of the pins found in the bucket: the files with which backups protect tiered objects from deletion. A
    /// complete pin never changes.
    pins: Mutex<BTreeMap<PinName, Pin>>,
    /// The status of scheduled backups. `None` unless this broker currently takes them.
    pub(super) status: Mutex<Option<BackupStatus>>,
}

#[derive(Debug, Clone)]
enum Pin {
    /// A backup's pin (its list of tiered objects to keep) that is still being written, with the time at which this
    /// broker first saw it.
    Begun(Instant),
    Whole(Arc<Pins>),
}

#[derive(Debug, Clone)]
pub struct Schedule {
    pub node_id: NodeId,
    pub cluster_id: ClusterId,
    /// The bucket that backups are written to (`remote.storage.url`).
    pub bucket: Location,
    pub interval: Duration,
    pub keep: usize,
}

/// The status of scheduled backups. Its wire layout is frozen together with the call that reports it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BackupStatus {
    pub interval_ms: u64,
    /// The time at which this broker began to take the scheduled backups.
    pub since_ms: TimestampMs,
    /// The newest backup generation, and the point in time that it captures.
    pub newest: Option<(u32, TimestampMs)>,
    /// The problem of the last backup attempt, if it had one.
    pub problem: Option<String>,
    /// The data that is missing from the backup that the last attempt wrote, if it wrote one. `problem` then describes
    /// the same as text.
    #[serde(skip)]
    pub shortfall: Option<Shortfall>,
}

/// The data that is missing from an incomplete scheduled backup.
#[derive(Debug, Clone, Default)]
pub struct Shortfall {
    /// The partitions that were not backed up completely, as topic name and partition number.
    pub partitions: Vec<(String, i32)>,
    /// The earlier backup generations that are not pruned, because they hold records that the cluster lost when its
    /// metadata went back to an older state.
    pub kept_generations: Vec<u32>,
}

impl BackupStatus {
    pub(super) fn age_ms(&self) -> u64 {
        let taken_ms = self.newest.map_or(self.since_ms, |it| it.1);
        time::wall_ms().saturating_sub(taken_ms).try_into().unwrap_or(0)
    }
}

impl Tiering {
    /// Returns the schedule of backups. `None` unless this broker has a bucket and a backup interval.
    pub(in crate::broker) fn schedule(&self) -> Option<Schedule> {
        let settings = self.settings();
        let bucket = self.bucket.as_ref().filter(|_| !settings.backup_interval.is_zero())?;
        Some(Schedule {
            node_id: self.node_id,
            cluster_id: self.cluster_id,
            bucket: bucket.location.clone(),
            interval: settings.backup_interval,
            keep: settings.backups_kept,
        })
    }

    /// Returns all pins in the bucket: the lists of tiered objects that backups protect from deletion. `None` while one
    /// is being written, or if one was just released.
    pub(super) async fn pins(&self) -> Result<Option<Vec<Arc<Pins>>>> {
        let (bucket, folder) = (self.bucket()?, format!("{}/{BACKUPS}/{PINS}", self.cluster_id));
        let listed =
            self.list_marked(&folder).await?.into_iter().map(|it| it.name).gather::<BTreeSet<_>>();
        let names = listed.iter().filter_map(|it| PinName::of(it)).gather::<BTreeSet<_>>();
        self.backups.pins.lock().retain(|name, _| names.contains(name));
        let mut all = Vec::new();
        for name in names.into_iter().filter(|_| !regressed!(IgnorePins)) {
            let known =
                self.backups.pins.lock().entry(name).or_insert(Pin::Begun(time::now())).clone();
            match known {
                Pin::Whole(pins) => all.push(pins),
                Pin::Begun(_) if listed.contains(&name.rows()) => {
                    let object = format!("{folder}/{}", name.rows());
                    let pins = match bucket.get(&object, None).await {
                        // It was just released, and the next listing shows what has taken its place.
                        Err(Error::Missing(_)) => return Ok(None),
                        bytes => Arc::new(Pins::decode(&bytes?).map_err(corrupt(&object))?),
                    };
                    self.backups.pins.lock().insert(name, Pin::Whole(pins.clone()));
                    all.push(pins);
                }
                Pin::Begun(seen) if time::now() < seen + 2 * NOTING_MAX => return Ok(None),
                Pin::Begun(_) => {}
            }
        }
        Ok(Some(all))
    }

    /// Returns the tiered storage metadata of all partitions with records in the bucket. It includes every metadata
    /// change that was committed before the call.
    pub(super) async fn current_rows(&self) -> Result<Pins> {
        self.catch_up().await?;
        let rows = self.publication.image().rows::<Tier>();
        Ok(Pins { rows: rows.iter().filter(|it| it.1.live_root().is_some()).gather() })
    }
}

impl Broker {
    pub fn backup_schedule(&self) -> Option<Schedule> {
        self.tiering.schedule()
    }

    pub fn set_backup_status(&self, status: Option<BackupStatus>) {
        *self.tiering.backups.status.lock() = status;
    }

    /// Records `generation` as the latest backup in the cluster metadata.
    pub async fn note_backup(&self, generation: u32) -> std::result::Result<(), Refusal> {
        let (tiering, note) = (self.tiering.clone(), NoteBackup(LastBackup { generation }));
        self.on_tier(boxed(async move { tiering.ask(note).await })).await
    }

    /// Returns the tiered storage metadata whose objects a backup must protect from deletion, and the id in the
    /// bucket's identity marker. Fails unless this broker's bucket is the cluster's.
    pub async fn rows_to_pin(&self) -> std::result::Result<(Pins, Uuid), Refusal> {
        let tiering = self.tiering.clone();
        self.on_tier(boxed(async move {
            tiering.confirm_bucket().await?;
            Ok((tiering.current_rows().await?, tiering.mark().ok_or(Error::Superseded)?))
        }))
        .await
    }
}
