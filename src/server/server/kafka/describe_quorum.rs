//! DescribeQuorum: who leads the metadata log and how far the others are, which only the active controller knows.

use super::admin_call::AdminCall;
use super::admin_timeout;
use super::dispatch::Reply;
use super::refusal::{outcome_of, refused};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribeQuorumRequest, DescribeQuorumResponse, METADATA_TOPIC, QuorumListener, QuorumNode,
    QuorumPartition, QuorumReplica, QuorumTopic,
};
use crate::service::{ReplicaProgress, QuorumProgress};
use crate::types::NodeId;

/// The request has no timeout of its own.
const TIMEOUT_MS: i32 = 10_000;

pub(super) async fn handle(
    call: AdminCall,
    request: DescribeQuorumRequest,
) -> Reply<DescribeQuorumResponse> {
    let view = match call.service().describe_quorum(&call.context, admin_timeout(TIMEOUT_MS)).await {
        Ok(view) => view,
        Err(refusal) => {
            let (error_code, error_message) = outcome_of(&refusal);
            return DescribeQuorumResponse { error_code, error_message, ..Default::default() }
                .into();
        }
    };
    let topics = request.topics.into_iter().map(|topic| {
        let is_known = *topic.topic_name == *METADATA_TOPIC;
        let partitions = topic.partitions.iter().map(|asked| match asked.partition_index {
            0 if is_known => partition(&view),
            partition_index => {
                let (error_code, error_message) = refused(
                    ErrorCode::UnknownTopicOrPartition,
                    format!("the only partition with a quorum is {METADATA_TOPIC}-0"),
                );
                QuorumPartition { partition_index, error_code, error_message, ..Default::default() }
            }
        });
        QuorumTopic { partitions: partitions.collect(), topic_name: topic.topic_name }
    });
    let nodes = view.nodes().map(|node| QuorumNode {
        node_id: node.node_id.0,
        listeners: vec![QuorumListener {
            name: node.listener.to_string().into(),
            host: node.address.host.clone().into(),
            port: node.address.port,
        }],
    });
    DescribeQuorumResponse {
        topics: topics.collect(),
        nodes: nodes.collect(),
        ..Default::default()
    }
    .into()
}

fn partition(view: &QuorumProgress) -> QuorumPartition {
    let offset = |index: u64| i64::try_from(index).unwrap_or(i64::MAX);
    let replica = |replica: &ReplicaProgress| QuorumReplica {
        replica_id: replica.node_id.0,
        replica_directory_id: replica.directory_id,
        log_end_offset: replica.log_end_offset.map_or(-1, offset),
        last_fetch_timestamp: replica.last_fetch_ms.unwrap_or(-1),
        last_caught_up_timestamp: replica.last_caught_up_ms.unwrap_or(-1),
    };
    QuorumPartition {
        leader_id: view.leader_id.unwrap_or(NodeId::NONE).0,
        leader_epoch: i32::try_from(view.leader_epoch).unwrap_or(i32::MAX),
        high_watermark: offset(view.high_watermark),
        current_voters: view.voters.iter().map(replica).collect(),
        observers: view.observers.iter().map(replica).collect(),
        ..Default::default()
    }
}
