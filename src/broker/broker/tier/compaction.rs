//! Compacts the tiered objects of a partition, one group of adjacent objects per commit, so that uploads continue in between.
//!
//! Invariant: lower offsets come first, so a tombstone is never removed before the records that it deletes. Each commit
//! raises the tier metadata's `cleaned` offset past its group. Reads below that offset go to the bucket, so no replica
//! serves a removed record from its own disk afterwards.

use std::time::Duration;

use tokio::sync::OwnedSemaphorePermit;

use super::lead::Lead;
use super::{Error, Result, off_worker};
use crate::metadata::tier::{Kind, Part, Tier};
use crate::storage::RemotePass;
use crate::storage::remote::{List, OBJECT_SIZE, ObjectBuilder};
use crate::types::log::debug;
use crate::types::probes::mark;
use crate::types::{Offset, time};

/// The longest time between two checks for compaction work while the partition's list of tiered objects is unchanged,
/// in multiples of `remote.log.manager.task.interval.ms`.
const LOOK_EVERY: u32 = 15;

pub(super) struct Pass {
    rules: RemotePass,
    /// The end offset of the uncompacted (dirty) objects, whose keys a compaction pass first reads into its offset map.
    /// `None` once that phase is over.
    unmapped_end: Option<Offset>,
    /// The first offset of the next tiered object that the compaction pass reads into its offset map, or rewrites.
    next: Offset,
    _turn: OwnedSemaphorePermit,
}

impl Lead {
    /// Runs one step of compacting the tiered objects. Returns true while a compaction pass is under
    /// way. A failure ends the pass.
    pub(super) async fn compact(&mut self) -> Result<bool> {
        let (row, pass, settings) =
            (self.row()?, self.pass.take(), self.log().present_expiry_config());
        if !settings.cleanup_policy.compact || row.live_root().is_none() || !self.staged.is_empty()
        {
            return Ok(false);
        }
        self.pass = match pass {
            None => self.begin_pass(&row).await?,
            Some(pass) if pass.unmapped_end.is_some() => Some(self.map_next(&row, pass).await?),
            Some(pass) => self.rewrite_next(&row, pass).await?,
        };
        Ok(self.pass.is_some())
    }

    async fn begin_pass(&mut self, row: &Tier) -> Result<Option<Box<Pass>>> {
        let Some(now_ms) = self.log().with_clock(|it| it.expiry_ms()) else { return Ok(None) };
        let (now, settings) = (time::now(), self.log().expiry_config(now_ms).0);
        let is_ripe = self.progress.horizon_ms.is_some_and(|horizon_ms| horizon_ms <= now_ms);
        let is_known = self.clean_until.is_some_and(|it| it.0 == self.generation && now < it.1);
        let from = self.progress.compacted_end.max(row.start);
        if !is_ripe && (is_known || from >= row.end()) {
            return Ok(None);
        }
        let Ok(turn) = self.tiering.cleaner.clone().try_acquire_owned() else { return Ok(None) };
        let mut list = self.draft(row).await?;
        let first = self.open_page(&mut list, from).await?;
        let age_ms = |part: &Part| now_ms.saturating_sub(part.age_base_ms);
        let lag_ms = settings.min_compaction_lag_ms;
        let count =
            list.parts[first..].iter().take_while(|it| lag_ms == 0 || age_ms(it) >= lag_ms).count();
        let size = |parts: &[Part]| parts.iter().map(|it| u128::from(it.size)).sum::<u128>();
        let (dirty, all) = (&list.parts[first..first + count], size(&list.parts[..first + count]));
        // A list has only the age of each object's newest record. So the last clean object stands for the first dirty record.
        let oldest_ms = list.parts[first.saturating_sub(1)..].iter().take(2).map(age_ms).max();
        let left_ms = settings.max_compaction_lag_ms.saturating_sub(oldest_ms.unwrap_or(0));
        let is_dirty = size(dirty) * 1_000_000 > all * u128::from(settings.min_cleanable_dirty_ppm)
            || (!dirty.is_empty() && left_ms <= 0);
        let until = dirty.last().map_or(from, |last| last.end);
        let rules = (is_dirty || is_ripe).then(|| RemotePass::new(self.log(), from..until, now_ms));
        // An overdue record still waits for `min.compaction.lag.ms`.
        let young_ms = list.parts.get(first).map_or(0, |it| lag_ms.saturating_sub(age_ms(it)));
        let until_due = Duration::from_millis(left_ms.max(young_ms).try_into().unwrap_or(0));
        let pause = until_due.min(self.tiering.settings().interval * LOOK_EVERY);
        self.clean_until = Some((self.generation, now + pause));
        let pass =
            |rules| Box::new(Pass { rules, unmapped_end: Some(until), next: from, _turn: turn });
        Ok(rules.flatten().map(pass))
    }

    async fn map_next(&mut self, row: &Tier, mut pass: Box<Pass>) -> Result<Box<Pass>> {
        let from = pass.next.max(row.start);
        let mut has_room = pass.unmapped_end.is_some_and(|end| from < end);
        if has_room {
            let (_, part) = self.group_at(row, from).await?;
            let object = self.read_data(&part[0]).await?;
            pass.next = part[0].end;
            (has_room, pass) =
                off_worker(move || Ok((pass.rules.map(&object).map_err(refused)?, pass))).await?;
        }
        if !has_room {
            (pass.unmapped_end, pass.next) = (None, row.start);
        }
        Ok(pass)
    }

    /// Returns the partition's current list of tiered objects, and the consecutive data objects from `offset` on that
    /// are small enough to merge into one.
    async fn group_at(&self, row: &Tier, offset: Offset) -> Result<(List, Vec<Part>)> {
        let mut list = self.draft(row).await?;
        let (first, mut size) = (self.open_page(&mut list, offset).await?, 0);
        // A merged object has the age of its newest record, so retention needs it as small as a segment.
        let settings = self.log().config();
        let segment_size = settings.cleanup_policy.delete.then(|| settings.segment_bytes.into());
        let size_max = segment_size.unwrap_or(u64::MAX).min(OBJECT_SIZE as u64);
        let group = list.parts[first..].iter().take_while(|part| {
            let before = std::mem::replace(&mut size, 0);
            size = before + part.size;
            part.id.kind == Kind::Data && (before == 0 || size <= size_max)
        });
        let group = Vec::from_iter(group.copied());
        if group.is_empty() { Err(Error::Superseded) } else { Ok((list, group)) }
    }

    /// Compacts the next group of adjacent tiered objects, and commits the result to the partition's metadata. Returns
    /// the state of the compaction pass, or `None` once it has ended.
    async fn rewrite_next(&mut self, row: &Tier, mut pass: Box<Pass>) -> Result<Option<Box<Pass>>> {
        let (from, clean_end) = (pass.next.max(row.start), pass.rules.clean_end());
        let mut list = None;
        if from < clean_end {
            let (mut draft, mut group) = self.group_at(row, from).await?;
            group.retain(|part| part.base < clean_end);
            let replacement;
            (replacement, pass) = self.rewrite(&group, pass).await?;
            if let Some(part) = replacement {
                mark!("a leader compacts objects");
                let first = draft.position(from);
                draft.parts.splice(first..first + group.len(), [part]);
                draft.progress.cleaned = draft.progress.cleaned.max(part.end.min(clean_end));
                list = Some(draft);
            }
        }
        let has_ended = pass.next.max(row.start) >= clean_end;
        if has_ended {
            let mut last = match list {
                Some(list) => list,
                None => self.draft(row).await?,
            };
            (last.progress.compacted_end, last.progress.horizon_ms) =
                (clean_end, pass.rules.horizon_ms());
            debug!(partition = %self.partition.name(), clean_end, "tiered records compacted");
            list = Some(last);
        }
        if let Some(list) = list {
            self.publish(list).await?;
        }
        Ok((!has_ended).then_some(pass))
    }

    /// Compacts `group` into one object and uploads it. Returns no object if the group is a single object that is unchanged.
    async fn rewrite(
        &mut self,
        group: &[Part],
        mut pass: Box<Pass>,
    ) -> Result<(Option<Part>, Box<Pass>)> {
        let end = group[group.len() - 1].end;
        let size = group.iter().map(|part| part.size).sum::<u64>().try_into().unwrap_or(0);
        let (mut output, mut is_changed) =
            (ObjectBuilder::new(group[0].base, size), group.len() > 1);
        for part in group {
            let object = self.read_data(part).await?;
            let rewritten = off_worker(move || {
                let is_changed = pass.rules.rewrite(&object, end, &mut output).map_err(refused)?;
                Ok((is_changed, pass, output))
            });
            let was_changed = is_changed;
            (is_changed, pass, output) = rewritten.await?;
            is_changed |= was_changed;
        }
        pass.next = end;
        let age_base_ms = group.iter().map(|part| part.age_base_ms).max().unwrap_or_default();
        let finished = is_changed.then(|| output.finish(self.next_id(Kind::Data), age_base_ms));
        let Some((part, bytes)) = finished.flatten() else { return Ok((None, pass)) };
        self.put_data(&part.id, bytes).await.map(|()| (Some(part), pass))
    }
}

fn refused(refusal: crate::record::Refusal) -> Error {
    Error::Failed(format!("cannot compact: {refusal}"))
}
