//! What the requests of a Kafka connection reserve of `requests.memory.bytes`.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::Front;
use crate::protocol::kafka::Api;
use crate::server::memory::work::{LISTING_SIZE_MIN, Lane, ROW_SIZE, Reservation, WorkMemory};

/// Bytes built for the configs of one resource.
const CONFIGS_SIZE: usize = 8 << 10;

/// The reservation of the one request that a connection serves alone. Its handler changes it, and its reply settles it.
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

    /// Waits for room to build about `size` bytes. At most once for each request.
    pub(super) async fn reserve(&self, lane: Lane, size: usize) {
        self.replace(self.memory.reserve(lane, size).await);
    }

    /// [`Self::reserve`] for a fetch. Returns how long it may wait for records.
    pub(super) async fn reserve_fetch(&self, rows: usize, mut wait: Duration) -> Duration {
        self.replace(self.memory.reserve_fetch(rows, &mut wait).await);
        wait
    }

    /// The fetch would not have waited anyway, so its client need not pause.
    pub(super) fn on_fetch_satisfied(&self) {
        self.held.lock().pause = Duration::ZERO;
    }
}

/// `None` for the requests that keep producers and members alive. They are bounded by `queued.max.request.bytes`.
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

/// What to reserve before the handler runs, for a frame of `size` bytes with so many array elements.
///
/// `None` if the request has no lane, or its handler reserves for itself. The estimate bounds how many replies are built at
/// once. Afterwards their real size counts.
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
