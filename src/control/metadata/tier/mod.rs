//! Tiered storage, as rows of private tables (`docs/decisions/0034-tiered-storage.md`).
//!
//! The bucket holds immutable objects and lists of them. A partition's [`Tier`] names its current list, and has its log
//! start offset. Only the partition's leader changes it, except that turning tiering off empties it.

mod compacted;
mod damage;
mod duties;
mod settings;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(crate) use self::compacted::OnceCompacted;
pub use self::damage::DamagedObjects;
pub use self::duties::{BucketFault, LastBackup};
pub use self::settings::{
    COPY_DISABLE, COPY_LAG_MS, DELETE_ON_DISABLE, ENABLE, LOCAL_BYTES, LOCAL_MS, Limit,
};
pub(crate) use self::settings::{COPY_LAG_BYTES, SEGMENT_BYTES_MAX, TopicTiering};
use super::envelope::Row;
use super::{MetadataImage, RegisterBrokerRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::{ClusterId, LeaderEpoch, Offset, TimestampMs, TopicId, TopicIdPartition, Uuid};

/// The format level of tiered storage.
pub(crate) const TIER_LEVEL: i16 = 6;
/// In the feature map of a broker that has a bucket. It is never finalised as a feature.
const HAS_BUCKET: &str = "remote.storage";
/// Likewise, of a broker that has `remote.backup.interval.ms`.
const TAKES_BACKUPS: &str = "remote.backup";
/// Of every batch that a restore has left in its object. It is a new partition's first epoch.
pub const RESTORED_EPOCH: LeaderEpoch = LeaderEpoch(0);

/// The first version of a message or row of tiered storage.
pub const fn schema(name: &'static str, number: u16) -> Schema {
    Schema { name, number, version: 1, level: TIER_LEVEL }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// Batches, followed by their index.
    Data,
    /// A list of data objects.
    Page,
    /// A list of pages and data objects.
    Root,
}

/// With a partition number, it gives the name of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId {
    /// Of the commit that it was written for. No later commit refers to it unless that one did.
    pub generation: u64,
    pub random: u64,
    pub kind: Kind,
    /// In a clone, that of the original.
    pub cluster_id: ClusterId,
    pub topic_id: TopicId,
    /// A restored partition refers to it, and reads its batches as a restore would have imported them.
    pub is_restored: bool,
}

/// An object, with a summary of the records that it holds or lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    pub id: ObjectId,
    pub base: Offset,
    /// The end of its last batch.
    pub end: Offset,
    /// Of the first and the last batch. NONE if unknown.
    pub epochs: [LeaderEpoch; 2],
    /// Bytes of batches.
    pub size: u64,
    /// Data objects.
    pub count: u64,
    /// -1 without a record that has a timestamp.
    pub max_timestamp_ms: TimestampMs,
    /// What retention goes by: the largest timestamp, or else the time of the upload.
    pub age_base_ms: TimestampMs,
    /// The size and CRC-32C of a whole list, or of the index at the end of a data object.
    pub index_size: u32,
    pub index_crc: u32,
}

impl Part {
    /// As a restored partition refers to it.
    pub fn restored(self) -> Self {
        Self { id: ObjectId { is_restored: true, ..self.id }, epochs: [RESTORED_EPOCH; 2], ..self }
    }
}

/// Keyed by the partition. A missing row means the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tier {
    /// Rises with each commit, but not with the log start offset.
    pub generation: u64,
    /// Records below are deleted.
    pub start: Offset,
    /// Of the record at `start`. NONE if unknown.
    pub start_epoch: LeaderEpoch,
    /// Below, the bucket's copy may be compacted differently from a local one, and is the one that is read.
    pub cleaned: Offset,
    pub root: Option<Part>,
    /// The end of the last root, also when its records are deleted. The controller sets it.
    pub uploaded_end: Offset,
    /// Below, objects may be those of another cluster or topic, and are yet to be copied.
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
    /// The root, unless all its records are deleted.
    pub fn live_root(&self) -> Option<&Part> {
        self.root.as_ref().filter(|root| root.end > self.start)
    }

    /// Every offset below is deleted or in the bucket.
    pub fn end(&self) -> Offset {
        self.live_root().map_or(self.start, |root| root.end)
    }

    pub fn is_borrowing(&self) -> bool {
        self.borrowed_end > self.start
    }

    /// Never lowers it. The epoch of the same start may become known.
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

/// Keyed by the cluster. Names the object by which every broker recognises the bucket.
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

pub fn advertise_bucket(features: &mut BTreeMap<String, (i16, i16)>) {
    features.insert(HAS_BUCKET.to_owned(), (0, 0));
}

pub fn advertise_backups(features: &mut BTreeMap<String, (i16, i16)>) {
    features.insert(TAKES_BACKUPS.to_owned(), (0, 0));
}

impl RegisterBrokerRecord {
    #[doc(hidden)]
    pub fn has_bucket(&self) -> bool {
        self.features.contains_key(HAS_BUCKET)
    }
}

impl MetadataImage {
    #[doc(hidden)]
    pub fn is_tiered(&self, topic: &str) -> bool {
        self.topic_configs(topic).and_then(|it| it.get(ENABLE)).is_some_and(|it| it == "true")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::metadata::MetadataRecord;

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
            match MetadataRecord::put_row(&TopicIdPartition { topic_id, partition: 0 }, &row) {
                MetadataRecord::Config { key, value: Some(value), .. } => key.len() + value.len(),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(size(1), size(1_000_000));
        assert!(size(1) < 300, "{}", size(1));
    }
}
