//! Decisions about the format level: the level of a new or migrated cluster, finalising an upgrade, and refusing
//! requests and records of a level that the cluster has not finalised.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::request::refuse;
use super::{ControllerReply, ControllerRequest, Decision, DecisionRequest, Refusal};
use crate::metadata::operations::OPERATIONS_LEVEL;
use crate::metadata::security::SECURITY_LEVEL;
use crate::metadata::{
    Cause, FORMAT_FEATURE, FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, MetadataBatch, MetadataImage,
    MetadataRecord, batch_version,
};
use crate::protocol::ErrorCode;
use crate::types::gather::Gather;
use crate::types::{NodeId, TimestampMs};

/// The batch that must precede every decision while `image` is below the supported `levels`. A new cluster gets the
/// newest level. An old one gets the oldest, so that the previous release can still open it.
///
/// Unlike a finalisation, it ignores the registrations, which are those of binaries that have stopped.
pub fn first_batch(
    image: &MetadataImage,
    levels: &RangeInclusive<i16>,
    controller_epoch: u64,
    now_ms: TimestampMs,
) -> Option<MetadataBatch> {
    if image.format_level() >= *levels.start() {
        return None;
    }
    let (level, verb) = match image.is_new() {
        true => (*levels.end(), "start at"),
        false => (*levels.start(), "migrate to"),
    };
    let (records, request) = (vec![level_record(level)], format!("{verb} format level {level}"));
    Some(MetadataBatch {
        version: batch_version(image, &records),
        basis: image.batch_index,
        controller_epoch,
        time_ms: now_ms.max(image.time_ms),
        causes: vec![Cause { principal: "controller".to_owned(), request, record_count: 1 }],
        records,
    })
}

impl ControllerRequest {
    /// The format level that the cluster must have finalised before this request may be sent or handled.
    pub fn format_level(&self) -> i16 {
        match self {
            // An unreadable envelope is refused at every level.
            Self::Numbered(request) => request.opened().map_or(1, |it| it.schema.level),
            Self::RegisterBroker(_)
            | Self::Heartbeat(_)
            | Self::AlterPartition(_)
            | Self::AllocateProducerIds { .. }
            | Self::CreateTopics { .. }
            | Self::DeleteTopics { .. }
            | Self::AlterConfigs { .. }
            | Self::Drain { .. }
            | Self::UnregisterBroker { .. }
            | Self::ReportOffline(_)
            | Self::ElectLeaders { .. }
            | Self::CreatePartitions { .. }
            | Self::Reassign { .. }
            | Self::AddVoter { .. }
            | Self::RemoveVoter { .. }
            | Self::TransferController { .. }
            | Self::ElectUnclean { .. }
            | Self::FinalizeFormat { .. }
            | Self::DescribeQuorum => 1,
            Self::ReportLogs(_) => 2,
            Self::Security(_) => SECURITY_LEVEL,
            Self::Operation(_) => OPERATIONS_LEVEL,
        }
    }
}

/// Refuses an operation that needs a format level which the cluster has not finalised.
pub fn require_level(image: &MetadataImage, needed: i16) -> Result<(), Refusal> {
    let level = image.format_level().max(FORMAT_LEVEL_MIN);
    if needed <= level {
        return Ok(());
    }
    let message = format!(
        "this operation needs format level {needed} and the cluster is at level {level}; upgrade every node, then run \
         `kontiki cluster upgrade finalize`"
    );
    refuse(ErrorCode::UnsupportedVersion, message)
}

/// Whether every running cluster has finalised `level`, so that [`require_level`] cannot refuse it.
pub const fn is_always_finalized(level: i16) -> bool {
    level <= FORMAT_LEVEL_MIN
}

/// Runs `decide`, and refuses the request if it or its records need a format level that the cluster has not finalised.
/// Every controller decision passes through this function.
///
/// `members` are the quorum members that must be able to read the log, whether registered or not.
pub(super) fn gate(
    image: &MetadataImage,
    members: &BTreeSet<NodeId>,
    request: &DecisionRequest,
    decide: impl FnOnce() -> Decision,
) -> Result<Decision, Refusal> {
    if let DecisionRequest::Call(call) = request {
        require_level(image, call.request.format_level())?;
        if let ControllerRequest::FinalizeFormat { level, .. } = call.request {
            check_finalize(image, members, level)?;
        }
    }
    let decision = decide();
    decision.records.iter().try_for_each(|record| require_level(image, record.format_level()))?;
    Ok(decision)
}

pub(super) fn finalize(
    image: &MetadataImage,
    level: i16,
    validate_only: bool,
) -> Result<Decision, Refusal> {
    check_finalize(image, &BTreeSet::new(), level)?;
    let is_change = !validate_only && level > image.format_level();
    Ok(Decision {
        records: is_change.then(|| level_record(level)).into_iter().collect(),
        reply: Ok(ControllerReply::FinalizeFormat { index: image.index }),
    })
}

/// Checks that the cluster may move to `level`. The refusal names every node that prevents it.
fn check_finalize(
    image: &MetadataImage,
    members: &BTreeSet<NodeId>,
    level: i16,
) -> Result<(), Refusal> {
    let current = image.format_level();
    if level == current {
        return Ok(());
    }
    let reasons = if level < current {
        vec![format!("the cluster is at level {current}, and a downgrade is not supported")]
    } else if level > FORMAT_LEVEL_MAX {
        vec![format!("the newest level of this release is {FORMAT_LEVEL_MAX}")]
    } else {
        blockers(image, members, level)
    };
    if reasons.is_empty() {
        return Ok(());
    }
    let message = format!("cannot finalize format level {level}: {}", reasons.join("; "));
    refuse(ErrorCode::InvalidUpdateVersion, message)
}

fn blockers(image: &MetadataImage, members: &BTreeSet<NodeId>, level: i16) -> Vec<String> {
    let nodes: BTreeSet<_> = image.brokers.keys().chain(members).gather();
    let blocker = |id: &NodeId| {
        let Some(broker) = image.broker(*id) else {
            return Some(format!(
                "node {id} is a quorum member but is not registered \
                 (start it, or stop it and run `kontiki quorum remove {id}`)"
            ));
        };
        let levels = broker.registration.format_levels();
        let remedy = match broker.fenced {
            true => format!("upgrade it, or `kafka-cluster unregister --id {id}` if it is gone"),
            false => "upgrade it".to_owned(),
        };
        (!levels.contains(&level))
            .then(|| format!("node {id} supports only up to level {} ({remedy})", levels.end()))
    };
    nodes.into_iter().filter_map(blocker).collect()
}

fn level_record(level: i16) -> MetadataRecord {
    MetadataRecord::FeatureLevel { name: FORMAT_FEATURE.to_owned(), level }
}

#[cfg(test)]
#[path = "formats_test.rs"]
mod tests;
