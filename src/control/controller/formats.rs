//! Decisions about the format level, the cluster-wide version of stored and sent formats: the level of a new cluster,
//! finalising an upgrade, and refusing requests and records of a level that the cluster has not finalised.

use std::collections::BTreeSet;

use super::request::refuse;
use super::{ControllerReply, ControllerRequest, Decision, DecisionRequest, Refusal};
use crate::metadata::operations::OPERATIONS_LEVEL;
use crate::metadata::security::SECURITY_LEVEL;
use crate::metadata::{
    FORMAT_FEATURE, FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, MetadataImage, MetadataRecord,
    RegisterBrokerRecord,
};
use crate::protocol::ErrorCode;
use crate::types::NodeId;
use crate::types::gather::Gather;

/// The placeholder for the format level (the cluster-wide version of stored and sent formats) while the initial nodes
/// of a new cluster register. It counts as level 1, and binaries that know only level 1 ignore it.
const FORMING: i16 = 0;

/// Whether the cluster is new and has not yet chosen its first format level, the cluster-wide version of stored and
/// sent formats.
pub fn is_forming(image: &MetadataImage) -> bool {
    image.features.get(FORMAT_FEATURE) == Some(&FORMING)
}

impl ControllerRequest {
    /// The format level (the cluster-wide version of stored and sent formats) that the cluster must have finalised
    /// before this request may be sent or handled.
    pub fn format_level(&self) -> i16 {
        match self {
            // An unreadable envelope is refused at every level.
            _ if let Some(Ok(request)) = self.enveloped() => request.schema.level,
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
            | Self::DescribeQuorum => 1,
            // The way out of level 1. A level-1 controller rejects it as malformed.
            Self::FinalizeFormat { .. } => 1,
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
    let remedy = match is_forming(image) {
        true => "start every initial voter of the new cluster",
        false => "upgrade every node, then run `kontiki cluster upgrade finalize`",
    };
    let message = format!(
        "this operation needs format level {needed} and the cluster is at level {level}; {remedy}"
    );
    refuse(ErrorCode::UnsupportedVersion, message)
}

/// Whether every running cluster has finalised `level`, so that [`require_level`] cannot refuse it.
pub const fn is_always_finalized(level: i16) -> bool {
    level <= FORMAT_LEVEL_MIN
}

/// Runs `decide`, and refuses the request if it or its records need a format level (the cluster-wide version of stored
/// and sent formats) that the cluster has not finalised. Every controller decision passes through this function.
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
    let mut decision = decide();
    decision.records.iter().try_for_each(|record| require_level(image, record.format_level()))?;
    let initial = decision.records.iter().find_map(|record| match record {
        MetadataRecord::RegisterBroker(registration) => initial_level(image, members, registration),
        _ => None,
    });
    decision.records.extend(initial.map(level_record));
    Ok(decision)
}

/// The format level (the cluster-wide version of stored and sent formats) to record when an initial node of a new
/// cluster registers: the placeholder `FORMING` until the last one has registered, then the newest level that all
/// support. `None` if the level stays as it is.
fn initial_level(
    image: &MetadataImage,
    members: &BTreeSet<NodeId>,
    registration: &RegisterBrokerRecord,
) -> Option<i16> {
    let registered = image.brokers.values().map(|broker| &broker.registration);
    let newest = registered.chain([registration]).map(|it| *it.format_levels().end());
    let common = newest.fold(FORMAT_LEVEL_MAX, i16::min);
    let is_complete =
        members.iter().all(|id| *id == registration.node_id || image.broker(*id).is_some());
    match image.features.get(FORMAT_FEATURE) {
        None if image.brokers.is_empty() && image.topics.is_empty() && common > 1 => {
            Some(if is_complete { common } else { FORMING })
        }
        Some(&FORMING) if is_complete || common == 1 => Some(common),
        _ => None,
    }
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
pub fn check_finalize(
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
