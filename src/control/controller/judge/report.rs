//! The periodic reports that nodes send to the active controller about their health, and the controller's replies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::metadata::demotion::{OUTCOMES_LEVEL, Symptom, schema};
use crate::metadata::incomplete::IncompleteReplicas;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{BrokerEpoch, MetadataIndex, NodeId, TimestampMs, TopicIdPartition};

/// A node's health report to the active controller, sent about three times per broker session timeout. It is answered
/// with an `Option<Standing>`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkReport {
    pub applied_index: MetadataIndex,
    /// The latest pauses of the node's process, oldest first.
    pub stalls: Vec<Stall>,
    pub broker: Option<BrokerWork>,
    /// The nodes that have recently called this node. A node calls all voters while the active controller does not answer it.
    pub callers: BTreeSet<NodeId>,
}

impl Message for WorkReport {
    const SCHEMA: Schema = schema("WorkReport", 1);
}

/// Replaces [`WorkReport`] from format level 8 on. It is answered with an `Option<(Standing, Option<Permit>)>`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkReportV2 {
    pub work: WorkReport,
    pub wall_ms: TimestampMs,
    pub outcomes: BrokerOutcomes,
}

impl Message for WorkReportV2 {
    const SCHEMA: Schema = Schema { version: 2, level: OUTCOMES_LEVEL, ..WorkReport::SCHEMA };
}

/// The part of a report that says whether a broker can serve its clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerOutcomes {
    /// The log directories that refuse client writes for lack of space.
    pub full_directories: Vec<String>,
    pub are_all_full: bool,
    /// True if some log directory has no room even for replicated records.
    pub refuses_replication: bool,
    /// For the partitions that this broker leads, the in-sync replicas that lack the leader's first records.
    pub failing: BTreeSet<TopicIdPartition>,
    /// The incomplete replicas of the partitions that this broker leads.
    pub incomplete: BTreeMap<TopicIdPartition, IncompleteReplicas>,
}

/// Permission from the active controller for a node to delete expired data. It is valid for a short time, counted from
/// when the node sent its report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permit {
    /// The metadata index that the node must apply before it expires data. It includes every acknowledged change.
    pub metadata_index: MetadataIndex,
    /// The wall clock time that a majority of nodes agrees on. `None` while there is no such majority.
    pub agreed_time_ms: Option<TimestampMs>,
    /// The time of the clock that is furthest ahead.
    pub latest_time_ms: TimestampMs,
    pub clock: ClockVerdict,
}

/// Whether the controller finds that the reporting node's wall clock agrees with those of most nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClockVerdict {
    Agrees,
    /// The clock has only just jumped, or no majority of clocks agrees.
    Unsettled,
    Wrong,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    pub age: Duration,
    pub length: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerWork {
    pub broker_epoch: BrokerEpoch,
    /// The replica streams that deliver nothing, by leader.
    pub failing_streams: BTreeMap<NodeId, StreamFailure>,
    /// The median time of recent syncs in the slowest log directory, and its path. `None` without recent syncs.
    pub sync_time: Option<(Duration, String)>,
    pub disk_stall: Duration,
    /// The latest checks of the tiered storage bucket. `None` without tiered storage, and before the first check.
    pub bucket: Option<BucketChecks>,
}

/// A broker's latest run of bucket checks that all had the same outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketChecks {
    pub passed: bool,
    pub first_age: Duration,
    pub last_age: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamFailure {
    pub length: Duration,
    pub error: String,
}

/// The active controller's reply to a node's work report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    pub term: u64,
    /// How long to wait for a silent node before treating it as failed. Nonzero only if nodes of this cluster have
    /// recently stalled and come back.
    pub patience: Duration,
    /// For a broker that gets no metadata: the partitions that it still leads.
    pub still_led: Option<BTreeSet<TopicIdPartition>>,
}

/// Asks the active controller for the partial failures that it has detected. It is answered with an
/// `Option<Vec<Finding>>`.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListFindings;

impl Message for ListFindings {
    const SCHEMA: Schema = schema("ListFindings", 2);
}

/// A sign of partial failure that the active controller has detected on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub node: NodeId,
    pub symptom: Symptom,
    /// The other ends of the failing connections.
    pub peers: Vec<NodeId>,
    /// True if the node is considered at fault. False for a single broken link, and for a symptom that other nodes have too.
    pub is_blamed: bool,
    pub is_demoted: bool,
    pub cause: String,
}
