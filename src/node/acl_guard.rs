//! Runs the [`AclGuard`], which keeps a node without an authorizer from serving a cluster that has ACLs.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::authorizer::catch_up;
use super::{Error, Node};
use crate::broker::{ControlPlane, Unanswered};
use crate::controller::{ControllerCall, ControllerRequest, Refusal};
use crate::quorum::Quorum;
use crate::security::acl::AclGuard;
use crate::types::tasks::boxed;

/// How long a starting node that has ACLs in its stored metadata, but no authorizer, waits to learn that the
/// ACLs have been deleted.
const VERDICT_WAIT: Duration = Duration::from_secs(10);

/// Spawns a task in which `guard` checks, once this node's metadata is current, whether the cluster has ACLs that the
/// node cannot enforce. With `awaits_verdict`, also waits for that check, and fails unless the cluster has no ACLs.
pub(super) async fn start(
    guard: &Arc<AclGuard>,
    quorum: &Quorum,
    awaits_verdict: bool,
) -> Result<(), Error> {
    let (deciding, quorum) = (guard.clone(), quorum.clone());
    tokio::spawn(boxed(async move {
        if catch_up(&quorum).await {
            deciding.decide();
        }
    }));
    if awaits_verdict && timeout(VERDICT_WAIT, guard.stops_node()).await.unwrap_or(true) {
        return Err(refused_start());
    }
    Ok(())
}

/// Delays a client's request to the controller until `guard` has checked the current metadata for ACLs, and returns
/// whether `guard` allows the request. If no controller answers, it fails as the request itself would.
pub(super) async fn admit_change(
    guard: &AclGuard,
    quorum: &Quorum,
    within: Duration,
) -> Result<Result<(), Refusal>, Unanswered> {
    if !guard.is_decided() {
        let probe = ControllerCall::new("", ControllerRequest::read_barrier());
        let _ = ControlPlane::submit(quorum, probe, within).await?;
        let _ = timeout(within, guard.stops_node()).await;
    }
    Ok(guard.admit_change())
}

impl Node {
    /// Completes with an error if the node, on catching up after its start, finds ACLs that it cannot enforce.
    /// Otherwise it never completes.
    pub(super) async fn late_refusal(&self) -> Error {
        if let Some(guard) = &self.acl_guard
            && guard.stops_node().await
        {
            return refused_start();
        }
        std::future::pending().await
    }
}

fn refused_start() -> Error {
    io::Error::other(AclGuard::reason()).into()
}
