//! How a running node learns that it was decommissioned.
//!
//! Normally it reads that in the metadata. A node that was paused or cut off has been removed from the quorum
//! meanwhile: it gets no metadata, and does not hear of new controllers. So a node without a controller asks
//! every member that it knows.

use std::time::Duration;

use futures_util::future::join_all;

use crate::Quorum;
use crate::controller::envelope::Request;
use crate::controller::{CheckRemoval, ControllerCall};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::tasks;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Quorum {
    /// Completes once this node is decommissioned. Cancel safe.
    pub async fn decommissioned(&self) {
        let check = CheckRemoval { node_id: self.inner.identity.node_id, disk: self.inner.me };
        let mut images = self.images();
        let read =
            async { images.wait_for(|it| it.is_removed(check.node_id, check.disk)).await.is_ok() };
        let told = async {
            while !self.is_told_of_removal(&check).await {
                tasks::sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased; // The metadata needs no call.
            true = read => {}
            () = told => {}
        }
    }

    async fn is_told_of_removal(&self, check: &CheckRemoval) -> bool {
        // A node that is starting asks to join, and then receives the metadata.
        if !self.inner.gate.is_confirmed() || self.readiness().is_ok() {
            return false;
        }
        let call = ControllerCall::new(format!("broker-{}", check.node_id), check.to_request());
        let (status, mut asked) = (self.status(), Vec::new());
        for member in status.voters.iter().chain(&status.learners) {
            if member.node_id != check.node_id {
                asked.push(self.inner.call_controller(&member.peer, &call, CHECK_INTERVAL));
            }
        }
        let mut replies = join_all(asked).await.into_iter().flatten().flatten();
        replies.any(|reply| CheckRemoval::read_reply(&reply) == Ok(true))
    }
}
