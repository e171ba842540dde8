//! Damaged replicas: reported to the controller, then repaired from their leader.

use kontiki_control::controller::ReportOfflineRequest;
use kontiki_control::metadata::OfflineImage;

use super::*;

impl Broker {
    fn damaged(&self) -> BTreeSet<TopicIdPartition> {
        let damaged = self.all().into_iter().filter(|partition| partition.log().is_damaged());
        damaged.map(|partition| partition.id()).collect()
    }

    /// The damaged replicas, unless the metadata lists exactly those.
    fn unreported(&self) -> Option<BTreeSet<TopicIdPartition>> {
        let known = self.image().offline.get(&self.node).cloned().unwrap_or_default();
        Some(self.damaged()).filter(|damaged| *damaged != known.replicas)
    }

    /// A broker stays fenced until the controller knows of its damaged replicas.
    pub(super) fn holds_back(&self) -> bool {
        self.image().broker(self.node).is_none_or(|own| own.fenced) && self.unreported().is_some()
    }

    pub(super) async fn run_repairs(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(100)).await;
            if self.applied.load(Ordering::Relaxed) == 0 {
                continue;
            }
            if let Some(replicas) = self.unreported() {
                let request = ControllerRequest::ReportOffline(ReportOfflineRequest {
                    node_id: self.node,
                    broker_epoch: self.life.identity.broker_epoch(),
                    lossy: replicas.clone(),
                    offline: Arc::new(OfflineImage { replicas, ..OfflineImage::default() }),
                });
                self.submit(request, Duration::from_secs(2)).await;
            }
            for partition in self.all() {
                let (id, log) = (partition.id(), partition.log());
                if log.waits_for_repair()
                    && !self.image().is_online(self.node, id)
                    && let Some(leader) = partition.status().leader
                    && log.begin_repair().is_ok()
                {
                    self.cluster.note(|| format!("{} repairs {}", self.node, partition.name()));
                    self.follow(leader, id);
                }
            }
        }
    }
}
