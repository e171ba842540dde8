//! Decisions of the active controller: `(image, soft state, request, now, seed) -> Decision { records, reply }`.
//!
//! The shell in `quorum` begins a [`Turn`] on the applied image, decides all requests that wait, proposes the one batch
//! that comes out, and answers when it is applied. [`Liveness`] is the soft state: who has been heard of.
//!
//! Invariant: no tokio, no clock, no randomness, no `HashMap` iteration, no I/O. Nothing here changes an image that
//! anybody else sees.

#[cfg(test)]
mod absences_test;
mod barrier;
pub mod bridge_8;
mod brokers;
mod comparison;
pub mod config_limit;
mod configs;
mod create_partitions;
pub mod deleted;
mod drain;
pub mod dry_run;
#[cfg(test)]
mod dry_run_test;
pub mod envelope;
pub mod formats;
#[cfg(test)]
mod golden_test;
mod heartbeat;
#[cfg(test)]
mod history_test;
pub mod judge;
pub mod link;
mod kept_retention;
mod listening;
mod liveness;
pub mod former_offsets;
pub mod logins;
pub mod losses;
mod offline;
mod operations;
mod partition_budget;
mod partition_change;
mod partitions;
mod placement;
mod preferred;
mod producer_ids;
pub mod protection;
pub mod reasons;
mod reassignment;
pub use self::reassignment::awaited_replicas;
mod request;
pub mod retention_wait;
pub mod roles;
mod security;
#[cfg(test)]
mod static_defaults_test;
mod steps;
mod sweep;
pub mod sync_quorum;
#[cfg(test)]
mod test_support;
mod throttles;
pub mod tier;
pub mod topic_limits;
pub mod topic_use;
mod topics;
mod turn;

pub use comparison::{LogPosition, ReportLogsRequest};
pub use comparison::{Provenance, spans_epoch_gap};
pub use heartbeat::heartbeat_reply;
pub use liveness::{Liveness, LivenessConfig, LivenessEffect, ProbeVerdict};
pub use operations::CheckRemoval;
pub use operations::{
    BrokerLoad, BrokerOutlook, DiskUsage, NewOperation, OperationPlan, OperationReply,
    OperationRequest, StopCheck,
};
pub use operations::{
    ReplicaChange, move_warnings, vote_warnings, voters_wanted,
};
pub use preferred::misplaced;
pub use producer_ids::{era as quorum_recovery_count, next_era as next_producer_id_era};
pub use request::*;
pub use security::{NewToken, QuotaChange, SecurityReply, SecurityRequest, UserChange, UserSeed};
pub use security::{check_acl, check_user_name};
pub use steps::{STEP_MIN as EVICTION_STEP_MIN, stranded};
pub use configs::is_config_key;
pub use topics::{DEFAULT_REPLICATION_FACTOR, check_topic_name};
pub use turn::Planned;
pub use turn::{PendingReply, Turn};

use serde::de::DeserializeOwned;

use crate::codec;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::types::probes::mark;
use crate::types::{BrokerEpoch, ClusterId, MetadataIndex, NodeId, TimestampMs, TopicIdPartition};

/// What a request does: facts for the log, and an answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    pub records: Vec<MetadataRecord>,
    pub reply: Result<ControllerReply, Refusal>,
}

/// Everything a decision may depend on beside the image and the request.
#[derive(Debug, Clone, Copy)]
pub struct DecisionContext<'a> {
    pub now_ms: TimestampMs,
    pub seed: u64,
    pub liveness: &'a Liveness,
    pub defaults: &'a ClusterDefaults,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDefaults {
    pub partition_count: i32,
    /// `None`: min(3, registered brokers).
    pub replication_factor: Option<i16>,
    pub cluster_id: ClusterId,
}

/// What can be decided: calls of others, and what the controller's own soft state asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most are calls")]
pub enum DecisionRequest {
    Call(ControllerCall),
    Fence {
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        cause: String,
    },
    Unfence {
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        applied_index: MetadataIndex,
    },
    BeginControlledShutdown {
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
    },
    /// Its disk is stalled: others are to lead.
    Relieve {
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
    },
    /// What [`misplaced`] found.
    ElectPreferred {
        partitions: Vec<TopicIdPartition>,
    },
}

/// Above what a change of [`RECORDS_MAX`] records is answered with.
const ANSWER_SIZE_MAX: usize = 4 << 20;

/// One request makes no more topics, partitions and configs than this (replication.md 1.1 R8). Elections, moves and deletions
/// change what is there, and Kafka's tools ask for all of it at a time.
const RECORDS_MAX: usize = 10_000;

impl Decision {
    fn done(records: Vec<MetadataRecord>) -> Self {
        Self { records, reply: Ok(ControllerReply::Done) }
    }

    fn nothing() -> Self {
        Self::done(Vec::new())
    }

    fn refused(refusal: Refusal) -> Self {
        Self { records: Vec::new(), reply: Err(refusal) }
    }
}

/// Decides one request. `image` is the applied one plus the records of this turn.
pub fn decide(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    request: &DecisionRequest,
) -> Decision {
    let decided = match request {
        DecisionRequest::Call(call) => decide_once(image, context, call),
        DecisionRequest::Fence { node_id, broker_epoch, .. } => {
            Ok(brokers::fence(image, *node_id, *broker_epoch))
        }
        DecisionRequest::Unfence { node_id, broker_epoch, applied_index } => {
            brokers::unfence(image, *node_id, *broker_epoch, *applied_index)
        }
        DecisionRequest::BeginControlledShutdown { node_id, broker_epoch } => {
            brokers::begin_controlled_shutdown(image, *node_id, *broker_epoch)
        }
        DecisionRequest::Relieve { node_id, broker_epoch } => {
            brokers::relieve(image, context.liveness, *node_id, *broker_epoch)
        }
        DecisionRequest::ElectPreferred { partitions } => {
            Ok(preferred::elect(image, Some(partitions)))
        }
    };
    decided.unwrap_or_else(Decision::refused)
}

/// What a client sent first may come last, after its copy was answered and other changes were made (1.1 R4).
fn decide_once(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    call: &ControllerCall,
) -> Result<Decision, Refusal> {
    let Some(id) = call.once else { return decide_call(image, context, call) };
    if let Some((_, reply)) = image.answers.iter().find(|(known, _)| *known == id) {
        mark!("a change comes twice");
        let reply = bridge_8::read_reply(&call.request, reasons::read_answer(reply)?);
        return Ok(Decision { records: Vec::new(), reply });
    }
    let decided = decide_call(image, context, call);
    let mut decision = decided.unwrap_or_else(Decision::refused);
    let reply = reasons::write_answer(decision.reply.clone(), image.form());
    if reply.len() > ANSWER_SIZE_MAX {
        let reason = "the answer would be too large to be remembered; ask for less at a time";
        return Err(Refusal::new(ErrorCode::InvalidRequest, reason));
    }
    decision.records.push(MetadataRecord::Answer { id, reply: reply.into() });
    Ok(decision)
}

/// What the image remembers for a copy of a request.
fn stored_reply<T: DeserializeOwned>(reply: &[u8], size_max: u64) -> Result<T, Refusal> {
    codec::decode("stored reply", reply, size_max)
        .map_err(|error| Refusal::new(ErrorCode::UnknownServerError, error.to_string()))
}

fn decide_call(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    call: &ControllerCall,
) -> Result<Decision, Refusal> {
    match &call.request {
        ControllerRequest::Numbered(request) => {
            request.opened()?.decide(image, context, &call.principal)
        }
        ControllerRequest::RegisterBroker(request) => {
            configs::follow_static_defaults(image, brokers::register(image, context, request)?)
        }
        ControllerRequest::Heartbeat(request) => {
            let (reply, next) = heartbeat_reply(image, context.liveness, request)?;
            let records = match next {
                Some(next) => decide(image, context, &next).records,
                None => Vec::new(),
            };
            Ok(Decision { records, reply: Ok(ControllerReply::Heartbeat(reply)) })
        }
        ControllerRequest::AlterPartition(request) => partitions::alter_partitions(image, request),
        ControllerRequest::AllocateProducerIds { node_id, broker_epoch } => {
            producer_ids::allocate(image, context.now_ms, *node_id, *broker_epoch)
        }
        ControllerRequest::CreateTopics { topics, validate_only } => {
            topics::create(image, context, topics, *validate_only)
        }
        ControllerRequest::CreatePartitions { topics, validate_only } => {
            Ok(create_partitions::create(image, context, topics, *validate_only))
        }
        ControllerRequest::DeleteTopics { topics } => {
            Ok(topics::delete(image, context.now_ms, &call.principal, topics))
        }
        ControllerRequest::AlterConfigs { changes, validate_only } => {
            configs::alter(image, changes, *validate_only)
        }
        ControllerRequest::FinalizeFormat { level, validate_only } => {
            formats::finalize(image, *level, *validate_only)
        }
        ControllerRequest::Drain { node_id } => Ok(Decision {
            records: drain::drain(image, *node_id, false)?,
            reply: Ok(ControllerReply::Drain { index: image.index }),
        }),
        ControllerRequest::UnregisterBroker { node_id } => {
            configs::follow_static_defaults(image, brokers::unregister(image, *node_id)?)
        }
        ControllerRequest::ElectLeaders { partitions } => {
            Ok(preferred::elect(image, partitions.as_deref()))
        }
        ControllerRequest::AddVoter { .. }
        | ControllerRequest::RemoveVoter { .. }
        | ControllerRequest::TransferController { .. }
        | ControllerRequest::DescribeQuorum => {
            let reason = "the membership of the quorum is not decided by records";
            Err(Refusal::new(ErrorCode::InvalidRequest, reason))
        }
        ControllerRequest::ElectUnclean { partitions, leader } => {
            let decision = preferred::elect_unclean(image, partitions.as_deref(), *leader);
            Ok(losses::with_elections(image, decision, None))
        }
        ControllerRequest::Reassign { partitions } => Ok(reassignment::reassign(image, partitions)),
        ControllerRequest::ReportLogs(request) => {
            comparison::on_report(image, &context.liveness.log_reports, request)
        }
        ControllerRequest::ReportOffline(request) => offline::report(image, request),
        ControllerRequest::Operation(request) => {
            operations::decide(image, context.now_ms, &call.principal, request)
        }
        ControllerRequest::Security(request) => {
            security::decide_for_client(image, context.now_ms, &call.principal, request)
        }
    }
}
