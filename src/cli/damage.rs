//! Asks a broker why its replica is damaged. The cluster metadata only says that it is offline.

use std::time::Duration;

use crate::client::{Admin, ReadReplicaRequest};
use crate::protocol::ErrorCode;
use crate::types::{NodeId, TopicIdPartition};

/// The broker may be unreachable, and the commands that ask have an answer without it.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// `None` if the replica is readable, or its broker does not answer.
pub(super) async fn find_reason(
    admin: &Admin,
    node: NodeId,
    partition: TopicIdPartition,
) -> Option<String> {
    let request =
        ReadReplicaRequest { partition, from: 0, upper: 0, bytes_max: 1, with_bytes: false };
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, admin.read_replica(node, request)).await;
    let error = answer.ok()?.err()?;
    (error.code() == Some(ErrorCode::KafkaStorageError)).then(|| error.to_string())
}
