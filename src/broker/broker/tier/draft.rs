//! Builds, writes and commits the next root of a tiered partition. The root is the top-level list of its objects.
//!
//! Invariant: objects are in the bucket before a list refers to them, and lists before the
//! partition's metadata row does.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::lead::Lead;
use super::{Error, Replica, Result, Tiering};
use crate::controller::tier::TierChange;
use crate::metadata::tier::{Kind, ObjectId, Part, Tier};
use crate::record::BatchHeader;
use crate::storage::remote::{List, PAGE_PARTS, object_name};
use crate::types::probes::mark;
use crate::types::tasks::{boxed, timeout};
use crate::types::{LeaderEpoch, Offset, random};

/// How long a trim waits for the bucket to supply the leader epoch of the new log start offset.
const EPOCH_WAIT_MAX: Duration = Duration::from_secs(1);

impl Lead {
    /// Returns a new random object id for the next commit (generation) of the partition's object list.
    pub(super) fn next_id(&self, kind: Kind) -> ObjectId {
        self.folder.id(self.generation + 1, random::seed(), kind)
    }

    /// Returns an editable copy of the list of the partition's tiered objects, without those below the log start
    /// offset.
    pub(super) async fn draft(&self, row: &Tier) -> Result<List> {
        let start = if row.live_root().is_some() { row.start } else { self.log().first_offset() };
        let mut list =
            List { topic: self.partition.name().topic.to_string(), start, ..List::default() };
        if let Some(root) = row.live_root() {
            list.parts.clone_from(&self.tiering.list(root, self.folder.partition).await?.parts);
            list.progress = self.progress.clone();
            if list.find(start).is_some_and(|first| first.base < start) {
                self.open_page(&mut list, start).await?;
            }
            list.parts.drain(..list.position(start));
        }
        Ok(list)
    }

    /// If `offset` lies in a page (a nested list), replaces the page in `list` by its objects. Returns the position of
    /// the object that holds `offset`.
    pub(super) async fn open_page(&self, list: &mut List, offset: Offset) -> Result<usize> {
        let at = list.position(offset);
        if let Some(page) = list.parts.get(at).filter(|it| it.id.kind == Kind::Page) {
            let page = self.tiering.list(page, self.folder.partition).await?;
            list.parts.splice(at..=at, page.parts.iter().copied());
        }
        Ok(list.position(offset))
    }

    /// Uploads an object of record batches to the bucket, within the upload rate limit.
    pub(super) async fn put_data(&mut self, id: &ObjectId, bytes: Bytes) -> Result<()> {
        let (tiering, name) = (self.tiering.clone(), object_name(id, self.folder.partition));
        let bucket = tiering.bucket()?;
        bucket.copy_pace.admit(bytes.len(), || tiering.settings().copy_rate).await;
        self.before_upload().await?;
        tiering.put(&name, bytes).await
    }

    async fn put_list(&self, mut list: List, id: ObjectId) -> Result<Option<Part>> {
        // The cache goes by the encoded size.
        list.parts.shrink_to_fit();
        let bytes = list.encode();
        let Some(part) = list.summary(id, &bytes) else { return Ok(None) };
        self.tiering.put(&object_name(&id, self.folder.partition), bytes.into()).await?;
        self.tiering.remember(&part, Arc::new(list));
        Ok(Some(part))
    }

    pub(super) async fn publish(&mut self, list: List) -> Result<()> {
        self.publish_as(list, self.generation + 1).await
    }

    pub(super) async fn publish_as(&mut self, list: List, generation: u64) -> Result<()> {
        let progress = list.progress.clone();
        let next = self.write_root(list, generation).await?;
        self.commit(next).await?;
        self.progress = progress;
        Ok(())
    }

    /// Uploads `list` as version `generation` of the partition's root (top-level object list). Returns the tiered
    /// storage metadata that would make it the current root once committed.
    pub(super) async fn write_root(&mut self, mut list: List, generation: u64) -> Result<Tier> {
        if !list.is_contiguous() {
            return Err(Error::failed("INV-33: the next list of objects has a gap or an overlap"));
        }
        let start_epoch = self.start_epoch(&list).await;
        // A later leader may adopt the root, so what was read must be of this leadership.
        self.before_upload().await?;
        let id = |kind| self.folder.id(generation, random::seed(), kind);
        while let Some(run) = list.next_page(PAGE_PARTS) {
            mark!("a leader writes a page of objects");
            let parts = list.parts[run.clone()].to_vec();
            let page =
                List { topic: list.topic.clone(), start: parts[0].base, parts, ..List::default() };
            list.parts.splice(run, self.put_list(page, id(Kind::Page)).await?);
        }
        let (start, cleaned, borrowed_end) =
            (list.start, list.progress.cleaned, list.progress.borrowed_end());
        let root = self.put_list(list, id(Kind::Root)).await?;
        if root.is_some() {
            self.tiering.confirm_bucket().await?;
        }
        Ok(Tier { generation, start, start_epoch, cleaned, root, borrowed_end, ..Tier::default() })
    }

    /// Returns the leader epoch at the start offset of the object list `list`, or `NONE` if the tiered storage object
    /// needed to find it cannot be read.
    async fn start_epoch(&self, list: &List) -> LeaderEpoch {
        let row = self
            .row()
            .ok()
            .filter(|it| it.start == list.start && it.start_epoch != LeaderEpoch::NONE);
        if let Some(known) =
            row.map(|it| it.start_epoch).or_else(|| self.log().epoch_of(list.start))
        {
            return known;
        }
        let Some(first) = list.parts.first() else { return LeaderEpoch::NONE };
        if first.base == list.start || first.epochs[0] == first.epochs[1] {
            return first.epochs[0];
        }
        self.tiering
            .epoch_at(*first, self.folder.partition, list.start)
            .await
            .unwrap_or(LeaderEpoch::NONE)
    }

    /// Commits a new object list for the partition without the objects below the log start offset, so that they become
    /// unreferenced and can be deleted.
    pub(super) async fn prune(&mut self) -> Result<bool> {
        let row = self.row()?;
        if self.staged.is_empty() && row.root.is_some_and(|root| root.base < row.start) {
            self.publish(self.draft(&row).await?).await?;
        }
        Ok(false)
    }
}

impl Tiering {
    /// Returns the leader epoch of the batch that holds `offset`, or of the next batch. Reads it from the tiered
    /// storage object `part`, or from the objects that `part` lists.
    async fn epoch_at(&self, part: Part, partition: i32, offset: Offset) -> Option<LeaderEpoch> {
        let batch = self.bucket().ok()?.read_batch(part, partition, offset).await.ok()??;
        BatchHeader::parse(&batch).ok().map(|it| it.leader_epoch)
    }
}

impl Replica {
    /// Records the leader epoch of the new log start offset `start` in the tiered storage metadata, after records were
    /// deleted up to an offset within the object list `root`. If the bucket is slow, the next commit of the object list
    /// records it instead.
    pub(in crate::broker) async fn complete_start(
        self: Arc<Self>,
        leader_epoch: LeaderEpoch,
        root: Part,
        start: Offset,
    ) {
        let (sender, done) = oneshot::channel();
        self.tiering.clone().spawn(boxed(async move {
            if let Some(epoch) = self.tiering.epoch_at(root, self.folder.partition, start).await {
                let _ = sender
                    .send(self.submit(leader_epoch, TierChange::RaiseStart(start, epoch)).await);
            }
        }));
        let _ = timeout(EPOCH_WAIT_MAX, done).await;
    }
}
