//! Updates the client quotas from the metadata, and reports controller mutation quota usage to
//! the active controller.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::metadata::security::Table;
use crate::net::{BoxFuture, Peers, Reply};
use crate::protocol::native::{
    ChargeMutationsReply, ChargeMutationsRequest, Frame, Kind, WireError,
};
use crate::quorum::Quorum;
use crate::service::{MutationLedger, Policy};
use crate::types::tasks::boxed;

const CHARGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the client quotas in `policy` in sync with the cluster metadata until the quorum stops, and has `policy`
/// report controller mutations to the active controller.
pub(super) fn connect(policy: &mut Policy, quorum: &Quorum, peers: &Peers) {
    let ledger = ActiveController { quorum: quorum.clone(), peers: peers.clone() };
    policy.mutation_ledger = Some(Arc::new(ledger));
    let (quotas, mut images) = (policy.quotas.clone(), quorum.images());
    images.mark_changed();
    tokio::spawn(boxed(async move {
        let mut applied = Table::default();
        while images.changed().await.is_ok() {
            let current = images.borrow_and_update().quotas();
            if !current.is_same(&applied) {
                let changes = current.changes_since(&applied);
                quotas.update(
                    changes.map(|(key, values)| (key, values.unwrap_or_default())).collect(),
                );
                applied = current;
            }
        }
    }));
}

/// Serves [`Kind::ChargeMutations`], with which another node reports usage of the controller mutation quota.
pub(super) fn on_charge(policy: &Policy, frame: &Frame) -> Result<Reply, WireError> {
    let request = frame.body().map_err(|error| WireError::Malformed(error.to_string()))?;
    Ok(Reply::new(&policy.quotas.charge_mutations(&request)))
}

#[derive(Debug)]
struct ActiveController {
    quorum: Quorum,
    peers: Peers,
}

impl MutationLedger for ActiveController {
    fn charge<'a>(
        &'a self,
        request: &'a ChargeMutationsRequest,
    ) -> BoxFuture<'a, Option<ChargeMutationsReply>> {
        Box::pin(async move {
            let status = self.quorum.status();
            let leader = status.leader_id.filter(|id| *id != status.node_id)?;
            let address = &status.voters.iter().find(|voter| voter.node_id == leader)?.peer;
            let kind = Kind::ChargeMutations;
            let reply = self.peers.call(address, kind, request, Bytes::new(), CHARGE_TIMEOUT).await;
            Some(reply.ok()?.0)
        })
    }
}
