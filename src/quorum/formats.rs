//! The quorum's part in format levels: which members must support a level, and keeping older binaries out of the
//! directory once a level is finalised.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;

use super::controller_loop::ControllerLoop;
use super::permissions::restrict_to_owner;
use super::raft::Raft;
use super::store::directory::{self, require_format_level, required_format_level};
use super::{Error, Inner};
use crate::metadata::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN, MetadataImage};
use crate::types::gather::Gather;
use crate::types::log::{info, warn};
use crate::types::roles::Roles;
use crate::types::tasks::boxed;
use crate::types::{NodeId, RaftNodeId, tasks};

/// A learner that has not answered the leader for this long no longer counts as a reader of the metadata log. It may be an
/// unregistered node, which stays a learner.
const LEARNER_SILENCE_MAX: Duration = Duration::from_secs(10);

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
    /// The running dedicated controllers that support every format level that this release can finalise.
    fn up_to_date_controllers(&self) -> BTreeSet<NodeId> {
        let contacts = &self.tools.contacts;
        let mut profiles = contacts.profiles();
        profiles.push((self.tools.identity.node_id, contacts.own_profile.lock().clone()));
        profiles.retain(|(_, it)| {
            it.roles == Roles::Controller && it.format_level_max >= FORMAT_LEVEL_MAX
        });
        profiles.into_iter().map(|(node_id, _)| node_id).gather()
    }

    /// The readers of the metadata log that must declare support for a format level in a broker registration before it
    /// can be finalised.
    pub(super) fn members_to_register(&self) -> BTreeSet<NodeId> {
        &log_readers(&self.tools.raft) - &self.up_to_date_controllers()
    }

    /// The quorum members that have the broker role and are not registered yet. Until the cluster has a topic, a member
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
            let is_like_me = *id == self.tools.identity.node_id || image.topics.is_empty();
            told.or(is_like_me.then_some(own)).is_some_and(|roles| roles != Roles::Controller)
        });
        nodes
    }
}

impl Inner {
    /// Keeps older binaries out of the metadata directory, by writing each finalised format level to the identity file.
    /// Call it once the floor is applied. It is recorded when this returns, before a broker writes at that level.
    pub(super) async fn record_format_levels(&self) -> Result<(), Error> {
        let (mut images, mut stopping) = (self.images.clone(), self.stopping.subscribe());
        let path = self.config.directory.path().to_owned();
        if required_format_level(&path) < FORMAT_LEVEL_MIN.unsigned_abs() {
            let level = images.borrow().format_level();
            let recorded = record(path.clone(), level).await;
            recorded.map_err(|source| directory::Error::Io { path: path.clone(), source })?;
        }
        let identity = self.identity.clone();
        self.tasks.lock().push(tasks::spawn(boxed(async move {
            let mut level = 1;
            loop {
                level = tokio::select! {
                    biased; // A level that was finalised just before a shutdown is still recorded.
                    Ok(image) = images.wait_for(|it| it.format_level() > level) => image.format_level(),
                    _ = stopping.wait_for(|stop| *stop) => return,
                };
                info!(level, "format level is finalized");
                identity.raise_format_level(level);
                // An older binary still stops when it replays the log, and the next start tries again.
                if let Err(error) = record(path.clone(), level).await {
                    warn!(level, %error, "cannot record the format level in the identity file");
                }
            }
        })));
        Ok(())
    }
}

async fn record(directory: PathBuf, level: i16) -> io::Result<()> {
    let recording = tasks::spawn_blocking(move || {
        // The first release left it readable for all, and it can hold credentials.
        restrict_to_owner(&directory);
        require_format_level(&directory, level)
    });
    recording.await.map_err(io::Error::other)?
}
