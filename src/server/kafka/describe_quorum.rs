//! DescribeQuorum: who leads the metadata log and how far the others are, which only the active controller knows.

use super::dispatch::{Call, Reply};
use super::refusal::{outcome_of, unexpected_reply};
use crate::controller::{ControllerReply, ControllerRequest};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribeQuorumRequest, DescribeQuorumResponse, METADATA_TOPIC, QuorumListener, QuorumNode,
    QuorumPartition, QuorumReplica, QuorumTopic,
};
use crate::protocol::native::{QuorumMember, QuorumStatus};
use crate::types::{NodeId, TimestampMs, Uuid, time};

/// The request has no timeout of its own.
const TIMEOUT_MS: i32 = 10_000;

pub(super) async fn handle(
    call: Call,
    request: DescribeQuorumRequest,
) -> Reply<DescribeQuorumResponse> {
    let status = match call.submit(ControllerRequest::DescribeQuorum, TIMEOUT_MS).await {
        Ok(ControllerReply::Quorum(status)) => Ok(status),
        Ok(_) => Err(unexpected_reply()),
        Err(refusal) => Err(refusal),
    };
    let status = match status {
        Ok(status) => status,
        Err(refusal) => {
            let (error_code, error_message) = outcome_of(&refusal);
            return DescribeQuorumResponse { error_code, error_message, ..Default::default() }
                .into();
        }
    };
    let topics = request.topics.into_iter().map(|topic| {
        let is_known = *topic.topic_name == *METADATA_TOPIC;
        let partitions = topic.partitions.iter().map(|asked| match asked.partition_index {
            0 if is_known => partition(&status, time::wall_ms()),
            partition_index => QuorumPartition {
                partition_index,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
                ..Default::default()
            },
        });
        QuorumTopic { partitions: partitions.collect(), topic_name: topic.topic_name }
    });
    let members = status.voters.iter().chain(&status.learners);
    let nodes = members.map(|member| QuorumNode {
        node_id: member.node_id.0,
        listeners: vec![QuorumListener {
            name: "CONTROLLER".into(),
            host: member.peer.host.clone().into(),
            port: member.peer.port,
        }],
    });
    DescribeQuorumResponse {
        topics: topics.collect(),
        nodes: nodes.collect(),
        ..Default::default()
    }
    .into()
}

fn partition(status: &QuorumStatus, now: TimestampMs) -> QuorumPartition {
    let offset = |index: u64| i64::try_from(index).unwrap_or(i64::MAX);
    let replica = |member: &QuorumMember| {
        let is_leader = status.leader_id == Some(member.node_id);
        let lag = if is_leader { 0 } else { member.lag.unwrap_or(status.last_log_index + 1) };
        let mut directory = [0; 16];
        directory[8..].copy_from_slice(&member.raft_node_id.to_be_bytes());
        // When the others were heard is not known here; the leader hears itself.
        let heard = if is_leader { now } else { -1 };
        QuorumReplica {
            replica_id: member.node_id.0,
            replica_directory_id: Uuid(directory),
            log_end_offset: offset((status.last_log_index + 1).saturating_sub(lag)),
            last_fetch_timestamp: heard,
            last_caught_up_timestamp: heard,
        }
    };
    QuorumPartition {
        leader_id: status.leader_id.unwrap_or(NodeId::NONE).0,
        leader_epoch: i32::try_from(status.term).unwrap_or(i32::MAX),
        high_watermark: offset(status.applied_index + 1),
        current_voters: status.voters.iter().map(replica).collect(),
        observers: status.learners.iter().map(replica).collect(),
        ..Default::default()
    }
}
