//! The quorum's part in format levels: which members must support a level, calls to an older controller, and keeping
//! older binaries out of the directory once a level is finalised.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;

use super::Inner;
use super::controller_loop::ControllerLoop;
use super::permissions::restrict_to_owner;
use super::raft::Raft;
use super::store::directory::require_format_level;
use crate::controller::formats::{check_finalize, is_forming};
use crate::controller::{ControllerCall, ControllerRequest, DecisionRequest, Refusal};
use crate::metadata::security::SECURITY_LEVEL;
use crate::metadata::{FORMAT_LEVEL_MAX, MetadataImage};
use crate::protocol::ErrorCode;
use crate::types::gather::Gather;
use crate::types::log::{info, warn};
use crate::types::roles::Roles;
use crate::types::tasks::boxed;
use crate::types::{NodeId, RaftNodeId, tasks};

/// A learner that has not answered the leader for this long no longer counts as a reader of the metadata log. It may be an
/// unregistered node, which stays a learner.
const LEARNER_SILENCE_MAX: Duration = Duration::from_secs(10);

const FORMING_WAIT_MAX: Duration = Duration::from_secs(5);

/// The nodes that read the metadata log, as the leader sees them: all voters and the live learners.
fn log_readers(raft: &Raft) -> BTreeSet<NodeId> {
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    let metrics = raft.data_metrics();
    let metrics = metrics.borrow_watched();
    let reads = |id: RaftNodeId| {
        let acked = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
        members.voter_ids().any(|voter| voter == id)
            || acked.is_some_and(|acked| acked.elapsed() < LEARNER_SILENCE_MAX)
    };
    members.nodes().filter(|(id, _)| reads(**id)).map(|(_, member)| member.node_id).gather()
}

impl ControllerLoop {
    /// The running dedicated controllers that support every format level (the cluster-wide version of stored and sent
    /// formats) that this release can finalise.
    fn up_to_date_controllers(&self) -> BTreeSet<NodeId> {
        let contacts = &self.tools.contacts;
        let mut profiles = contacts.profiles();
        profiles.push((self.tools.identity.node_id, contacts.own_profile.lock().clone()));
        profiles.retain(|(_, it)| {
            it.roles == Roles::Controller && it.format_level_max >= FORMAT_LEVEL_MAX
        });
        profiles.into_iter().map(|(node_id, _)| node_id).gather()
    }

    /// Returns the readers of the metadata log that must declare support for a format level (the cluster-wide version
    /// of stored and sent formats) in a broker registration before that level can be finalised.
    pub(super) fn members_to_register(&self) -> BTreeSet<NodeId> {
        &log_readers(&self.tools.raft) - &self.up_to_date_controllers()
    }

    /// The quorum members that have the broker role and are not registered yet. While a new cluster forms, a member
    /// that has not reported its roles is assumed to have the same roles as this node.
    pub(super) fn starting_brokers(&self, image: &MetadataImage) -> BTreeSet<NodeId> {
        let mut nodes = log_readers(&self.tools.raft);
        nodes.retain(|id| image.broker(*id).is_none() && image.removed_brokers().get(id).is_none());
        if nodes.is_empty() {
            return nodes;
        }
        let contacts = &self.tools.contacts;
        let (own, profiles) = (contacts.own_profile.lock().roles, contacts.profiles());
        nodes.retain(|id| {
            let told = profiles.iter().find(|(node, _)| node == id).map(|(_, it)| it.roles);
            let is_like_me = *id == self.tools.identity.node_id || is_forming(image);
            told.or(is_like_me.then_some(own)).is_some_and(|roles| roles != Roles::Controller)
        });
        nodes
    }

    /// Finalises the newest format level (the cluster-wide version of stored and sent formats) for a new cluster, if
    /// all quorum members support it. The last broker registration normally does that; this covers a dedicated
    /// controller that joins later.
    pub(super) fn finish_forming(&mut self) {
        let (image, level) = (self.image(), FORMAT_LEVEL_MAX);
        if is_forming(&image)
            && !self.up_to_date_controllers().is_empty()
            && check_finalize(&image, &self.members_to_register(), level).is_ok()
        {
            let request = ControllerRequest::FinalizeFormat { level, validate_only: false };
            self.enqueue(DecisionRequest::Call(ControllerCall::new("controller", request)), None);
        }
    }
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

impl Inner {
    /// Waits until a new cluster has chosen its format level (the cluster-wide version of stored and sent formats), or
    /// a timeout passes. The cluster starts to serve clients slightly earlier, and their first security changes and
    /// replica-moving operations need the level.
    pub(super) async fn wait_until_formed(&self, within: Duration) {
        let mut images = self.images.clone();
        // After a timeout, the check of the level refuses the request.
        let _ = tasks::timeout(within.min(FORMING_WAIT_MAX), images.wait_for(|it| !is_forming(it)))
            .await;
    }

    /// Starts the task that writes each finalised format level (the cluster-wide version of stored and sent formats) to
    /// the metadata directory, so that older binaries refuse to open it.
    pub(super) fn record_format_levels(&self) {
        let (mut images, mut stopping) = (self.images.clone(), self.stopping.subscribe());
        let path = self.config.directory.path().to_owned();
        self.tasks.lock().push(tasks::spawn(boxed(async move {
            let mut level = 1;
            loop {
                level = tokio::select! {
                    biased; // A level that was finalised just before a shutdown is still recorded.
                    Ok(image) = images.wait_for(|it| it.format_level() > level) => image.format_level(),
                    _ = stopping.wait_for(|stop| *stop) => return,
                };
                info!(level, "format level is finalized");
                let path = path.clone();
                let recorded = tasks::spawn_blocking(move || { if level >= SECURITY_LEVEL { restrict_to_owner(&path); } require_format_level(&path, level) });
                // An older binary still stops when it replays the log, and the next start tries again.
                if let Ok(Err(error)) = recorded.await {
                    warn!(level, %error, "cannot record the format level in the identity file");
                }
            }
        })));
    }
}
