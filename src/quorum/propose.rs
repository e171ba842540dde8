//! What a turn of the controller loop waits for.

use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{ClientWriteError, ForwardReason, RaftError};
use openraft::impls::ProgressResponder;
use openraft::{ChangeMembers, LinearizerOption, ReadPolicy};

use super::controller_loop::Unanswered;
use super::raft::{Member, Proposal, Raft, TypeConfig};
use crate::metadata::MetadataBatch;
use crate::types::metrics::CONTROLLER_COMMITS;
use crate::types::probes::mark;
use crate::types::{MetadataIndex, RaftNodeId, tasks, time};

/// Between attempts at what only time can change.
pub(super) const RETRY: Duration = Duration::from_millis(10);
/// A change of members gives up when the lease has not come back within this time.
const LEASE_WAIT_MAX: Duration = Duration::from_secs(5);

/// What a turn ends with.
#[derive(Debug, Clone, Copy)]
pub(super) enum TurnEnd {
    Settled(MetadataIndex),
    Unanswered(Unanswered),
}

/// Ends when the batch is applied, or when it is certain that it will not be, or when nobody can say.
pub(super) async fn propose(raft: Raft, term: u64, batch: Arc<MetadataBatch>) -> TurnEnd {
    let start = time::now();
    loop {
        let (responder, applied) = ProgressResponder::complete_only();
        let proposed =
            raft.write(Proposal(batch.clone())).with_leader(term).responder(responder).await;
        if proposed.is_err() {
            return TurnEnd::Unanswered(Unanswered::Unknown);
        }
        match applied.await {
            Ok(Ok(response)) if response.data.applied => {
                CONTROLLER_COMMITS.observe_since(start);
                return TurnEnd::Settled(response.data.index);
            }
            // Dropped by everybody, for another basis.
            Ok(Ok(_)) => {
                mark!("a batch of another basis is dropped");
                return TurnEnd::Unanswered(Unanswered::NotController);
            }
            // Rejected before it was appended. A lease comes back with the next acknowledgement of the quorum.
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => match forward.reason {
                ForwardReason::LeaseExpired => tasks::sleep(RETRY).await,
                ForwardReason::NotLeader | ForwardReason::LeadershipTransfer => {
                    return TurnEnd::Unanswered(Unanswered::NotController);
                }
            },
            Ok(Err(_)) | Err(_) => return TurnEnd::Unanswered(Unanswered::Unknown),
        }
    }
}

/// Changes the members of the quorum. A lease that expires before or between the two steps, as after a pause of the
/// process, comes back with the next acknowledgement, so that refusal is retried.
pub(super) async fn change_members(
    raft: &Raft,
    change: ChangeMembers<RaftNodeId, Member>,
    keeps_former_voters: bool,
) -> Result<(), RaftError<TypeConfig, ClientWriteError<TypeConfig>>> {
    let deadline = time::now() + LEASE_WAIT_MAX;
    loop {
        match raft.change_membership(change.clone(), keeps_former_voters).await {
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))
                if forward.reason == ForwardReason::LeaseExpired && time::now() < deadline =>
            {
                tasks::sleep(RETRY).await;
            }
            changed => return changed.map(drop),
        }
    }
}

/// Whether this node has a lease, and a majority confirms it now. Voters that take it for dead end their leases early.
///
/// Without a lease no heartbeat is sent, so a leader that makes way stays silent.
pub(super) async fn confirms_lease(raft: &Raft, within: Duration) -> bool {
    let confirming = async {
        raft.ensure_linearizable(ReadPolicy::LeaseRead).await?;
        raft.ensure_linearizable(ReadPolicy::ReadIndex).await
    };
    matches!(tasks::timeout(within, confirming).await, Ok(Ok(_)))
}

/// Ends when a quorum has confirmed that this node still leads.
pub(super) async fn confirm(raft: Raft, term: u64, index: MetadataIndex) -> TurnEnd {
    let mut how = LinearizerOption::from(ReadPolicy::ReadIndex);
    loop {
        match raft.ensure_linearizable(how).await {
            Ok(read) if read.committed_leader_id().term == term => return TurnEnd::Settled(index),
            Ok(_) => return TurnEnd::Unanswered(Unanswered::NotController),
            // Until leadership is lost, which ends the turn from outside.
            Err(_) => tasks::sleep(RETRY).await,
        }
        // From now on by the heartbeats that are sent anyway. To ask for more of them would renew the leases of followers
        // that hear this node and are not heard, also when it has fallen silent for their sake.
        how = LinearizerOption::new(Some(Duration::ZERO), false);
    }
}
