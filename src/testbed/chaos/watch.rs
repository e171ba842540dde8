//! What the cluster says of itself while the load runs: who leads, and which node is the active controller.

use std::collections::BTreeMap;
use std::time::Duration;

use super::recorder::Recorder;
use crate::checker::{Event, Leader};
use crate::client::Client;
use crate::types::NodeId;

/// Between two looks: what comes and goes in between is not seen.
const INTERVAL: Duration = Duration::from_millis(100);

/// Until it is dropped. `topics` with the keys of their first partitions.
pub(super) async fn watch(client: Client, topics: Vec<(String, u32)>, recorder: Recorder) {
    let mut epochs: BTreeMap<u32, i32> = BTreeMap::new();
    let mut controller: Option<NodeId> = None;
    loop {
        if let Ok(view) = client.admin().describe_cluster().await {
            let at_us = recorder.now_us();
            for (name, first_key) in &topics {
                let partitions = view.topics.get(name).into_iter().flat_map(|it| &it.partitions);
                for partition in partitions.filter(|it| it.leader.0 >= 0) {
                    let key = first_key + u32::try_from(partition.partition).unwrap_or_default();
                    let (node, epoch) = (partition.leader.0, partition.leader_epoch.0);
                    // A node that lags may answer.
                    if epochs.get(&key).is_none_or(|known| *known < epoch) {
                        epochs.insert(key, epoch);
                        recorder.record(&Event::Leader(Leader { key, node, epoch, at_us }));
                    }
                }
            }
            if let Some(node) = view.controller.filter(|node| Some(*node) != controller) {
                controller = Some(node);
                recorder.record(&Event::Controller { node: node.0, at_us });
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
