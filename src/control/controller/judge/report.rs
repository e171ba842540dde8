//! The periodic reports that nodes send to the active controller about their health, and the controller's replies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::metadata::demotion::{Symptom, schema};
use crate::metadata::incomplete::IncompleteReplicas;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{BrokerEpoch, MetadataIndex, NodeId, TimestampMs, TopicIdPartition};

/// A node's health report to the active controller, sent about three times per broker session timeout. It is answered
/// with an `Option<(Standing, Option<Permit>)>`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkReport {
    pub applied_index: MetadataIndex,
    /// The latest pauses of the node's process, oldest first.
    pub stalls: Vec<Stall>,
    pub broker: Option<BrokerWork>,
    /// The nodes that have recently sent this node any control request. A node contacts all voters while the active
    /// controller does not answer it.
    pub callers: BTreeSet<NodeId>,
    pub wall_ms: TimestampMs,
    pub outcomes: BrokerOutcomes,
}

impl Message for WorkReport {
    const SCHEMA: Schema = Schema { version: 2, level: 8, ..schema("WorkReport", 1) };
}

/// The part of a node's periodic health report to the controller that says whether its broker can serve clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerOutcomes {
    /// The log directories that refuse client writes for lack of space.
    pub full_directories: Vec<String>,
    pub are_all_full: bool,
    /// True if some log directory has no room even for replicated records.
    pub refuses_replication: bool,
    /// The partitions for which client requests keep failing on this broker.
    pub failing: BTreeSet<TopicIdPartition>,
    /// For each partition that this broker leads, the replicas that lack the first records of the leader's log.
    pub incomplete: BTreeMap<TopicIdPartition, IncompleteReplicas>,
}

/// Permission from the active controller for a node to delete expired data. It is valid for a short time, counted from
/// when the node sent its report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permit {
    /// The metadata log index that the node must have applied before it deletes expired data. It covers every metadata
    /// change that the controller has acknowledged.
    pub metadata_index: MetadataIndex,
    /// The wall clock time that a majority of nodes agrees on, for expiring data. `None` while there is no such
    /// majority.
    pub agreed_time_ms: Option<TimestampMs>,
    /// The time of the clock that is furthest ahead.
    pub latest_time_ms: TimestampMs,
    pub clock: ClockVerdict,
}

/// Whether the controller finds that the reporting node's wall clock agrees with those of most nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClockVerdict {
    Agrees,
    /// The node's clock cannot be judged yet: it has only just jumped, or no majority of the nodes' clocks agrees.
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
    /// The replication streams from which this broker, as a follower, receives nothing, keyed by the leader's node id.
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

/// The active controller's reply to a node's periodic health report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    pub term: u64,
    /// How long the reporting node should wait for a silent peer before treating it as failed. Nonzero only if nodes of
    /// this cluster have recently stalled and come back.
    pub patience: Duration,
    /// The partitions that the reporting broker still leads, if it is cut off from metadata updates. It must serve no
    /// others. `None` means no restriction.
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
    /// True if the controller blames this node for the failure. False for a single broken connection between two nodes,
    /// and for a symptom that other nodes have too.
    pub is_blamed: bool,
    pub is_demoted: bool,
    pub cause: String,
}
