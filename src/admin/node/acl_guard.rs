//! Connects the [`AclGuard`] of a node without an authorizer to its quorum and its start.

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

/// How long a node with ACLs on its disk waits to learn that they have been deleted.
const VERDICT_WAIT: Duration = Duration::from_secs(10);

/// With `awaits_verdict`, fails unless the cluster turns out to have no ACLs.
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

/// Holds back a client's request to the controller until the verdict. Without a controller, it fails as that request would.
pub(super) async fn admit_change(
    guard: &AclGuard,
    quorum: &Quorum,
    within: Duration,
) -> Result<Result<(), Refusal>, Unanswered> {
    if !guard.is_decided() {
        let probe = ControllerCall::new("", ControllerRequest::nothing());
        let _ = ControlPlane::submit(quorum, probe, within).await?;
        let _ = timeout(within, guard.stops_node()).await;
    }
    Ok(guard.admit_change())
}

impl Node {
    /// Completes if the metadata that this node was missing at its start has ACLs that it cannot enforce.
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
