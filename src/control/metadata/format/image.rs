//! The layout of an image in snapshots and in the replay digest.
//!
//! These types never change. Adding a field to `MetadataImage` breaks the build here, until a new format level has a
//! layout that stores the field and this layout supplies its default. Maps are lists of pairs in key order.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::metadata::security::AccessChanges;
use crate::metadata::shared_states::SharedStates;
use crate::metadata::tables::{TableId, Tables};
use crate::metadata::{
    Absence, AbsenceReason, BrokerImage, Features, LeaderRecovery, MetadataImage, OfflineImage,
    PartitionImage, RegisterBrokerRecord, TopicImage,
};
use crate::types::{
    BrokerEpoch, ConfigResource, Endpoints, LeaderEpoch, NodeId, PartitionEpoch, TopicIdPartition,
    Uuid,
};

/// The body of a snapshot from format level 9 on.
#[derive(Serialize, Deserialize)]
pub(in crate::metadata) struct SnapshotV9 {
    image: ImageV1,
    tables: Vec<(TableId, Vec<RowV9>)>,
    absence_reasons: BTreeMap<NodeId, AbsenceReason>,
}

#[derive(Serialize, Deserialize)]
struct RowV9 {
    #[serde(with = "crate::codec::byte_string")]
    key: Vec<u8>,
    #[serde(with = "crate::codec::byte_string")]
    value: Vec<u8>,
}

impl SnapshotV9 {
    pub(in crate::metadata) fn freeze(image: &MetadataImage) -> Self {
        let row = |(key, value): (&[u8], &[u8])| RowV9 { key: key.to_vec(), value: value.to_vec() };
        let tables = image.tables.encoded().map(|(id, rows)| (id, rows.map(row).collect()));
        let absence_reasons = image.absences.iter().map(|(id, it)| (*id, it.reason)).collect();
        Self { image: ImageV1::freeze(image), tables: tables.collect(), absence_reasons }
    }

    /// Fails, with the reason, for a row that replay would refuse, or an absence without a reason.
    pub(in crate::metadata) fn thaw(self) -> Result<MetadataImage, String> {
        let mut image = self.image.thaw(|id, _| self.absence_reasons.get(&id).copied())?;
        for (id, rows) in self.tables {
            rows.into_iter().try_for_each(|row| image.put_encoded_row(id, &row.key, &row.value))?;
        }
        Ok(image)
    }
}

/// An image without its tables and the reasons of its absences.
#[derive(Serialize, Deserialize)]
pub(in crate::metadata) struct ImageV1 {
    index: u64,
    batch_index: u64,
    batch_count: u64,
    time_ms: i64,
    brokers: Vec<(NodeId, BrokerV1)>,
    topics: Vec<(Uuid, TopicV1)>,
    topic_ids: Vec<(Arc<str>, Uuid)>,
    configs: Vec<(ConfigResource, Vec<(String, String)>)>,
    features: Vec<(String, i16)>,
    next_producer_id: i64,
    sequences: Vec<(NodeId, (u64, Vec<u8>))>,
    digest: u128,
    offline: Vec<(NodeId, OfflineV1)>,
    unclean: Vec<(TopicIdPartition, LeaderEpoch)>,
    absences: Vec<(NodeId, (i64, String))>,
    answers: Vec<(Uuid, Arc<[u8]>)>,
}

#[derive(Serialize, Deserialize)]
pub(in crate::metadata) struct BrokerV1 {
    node_id: NodeId,
    incarnation: Uuid,
    raft_node_id: u64,
    directory_ids: Vec<Uuid>,
    endpoints: Endpoints,
    rack: Option<String>,
    features: Features,
    broker_epoch: BrokerEpoch,
    fenced: bool,
    in_controlled_shutdown: bool,
    shutdown_index: u64,
}

#[derive(Serialize, Deserialize)]
struct TopicV1 {
    topic_id: Uuid,
    name: Arc<str>,
    #[serde(deserialize_with = "deserialize_partitions")]
    partitions: Vec<SharedPartition>,
}

/// Deserialises the partitions of one topic and makes equal states share one allocation at once, so that the duplicates
/// of a whole snapshot are never in memory together.
fn deserialize_partitions<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<SharedPartition>, D::Error> {
    let mut states = SharedStates::default();
    let partitions = Vec::<SharedPartition>::deserialize(from)?;
    Ok(partitions.into_iter().map(|it| SharedPartition(states.share(&it.0))).collect())
}

/// A shared partition state that is serialised with the layout of [`PartitionV1`]. It converts during encoding, so that
/// a snapshot needs no copy of all partitions.
struct SharedPartition(Arc<PartitionImage>);

impl Serialize for SharedPartition {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        PartitionV1::freeze(&self.0).serialize(to)
    }
}

impl<'de> Deserialize<'de> for SharedPartition {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        PartitionV1::deserialize(from).map(|it| Self(Arc::new(it.thaw())))
    }
}

#[derive(Serialize, Deserialize)]
struct PartitionV1<'a> {
    replicas: Cow<'a, [NodeId]>,
    isr: Cow<'a, [NodeId]>,
    elr: Cow<'a, [NodeId]>,
    last_known_elr: Cow<'a, [NodeId]>,
    leader: NodeId,
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    adding: Cow<'a, [NodeId]>,
    removing: Cow<'a, [NodeId]>,
    recovery: LeaderRecovery,
}

#[derive(Serialize, Deserialize)]
struct OfflineV1 {
    directories: BTreeMap<String, String>,
    replicas: BTreeSet<TopicIdPartition>,
}

fn to_pairs<K: Ord + Clone, V, W>(map: &OrdMap<K, V>, convert: impl Fn(&V) -> W) -> Vec<(K, W)> {
    map.iter().map(|(key, value)| (key.clone(), convert(value))).collect()
}

fn to_map<K: Ord + Clone, V: Clone, W>(
    pairs: Vec<(K, W)>,
    mut convert: impl FnMut(W) -> V,
) -> OrdMap<K, V> {
    pairs.into_iter().map(|(key, value)| (key, convert(value))).collect()
}

impl ImageV1 {
    pub(in crate::metadata) fn freeze(image: &MetadataImage) -> Self {
        Self {
            index: image.index,
            batch_index: image.batch_index,
            batch_count: image.batch_count,
            time_ms: image.time_ms,
            brokers: to_pairs(&image.brokers, |broker| BrokerV1::freeze(broker)),
            topics: to_pairs(&image.topics, |topic| TopicV1 {
                topic_id: topic.topic_id,
                name: topic.name.clone(),
                partitions: topic.partitions.iter().cloned().map(SharedPartition).collect(),
            }),
            topic_ids: to_pairs(&image.topic_ids, Clone::clone),
            configs: to_pairs(&image.configs, |configs| to_pairs(configs, Clone::clone)),
            features: to_pairs(&image.features, Clone::clone),
            next_producer_id: image.next_producer_id,
            sequences: to_pairs(&image.sequences, Clone::clone),
            digest: image.digest,
            offline: to_pairs(&image.offline, |offline| OfflineV1 {
                directories: offline.directories.clone(),
                replicas: offline.replicas.clone(),
            }),
            unclean: to_pairs(&image.unclean, Clone::clone),
            absences: to_pairs(&image.absences, |it| (it.since_ms, it.because.clone())),
            answers: image.answers.iter().cloned().collect(),
        }
    }

    /// `reason_of` gets the broker and the summary of each absence.
    pub(in crate::metadata) fn thaw(
        self,
        reason_of: impl Fn(NodeId, &str) -> Option<AbsenceReason>,
    ) -> Result<MetadataImage, String> {
        let absences = self.absences.into_iter().map(|(id, (since_ms, because))| {
            let reason = reason_of(id, &because)
                .ok_or_else(|| format!("the absence of broker {id} has no reason"))?;
            Ok((id, Absence { since_ms, because, reason }))
        });
        let mut states = SharedStates::default();
        Ok(MetadataImage {
            index: self.index,
            batch_index: self.batch_index,
            batch_count: self.batch_count,
            time_ms: self.time_ms,
            brokers: to_map(self.brokers, |broker| Arc::new(broker.thaw())),
            topics: to_map(self.topics, |TopicV1 { topic_id, name, partitions }| {
                let partitions = partitions.iter().map(|it| states.share(&it.0)).collect();
                Arc::new(TopicImage { topic_id, name, partitions })
            }),
            topic_ids: self.topic_ids.into_iter().collect(),
            configs: to_map(self.configs, |configs| configs.into_iter().collect()),
            tables: Tables::default(),
            access_changes: AccessChanges::unknown_until(self.batch_index),
            features: self.features.into_iter().collect(),
            next_producer_id: self.next_producer_id,
            sequences: self.sequences.into_iter().collect(),
            digest: self.digest,
            offline: to_map(self.offline, |OfflineV1 { directories, replicas }| {
                Arc::new(OfflineImage { directories, replicas })
            }),
            unclean: self.unclean.into_iter().collect(),
            absences: absences.collect::<Result<_, String>>()?,
            answers: Arc::new(self.answers.into()),
        })
    }
}

impl BrokerV1 {
    pub(in crate::metadata) fn freeze(broker: &BrokerImage) -> Self {
        Self {
            node_id: broker.registration.node_id,
            incarnation: broker.registration.incarnation,
            raft_node_id: broker.registration.raft_node_id,
            directory_ids: broker.registration.directory_ids.clone(),
            endpoints: broker.registration.endpoints.clone(),
            rack: broker.registration.rack.clone(),
            features: broker.registration.features.clone(),
            broker_epoch: broker.broker_epoch,
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
            shutdown_index: broker.shutdown_index,
        }
    }

    fn thaw(self) -> BrokerImage {
        BrokerImage {
            registration: RegisterBrokerRecord {
                node_id: self.node_id,
                incarnation: self.incarnation,
                raft_node_id: self.raft_node_id,
                directory_ids: self.directory_ids,
                endpoints: self.endpoints,
                rack: self.rack,
                features: self.features,
            },
            broker_epoch: self.broker_epoch,
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            shutdown_index: self.shutdown_index,
        }
    }
}

impl<'a> PartitionV1<'a> {
    fn freeze(partition: &'a PartitionImage) -> Self {
        Self {
            replicas: Cow::Borrowed(&partition.replicas),
            isr: Cow::Borrowed(&partition.isr),
            elr: Cow::Borrowed(&partition.elr),
            last_known_elr: Cow::Borrowed(&partition.last_known_elr),
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            adding: Cow::Borrowed(&partition.adding),
            removing: Cow::Borrowed(&partition.removing),
            recovery: partition.recovery,
        }
    }

    fn thaw(self) -> PartitionImage {
        PartitionImage {
            replicas: self.replicas.into_owned(),
            isr: self.isr.into_owned(),
            elr: self.elr.into_owned(),
            last_known_elr: self.last_known_elr.into_owned(),
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            adding: self.adding.into_owned(),
            removing: self.removing.into_owned(),
            recovery: self.recovery,
        }
    }
}
