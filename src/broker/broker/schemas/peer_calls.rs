//! The inter-broker requests of the built-in schema registry, between the leader of its topic `_schemas` and the other
//! brokers.

use std::sync::Arc;
use std::time::Duration;

use kontiki_schemas::registry::{Call, Failure};
use serde::{Deserialize, Serialize};

use super::{Position, TIMEOUT, unconfirmed};
use crate::broker::envelope::calls::PeerCall;
use crate::broker::{Broker, FetchPartition, FetchQuery, Partition, cold_read, disk_watch};
use crate::controller::Refusal;
use crate::metadata::MetadataImage;
use crate::metadata::config::schemas::{self, SCHEMAS_TOPIC};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::native::PartitionError;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::tasks::timeout;
use crate::types::{LeaderEpoch, NodeId, Offset, TopicIdPartition};

/// The most bytes in one read of `_schemas`. Large, because a broker that loads the topic copies much of its in-memory
/// schema indexes for each read.
const CHUNK_SIZE: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Leader {
    pub(super) partition: TopicIdPartition,
    pub(super) node: NodeId,
    pub(super) epoch: LeaderEpoch,
}

impl Leader {
    /// Returns the leader of `_schemas` in `image`. `None` if the registry is off or has no topic yet.
    pub(super) fn of(image: &MetadataImage) -> Option<Self> {
        let topic = image.topic(SCHEMAS_TOPIC).filter(|_| schemas::is_on(image))?;
        let (state, partition) =
            (topic.partition(0)?, TopicIdPartition { topic_id: topic.topic_id, partition: 0 });
        Some(Self { partition, node: state.leader, epoch: state.leader_epoch })
    }

    pub(super) fn at(self, offset: Offset) -> Position {
        Position { topic_id: self.partition.topic_id, leader_epoch: self.epoch, offset }
    }

    /// Returns the `_schemas` partition and the position of its high watermark. Succeeds only on the leader.
    pub(super) fn committed(self, broker: &Broker) -> Result<(Arc<Partition>, Position), Refusal> {
        let partition = broker.find_partition(self.partition).map_err(refusal)?;
        let end = partition.committed_under(&(self.epoch..=self.epoch)).map_err(refusal)?;
        let unsettled = || {
            Refusal::new(ErrorCode::OffsetNotAvailable, "the new leader waits for its followers")
        };
        Ok((partition, self.at(end.ok_or_else(unsettled)?)))
    }
}

fn refusal(error: PartitionError) -> Refusal {
    Refusal::new(error.code, error.message)
}

impl Broker {
    /// Sends `call` to the leader of `_schemas`. Gives up when the leader changes, because a
    /// frozen leader never answers.
    pub(super) async fn ask_writer<C: PeerCall>(
        &self,
        leader: Leader,
        call: C,
        within: Duration,
    ) -> Result<C::Reply, String> {
        let node = leader.node.known().ok_or_else(|| format!("{SCHEMAS_TOPIC} has no leader"))?;
        let mut applied = self.publication.applied();
        let replaced = async {
            while self.publication.with_image(Leader::of) == Some(leader)
                && applied.changed().await.is_ok()
            {}
        };
        let reply = tokio::select! {
            biased;
            reply = Box::pin(self.ask_any(node, call, within)) => reply,
            () = replaced => Err("it was replaced".to_owned()),
        };
        reply.map_err(|cause| format!("broker {node}, the leader of {SCHEMAS_TOPIC}: {cause}"))
    }

    /// Runs `call` on broker `node`, which may be this broker.
    pub(super) async fn ask_any<C: PeerCall>(
        &self,
        node: NodeId,
        call: C,
        within: Duration,
    ) -> Result<C::Reply, String> {
        let reply = match node == self.node_id() {
            true => timeout(within, call.serve(self)).await.map_err(|_| "timed out".to_owned())?,
            false => self.ask_peer(node, &call, within).await.map_err(|it| it.to_string())?,
        };
        reply.map_err(|it| it.message)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct FindSchemasEnd(pub(super) Leader);

impl Message for FindSchemasEnd {
    const SCHEMA: Schema = Schema { name: "FindSchemasEnd", number: 90, version: 1, level: 7 };
}

impl PeerCall for FindSchemasEnd {
    type Reply = Position;

    async fn serve(self, broker: &Broker) -> Result<Position, Refusal> {
        Ok(self.0.committed(broker)?.1)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct ReadSchemas {
    pub(super) leader: Leader,
    pub(super) from: Offset,
    /// The leader epoch of the caller's last batch before offset `from`, with which the leader detects a diverged log.
    pub(super) last_epoch: LeaderEpoch,
    pub(super) wait_ms: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct Batches {
    #[serde(with = "crate::codec::byte_string")]
    pub(super) bytes: Vec<u8>,
    pub(super) start: Offset,
    pub(super) next: Offset,
    pub(super) high_watermark: Offset,
    /// The revision of the leader's log before this read; `revision_after` is the one after it.
    /// Compaction changes the revision.
    pub(super) revision_before: u64,
    pub(super) revision_after: u64,
}

impl Message for ReadSchemas {
    const SCHEMA: Schema = Schema { name: "ReadSchemas", number: 91, version: 1, level: 7 };
}

impl PeerCall for ReadSchemas {
    /// The batches read. `None` if the caller's position has diverged from the leader's log or is out of range.
    type Reply = Option<Batches>;

    async fn serve(self, broker: &Broker) -> Result<Self::Reply, Refusal> {
        let Self { leader, from, last_epoch, wait_ms } = self;
        let partition = broker.find_partition(leader.partition).map_err(refusal)?;
        let revision = || disk_watch::on_log(partition.log(), || partition.log().revision());
        let revision_before = revision();
        let entry = FetchPartition {
            partition: leader.partition,
            leader_epoch: leader.epoch,
            last_fetched_epoch: last_epoch,
            fetch_offset: from.max(partition.log().first_offset()),
            bytes_max: CHUNK_SIZE,
        };
        let wait = Duration::from_millis(wait_ms.into());
        let query = FetchQuery {
            wait,
            bytes_min: 1,
            bytes_max: CHUNK_SIZE,
            entries: vec![entry],
            ..FetchQuery::default()
        };
        let fetched = match broker.fetch(&query, &|_| true).await.remove(0) {
            Ok(fetched) if fetched.diverging.is_none() => fetched,
            Err(error) if error.code != ErrorCode::OffsetOutOfRange => return Err(refusal(error)),
            _ => return Ok(None),
        };
        let mut bytes = vec![0; fetched.slice.size];
        let read = cold_read::run(!partition.log().is_recent(from), || {
            fetched.slice.read_exact(&mut bytes)
        })
        .await;
        read.map_err(|it| Refusal::new(it.code(), it.to_string()))?;
        Ok(Some(Batches {
            bytes,
            start: fetched.log_start_offset,
            next: fetched.slice.next_offset,
            high_watermark: fetched.high_watermark,
            revision_before,
            revision_after: revision(),
        }))
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct WriteSchemas(pub(super) Leader, pub(super) Call);

impl Message for WriteSchemas {
    const SCHEMA: Schema = Schema { name: "WriteSchemas", number: 92, version: 1, level: 7 };
}

impl PeerCall for WriteSchemas {
    type Reply = Result<String, Failure>;

    async fn serve(self, broker: &Broker) -> Result<Self::Reply, Refusal> {
        let written = timeout(TIMEOUT, broker.write_schemas(self.0, self.1)).await;
        Ok(written.unwrap_or_else(|_| Err(unconfirmed("it timed out"))))
    }
}

/// A request from the leader of `_schemas` to another broker, which answers once its schema registry has loaded the
/// topic up to this position.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct AwaitSchemas(pub(super) Position);

impl Message for AwaitSchemas {
    const SCHEMA: Schema = Schema { name: "AwaitSchemas", number: 93, version: 1, level: 7 };
}

impl PeerCall for AwaitSchemas {
    type Reply = ();

    async fn serve(self, broker: &Broker) -> Result<(), Refusal> {
        let reached = broker.schemas.reach(self.0).await;
        reached.map(drop).map_err(|it| Refusal::new(ErrorCode::RequestTimedOut, it.message))
    }
}
