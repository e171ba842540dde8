//! Sends the tier metadata updates of all partitions to the controller, one request at a time.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::{Error, Replica, Result, Tiering};
use crate::controller::envelope::Request;
use crate::controller::tier::{ChangeTiers, TierChange, TierUpdate};
use crate::controller::{ControllerCall, ControllerReply};
use crate::types::LeaderEpoch;
use crate::types::tasks::{boxed, sleep, timeout};

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);
/// The pause between two requests with tiered storage updates to the controller, so that the updates of busy partitions
/// share one batch of the metadata log.
const LINGER: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(super) struct Commits {
    queue: Vec<(TierUpdate, oneshot::Sender<Result<()>>)>,
    is_sending: bool,
}

impl Replica {
    /// Queues a change of the partition's tier metadata for the controller, without waiting to be polled. After `Ok`,
    /// the partition's `Tier` row shows whether the change was applied.
    pub(in crate::broker) fn submit(
        &self,
        leader_epoch: LeaderEpoch,
        change: TierChange,
    ) -> impl Future<Output = Result<()>> + Send + use<> {
        let partition = self.id();
        let (sender, answer) = oneshot::channel();
        let was_sending = {
            let mut commits = self.tiering.commits.lock();
            commits.queue.push((TierUpdate { partition, leader_epoch, change }, sender));
            std::mem::replace(&mut commits.is_sending, true)
        };
        if !was_sending {
            self.tiering.spawn(boxed(self.tiering.clone().send_updates()));
        }
        async { answer.await.unwrap_or(Err(Error::Superseded)) }
    }
}

impl Tiering {
    async fn send_updates(self: Arc<Self>) {
        loop {
            let (updates, senders): (Vec<_>, Vec<_>) = {
                let mut commits = self.commits.lock();
                let count = commits.queue.len().min(ChangeTiers::COUNT_MAX);
                commits.is_sending = count > 0;
                commits.queue.drain(..count).unzip()
            };
            if updates.is_empty() {
                return;
            }
            let result = self.ask(ChangeTiers::Partitions(updates)).await;
            senders.into_iter().for_each(|sender| _ = sender.send(result.clone()));
            sleep(LINGER).await;
        }
    }

    /// Returns once this broker has all metadata that was committed before the call.
    pub(super) async fn catch_up(&self) -> Result<()> {
        self.ask(ChangeTiers::Partitions(Vec::new())).await
    }

    /// Submits `request` to the controller. Returns once this broker has applied the metadata that results from it.
    pub(super) async fn ask(&self, request: impl Request) -> Result<()> {
        let call = ControllerCall::new(format!("broker-{}", self.node_id), request.to_request());
        let failed = |reason: &str| Error::Failed(format!("cannot update the metadata: {reason}"));
        let reply = self.control.submit(call, CONTROLLER_TIMEOUT).await;
        match reply.map_err(|it| failed(&it.0))?.map_err(|it| failed(&it.message))? {
            ControllerReply::Numbered { index, .. } => {
                let applied = timeout(CONTROLLER_TIMEOUT, self.publication.wait_applied(index));
                applied.await.map_err(|_| failed("this broker is behind"))
            }
            _ => Err(failed("the controller answered another request")),
        }
    }
}
