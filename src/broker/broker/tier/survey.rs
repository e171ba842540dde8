//! Finds a partition's data objects when its root (the top-level object list) or a nested list is lost.
//!
//! The partition's folder in the bucket also has objects that were replaced or never committed. An object reveals its
//! first offset, but not the gap that compaction may have left before it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::Result;
use super::bucket::{Bucket, Listed};
use super::lead::Lead;
use super::recovery::unless_damaged;
use crate::metadata::tier::{Kind, ObjectId, Part};
use crate::record::batches;
use crate::storage::remote::{Corrupt, Folder, Index};
use crate::types::Offset;

/// The readable data objects in the bucket that a partition's top-level object list (`root`) may have named, newest
/// first. Used when that list or a nested one is lost.
pub(super) struct Survey {
    root: Part,
    pub(super) objects: Vec<Part>,
}

impl Lead {
    /// Finds the readable data objects that the partition's top-level object list `root` may have named, for when that
    /// list or a nested one is lost. `listed` is the listing of the partition's folder in the bucket. A leader
    /// downloads each intact object only once across attempts.
    pub(super) async fn survey(&mut self, root: Part, listed: &[Listed]) -> Result<Survey> {
        let mut objects = Vec::new();
        for Listed { id, name, .. } in listed.iter().filter(|it| may_list(&root, it)) {
            if !self.surveyed.contains_key(id) {
                let _memory = self.tiering.uploads.acquire().await;
                let read = self.tiering.bucket()?.read(name, None, |it| summarise(*id, &it, &root));
                self.surveyed.extend(unless_damaged(read.await)?.flatten().map(|it| (*id, it)));
            }
            objects.extend(self.surveyed.get(id).copied());
        }
        Ok(Survey::new(root, objects))
    }
}

impl Bucket {
    /// Returns, in order, the data objects under a partition's top-level object list `root`, for a restore; some may be
    /// damaged. If a list is lost, downloads the objects in the partition's folder that are not newer than that list,
    /// and uses those instead.
    pub async fn trace_objects(
        &self,
        root: Part,
        partition: i32,
        is_compacted: bool,
    ) -> Result<Vec<Part>> {
        let (mut open, mut parts, mut seen) = (vec![root], Vec::new(), BTreeMap::new());
        while let Some(part) = open.pop() {
            if part.id.kind == Kind::Data {
                parts.push(part);
            } else if let Some(list) = unless_damaged(self.read_list(&part, partition).await)? {
                open.extend(list.parts);
            } else {
                let mut survey = self.survey(part, partition, &mut seen).await?;
                if !is_compacted {
                    survey.drop_superseded();
                }
                parts.extend(survey.exact().unwrap_or_else(|| survey.newest()));
            }
        }
        parts.sort_unstable_by_key(|it| it.end);
        Ok(parts)
    }

    async fn survey(
        &self,
        list: Part,
        partition: i32,
        seen: &mut BTreeMap<ObjectId, Option<Part>>,
    ) -> Result<Survey> {
        let listed = self.list_objects(Folder::of(&list.id, partition), None).await?;
        let mut objects = Vec::new();
        for Listed { id, name, .. } in listed.iter().filter(|it| may_list(&list, it)) {
            if !seen.contains_key(id) {
                let read = self.read(name, None, |it| summarise(*id, &it, &list)).await;
                seen.extend([(*id, unless_damaged(read)?.flatten())]);
            }
            objects.extend(seen[id].map(|it| if list.id.is_restored { it.restored() } else { it }));
        }
        Ok(Survey::new(list, objects))
    }
}

fn may_list(list: &Part, object: &Listed) -> bool {
    object.id.kind == Kind::Data && object.is_whole && object.id.generation <= list.id.generation
}

impl Survey {
    fn new(root: Part, mut objects: Vec<Part>) -> Self {
        objects.retain(|it| it.end > root.base && it.end <= root.end);
        objects.sort_unstable_by_key(|it| Reverse(it.id));
        Self { root, objects }
    }

    /// Drops the data objects that a later upload superseded. Only for an uncompacted topic: where an offset was
    /// uploaded again, the earlier objects from there on were abandoned or discarded, and may hold other records.
    pub(super) fn drop_superseded(&mut self) {
        let mut sorted = self.objects.clone();
        sorted.sort_by_key(|it| it.base);
        for (at, first) in sorted.iter().enumerate() {
            for second in sorted[at + 1..].iter().take_while(|it| it.base < first.end) {
                let (old, new) =
                    if first.id < second.id { (first, second) } else { (second, first) };
                let between = old.id.generation..new.id.generation;
                self.objects
                    .retain(|it| it.end <= new.base || !between.contains(&it.id.generation));
            }
        }
    }

    /// The most recently uploaded data object for each offset, in offset order.
    fn newest(&self) -> Vec<Part> {
        let mut by_end = BTreeMap::<_, Part>::new();
        for part in &self.objects {
            if by_end.range(part.base + 1..).next().is_none_or(|it| it.1.base >= part.end) {
                by_end.insert(part.end, *part);
            }
        }
        by_end.into_values().collect()
    }

    /// Returns the newest data object for each offset, if together they match what the metadata records about the lost
    /// top-level object list: object count, size, offsets, leader epochs and largest timestamp.
    pub(super) fn exact(&self) -> Option<Vec<Part>> {
        let (mut parts, root) = (self.without_emptied(self.newest())?, &self.root);
        let mut end = root.base;
        for part in &mut parts {
            (part.base, end) = (part.base.min(end), part.end);
        }
        let epochs = [parts.first()?.epochs[0], parts.last()?.epochs[1]];
        let newest = parts.iter().map(|it| it.max_timestamp_ms).max()?;
        let expected = (root.size, root.end, root.epochs, root.max_timestamp_ms);
        ((size_of_all(&parts), end, epochs, newest) == expected).then_some(parts)
    }

    /// Reduces `parts` to the object count that the metadata records, by removing the objects that compaction emptied,
    /// which lie just before the object that replaced them. `None` unless exactly one such run explains the surplus.
    fn without_emptied(&self, mut parts: Vec<Part>) -> Option<Vec<Part>> {
        let count = parts.len().checked_sub(self.root.count.try_into().ok()?)?;
        let size = size_of_all(&parts).checked_sub(self.root.size)?;
        if count > 0 {
            let mut ends = (count..parts.len()).filter(|end| {
                let (run, generation) = (&parts[end - count..*end], parts[*end].id.generation);
                size_of_all(run) == size && run.iter().all(|it| it.id.generation < generation)
            });
            let end = ends.next().filter(|_| ends.next().is_none())?;
            parts.drain(end - count..end);
        }
        Some(parts)
    }

    /// Returns data objects that cover as many offsets from `start` on as possible. Unlike [`Survey::contiguous`], it
    /// continues after each gap.
    pub(super) fn covering(&self, start: Offset) -> Vec<Part> {
        let mut parts = self.contiguous(start);
        loop {
            let end = parts.last().map_or(start, |it| it.end);
            let later = Self::new(
                self.root,
                self.objects.iter().copied().filter(|it| it.base > end).collect(),
            );
            let Some(next) = later.objects.iter().map(|it| it.base).min() else { return parts };
            parts.extend(later.contiguous(next));
        }
    }

    /// Returns the longest sequence of data objects that covers the offsets from `start` on without a gap. Unsafe for a
    /// compacted topic, where an old object could revive a deleted key.
    pub(super) fn contiguous(&self, start: Offset) -> Vec<Part> {
        let (mut sorted, mut by_end) = (self.objects.clone(), BTreeMap::new());
        sorted.sort_by_key(|it| it.end);
        for part in sorted.into_iter().filter(|it| it.end > start) {
            if part.base <= start || by_end.contains_key(&part.base) {
                by_end.entry(part.end).or_insert(part);
            }
        }
        let backwards = std::iter::successors(by_end.values().last(), |it| by_end.get(&it.base));
        let mut parts = Vec::from_iter(backwards.copied());
        parts.reverse();
        parts
    }
}

fn size_of_all(parts: &[Part]) -> u64 {
    parts.iter().map(|it| it.size).sum()
}

/// Rebuilds a data object's entry in an object list (offsets, epochs, size) from its bytes. Verifies every block,
/// because an upload that failed verification stays in the bucket until unreferenced objects are next deleted.
fn summarise(
    id: ObjectId,
    bytes: &[u8],
    root: &Part,
) -> std::result::Result<Option<Part>, Corrupt> {
    let (index, mut first, mut last, mut size) = (Index::decode(bytes)?, None, None, 0);
    for block in &index.blocks {
        for batch in batches(&block.open(bytes.get(block.range()).unwrap_or_default())?).flatten() {
            first.get_or_insert((batch.header.base_offset, batch.header.leader_epoch));
            last = Some(batch.header.leader_epoch);
        }
        size = block.range().end;
    }
    Ok(first.zip(last).and_then(|((base, first), last)| {
        index.summary(id, bytes.get(size..)?, base, [first, last], root.age_base_ms)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::remote::Folder;
    use crate::types::{LeaderEpoch, Uuid};

    /// Builds the objects found in a bucket for a lost object list of the offsets 0 to 30, which had `count` objects
    /// and `size` bytes. `objects` are offset ranges, newest first, with one byte per offset.
    fn survey(count: u64, size: u64, objects: &[(i64, i64)]) -> Survey {
        let folder = Folder { cluster_id: Uuid::ZERO, topic_id: Uuid::ZERO, partition: 0 };
        let part = |&(base, end): &(i64, i64)| Part {
            id: folder.id(
                objects.iter().rev().position(|it| *it == (base, end)).unwrap_or(0) as u64,
                1,
                Kind::Data,
            ),
            base,
            end,
            epochs: [LeaderEpoch(0); 2],
            size: end.abs_diff(base),
            count: 1,
            max_timestamp_ms: 0,
            age_base_ms: 0,
            index_size: 0,
            index_crc: 0,
        };
        Survey {
            root: Part { count, size, ..part(&(0, 30)) },
            objects: objects.iter().map(part).collect(),
        }
    }

    fn ranges(parts: Vec<Part>) -> Vec<(i64, i64)> {
        parts.iter().map(|it| (it.base, it.end)).collect()
    }

    #[test]
    fn compacted_objects_are_taken_only_if_they_add_up() {
        let exact = |objects| survey(2, 13, objects).exact().map(ranges);
        assert_eq!(exact(&[(25, 30), (2, 10), (20, 30), (0, 10)]), Some(vec![(0, 10), (10, 30)]));
        assert_eq!(exact(&[(25, 30)]), None, "one is missing");
        assert_eq!(exact(&[(25, 30), (0, 10)]), None, "one is an older version");
        assert_eq!(exact(&[(25, 30), (2, 10), (10, 20)]), Some(vec![(0, 10), (10, 30)]));
        assert_eq!(exact(&[(25, 30), (12, 20), (2, 10)]), None, "either may be the emptied one");
    }

    #[test]
    fn a_sequence_passes_an_abandoned_upload_and_ends_at_a_gap() {
        let found = survey(4, 30, &[(25, 30), (10, 20), (0, 15), (0, 10)]).contiguous(0);
        assert_eq!(ranges(found), [(0, 10), (10, 20)]);
    }

    #[test]
    fn a_sequence_needs_no_trimmed_object() {
        assert_eq!(
            ranges(survey(3, 30, &[(20, 30), (10, 20)]).contiguous(10)),
            [(10, 20), (20, 30)]
        );
    }

    #[test]
    fn a_discarded_object_does_not_stand_in_for_a_lost_one() {
        let mut survey = survey(3, 30, &[(20, 30), (0, 10), (10, 20), (0, 9)]);
        survey.drop_superseded();
        assert_eq!((survey.exact(), ranges(survey.contiguous(0))), (None, vec![(0, 10)]));
    }
}
