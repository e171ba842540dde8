//! Names of objects: `CLUSTER_ID/TOPIC_ID/PARTITION/{data,roots}/GENERATION-RANDOM.KIND`.

use std::fmt;

use crate::metadata::tier::{Kind, ObjectId};
use crate::types::{ClusterId, TopicId};

/// The folder of a partition's root objects, which list its data objects. They have their own folder, so that a new
/// leader can find them with one request.
pub const ROOTS: &str = "roots";
/// The folder with the marker object by which a cluster recognizes its bucket. Like `BACKUPS`, it lies in the cluster's
/// folder, beside the folders of topics.
pub const IDENTITY: &str = "identity";
pub const BACKUPS: &str = "backups";

fn place(kind: Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::Data => ("data", "data"),
        Kind::Page => ("data", "page"),
        Kind::Root => (ROOTS, "root"),
    }
}

fn relative_name(id: &ObjectId) -> String {
    let (folder, extension) = place(id.kind);
    format!("{folder}/{:012}-{:016x}.{extension}", id.generation, id.random)
}

pub fn object_name(id: &ObjectId, partition: i32) -> String {
    format!("{}/{}", Folder::of(id, partition), relative_name(id))
}

/// The folder in the tiered storage bucket to which a cluster writes the objects of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Folder {
    pub cluster_id: ClusterId,
    pub topic_id: TopicId,
    pub partition: i32,
}

impl Folder {
    pub fn of(id: &ObjectId, partition: i32) -> Self {
        Self { cluster_id: id.cluster_id, topic_id: id.topic_id, partition }
    }

    pub fn id(&self, generation: u64, random: u64, kind: Kind) -> ObjectId {
        let Self { cluster_id, topic_id, .. } = *self;
        ObjectId { generation, random, kind, cluster_id, topic_id, is_restored: false }
    }

    pub fn owns(&self, id: &ObjectId) -> bool {
        (id.cluster_id, id.topic_id) == (self.cluster_id, self.topic_id)
    }

    /// Parses an object name relative to this folder. `None` if tiered storage cannot have written that name. The flag
    /// is false for a temporary file that an unfinished write has left in a directory.
    pub fn identify(&self, name: &str) -> Option<(ObjectId, bool)> {
        let (name, is_whole) = name.split_once('#').map_or((name, true), |it| (it.0, false));
        let (generation, rest) = name.split_once('/')?.1.split_once('-')?;
        let random = u64::from_str_radix(rest.split_once('.')?.0, 16).ok()?;
        let generation = generation.parse().ok()?;
        let ids = [Kind::Data, Kind::Page, Kind::Root].map(|it| self.id(generation, random, it));
        ids.into_iter().find(|id| relative_name(id) == name).map(|id| (id, is_whole))
    }

    /// Parses an object name relative to a cluster's folder. Returns the partition number, followed by the result of
    /// [`Folder::identify`].
    pub fn find(cluster_id: ClusterId, name: &str) -> Option<(i32, ObjectId, bool)> {
        let (topic, rest) = name.split_once('/')?;
        let (number, rest) = rest.split_once('/')?;
        let folder =
            Self { cluster_id, topic_id: topic.parse().ok()?, partition: number.parse().ok()? };
        folder.identify(rest).map(|(id, is_whole)| (folder.partition, id, is_whole))
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.cluster_id, self.topic_id, self.partition)
    }
}
