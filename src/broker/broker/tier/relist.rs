//! Rebuilds a partition's object list from its data objects, when the metadata has reverted to an older version and the
//! newer root (top-level object list) in the bucket is lost too.
//!
//! Invariant: only for uncompacted topics. Nothing else tells which objects of a compacted log belong together.

use super::bucket::Listed;
use super::lead::Lead;
use super::{Error, Result};
use crate::metadata::tier::{Kind, Part};
use crate::storage::remote::List;
use crate::types::log::warn;
use crate::types::{LeaderEpoch, Offset};

impl Lead {
    /// Builds a new root (the partition's top-level object list) from the data objects in `listed`, and records it in
    /// the cluster metadata. Returns false if that is not possible. Fails if records would be lost, unless `discards`
    /// is true.
    pub(super) async fn relist(
        &mut self,
        listed: &[Listed],
        generation: u64,
        discards: bool,
    ) -> Result<bool> {
        let (row, log) = (self.row()?, self.log().clone());
        let is_own = !row.is_borrowing() && row.root.is_none_or(|it| self.folder.owns(&it.id));
        if log.unlisted().is_none() || self.may_be_compacted() || !is_own {
            return Ok(false);
        }
        let (start, local) = (log.first_offset(), log.start_offset());
        let mut survey = self.survey(self.any_root(generation, start), listed).await?;
        survey.drop_superseded();
        let (mut parts, mut lost, mut end) = (Vec::new(), Vec::new(), start);
        for part in survey.covering(start) {
            let is_of_log = part.end <= local
                || part.end <= log.end_offset() && self.shares_batch(&part, part.end).await?;
            if !is_of_log {
                lost.push(part.base.max(local)..part.end);
            } else if part.base < local {
                lost.push(end..part.base);
                parts.push(Part { base: part.base.min(end), ..part });
                end = part.end;
            }
        }
        lost.push(end..local);
        lost.retain(|it| !it.is_empty());
        // `--discard` gives up nothing that the metadata lists. That takes a trim.
        if lost.iter().any(|it| it.start < row.end()) {
            return Ok(false);
        }
        if !lost.is_empty() && !discards {
            let ranges =
                Vec::from_iter(lost.iter().map(|it| format!("{} to {}", it.start, it.end - 1)));
            return Err(Error::Failed(format!(
                "the newest root in {} cannot be read, and the objects of offsets {} are missing, corrupt or not of this log; \
                 put them back, or --discard gives up those records",
                self.folder,
                ranges.join(", ")
            )));
        }
        let topic = self.partition.name().topic.to_string();
        self.publish_as(List { topic, start, parts, ..List::default() }, generation).await?;
        self.surveyed.clear();
        self.replica.forget_damage(|id| id.kind != Kind::Data);
        warn!(partition = %self.partition.name(), ?lost, "tier repaired from the data objects");
        self.verify().await.map(|()| true)
    }

    /// Builds a placeholder for a lost root (a partition's top-level object list) that may have listed any object from
    /// offset `base` on.
    fn any_root(&self, generation: u64, base: Offset) -> Part {
        Part {
            id: self.folder.id(generation, 0, Kind::Root),
            base,
            end: Offset::MAX,
            epochs: [LeaderEpoch::NONE; 2],
            size: 0,
            count: 0,
            max_timestamp_ms: -1,
            age_base_ms: self.log().with_clock(|it| it.now_ms()),
            index_size: 0,
            index_crc: 0,
        }
    }
}
