//! The stored format of a backup's index and manifests: a header line with version and checksum, then JSON.
//!
//! Versions are frozen by `tests/golden/backup-N`. A manifest that refers to objects of tiered storage has version 2, and one
//! that lacks records of the cluster has version 4.
//! Any change that an older reader must not ignore raises the version.

use std::collections::BTreeMap;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::gaps::Gap;
use super::rollback::Forgotten;
use super::salvage::Salvage;
use super::{Error, Part, Result};
use crate::metadata::protection::Scope;
use crate::metadata::roles::Roles;
use crate::metadata::security::{AclBinding, ResourceType};
use crate::metadata::tier;
use crate::record::BatchHeader;
use crate::types::xxh3::xxh3_64;
use crate::types::{Offset, ProducerId, TimestampMs};

const MAGIC: &str = "kontiki-backup";
/// The format versions that this release reads. The checksum does not cover the version, so no two of them
/// differ in just one bit.
const VERSIONS: [u32; 3] = [1, 2, 4];

pub(super) type Configs = BTreeMap<String, String>;

/// The backup's index file. It lists the generations that should exist, so that the loss of a manifest is noticed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Index {
    pub(super) cluster_id: String,
    /// The generation numbers, in ascending order.
    pub(super) generations: Vec<u32>,
}

/// The description of one backup generation: the cluster's topics, groups and settings at one point in time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) generation: u32,
    pub(super) cluster_id: String,
    pub(super) taken_ms: TimestampMs,
    pub(super) skipped: Vec<Part>,
    pub(super) topics: Vec<Topic>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) settings: Settings,
    /// The highest `offsets.retention.minutes` of the brokers. Earlier releases do not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) offsets_retention_minutes: Option<usize>,
    /// The brokers' defaults for group configs. Earlier releases do not record them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) group_defaults: Configs,
    /// For a scheduled backup, the id in the name of the marker object `CLUSTER_ID/identity/ID` in the bucket. It
    /// distinguishes clusters that have the same cluster id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) bucket_mark: Option<String>,
    /// For a scheduled backup, the reason why it was incomplete when it was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) problem: Option<String>,
    /// The data that an incomplete scheduled backup lacks, which `problem` summarizes. Earlier releases do not record
    /// it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) left_out: Vec<Gap>,
    /// True if this backup's generation number is also recorded in the cluster's metadata. If the metadata later lacks
    /// it, the next scheduled backup knows that the metadata was rolled back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_noted: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) forgotten: Vec<Forgotten>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Topic {
    pub(super) name: String,
    pub(super) id: String,
    pub(super) replication_factor: i16,
    /// The configs that are set on the topic itself.
    pub(super) configs: Configs,
    /// Effective values of the configs that delete records, wherever they were set.
    pub(super) retention: Configs,
    /// The configs that the topic inherited from its brokers, except those at the built-in default. `None` in backups
    /// of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) inherited: Option<Configs>,
    /// True if a broker with a replica of the topic had `log.cleaner.enable=false`. Earlier releases do not record it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_cleaner_off: bool,
    pub(super) partitions: Vec<Partition>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Partition {
    pub(super) start_offset: Offset,
    pub(super) end_offset: Offset,
    /// The root object, which lists the tiered storage objects that hold the partition's oldest records. Its end offset
    /// is above `start_offset`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) root: Option<tier::Part>,
    /// The data files, in offset order. The first may begin below `start_offset`, or below the end of the tiered objects.
    pub(super) files: Vec<DataFile>,
    /// The last batch that was copied. The next backup is incremental only if the log still has this batch.
    pub(super) last_batch: Option<BatchId>,
    /// Transactions without a marker below the end offset. A restore aborts them.
    pub(super) open: Vec<OpenTransaction>,
    /// Offsets of commit markers that came after the backup's consistent point. A restore writes abort markers there.
    pub(super) rolled_back: Vec<Offset>,
    /// What is still readable of a damaged partition. Set only during a partial restore.
    #[serde(skip)]
    pub(super) salvage: Option<Salvage>,
}

/// Record batches as the leader stored them, in `data/GENERATION/NUMBER.log`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct DataFile {
    pub(super) generation: u32,
    pub(super) number: u32,
    pub(super) size: u64,
    pub(super) checksum: String,
    pub(super) end_offset: Offset,
    /// The lowest `max_timestamp` among the file's batches.
    pub(super) oldest_ms: Option<TimestampMs>,
    /// Set by a partial restore if this data file is damaged. The other fields then describe only its intact prefix.
    #[serde(skip)]
    pub(super) is_prefix: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BatchId {
    pub(super) last_offset: Offset,
    pub(super) leader_epoch: i32,
    pub(super) crc: u32,
}

impl BatchId {
    pub(super) fn of(header: &BatchHeader) -> Self {
        Self {
            last_offset: header.last_offset(),
            leader_epoch: header.leader_epoch.0,
            crc: header.crc,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenTransaction {
    pub(super) producer_id: ProducerId,
    pub(super) producer_epoch: i16,
    pub(super) first_offset: Offset,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Group {
    pub(super) configs: Configs,
    /// The committed offsets, by topic name.
    pub(super) offsets: BTreeMap<String, Vec<GroupOffset>>,
    /// The start offsets of a share group, by topic. A release without share groups skips such a group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) share_offsets: BTreeMap<String, Vec<GroupOffset>>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct GroupOffset {
    pub(super) partition: i32,
    pub(super) offset: Offset,
    pub(super) metadata: String,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) cluster_configs: Configs,
    /// The dynamic configs of individual brokers, by node id.
    pub(super) broker_configs: BTreeMap<i32, Configs>,
    pub(super) acls: Vec<AclBinding>,
    pub(super) quotas: Vec<Quota>,
    /// The names of the SCRAM users, as a reminder to re-create them. Their credentials cannot be backed up, because brokers
    /// never disclose them.
    pub(super) users: Vec<String>,
    /// The protected topic names and prefixes. Earlier releases do not record them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) protections: Vec<Scope>,
    /// The limits of topic names and prefixes. Earlier releases do not record them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) limits: Vec<super::topic_limits::SavedLimits>,
    /// The members of each role. Earlier releases do not record them.
    #[serde(default, skip_serializing_if = "Roles::is_empty")]
    pub(super) roles: Roles,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Quota {
    /// The quota entity: a name for each of Kafka's entity types. `None` is the default entity.
    pub(super) entity: BTreeMap<String, Option<String>>,
    pub(super) values: BTreeMap<String, f64>,
}

/// The totals of one backup generation, for command output.
#[derive(Debug, Clone, Serialize)]
pub struct Summary {
    pub generation: u32,
    pub cluster_id: String,
    pub taken_ms: TimestampMs,
    pub topics: usize,
    pub partitions: usize,
    /// The bytes of records in this backup generation, including files that it shares with other generations.
    pub size: u64,
    /// The part of `size` that is in tiered storage objects.
    pub(crate) tiered_size: u64,
    pub groups: usize,
    pub broker_configs: usize,
    pub acls: usize,
    pub quotas: usize,
    /// Why this backup generation is incomplete, in one line. `None` if it is complete.
    pub problem: Option<String>,
    pub left_out: Vec<Gap>,
    pub forgotten: Vec<Forgotten>,
}

impl Partition {
    /// The offset at which the tiered objects end and the data files take over; 0 if there are no tiered objects.
    pub(super) fn tiered_end(&self) -> Offset {
        self.root.map_or(0, |root| root.end)
    }

    pub(super) fn size(&self) -> u64 {
        self.files.iter().map(|file| file.size).sum::<u64>() + self.tiered_size()
    }

    fn tiered_size(&self) -> u64 {
        match &self.salvage {
            Some(salvage) => salvage.objects.iter().map(|it| it.size).sum(),
            None => self.root.map_or(0, |root| root.size),
        }
    }
}

impl Topic {
    /// The root object (the top-level list of tiered objects) of each partition that has one, with the partition
    /// number.
    pub(super) fn roots(&self) -> impl Iterator<Item = (i32, tier::Part)> {
        (0..).zip(&self.partitions).filter_map(|(number, it)| Some((number, it.root?)))
    }

    pub(super) fn tiered_size(&self) -> u64 {
        self.partitions.iter().map(Partition::tiered_size).sum()
    }

    pub(super) fn size(&self) -> u64 {
        self.partitions.iter().map(Partition::size).sum()
    }

    /// The effective value of the retention config `key`, or `None` if the cleanup policy ignores retention.
    pub(super) fn deleting_config(&self, key: &str) -> Option<&String> {
        let value = |key: &str| self.configs.get(key).or_else(|| self.retention.get(key));
        value("cleanup.policy").filter(|it| it.contains("delete")).and(value(key))
    }

    pub(super) fn is_tiered(&self) -> bool {
        self.configs.get(tier::ENABLE).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &DataFile> {
        self.partitions.iter().flat_map(|partition| &partition.files)
    }
}

impl Settings {
    pub(super) fn topic_acls(&self) -> impl Iterator<Item = &AclBinding> {
        self.acls.iter().filter(|it| it.resource_type == ResourceType::Topic)
    }
}

impl Group {
    pub(super) fn is_share(&self) -> bool {
        !self.share_offsets.is_empty()
    }
}

impl Manifest {
    pub(super) fn files(&self) -> impl Iterator<Item = &DataFile> {
        self.topics.iter().flat_map(Topic::files)
    }

    pub(super) fn roots(&self) -> impl Iterator<Item = (i32, tier::Part)> {
        self.topics.iter().flat_map(Topic::roots)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let whole = if self.roots().next().is_some() { 2 } else { 1 };
        encode(if self.omission().is_some() { 4 } else { whole }, self)
    }

    pub(super) fn summary(&self) -> Summary {
        let settings = &self.settings;
        let configs = settings.broker_configs.values().chain([&settings.cluster_configs]);
        Summary {
            generation: self.generation,
            cluster_id: self.cluster_id.clone(),
            taken_ms: self.taken_ms,
            topics: self.topics.len(),
            partitions: self.topics.iter().map(|topic| topic.partitions.len()).sum(),
            size: self.topics.iter().map(Topic::size).sum(),
            tiered_size: self.topics.iter().map(Topic::tiered_size).sum(),
            groups: self.groups.len(),
            broker_configs: configs.map(BTreeMap::len).sum(),
            acls: settings.acls.len(),
            quotas: settings.quotas.len(),
            problem: self.problem.clone(),
            left_out: self.left_out.clone(),
            forgotten: self.forgotten.clone(),
        }
    }
}

pub(super) fn format_checksum(hash: u64) -> String {
    format!("{hash:016x}")
}

impl Index {
    pub(super) fn encode(&self) -> Vec<u8> {
        encode(1, self)
    }
}

fn encode(version: u32, value: &impl Serialize) -> Vec<u8> {
    let json = serde_json::to_string(value).expect("keys are strings or numbers") + "\n";
    format!("{MAGIC} {version} {}\n{json}", format_checksum(xxh3_64(json.as_bytes()))).into_bytes()
}

pub(super) fn decode<T: DeserializeOwned>(path: &Path, bytes: &[u8]) -> Result<T> {
    let no_header = || Error::damaged(path, "it has no valid header");
    let text = std::str::from_utf8(bytes).map_err(|_| Error::damaged(path, "it is not UTF-8"))?;
    let (header, json) = text.split_once('\n').ok_or_else(no_header)?;
    let mut words = header.splitn(3, ' ');
    let version = match (words.next(), words.next().map(str::parse::<u32>)) {
        (Some(MAGIC), Some(Ok(version))) => version,
        _ => return Err(no_header()),
    };
    if !VERSIONS.contains(&version) {
        return Err(Error::Refused(format!(
            "{} has backup format {version}, and this release reads formats {VERSIONS:?}; use the release that wrote it",
            path.display()
        )));
    }
    if words.next() != Some(&*format_checksum(xxh3_64(json.as_bytes()))) {
        return Err(Error::damaged(path, "its checksum does not match"));
    }
    serde_json::from_str(json).map_err(|error| Error::damaged(path, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn golden(name: &str) -> Vec<u8> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/backup-1");
        std::fs::read(dir.join(name)).unwrap()
    }

    #[test]
    fn golden_files_are_written_as_they_are_read() {
        let path = Path::new("golden");
        let index = golden("kontiki-backup");
        assert_eq!(decode::<Index>(path, &index).unwrap().encode(), index);
        for manifest in [golden("manifest-1"), golden("manifest-2")] {
            assert_eq!(decode::<Manifest>(path, &manifest).unwrap().encode(), manifest);
        }
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_refused() {
        let (path, bytes) = (Path::new("index"), golden("kontiki-backup"));
        for at in 0..bytes.len() {
            assert!(decode::<Index>(path, &bytes[..at]).is_err(), "cut at {at}");
            for bit in 0..8 {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << bit;
                assert!(decode::<Index>(path, &flipped).is_err(), "bit {bit} of byte {at}");
            }
        }
    }
}
