//! Reports where this broker's logs of leaderless partitions end to the active controller, which elects a leader by
//! comparing the replicas' reports.
//!
//! Reports repeat until the partition has a leader. That covers lost messages and controller failover, and drives the
//! controller's time-outs. Runs on the partitions thread.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::control_plane::ControlPlane;
use super::partition::Partition;
use crate::controller::{
    ControllerCall, ControllerRequest, LogPosition, Provenance, ReportLogsRequest,
};
use crate::metadata::{BrokerImage, MetadataImage};
use crate::net::Identity;
use crate::storage::EmptyAtStop;
use crate::types::log::{debug, info, warn};
use crate::types::tasks::{sleep, timeout};
use crate::types::{BrokerEpoch, NodeId, TopicIdPartition};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The first pause between log position reports. It doubles up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The most partitions in one `ReportLogs` request.
const BATCH_MAX: usize = 2000;

/// Reports this broker's log positions in leaderless partitions to the controller. There is one per broker process.
#[derive(Debug)]
#[cfg_attr(not(feature = "simulation"), expect(unreachable_pub, reason = "the simulator runs it"))]
pub struct LogReporter {
    identity: Arc<Identity>,
    /// The cluster metadata that this node found on its disk at startup. It shows whether each replica was in the ISR
    /// or ELR before the restart.
    metadata_at_start: Arc<MetadataImage>,
    /// The broker epoch recorded in the log directories at startup, or `NONE` if they record none. It shows whether the
    /// logs are those of the registration in the stored metadata.
    previous_broker_epoch: BrokerEpoch,
    stopped_cleanly: bool,
    empty_at_stop: Arc<EmptyAtStop>,
    wanted: Mutex<BTreeSet<TopicIdPartition>>,
    news: Notify,
}

#[cfg_attr(not(feature = "simulation"), expect(unreachable_pub, reason = "the simulator runs it"))]
impl LogReporter {
    pub fn new(
        identity: Arc<Identity>,
        metadata_at_start: Arc<MetadataImage>,
        previous_broker_epoch: BrokerEpoch,
        stopped_cleanly: bool,
    ) -> Self {
        Self {
            identity,
            metadata_at_start,
            previous_broker_epoch,
            stopped_cleanly,
            empty_at_stop: Arc::default(),
            wanted: Mutex::default(),
            news: Notify::new(),
        }
    }

    pub(super) fn with_empty_at_stop(self, empty_at_stop: Arc<EmptyAtStop>) -> Self {
        Self { empty_at_stop, ..self }
    }

    /// Starts reporting the log position of `partition`, until the partition has a leader.
    pub fn want(&self, partition: TopicIdPartition) {
        self.wanted.lock().insert(partition);
        self.news.notify_one();
    }

    /// Runs the reporting loop, and never returns. `find` looks up this broker's replicas.
    pub async fn run(
        &self,
        control: &dyn ControlPlane,
        find: impl Fn(TopicIdPartition) -> Option<Arc<Partition>>,
    ) {
        let images = control.images();
        let (mut waiting, mut pause) = (BTreeSet::new(), PAUSE_MIN);
        let mut was_active = false;
        loop {
            if waiting.is_empty() {
                self.news.notified().await;
                pause = PAUSE_MIN;
            } else if timeout(pause, self.news.notified()).await.is_ok() {
                pause = PAUSE_MIN;
            }
            waiting.append(&mut self.wanted.lock());
            let image = images.borrow().clone();
            let own = image.broker(self.identity.node_id).filter(|broker| {
                broker.registration.incarnation == self.identity.incarnation && broker.is_active()
            });
            let Some(own) = own else {
                (was_active, pause) = (false, 2 * PAUSE_MIN);
                continue;
            };
            pause = PAUSE_MAX.min(2 * pause);
            let mut logs = Vec::new();
            waiting.retain(|id| {
                if find(*id).is_some_and(|partition| !partition.is_responsive()) {
                    return true;
                }
                let partition = find(*id).filter(|partition| partition.awaits_comparison());
                logs.extend(partition.as_ref().and_then(|partition| partition.log_position()));
                partition.is_some()
            });
            if logs.is_empty() {
                continue;
            }
            if !std::mem::replace(&mut was_active, true) {
                info!(partitions = logs.len(), "reporting log positions of leaderless partitions");
            }
            for log in &mut logs {
                log.provenance = self.provenance(&image, own, log);
            }
            for batch in logs.chunks(BATCH_MAX) {
                self.send(control, own.broker_epoch, batch.to_vec()).await;
                sleep(pause / 4).await;
            }
        }
    }

    async fn send(&self, control: &dyn ControlPlane, epoch: BrokerEpoch, logs: Vec<LogPosition>) {
        let node_id = self.identity.node_id;
        let request = ReportLogsRequest { node_id, broker_epoch: epoch, logs };
        let request = ControllerRequest::ReportLogs(request);
        let call = ControllerCall::new(format!("broker-{node_id}"), request);
        match control.submit(call, ANSWER_TIMEOUT).await {
            Ok(Ok(_)) => {}
            Ok(Err(refusal)) => warn!(%refusal, "log position report refused"),
            Err(error) => debug!(%error, "log position report not answered"),
        }
    }

    fn provenance(
        &self,
        image: &MetadataImage,
        own: &BrokerImage,
        log: &LogPosition,
    ) -> Provenance {
        let (me, before) = (self.identity.node_id, &self.metadata_at_start);
        let has_records = log.end_offset > 0;
        let is_only_replica = image.partition(log.partition).is_some_and(|it| it.replicas == [me]);
        let led_last = log.provenance.is_latest
            || (is_only_replica && has_records && log.last_epoch().next() == log.leader_epoch);
        let (Some(then), Some(state)) = (before.broker(me), before.partition(log.partition)) else {
            return Provenance { is_latest: led_last, ..Provenance::default() };
        };
        let (had, has) = (&then.registration.directory_ids, &own.registration.directory_ids);
        // An empty log may stand in for one in a directory that is gone.
        let was_empty = self.empty_at_stop.replicas.contains(&log.partition);
        let is_same_log = (has_records || was_empty || had.iter().all(|id| has.contains(id)))
            && [BrokerEpoch::NONE, then.broker_epoch].contains(&self.previous_broker_epoch);
        let was_complete = is_same_log && (state.isr.contains(&me) || state.elr.contains(&me));
        let saw_last_leader = match state.leader {
            NodeId::NONE => state.leader_epoch == log.leader_epoch,
            leader => leader == me && state.leader_epoch.next() == log.leader_epoch,
        };
        let directory_returned =
            is_only_replica && has_records && has.iter().any(|id| !had.contains(id));
        Provenance {
            was_complete,
            broker_epoch: Some(then.broker_epoch),
            stopped_cleanly: was_complete
                && self.stopped_cleanly
                && !before.is_unverified(state, me),
            is_latest: led_last || (saw_last_leader && (was_complete || directory_returned)),
        }
    }
}
