//! The core workload's faults and operations for `log.sync.replicas=majority`.

use std::time::Duration;

use kontiki_control::controller::{ControllerRequest, Reassignment};
use kontiki_protocol::types::mutants::Regression;
use kontiki_protocol::types::simulation::{random, with_world};
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{ConfigResource, NodeId};
use kontiki_storage::storage::tape::Crash;

use crate::clients::{TOPIC, ask};
use crate::cluster::{Cluster, pause_up_to};
use crate::mixed::operator::alter_configs;
use crate::nemesis::{crash, pick};

/// With the short timeout, an election that does not have to wait for a replica goes ahead without it.
pub(crate) const SETTINGS: [(&str, &str); 2] =
    [("log.sync.replicas", "majority"), ("unclean.recovery.timeout.ms", "200")];

/// Longer than the voters wait for an absent one after a power loss, and then an election for an absent replica.
const LATE_BY: Duration = Duration::from_secs(12);

/// The bugs of this mode that the drill puts back.
pub(crate) const BUGS: [Regression; 4] = [
    Regression::SyncOneReplicaTooFew,
    Regression::CompareOneLogTooFew,
    Regression::EndQuorumWithoutSyncs,
    Regression::MoveWithoutSyncs,
];

fn set(key: &'static str, value: &str) -> ControllerRequest {
    alter_configs(ConfigResource::Topic(TOPIC.into()), [(key, Some(value.to_owned()))])
}

/// Keeps changing the two configs that decide how many replicas sync a record.
pub(crate) async fn reconfigure(cluster: Cluster) {
    let patience = pick(&[500, 3000, 60_000, 60_000]);
    while !cluster.nemesis_is_done() {
        pause_up_to(patience).await;
        let request = match random(|random| random.below(3)) {
            0 => set("min.insync.replicas", pick(&["1", "2", "2", "3"])),
            _ => set("log.sync.replicas", pick(&["all", "majority", "majority"])),
        };
        ask(&cluster, request).await;
    }
}

/// Some disks stop syncing, the partition may change meanwhile, and then all nodes lose power. The nodes with the slow
/// disks come back seconds before the other replicas, and so have the chance to be elected without them.
pub(crate) async fn lose_power_behind_slow_disks(cluster: &Cluster) -> Option<()> {
    for _ in 0..50 {
        let image = cluster.latest_image();
        let has_quorum = image.sync_quorum(image.topic(TOPIC)?.partition_ids().next()?).is_some();
        if has_quorum && cluster.is_whole() {
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    let image = cluster.latest_image();
    let topic = image.topic(TOPIC)?;
    let (id, mut fast) = (topic.partition_ids().next()?, topic.partition(0)?.replicas.clone());
    let count = pick(&[1, (fast.len() / 2).max(1), fast.len().div_ceil(2)]);
    let slow: Vec<NodeId> =
        (0..count).map(|_| fast.swap_remove(random(|random| random.below(fast.len())))).collect();
    cluster.note(|| format!("the disks of {slow:?} stop syncing"));
    let freeze = |is_frozen| {
        for node in &slow {
            cluster.host(*node, |host| host.is_frozen = is_frozen);
        }
    };
    freeze(true);
    sleep(Duration::from_millis(pick(&[10, 100, 200]))).await;
    let request = match random(|random| random.below(5)) {
        0 => Some(set("log.sync.replicas", "all")),
        1 | 2 if cluster.plan.moves => {
            let partitions = vec![Reassignment { partition: id, replicas: Some(slow.clone()) }];
            Some(ControllerRequest::Reassign { partitions })
        }
        _ => None,
    };
    // The first to leave the ISR is no eligible leader. Otherwise that would be a slow one, which returns first.
    if !fast.is_empty() && pick(&[true, request.is_none(), false]) {
        cluster.kill(pick(&fast), pick(&[None, None, Some(crash())]));
    }
    if let Some(request) = request {
        let cluster = cluster.clone();
        with_world(|world| world.spawn_in(0, async move { _ = ask(&cluster, request).await }));
    }
    sleep(Duration::from_millis(pick(&[20, 400, 1000]))).await;
    for node in cluster.plan.node_ids() {
        cluster.kill(node, Some(pick(&[Crash::PowerLost, crash()])));
    }
    freeze(false);
    fast.retain(|_| random(|random| random.below(6)) > 0);
    cluster.plan.node_ids().filter(|it| !fast.contains(it)).for_each(|it| cluster.start(it));
    sleep(LATE_BY).await;
    fast.iter().for_each(|node| cluster.start(*node));
    pause_up_to(2000).await;
    Some(())
}
