//! Sends the changes of sync quorums that this broker's leaders need to the controller.
//!
//! A leader repeats its change at each tick until the metadata has it, so nothing is retried here.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::broker::control_plane::ControlPlane;
use crate::controller::ControllerCall;
use crate::controller::envelope::Request;
use crate::controller::sync_quorum::{ChangeSyncQuorums, QuorumChange};
use crate::types::log::debug;
use crate::types::{NodeId, TopicIdPartition};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The most partitions in one request.
const BATCH_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(in crate::broker) struct QuorumChanges {
    wanted: Mutex<BTreeMap<TopicIdPartition, QuorumChange>>,
    news: Notify,
}

impl QuorumChanges {
    pub(in crate::broker) fn want(&self, partition: TopicIdPartition, change: QuorumChange) {
        self.wanted.lock().insert(partition, change);
        self.news.notify_one();
    }

    /// Never returns.
    pub(in crate::broker) async fn run(&self, control: &dyn ControlPlane, me: NodeId) {
        loop {
            self.news.notified().await;
            let mut wanted = std::mem::take(&mut *self.wanted.lock()).into_iter();
            while wanted.len() > 0 {
                let request = ChangeSyncQuorums(wanted.by_ref().take(BATCH_MAX).collect());
                let call = ControllerCall::new(format!("broker-{me}"), request.to_request());
                let answer = control.submit(call, ANSWER_TIMEOUT).await;
                if !matches!(answer, Ok(Ok(_))) {
                    debug!(?answer, "cannot change sync quorums; retrying");
                    break;
                }
            }
        }
    }
}
