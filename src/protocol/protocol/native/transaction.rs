//! What coordinators of transactions and leaders of partitions say to each other.

use serde::{Deserialize, Serialize};

use crate::protocol::ErrorCode;
use crate::types::{IncarnationId, ProducerId, TopicIdPartition, TopicPartition};

/// From a leader to the coordinator: the producer writes to these partitions, and is it allowed to?
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnlistRequest {
    pub transactional_id: String,
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    pub partitions: Vec<TopicPartition>,
    /// Adds nothing: the producer says itself what it writes to.
    pub verify_only: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnlistReply {
    /// One for each partition.
    pub codes: Result<Vec<ErrorCode>, ErrorCode>,
}

/// From the coordinator to a leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteMarkersRequest {
    /// The broker of the coordinator, in the life in which it counts its requests.
    pub sender: IncarnationId,
    pub number: u64,
    /// Requests up to this one will not be waited for any more: what was not answered comes again.
    pub given_up: u64,
    pub markers: Vec<Marker>,
}

/// The end of a transaction in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    pub partition: TopicIdPartition,
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    pub commit: bool,
    pub coordinator_epoch: i32,
    /// The epoch of the producer is greater than any that it wrote with.
    pub is_epoch_bumped: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteMarkersReply {
    /// One for each marker.
    pub codes: Vec<ErrorCode>,
}
