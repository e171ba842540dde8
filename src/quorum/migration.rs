//! Brings a cluster whose format level is below the *floor*, the oldest level that this release serves, up to it.
//!
//! No file is rewritten: the elected controller applies its whole log and commits one record. A new cluster has no
//! level yet, and gets the newest in the same way. Until a node has applied that record, it runs nothing but the
//! quorum and the admin port, and keeps asking the other nodes which levels they support.
//!
//! Invariant: while an older binary answers, this node neither stands for election nor commits the level. So one new
//! binary cannot end the nodes of a running cluster.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use super::admission::SEEDS_WAIT;
use super::propose::{TurnEnd, confirm, propose};
use super::store::directory::{read_identity, required_format_level};
use super::{Error, Inner};
use crate::controller::formats::first_batch;
use crate::metadata::{FORMAT_LEVEL_MIN, MetadataImage};
use crate::types::gather::Gather;
use crate::types::log::{info, warn};
use crate::types::{HostPort, NodeId, tasks, time};

/// The release whose newest format level is the floor.
const PREVIOUS_RELEASE: &str = "0.4.0";
const PAUSE: Duration = Duration::from_millis(250);
/// A node that has only missed a finalisation catches up within this time, so a shorter wait is not logged.
const QUIET_WAIT: Duration = Duration::from_secs(1);
/// How long no older binary must have answered before an old cluster is migrated. A running broker may need half a second
/// to offer its connection to a controller that has just started, and a busy one a second to answer.
const LISTEN_BEFORE_MIGRATING: Duration = Duration::from_secs(2);

/// The oldest binary that answers, as far as it matters to a node below the floor.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Older {
    /// The other nodes have not been asked yet.
    Unknown,
    /// This node's binary lacks the floor.
    Incompatible(NodeId),
    /// This node's binary supports the floor, but not the newest level.
    Previous(NodeId),
    #[default]
    None,
}

impl Older {
    fn of(node: NodeId, its_newest: i16, own: &RangeInclusive<i16>) -> Self {
        match its_newest {
            newest if newest < *own.start() => Self::Incompatible(node),
            newest if newest < *own.end() => Self::Previous(node),
            _ => Self::None,
        }
    }

    /// Whether Raft messages may be exchanged. A leader of the previous release may have finalised the floor.
    pub(crate) fn allows_raft(self) -> bool {
        matches!(self, Self::Previous(_) | Self::None)
    }
}

/// Why the cluster cannot be raised to the floor, with the remedy. `is_founder` is true on an initial voter.
fn obstacle(image: &MetadataImage, older: Older, is_founder: bool) -> Option<String> {
    let level = image.format_level();
    match older {
        Older::Incompatible(node) => Some(format!(
            "node {node} runs a release before {PREVIOUS_RELEASE}, which this one cannot work with; {}",
            remedy()
        )),
        Older::Previous(node) if !image.is_new() => Some(format!(
            "format level {level} is too old for a rolling upgrade, and node {node} still runs {PREVIOUS_RELEASE}; {}",
            remedy()
        )),
        Older::Previous(node) if is_founder => Some(format!(
            "node {node} runs {PREVIOUS_RELEASE}; start all nodes of a new cluster with the same release"
        )),
        _ => {
            let acls = image.acls_of_groups_and_roles();
            let principals: BTreeSet<_> = acls.iter().map(|acl| acl.principal.as_str()).gather();
            (!acls.is_empty()).then(|| {
                format!(
                    "the ACLs of {} have no effect at format level {level}, and would get one; start the old binary \
                     and remove them, or keep them by upgrading through {PREVIOUS_RELEASE}, with \
                     `kontiki cluster upgrade finalize`",
                    Vec::from_iter(principals).join(", ")
                )
            })
        }
    }
}

fn remedy() -> String {
    format!(
        "run {PREVIOUS_RELEASE} on all nodes and `kontiki cluster upgrade finalize` first, or stop all nodes and \
         start each with this binary"
    )
}

/// What `kontiki config check` says about a metadata directory that is too old for a rolling upgrade.
pub fn warning(directory: &Path) -> Option<String> {
    read_identity(directory).ok()??.cluster?;
    let level = required_format_level(directory);
    (level < FORMAT_LEVEL_MIN.unsigned_abs()).then(|| {
        format!(
            "{} is at format level {level}, which is too old for a rolling upgrade; {}",
            directory.display(),
            remedy()
        )
    })
}

/// Works on the migration whenever this node's metadata is below the floor, until the node is dropped.
pub(super) async fn run(weak: Weak<Inner>) {
    let Some(node) = weak.upgrade() else { return };
    let (gate, mut images, floor) = (node.gate.clone(), node.images.clone(), node.floor());
    drop(node);
    loop {
        if images.borrow().format_level() >= floor {
            gate.update(|state| (state.older, state.migration) = (Older::None, None));
        }
        if images.wait_for(|image| image.format_level() < floor).await.is_err() {
            return;
        }
        let migrating = async {
            let _ = tasks::timeout(SEEDS_WAIT, gate.wait_for(|state| state.has_seeds)).await;
            let mut wait = Wait::new();
            while let Some(node) = weak.upgrade() {
                Box::pin(node.try_migration(&mut wait)).await;
            }
        };
        tokio::select! {
            biased; // A level that has arrived leaves nothing to do.
            _ = images.wait_for(|image| image.format_level() >= floor) => {}
            () = migrating => return,
        }
    }
}

/// A wait for the migration, which logs each obstacle once.
struct Wait {
    began: Instant,
    /// When the wait began, or last met an obstacle.
    clear_since: Instant,
    logged: Option<String>,
}

impl Wait {
    fn new() -> Self {
        Self { began: time::now(), clear_since: time::now(), logged: None }
    }

    fn report(&mut self, obstacle: Option<String>) {
        let Some(reason) = &obstacle else { return };
        self.clear_since = time::now();
        if self.logged != obstacle && time::now() - self.began > QUIET_WAIT {
            warn!(reason, "this node waits and changes nothing");
            self.logged = obstacle;
        }
    }
}

impl Inner {
    fn floor(&self) -> i16 {
        *self.config.format_levels.start()
    }

    pub(super) fn is_below_floor(&self) -> bool {
        self.images.borrow().format_level() < self.floor()
    }

    /// Commits the level if this node leads and nothing is in the way. Returns after a pause or a change of leader.
    async fn try_migration(&self, wait: &mut Wait) {
        let mut server = self.raft.server_metrics();
        let term = {
            let server = server.borrow_and_update();
            let leads = server.state == ServerState::Leader && server.vote.is_committed();
            leads.then_some(server.vote.leader_id().term)
        };
        let attempt = async {
            let term = match term {
                Some(term) if self.has_applied_own_term(term).await => Some(term),
                _ => None,
            };
            // Until the node has a cluster, `wait_for_compatible_peers` asks.
            if self.config.directory.cluster_id().is_some() {
                let has_listened = self.images.borrow().is_new()
                    || time::now() - wait.clear_since >= LISTEN_BEFORE_MIGRATING;
                let older = self.check_peers().await;
                let obstacle = self.gate.state().migration;
                if let (Some(term), Older::None, None) = (term, older, &obstacle)
                    && has_listened
                {
                    self.commit_level(term).await;
                }
                wait.report(obstacle);
            }
            tasks::sleep(PAUSE).await;
        };
        tokio::select! {
            biased; // A leader that was deposed proposes nothing.
            Ok(()) = server.changed() => {}
            () = attempt => {}
        }
    }

    async fn has_applied_own_term(&self, term: u64) -> bool {
        let confirming = tasks::timeout(QUIET_WAIT, confirm(self.raft.clone(), term, 0));
        matches!(confirming.await, Ok(TurnEnd::Settled(_)))
    }

    async fn commit_level(&self, term: u64) {
        let image = self.images.borrow().clone();
        let now_ms = self.contacts.work.clock().now_ms();
        let Some(batch) = first_batch(&image, &self.config.format_levels, term, now_ms) else {
            return;
        };
        if !image.is_new() {
            info!(
                from = image.format_level(),
                to = self.floor(),
                "migrating the cluster; from now on, deleted topics are kept for topic.undelete.window.ms, \
                 and nodes compare their clocks"
            );
        }
        propose(self.raft.clone(), term, Arc::new(batch)).await;
    }

    /// Asks every known node for its newest format level, and tells the gate the result.
    async fn check_peers(&self) -> Older {
        let image = self.images.borrow().clone();
        let mut addresses: BTreeSet<HostPort> = self.member_addresses().gather();
        addresses.extend(self.seeds.lock().values().cloned());
        addresses.extend(image.brokers.values().map(|it| it.registration.endpoints.peer.clone()));
        addresses.remove(&self.peer);
        let answers = join_all(addresses.iter().map(|address| self.introduce(address))).await;
        let answered = answers.iter().flatten().map(|it| (it.node.node_id, it.format_level_max()));
        let callers = self.contacts.profiles();
        let found = answered.chain(callers.iter().map(|(node, it)| (*node, it.format_level_max)));
        let older = found.map(|(node, it)| Older::of(node, it, &self.config.format_levels)).min();
        let (older, image) = (older.unwrap_or_default(), self.images.borrow().clone());
        if image.format_level() >= self.floor() {
            return Older::None;
        }
        let obstacle = obstacle(&image, older, self.is_founder());
        self.gate.update(|state| (state.older, state.migration) = (older, obstacle));
        older
    }

    /// Keeps a node from forming or joining a cluster with a binary that lacks the floor.
    pub(super) async fn wait_for_compatible_peers(&self) {
        let mut wait = Wait::new();
        while self.is_below_floor() && !self.check_peers().await.allows_raft() {
            wait.report(self.gate.state().migration);
            tasks::sleep(PAUSE).await;
        }
    }

    /// Returns once this node has applied a level that it can serve.
    pub(super) async fn wait_for_floor(&self) -> Result<(), Error> {
        let mut images = self.images.clone();
        let reached = images.wait_for(|image| image.format_level() >= self.floor()).await;
        reached.map(drop).map_err(|_| Error::ShutDown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::security::{
        AclBinding, AclOperation, AclPermission, PatternType, ResourceType, SecurityRecord,
    };
    use crate::metadata::test_support::apply;
    use crate::metadata::{FORMAT_FEATURE, MetadataRecord};

    #[test]
    fn an_acl_that_would_gain_an_effect_holds_the_migration_up() {
        let mut image = MetadataImage::default();
        image.features.insert(FORMAT_FEATURE.to_owned(), 7);
        for (principal, waits) in [("User:alice", false), ("Group:staff", true)] {
            let acl = AclBinding {
                resource_type: ResourceType::Topic,
                resource_name: "t".to_owned(),
                pattern_type: PatternType::Literal,
                principal: principal.to_owned(),
                host: "*".to_owned(),
                operation: AclOperation::Read,
                permission: AclPermission::Allow,
            };
            apply(&mut image, vec![MetadataRecord::Security(SecurityRecord::Acl(acl))]);
            let obstacle = obstacle(&image, Older::None, true);
            assert_eq!(obstacle.is_some(), waits);
            assert!(obstacle.is_none_or(|it| it.starts_with("the ACLs of Group:staff have no")));
        }
    }
}
