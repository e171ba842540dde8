//! Missing and corrupt objects: the leader records them in the metadata, and a replica that has their records uploads them again.
//!
//! Invariant: an object is uploaded again only with the same bytes. The upload therefore needs no metadata commit, and
//! it also repairs the backups that refer to the object.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::bucket::Listed;
use super::check::lacking;
use super::lead::Lead;
use super::recovery::unless_damaged;
use super::{Error, Problems, Replica, Result, off_worker};
use crate::broker::partition::Partition;
use crate::controller::tier::ReportDamage;
use crate::metadata::tier::{DamagedObjects, Kind, ObjectId, Part};
use crate::storage::remote::{Object, object_name};
use crate::types::gather::Gather;
use crate::types::log::warn;
use crate::types::probes::mark;
use crate::types::tasks::{boxed, sleep};

/// The pauses before each attempt to read an object that followers were asked to upload again.
const FOLLOWER_PAUSES_MS: [u64; 4] = [50, 250, 1000, 2000];

impl Replica {
    pub(super) fn note_damage(&self, part: &Part, damage: &Error) {
        if self.problems.lock().damaged.insert(part.id, damage.clone()).is_none() {
            warn!(folder = %self.folder, error = %damage, "cannot read tiered records");
            self.wake.notify_one();
        }
    }

    /// Returns the objects that were missing or corrupt when they were last checked.
    pub(super) fn suspects(&self) -> BTreeSet<ObjectId> {
        self.problems.lock().damaged.keys().copied().gather()
    }

    pub(super) fn forget_damage(&self, is_settled: impl Fn(&ObjectId) -> bool) {
        self.problems.lock().damaged.retain(|id, _| !is_settled(id));
    }

    /// Returns a placeholder id that stands for all corrupt objects that do not fit into the partition's list of
    /// damaged objects in the cluster metadata. Its `generation` field is 0, which no real object id has.
    fn overflow(&self) -> ObjectId {
        self.folder.id(0, 0, Kind::Data)
    }

    pub(super) fn is_among(&self, suspects: &BTreeSet<ObjectId>, part: &Part) -> bool {
        suspects.contains(&part.id) || suspects.contains(&self.overflow())
    }

    /// Builds the partition's size-limited list of damaged objects for the cluster metadata. Missing objects are the
    /// first to be left out, because any listing of the bucket finds them again.
    fn to_row(&self, damaged: &BTreeMap<ObjectId, Error>) -> DamagedObjects {
        let (missing, others): (Vec<_>, Vec<_>) =
            damaged.iter().partition(|it| matches!(it.1, Error::Missing(_)));
        let more = "more objects are corrupt; see `kontiki tier check --read`";
        let more =
            (others.len() > DamagedObjects::COUNT_MAX).then(|| (self.overflow(), more.to_owned()));
        let listed = others.into_iter().chain(missing).take(DamagedObjects::COUNT_MAX);
        DamagedObjects(listed.map(|(id, error)| (*id, error.to_string())).chain(more).gather())
    }

    fn recorded_damage(&self) -> DamagedObjects {
        let row =
            self.tiering.publication.with_image(|it| it.rows::<DamagedObjects>().get(&self.id()));
        row.unwrap_or_default()
    }

    pub(in crate::broker) fn has_damage(&self) -> bool {
        !self.recorded_damage().0.is_empty() || !self.problems.lock().damaged.is_empty()
    }

    pub(super) fn has_read_errors(&self) -> bool {
        self.read_problem().is_some() || !self.problems.lock().damaged.is_empty()
    }

    /// Records the partition's missing and corrupt objects in the cluster metadata, if this replica leads. A new leader
    /// first takes over those that earlier leaders recorded.
    pub(super) async fn share_damage(&self, partition: &Partition) -> Result<()> {
        let Some(leader_epoch) = partition.led_epoch() else {
            self.forget_damage(|_| true);
            return Ok(());
        };
        let (image, id) = (self.tiering.publication.image(), self.id());
        // The image is published after the replica has taken its role.
        if image.partition(id).is_none_or(|it| it.leader_epoch != leader_epoch) {
            return Ok(());
        }
        let recorded = self.recorded_damage();
        let objects = {
            let Problems { damaged, shared_in, .. } = &mut *self.problems.lock();
            if shared_in.replace(leader_epoch) != Some(leader_epoch) {
                for (id, text) in &recorded.0 {
                    damaged.entry(*id).or_insert_with(|| Error::failed(text));
                }
            }
            if partition.log().tier().is_none_or(|it| it.row.live_root().is_none()) {
                damaged.clear();
            }
            self.to_row(damaged)
        };
        if objects.0.keys().eq(recorded.0.keys()) {
            return Ok(());
        }
        Box::pin(self.tiering.ask(ReportDamage { partition: id, leader_epoch, objects })).await
    }

    /// Rebuilds the damaged objects `parts` from this follower's log and uploads them, in the background. Reads each
    /// object first, because another follower may have repaired it.
    pub(in crate::broker) fn upload_for_leader(self: Arc<Self>, parts: Vec<Part>) {
        let Some(partition) = self.partition.upgrade().filter(|it| it.is_usable()) else { return };
        self.tiering.clone().spawn(boxed(async move {
            for part in parts { if let Err(error) = self.upload_if_damaged(&partition, part).await {
                warn!(partition = %partition.name(), %error, "cannot upload an object for the leader");
            } }
        }));
    }

    async fn upload_if_damaged(&self, partition: &Partition, part: Part) -> Result<()> {
        self.tiering.confirm_bucket().await?;
        let memory = self.tiering.uploads.acquire().await;
        let read = self.tiering.bucket()?.read_object(&part, self.folder.partition).await.map(drop);
        drop(memory);
        match read {
            Err(damage) if damage.is_damage() => {
                self.upload_again(partition, part, &damage).await.map(drop)
            }
            read => read,
        }
    }

    /// Rebuilds a damaged data object from the local log and uploads it. Returns false if the log cannot reproduce it, as
    /// after eviction or compaction.
    pub(super) async fn upload_again(
        &self,
        partition: &Partition,
        part: Part,
        damage: &Error,
    ) -> Result<bool> {
        let (tiering, log) = (&self.tiering, partition.log().clone());
        if partition.led_epoch().is_some() {
            self.note_damage(&part, damage);
        }
        if part.id.kind != Kind::Data
            || !self.folder.owns(&part.id)
            || part.base < log.start_offset()
        {
            return Ok(false);
        }
        let _memory = tiering.uploads.acquire().await;
        let rebuilt = off_worker(move || {
            let object = log.read_object(part.base..part.end).ok();
            Ok(object.and_then(|it| it.finish(part.id, part.age_base_ms)))
        });
        let Some((_, bytes)) = rebuilt.await?.filter(|it| it.0 == part) else { return Ok(false) };
        tiering.bucket()?.copy_pace.admit(bytes.len(), || tiering.settings().copy_rate).await;
        // The purge of a deleted topic would miss a late upload.
        tiering.catch_up().await?;
        if tiering.publication.image().partition(self.id()).is_none() {
            return Err(Error::Superseded);
        }
        tiering.put(&object_name(&part.id, self.folder.partition), bytes).await?;
        self.forget_damage(|id| *id == part.id);
        mark!("a replica uploads an object again");
        warn!(partition = %partition.name(), %damage, "an object was uploaded again from the local log");
        Ok(true)
    }
}

impl Lead {
    /// Downloads a committed data object, and records it if it is damaged.
    pub(super) async fn read_data(&self, part: &Part) -> Result<Object> {
        let read = self.tiering.bucket()?.read_object(part, self.folder.partition).await;
        if let Some(damage) = read.as_ref().err().filter(|it| it.is_damage()) {
            self.tiering.confirm_bucket().await?;
            self.replica.note_damage(part, damage);
        }
        read
    }

    /// Repairs the partition's objects that are missing from the bucket, or that an earlier check found corrupt.
    /// Returns true if there were any.
    pub(super) async fn repair_objects(&mut self) -> Result<bool> {
        let (tiering, row, number) = (self.tiering.clone(), self.row()?, self.folder.partition);
        let Some(root) = row.live_root() else { return Ok(false) };
        let bucket = tiering.bucket()?;
        let suspects = self.replica.suspects();
        let parts = bucket.read_closure(root, number).await?;
        let listed = bucket.list_objects(self.folder, None).await?;
        let damaged =
            self.find_damaged(&parts, &listed, |it| self.replica.is_among(&suspects, it)).await?;
        let has_any = !damaged.is_empty();
        self.upload_damaged(damaged).await?.map_or(Ok(()), Err)?;
        self.replica.forget_damage(|id| suspects.contains(id));
        Ok(has_any)
    }

    /// Verifies and repairs those objects in `parts` whose records are also in the local log, because the local records
    /// may be deleted once the metadata lists the objects. Returns the first damage that could not be repaired.
    pub(super) async fn repair_overlap(
        &mut self,
        mut parts: Vec<Part>,
        listed: &[Listed],
    ) -> Result<Option<Error>> {
        let start = self.log().start_offset().max(self.row()?.end());
        let end = self.log().end_offset();
        parts.retain(|it| self.folder.owns(&it.id) && it.base.max(start) < it.end.min(end));
        let damaged = self.find_damaged(&parts, listed, |_| true).await?;
        self.upload_damaged(damaged).await
    }

    /// Returns the `parts` that are missing or corrupt. Compares them with the listing, and downloads the remaining data
    /// objects that `reads` selects.
    pub(super) async fn find_damaged(
        &self,
        parts: &[Part],
        listed: &[Listed],
        reads: impl Fn(&Part) -> bool,
    ) -> Result<Vec<(Part, Error)>> {
        let mut damaged = lacking(self.folder, parts, listed);
        let known = damaged.iter().map(|(part, _)| part.id).gather::<BTreeSet<_>>();
        for part in parts {
            if part.id.kind != Kind::Data || known.contains(&part.id) || !reads(part) {
                continue;
            }
            match self.tiering.bucket()?.read_object(part, self.folder.partition).await {
                Err(damage) if damage.is_damage() => damaged.push((*part, damage)),
                read => drop(read?),
            }
        }
        let start = self.row()?.start;
        damaged.retain(|it| it.0.end > start);
        damaged.iter().for_each(|(part, damage)| self.replica.note_damage(part, damage));
        Ok(damaged)
    }

    /// Uploads the `damaged` objects again, from this replica's log or a follower's. Returns the first damage that
    /// could not be repaired.
    pub(super) async fn upload_damaged(
        &mut self,
        damaged: Vec<(Part, Error)>,
    ) -> Result<Option<Error>> {
        let mut left = Vec::new();
        for (part, damage) in damaged {
            if part.end > self.row()?.start
                && !self.replica.upload_again(&self.partition, part, &damage).await?
                && !Box::pin(self.replace(&part)).await?
            {
                left.push((part, damage));
            }
        }
        if left.is_empty() {
            return Ok(None);
        }
        let (partition, cleaned) = (self.partition.clone(), self.row()?.cleaned);
        let in_logs = left
            .iter()
            .map(|it| it.0)
            .filter(|it| it.id.kind == Kind::Data && it.base >= cleaned)
            .collect();
        let asked = off_worker(move || Ok(partition.ask_for_upload(in_logs))).await?;
        let (mut first, mut waits) = (None, true);
        for (part, damage) in left {
            let is_asked = asked.contains(&part);
            waits = waits && (!is_asked || self.wait_for_reupload(&part).await?);
            if !(is_asked && waits) {
                first.get_or_insert(damage);
            }
        }
        Ok(first)
    }

    /// Waits for a follower to upload the damaged object `part` again. Returns true if it becomes readable in time.
    async fn wait_for_reupload(&self, part: &Part) -> Result<bool> {
        for pause in FOLLOWER_PAUSES_MS {
            sleep(Duration::from_millis(pause)).await;
            let read = self.tiering.bucket()?.read_object(part, self.folder.partition).await;
            if unless_damaged(read)?.is_some() {
                self.replica.forget_damage(|id| *id == part.id);
                return Ok(true);
            }
        }
        Ok(false)
    }
}
