//! The quorum's part in format levels: which members must support a level, and calls to an older controller.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;

use super::raft::Raft;
use crate::controller::formats::check_finalize;
use crate::controller::{ControllerRequest, Refusal};
use crate::metadata::MetadataImage;
use crate::protocol::ErrorCode;
use crate::types::{NodeId, RaftNodeId};

/// A decommissioned node stays a learner, so a learner counts only while it answers the leader.
const LEARNER_SILENCE_MAX: Duration = Duration::from_secs(10);

/// The nodes that read the metadata log, as the leader sees them: all voters and the live learners.
pub(super) fn log_readers(raft: &Raft) -> BTreeSet<NodeId> {
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    let metrics = raft.data_metrics();
    let metrics = metrics.borrow_watched();
    let reads = |id: RaftNodeId| {
        let acked = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
        members.voter_ids().any(|voter| voter == id)
            || acked.is_some_and(|acked| acked.elapsed() < LEARNER_SILENCE_MAX)
    };
    members.nodes().filter(|(id, _)| reads(**id)).map(|(_, member)| member.node_id).collect()
}

/// The answer to a request that the active controller could not decode, and therefore did not apply.
pub(super) fn not_understood(image: &MetadataImage, request: &ControllerRequest) -> Refusal {
    if let ControllerRequest::FinalizeFormat { level, .. } = request
        && let Err(refusal) = check_finalize(image, &BTreeSet::new(), *level)
    {
        return refusal;
    }
    let message = "the active controller runs an older release that does not know this request; \
                   `kontiki cluster upgrade status` lists the nodes to upgrade";
    Refusal::new(ErrorCode::UnsupportedVersion, message)
}
