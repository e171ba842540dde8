//! Uploads closed segments whose transactions have ended to tiered storage. Also gives a cloned or restored partition
//! its own copies of the objects that it still reads from another partition's folder.
//!
//! Replicas roll at different offsets, so an upload begins where the tiered records end, wherever that is in a segment.

use super::lead::Lead;
use super::{Error, Result, off_worker};
use crate::metadata::tier::{Kind, Part};
use crate::storage::Span;
use crate::storage::remote::ObjectBuilder;
use crate::types::log::{debug, error};
use crate::types::probes::mark;
use crate::types::{LeaderEpoch, Offset, time};

/// The most objects uploaded to tiered storage before they are committed to the partition's metadata. The limit lets
/// local disk space be freed while a backlog is still being uploaded.
const OBJECTS_MAX: usize = 8;

impl Lead {
    /// Uploads the segments that are due to tiered storage, and commits them to the partition's metadata. Returns true
    /// if more are due.
    pub(super) async fn upload(&mut self) -> Result<bool> {
        let (row, log) = (self.row()?, self.log().clone());
        let from = row.live_root().map_or_else(|| log.first_offset(), |root| root.end);
        self.staged.retain(|part| part.end > from);
        if !self.is_enabled {
            return Ok(false);
        }
        if log.unlisted().is_some() {
            return self.verify().await.map(|()| true);
        }
        if from < log.start_offset() {
            return self.skip_gap(from).await.map(|()| true);
        }
        let spans = log.spans(from).map_err(Error::failed)?;
        let committed = log.high_watermark_checkpoint();
        let stable = log.last_stable_offset(committed);
        let mut until = self.due_end(&spans, stable);
        // Below, replicas may have removed different tombstones. So one replica uploads all of it, for one commit, and
        // from then on only that copy is read.
        let is_first = row.live_root().is_none() && from < until.min(self.told_at);
        let cleaned = if is_first && self.may_be_compacted() { self.told_at } else { 0 };
        let whole_end =
            if is_first { self.deleted_end(from, &spans).await?.max(cleaned) } else { 0 };
        let is_held = stable < committed && self.due_end(&spans, committed).max(whole_end) > stable;
        self.replica.note_held_at(is_held.then_some(stable));
        if until <= from || whole_end > stable {
            // Objects that wait for a commit hold up all other steps.
            if !std::mem::take(&mut self.staged).is_empty() {
                self.plan_sweep_at = time::now();
            }
            return Ok(false);
        }
        until = until.max(whole_end);
        let mut next = self.staged.last().map_or(from, |last| last.end);
        while next < until && (next < whole_end || self.staged.len() < OBJECTS_MAX) {
            let segment_end = spans.iter().map(|it| it.offsets.end).find(|end| *end > next);
            let part =
                self.upload_object(next, segment_end.unwrap_or(until).min(until), until).await?;
            self.staged.push(part);
            next = part.end;
        }
        let mut list = self.draft(&self.row()?).await?;
        list.parts.extend(self.staged.iter().filter(|part| part.end > list.start));
        list.progress.cleaned = list.progress.cleaned.max(cleaned);
        self.publish(list).await?;
        mark!("a leader commits uploads");
        debug!(partition = %log.name(), from, to = next, "records uploaded");
        Ok(next < until)
    }

    /// Returns true if the topic may ever have been compacted, so that replicas may differ in the tombstones that they
    /// have removed. Metadata from before format level 6 does not record this, so the local log is checked too.
    pub(super) fn may_be_compacted(&self) -> bool {
        let image = self.tiering.publication.image();
        image.was_ever_compacted(self.folder.topic_id) || self.log().has_been_compacted()
    }

    /// Returns an offset from which on no follower has deleted records, and which tiered storage must therefore reach.
    /// A follower's log may start later than the leader's, through its own retention or a DeleteRecords that timed out.
    /// If the tiered records ended below that start, the follower would have a gap on becoming leader.
    async fn deleted_end(&self, from: Offset, spans: &[Span]) -> Result<Offset> {
        let partition = self.partition.clone();
        let start = off_worker(move || Ok(partition.highest_follower_start())).await?;
        let mut ends = [from].into_iter().chain(spans.iter().map(|it| it.offsets.end));
        let end = start.and_then(|start| ends.find(|end| *end >= start));
        Ok(end.map_or(self.told_at, |end| end.min(self.told_at)))
    }

    /// The end offset of the last segment that is due for upload to tiered storage.
    fn due_end(&self, spans: &[Span], stable: Offset) -> Offset {
        let (settings, now_ms) = (self.log().config(), self.log().with_clock(|it| it.now_ms()));
        let mut after: u64 = spans.iter().map(|span| span.size).sum();
        let due = spans.iter().take_while(|span| {
            after -= span.size;
            let is_ready =
                !span.is_active && span.offsets.end <= stable && !settings.tier.is_copy_disabled;
            // Tombstones take effect only in the bucket, so the deadline of compaction limits every upload lag.
            let is_overdue = settings.cleanup_policy.compact
                && span.longest_age_ms(now_ms) >= settings.max_compaction_lag_ms;
            is_ready
                && (is_overdue
                    || settings.tier.is_due(&settings, span.local_age_ms(now_ms), after)
                    || self.log().is_short_of_space())
        });
        due.last().map_or(0, |span| span.offsets.end)
    }

    /// Uploads one data object from offset `from` to the segment end `end`. Objects end with their segment, so that
    /// retention is as exact as on a local log.
    async fn upload_object(&mut self, from: Offset, end: Offset, until: Offset) -> Result<Part> {
        let tiering = self.tiering.clone();
        let _memory = tiering.uploads.acquire().await;
        self.row()?;
        let (log, id) = (self.log().clone(), self.next_id(Kind::Data));
        let read = off_worker(move || {
            let read = |end| {
                log.read_object(from..end)
                    .map(|it| it.finish(id, log.with_clock(|clock| clock.now_ms())))
            };
            // Compaction by Kafka leaves gaps at the ends of segments.
            let object = read(end).and_then(|it| it.map_or_else(|| read(until), |it| Ok(Some(it))));
            object.map_err(|error| Error::Failed(format!("cannot read offset {from}: {error}")))
        });
        let (part, bytes) =
            read.await?.ok_or_else(|| Error::Failed(format!("no batch follows offset {from}")))?;
        self.put_data(&id, bytes).await.map(|()| part)
    }

    /// Adds an empty object to tiered storage for the offsets from `from` on that neither the local log nor the bucket
    /// has, so that consumers skip them. Such a gap exists if an operator has accepted the loss of the records, or if a
    /// follower's retention deleted them during the first upload.
    async fn skip_gap(&mut self, from: Offset) -> Result<()> {
        self.verify().await?;
        let (row, to) = (self.row()?, self.log().start_offset());
        if row.live_root().is_none_or(|root| root.end != from) {
            return Ok(());
        }
        let mut object = ObjectBuilder::new(from, 0);
        object.skip_to(to, LeaderEpoch::NONE);
        let age_base_ms = row.root.map_or(0, |root| root.age_base_ms);
        let (part, bytes) =
            object.finish(self.next_id(Kind::Data), age_base_ms).ok_or(Error::Superseded)?;
        self.put_data(&part.id, bytes).await?;
        let mut list = self.draft(&row).await?;
        list.parts.push(part);
        self.publish(list).await?;
        mark!("a leader skips offsets that no tier has");
        error!(partition = %self.partition.name(), from, to, "offsets that neither the leader nor the bucket has are skipped");
        Ok(())
    }

    /// A cloned or restored partition at first refers to tiered storage objects of another cluster or topic. Copies the
    /// next such object into this partition's own folder, and returns true if there was one.
    pub(super) async fn copy_borrowed(&mut self) -> Result<bool> {
        let row = self.row()?;
        let from = self.progress.borrowed.start.max(row.start);
        if from >= self.progress.borrowed.end.min(row.end()) || !self.staged.is_empty() {
            return Ok(false);
        }
        let mut list = self.draft(&row).await?;
        let at = self.open_page(&mut list, from).await?;
        let part = list.parts.get_mut(at).ok_or(Error::Superseded)?;
        if !self.folder.owns(&part.id) {
            let tiering = self.tiering.clone();
            let _memory = tiering.uploads.acquire().await;
            let object = self.read_data(part).await?;
            let (id, Part { base, end, age_base_ms, .. }) = (self.next_id(Kind::Data), *part);
            let copy = off_worker(move || {
                object.copy(base, end).finish(id, age_base_ms).ok_or(Error::Superseded)
            });
            let bytes;
            (*part, bytes) = copy.await?;
            self.put_data(&id, bytes).await?;
        }
        list.progress.borrowed.start = part.end;
        self.publish(list).await.map(|()| true)
    }
}
