//! Resolves the host names of all members ahead of need.
//!
//! Two followers may first connect to each other when the leader fails. They then have a last good address even if the
//! resolver is down.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;

use crate::net::Peers;
use crate::network::Members;
use crate::types::tasks;

const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps the host names of all quorum members resolved, until Raft stops.
pub(crate) async fn keep_resolved(mut members: Members, peers: Peers) {
    loop {
        let membership = members.borrow_watched().membership_config.clone();
        for (_, member) in membership.nodes() {
            peers.resolve_ahead(&member.peer);
        }
        if let Ok(Err(_)) = tasks::timeout(REFRESH_INTERVAL, members.changed()).await {
            return;
        }
    }
}
