//! The metadata of tiered storage, stored as rows of internal tables (`docs/decisions/0034-tiered-storage.md`).
//!
//! The bucket holds immutable data objects and lists of them. A partition's [`Tier`] row names its current root list
//! and holds its log start offset. Only the partition's leader changes the row, except that turning tiering off empties
//! it.

mod compacted;
mod damage;
mod duties;
mod settings;

use serde::{Deserialize, Serialize};

pub(crate) use self::compacted::OnceCompacted;
pub use self::damage::DamagedObjects;
pub use self::duties::{BucketFault, LastBackup};
pub use self::settings::{
    COPY_DISABLE, COPY_LAG_MS, DELETE_ON_DISABLE, ENABLE, LOCAL_BYTES, LOCAL_MS, Limit,
};
pub(crate) use self::settings::{COPY_LAG_BYTES, SEGMENT_BYTES_MAX, TopicTiering};
use super::MetadataImage;
use super::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{ClusterId, LeaderEpoch, Offset, TimestampMs, TopicId, TopicIdPartition, Uuid};

/// The leader epoch of every batch that a restored partition reads directly from a backup's objects. It equals a new
/// partition's first epoch.
pub const RESTORED_EPOCH: LeaderEpoch = LeaderEpoch(0);

/// The envelope schema (name, number and version 1) of a tiered storage request or metadata row.
pub const fn schema(name: &'static str, number: u16) -> Schema {
    Schema { name, number, version: 1, level: 6 }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// An object that holds record batches, followed by their index.
    Data,
    /// An object that lists data objects.
    Page,
    /// A partition's top-level list object, which lists pages and data objects.
    Root,
}

/// Identifies an object in tiered storage. Together with a partition number, it determines the object's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId {
    /// The version of the partition's object list (`Tier::generation`) for which the object was uploaded. If that
    /// version does not refer to the object, no later one does.
    pub generation: u64,
    pub random: u64,
    pub kind: Kind,
    /// The cluster that wrote the object. In a cloned cluster, this can be the id of the original.
    pub cluster_id: ClusterId,
    pub topic_id: TopicId,
    /// True if the object belongs to a backup, and a restored partition reads it without having copied it. Its batches
    /// then get the leader epoch and producer ids that an import would have given them.
    pub is_restored: bool,
}

/// A reference to an object in tiered storage, with a summary of the records that the object holds or lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    pub id: ObjectId,
    pub base: Offset,
    /// The offset after the last record batch that the object holds or lists.
    pub end: Offset,
    /// The leader epochs of the first and the last batch. `NONE` if unknown.
    pub epochs: [LeaderEpoch; 2],
    /// The total size of the record batches, in bytes.
    pub size: u64,
    /// The number of data objects that the referenced object lists, directly or indirectly; 1 for a data object.
    pub count: u64,
    /// The largest record timestamp, or -1 if no record has a timestamp.
    pub max_timestamp_ms: TimestampMs,
    /// The time from which retention measures age: the largest record timestamp, or the upload time if there is none.
    pub age_base_ms: TimestampMs,
    /// The size in bytes of the object's index: the trailing index of a data object, or all of an object that only
    /// lists other objects. `index_crc` is the CRC-32C of these bytes.
    pub index_size: u32,
    pub index_crc: u32,
}

impl Part {
    /// Returns this object reference as a partition restored from a backup uses it: marked as restored, and with
    /// `RESTORED_EPOCH` as its leader epochs.
    pub fn restored(self) -> Self {
        Self { id: ObjectId { is_restored: true, ..self.id }, epochs: [RESTORED_EPOCH; 2], ..self }
    }
}

/// The tiered storage state of one partition. A partition without a row has the default state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tier {
    /// Increases with each commit of the partition's object list. Raising the log start offset does not change it.
    pub generation: u64,
    /// The partition's log start offset. Records below it are deleted.
    pub start: Offset,
    /// The leader epoch of the record at `start`. `NONE` if unknown.
    pub start_epoch: LeaderEpoch,
    /// Below this offset, the bucket's copy may be compacted differently from a local log, so reads are served from the
    /// bucket.
    pub cleaned: Offset,
    pub root: Option<Part>,
    /// The end offset of the last committed root list, kept even after its records are deleted. The controller sets it.
    pub uploaded_end: Offset,
    /// Below this offset, the partition may still read from objects of another cluster or topic, such as a backup's,
    /// which it has yet to copy.
    pub borrowed_end: Offset,
}

impl Default for Tier {
    fn default() -> Self {
        Self {
            generation: 0,
            start: 0,
            start_epoch: LeaderEpoch::NONE,
            cleaned: 0,
            root: None,
            uploaded_end: 0,
            borrowed_end: 0,
        }
    }
}

impl Tier {
    /// The root list of the partition's objects. `None` if there is none, or if all its records are deleted.
    pub fn live_root(&self) -> Option<&Part> {
        self.root.as_ref().filter(|root| root.end > self.start)
    }

    /// The end offset of the tiered records. Every lower offset is either deleted or in the bucket.
    pub fn end(&self) -> Offset {
        self.live_root().map_or(self.start, |root| root.end)
    }

    pub fn is_borrowing(&self) -> bool {
        self.borrowed_end > self.start
    }

    /// Raises the log start offset to `start`, and never lowers it. If the offset is unchanged, a known `epoch` is
    /// still recorded.
    pub fn raise_start(&mut self, start: Offset, epoch: LeaderEpoch) {
        if start > self.start || (start == self.start && epoch != LeaderEpoch::NONE) {
            (self.start, self.start_epoch) = (start, epoch);
        }
    }
}

impl Message for Tier {
    const SCHEMA: Schema = schema("Tier", 5);
}

impl Row for Tier {
    type Key = TopicIdPartition;

    fn describe(_: &MetadataImage, _: &Self::Key, _: Option<&Self>) -> Option<String> {
        None
    }
}

/// Marks a deleted topic whose objects may still be in the bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purge;

impl Message for Purge {
    const SCHEMA: Schema = schema("Purge", 6);
}

impl Row for Purge {
    type Key = TopicId;

    fn describe(_: &MetadataImage, id: &TopicId, row: Option<&Self>) -> Option<String> {
        row.is_none().then(|| format!("objects of the deleted topic with id {id} removed"))
    }
}

/// The id of the marker object by which every broker recognises the cluster's bucket. The row is keyed by the cluster
/// id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketMark(pub Uuid);

impl Message for BucketMark {
    const SCHEMA: Schema = schema("BucketMark", 7);
}

impl Row for BucketMark {
    type Key = ClusterId;

    fn describe(_: &MetadataImage, _: &ClusterId, mark: Option<&Self>) -> Option<String> {
        Some(mark.map_or_else(
            || "the bucket of tiered storage is forgotten".to_owned(),
            |mark| format!("the bucket of tiered storage has the identity {}", mark.0),
        ))
    }
}

impl MetadataImage {
    pub fn is_tiered(&self, topic: &str) -> bool {
        self.topic_configs(topic).and_then(|it| it.get(ENABLE)).is_some_and(|it| it == "true")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::metadata::envelope::RowChange;

    #[test]
    fn the_rows_match_their_golden_bytes() {
        Golden::new("tier-rows")
            .with::<Tier>("Tier")
            .with::<Purge>("Purge")
            .with::<BucketMark>("BucketMark")
            .with::<OnceCompacted>("OnceCompacted")
            .check();
    }

    #[test]
    fn a_row_has_the_same_small_size_for_a_million_objects() {
        let size = |count| {
            let (cluster_id, topic_id) = (Uuid([1; 16]), Uuid([2; 16]));
            let root = Part {
                id: ObjectId {
                    generation: count,
                    random: 1,
                    kind: Kind::Root,
                    cluster_id,
                    topic_id,
                    is_restored: false,
                },
                base: 0,
                end: 1 << 50,
                epochs: [LeaderEpoch(0); 2],
                size: count << 25,
                count,
                max_timestamp_ms: 0,
                age_base_ms: 0,
                index_size: 0,
                index_crc: 0,
            };
            let row = Tier { root: Some(root), ..Tier::default() };
            RowChange::new(&TopicIdPartition { topic_id, partition: 0 }, Some(&row)).size()
        };
        assert_eq!(size(1), size(1_000_000));
        assert!(size(1) < 300, "{}", size(1));
    }
}
