//! Names of objects: `CLUSTER_ID/TOPIC_ID/PARTITION/{data,roots}/GENERATION-RANDOM.KIND`.

use std::fmt;

use crate::metadata::tier::{Kind, ObjectId};
use crate::types::{ClusterId, TopicId};

/// Roots have their own folder, so that a new leader lists them with one request.
pub(crate) const ROOTS: &str = "roots";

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

pub(crate) fn object_name(id: &ObjectId, partition: i32) -> String {
    let folder = Folder { cluster_id: id.cluster_id, topic_id: id.topic_id, partition };
    format!("{folder}/{}", relative_name(id))
}

/// Where a cluster writes the objects of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Folder {
    pub(crate) cluster_id: ClusterId,
    pub(crate) topic_id: TopicId,
    pub(crate) partition: i32,
}

impl Folder {
    pub(crate) fn id(&self, generation: u64, random: u64, kind: Kind) -> ObjectId {
        ObjectId { generation, random, kind, cluster_id: self.cluster_id, topic_id: self.topic_id }
    }

    pub(crate) fn owns(&self, id: &ObjectId) -> bool {
        (id.cluster_id, id.topic_id) == (self.cluster_id, self.topic_id)
    }

    /// Reads a name below this folder. `None` unless tiered storage could have written it. The second value is false
    /// for what an unfinished write has left in a directory.
    pub(crate) fn identify(&self, name: &str) -> Option<(ObjectId, bool)> {
        let (name, is_whole) = name.split_once('#').map_or((name, true), |it| (it.0, false));
        let (generation, rest) = name.split_once('/')?.1.split_once('-')?;
        let random = u64::from_str_radix(rest.split_once('.')?.0, 16).ok()?;
        let generation = generation.parse().ok()?;
        let ids = [Kind::Data, Kind::Page, Kind::Root].map(|it| self.id(generation, random, it));
        ids.into_iter().find(|id| relative_name(id) == name).map(|id| (id, is_whole))
    }

    /// Whether tiered storage could have written this name below the folder of a topic.
    pub(crate) fn is_of_topic(cluster_id: ClusterId, topic_id: TopicId, name: &str) -> bool {
        name.split_once('/').is_some_and(|(number, rest)| {
            let folder = number.parse().map(|partition| Self { cluster_id, topic_id, partition });
            folder.is_ok_and(|it| it.identify(rest).is_some())
        })
    }
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.cluster_id, self.topic_id, self.partition)
    }
}
