//! Replaces a damaged object by uploading its offsets under new names, when the log cannot reproduce the object's exact bytes:
//! after a trim or local compaction.
//!
//! Invariant: below the tier metadata's `cleaned` offset, compaction has removed different records from the bucket than
//! from the log, so that range is replaced only as a whole.

use std::ops::Range;

use super::lead::Lead;
use super::{Error, Result, off_worker};
use crate::metadata::tier::{Kind, Part};
use crate::types::log::warn;
use crate::types::probes::mark;
use crate::types::{LeaderEpoch, Offset};

impl Lead {
    /// Replaces the damaged tiered object `part` with new objects from the local log. Returns false unless the
    /// partition's current object list contains it and the log has its records.
    pub(super) async fn replace(&mut self, part: &Part) -> Result<bool> {
        let row = self.row()?;
        let base = part.base.max(row.start);
        let is_whole = base < row.cleaned;
        let offsets = if is_whole { row.start..row.end() } else { base..part.end };
        if !self.is_verified || offsets.is_empty() || offsets.start < self.log().start_offset() {
            return Ok(false);
        }
        let mut list = self.draft(&row).await?;
        let at = self.open_page(&mut list, base).await?;
        if list.parts.get(at) != Some(part) {
            return Ok(false);
        }
        list.progress.compacted_end = list.progress.compacted_end.min(offsets.start);
        let replaced = if is_whole { 0..list.parts.len() } else { at..at + 1 };
        let parts = self.upload_range(offsets.clone()).await?;
        list.parts.splice(replaced, parts);
        self.pass = None;
        self.publish(list).await?;
        self.replica.forget_damage(|id| *id == part.id);
        mark!("a leader replaces a damaged object");
        warn!(partition = %self.partition.name(), ?offsets, "a damaged object was replaced from the local log");
        Ok(true)
    }

    /// Uploads exactly `offsets` from the local log as tiered objects with new names, to replace damaged ones. After a
    /// failure, the next call resumes where it stopped.
    pub(super) async fn upload_range(&mut self, offsets: Range<Offset>) -> Result<Vec<Part>> {
        let (tiering, log) = (self.tiering.clone(), self.log().clone());
        if log.last_stable_offset(log.high_watermark_checkpoint()) < offsets.end {
            return Err(Error::failed("the repair waits for the last stable offset"));
        }
        if self.replacements.first().is_some_and(|it| it.base != offsets.start) {
            self.replacements.clear();
        }
        self.replacements.retain(|it| it.end <= offsets.end);
        let spans = log.spans(offsets.start).map_err(Error::failed)?;
        let mut from = self.replacements.last().map_or(offsets.start, |it| it.end);
        while from < offsets.end {
            let segment_end = spans.iter().map(|it| it.offsets.end).find(|end| *end > from);
            let end = segment_end.unwrap_or(offsets.end).min(offsets.end);
            let _memory = tiering.uploads.acquire().await;
            let (log, id, has_gaps) =
                (log.clone(), self.next_id(Kind::Data), self.may_be_compacted());
            let (part, bytes) = off_worker(move || {
                let mut object = log.read_object(from..end).map_err(Error::failed)?;
                if has_gaps && object.size() == 0 {
                    object.skip_to(end, log.epoch_of(end - 1).unwrap_or(LeaderEpoch::NONE));
                }
                let built = object
                    .finish(id, log.with_clock(|it| it.now_ms()))
                    .filter(|it| it.0.end <= end);
                built.ok_or_else(|| Error::Failed(format!("no batch follows offset {from}")))
            })
            .await?;
            self.put_data(&id, bytes).await?;
            self.replacements.push(part);
            from = part.end;
        }
        Ok(self.replacements.clone())
    }
}
