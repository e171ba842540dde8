//! Reserves memory from the `requests.memory.bytes` budget for the requests of a Kafka connection.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::Front;
use crate::protocol::kafka::Api;
use crate::server::memory::work::{LISTING_SIZE_MIN, Lane, ROW_SIZE, Reservation, WorkMemory};

/// The estimated size, in bytes, of one resource's configs in a response.
const CONFIGS_SIZE: usize = 8 << 10;

/// The memory reservation of a connection's current non-pipelined request. The handler may replace the reservation, and it
/// is adjusted to the real size once the response is built.
#[derive(Debug)]
pub(super) struct Account {
    pub(super) memory: Arc<WorkMemory>,
    held: Mutex<Reservation>,
}

impl Account {
    pub(super) fn new(memory: &Arc<WorkMemory>) -> Arc<Self> {
        Arc::new(Self { memory: memory.clone(), held: Mutex::default() })
    }

    pub(super) fn replace(&self, reservation: Reservation) -> Reservation {
        std::mem::replace(&mut self.held.lock(), reservation)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.held.lock().is_empty()
    }

    /// Waits until `size` bytes for building the response can be reserved from the memory pools of the request class
    /// `lane`. Call it at most once per request.
    pub(super) async fn reserve(&self, lane: Lane, size: usize) {
        self.replace(self.memory.reserve(lane, size).await);
    }

    /// Like [`Self::reserve`], for a fetch of `rows` partitions. Returns how long the fetch may wait for records, which is
    /// at most `wait`.
    pub(super) async fn reserve_fetch(&self, rows: usize, mut wait: Duration) -> Duration {
        self.replace(self.memory.reserve_fetch(rows, &mut wait).await);
        wait
    }

    /// Cancels the delay before the connection's next request, which is imposed when a fetch gets no memory to wait for
    /// records. Called when the fetch found enough records, so it would not have waited anyway.
    pub(super) fn on_fetch_satisfied(&self) {
        self.held.lock().pause = Duration::ZERO;
    }
}

/// Returns the lane (a class of requests with its own memory pools) of `api`. `None` for the requests that keep
/// producers and group members alive, which only `queued.max.request.bytes` bounds.
pub(super) fn lane_of(api: Api) -> Option<Lane> {
    match api {
        Api::Produce
        | Api::ApiVersions
        | Api::SaslHandshake
        | Api::SaslAuthenticate
        | Api::JoinGroup
        | Api::SyncGroup
        | Api::Heartbeat
        | Api::LeaveGroup
        | Api::ConsumerGroupHeartbeat
        | Api::ShareGroupHeartbeat
        | Api::StreamsGroupHeartbeat
        | Api::InitProducerId
        | Api::AddOffsetsToTxn
        | Api::EndTxn
        | Api::WriteTxnMarkers => None,
        Api::OffsetCommit
        | Api::TxnOffsetCommit
        | Api::AddPartitionsToTxn
        | Api::ShareAcknowledge => Some(Lane::Commit),
        Api::Fetch | Api::ShareFetch => Some(Lane::Fetch),
        Api::Metadata
        | Api::FindCoordinator
        | Api::ListOffsets
        | Api::OffsetFetch
        | Api::OffsetForLeaderEpoch
        | Api::GetTelemetrySubscriptions
        | Api::PushTelemetry => Some(Lane::Lookup),
        _ => Some(Lane::Admin),
    }
}

/// Estimates the memory to reserve before the handler runs, for a request of `size` bytes that has `elements` array
/// elements.
///
/// `None` if the API is exempt from the memory budget, or if its handler makes the reservation itself. The estimate
/// limits how many responses are built at once; a built response is charged at its real size.
pub(super) fn estimate(
    front: &Front,
    api: Api,
    size: usize,
    elements: usize,
) -> Option<(Lane, usize)> {
    let lane = lane_of(api)?;
    let broker = front.service.as_deref();
    let reply = match api {
        Api::Fetch | Api::ShareFetch | Api::Metadata | Api::OffsetFetch => return None,
        Api::CreateTopics => elements * CONFIGS_SIZE,
        Api::DescribeConfigs => LISTING_SIZE_MIN + elements * CONFIGS_SIZE,
        Api::DescribeGroups
        | Api::ConsumerGroupDescribe
        | Api::ShareGroupDescribe
        | Api::StreamsGroupDescribe => LISTING_SIZE_MIN + broker.map_or(0, |it| it.member_bytes()),
        Api::ListGroups | Api::DescribeShareGroupOffsets => {
            LISTING_SIZE_MIN + broker.map_or(0, |it| it.group_rows()) * ROW_SIZE
        }
        Api::ListTransactions | Api::DescribeTransactions | Api::DescribeProducers => {
            LISTING_SIZE_MIN + broker.map_or(0, |it| it.producer_rows()) * ROW_SIZE
        }
        Api::DescribeLogDirs
        | Api::DescribeTopicPartitions
        | Api::ElectLeaders
        | Api::ListPartitionReassignments
        | Api::ListConfigResources => {
            LISTING_SIZE_MIN + front.admin_service.metadata_rows() * ROW_SIZE
        }
        Api::DescribeAcls
        | Api::DeleteAcls
        | Api::DescribeClientQuotas
        | Api::DescribeUserScramCredentials
        | Api::DescribeDelegationToken => LISTING_SIZE_MIN,
        _ => 0,
    };
    Some((lane, 2 * size + elements * ROW_SIZE + reply))
}
