//! The last part of a core seed: faults that may lose acknowledged records.
//!
//! The invariants of the other parts do not hold under them. This one does: a record that is gone was reported as lost.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BytesMut;
use kontiki_broker::broker::ProduceOutcome;
use kontiki_control::controller::{ControllerRequest, CreatableTopic};
use kontiki_control::metadata::losses::Loss;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::simulation::{mark, random};
use kontiki_protocol::types::tasks::{sleep, timeout};
use kontiki_protocol::types::{NodeId, Offset, TopicId, TopicIdPartition, time};
use kontiki_storage::storage::Admission;

use crate::clients::{ask, creatable};
use crate::cluster::{Cluster, pause_up_to};
use crate::nemesis::{crash, pick};
use crate::truth::{Written, read};
use crate::world::elapsed;

const LOOK_EVERY: Duration = Duration::from_millis(100);
const HEALED_WITHIN: Duration = Duration::from_secs(90);
/// A node waits a second between two attempts to report, and five for an answer.
const REPORTED_WITHIN: Duration = Duration::from_secs(15);
/// Longer than a cold start waits for absent voters, and then an election for an absent replica.
const LATE_BY: Duration = Duration::from_secs(20);

/// What a fault may do to acknowledged records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Allowed {
    Nothing,
    /// A replica still has them, so a report must name their offsets, and that they are saved.
    SetAside,
    /// No replica may have them, so the report of an election is enough.
    Destroyed,
}

/// A topic of one partition, and the records that were acknowledged in it.
struct Ledger {
    name: &'static str,
    id: TopicIdPartition,
    acknowledged: Vec<(Offset, Written)>,
    sent: u32,
}

pub(crate) async fn run(cluster: Cluster) {
    let mut nodes = Vec::from_iter(cluster.plan.node_ids());
    let nodes = Vec::from_iter(
        (0..nodes.len()).map(|_| nodes.swap_remove(random(|it| it.below(nodes.len())))),
    );
    // With a sync quorum, a restored disk and a late replica are two faults.
    match nodes[..] {
        [_] => {}
        _ if !cluster.plan.syncs_majority && pick(&[true, false]) => {
            restore_voter(&cluster, &nodes).await
        }
        _ => elect_uncleanly(&cluster, [nodes[0], nodes[1]]).await,
    }
}

/// Two replicas lead in turns, each without the other's records.
async fn elect_uncleanly(cluster: &Cluster, mut pair: [NodeId; 2]) {
    let configs = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")];
    let mut ledger = Ledger::create(cluster, "unclean", &pair, &configs).await;
    let loses_power = pick(&[true, false, false]);
    for _ in 0..pick(&[2, 3, 4]) {
        let [up, down] = pair;
        cluster.kill(down, loses_power.then(crash));
        cluster.start(up);
        ledger.write(cluster, pick(&[0, 1, 3])).await;
        if pick(&[true, false]) {
            // It returns, and may die between its truncation and its report.
            cluster.start(down);
            pause_up_to(pick(&[100, 1500])).await;
            cluster.kill(down, None);
            pause_up_to(1000).await;
        }
        pair.reverse();
    }
    heal(cluster, &[&ledger]).await;
    ledger.check(cluster, if loses_power { Allowed::Destroyed } else { Allowed::SetAside }).await;
}

/// All nodes stop. A voter is restored from a copy, and starts long before those that have what it lost.
async fn restore_voter(cluster: &Cluster, nodes: &[NodeId]) {
    let (restored, (lagging, late)) = (nodes[0], nodes[1..].split_at(nodes.len() / 2));
    let mut old = Ledger::create(cluster, "old", &[restored, lagging[0], late[0]], &[]).await;
    old.write(cluster, 2).await;
    let Some(backup) = cluster.back_up(restored) else { return };
    // The other voters know of its later start, and so that the copy is old.
    let is_known = pick(&[true, false]);
    if is_known {
        cluster.kill(restored, None);
        heal(cluster, &[&old]).await;
    }
    lagging.iter().for_each(|it| cluster.kill(*it, None));
    let mut new = Ledger::create(cluster, "new", &[restored, late[0]], &[]).await;
    old.write(cluster, 2).await;
    new.write(cluster, 2).await;
    nodes.iter().for_each(|it| cluster.kill(*it, None));
    cluster.restore(backup);
    [&[restored], lagging].concat().into_iter().for_each(|it| cluster.start(it));
    sleep(LATE_BY).await;
    if !is_known && pick(&[true, false]) {
        old.write(cluster, 1).await;
    }
    heal(cluster, &[&old, &new]).await;
    for ledger in [old, new] {
        ledger.check(cluster, if is_known { Allowed::Nothing } else { Allowed::SetAside }).await;
    }
}

/// Starts all nodes, and waits until they have the same metadata, and the same records in the topics that still exist.
async fn heal(cluster: &Cluster, ledgers: &[&Ledger]) {
    cluster.plan.node_ids().for_each(|it| cluster.start(it));
    let is_healed = || {
        let image = cluster.image()?;
        let is_back = |node| {
            let (broker, registered) = (cluster.broker(node)?, image.broker(node)?);
            let is_registered =
                registered.registration.incarnation == broker.identity().incarnation;
            Some(is_registered && !registered.fenced && broker.image().digest == image.digest)
        };
        let mut states = ledgers.iter().filter_map(|it| image.partition(it.id));
        Some(
            cluster.plan.node_ids().all(|it| is_back(it) == Some(true))
                && states.all(|it| it.isr.len() == it.replicas.len()),
        )
    };
    let deadline = elapsed() + HEALED_WITHIN;
    while is_healed() != Some(true) {
        assert!(elapsed() < deadline, "the cluster does not heal: {}", cluster.describe());
        sleep(LOOK_EVERY).await;
    }
}

impl Ledger {
    async fn create(
        cluster: &Cluster,
        name: &'static str,
        replicas: &[NodeId],
        configs: &[(&str, &str)],
    ) -> Self {
        let topic = CreatableTopic {
            assignments: BTreeMap::from([(0, replicas.to_vec())]),
            configs: configs.iter().map(|it| (it.0.to_owned(), Some(it.1.to_owned()))).collect(),
            replication_factor: -1,
            ..creatable(name, -1, 1)
        };
        let topic_id: TopicId = topic.topic_id;
        let request = ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false };
        while cluster.image().is_none_or(|it| it.topic(name).is_none()) {
            ask(cluster, request.clone()).await;
            sleep(LOOK_EVERY).await;
        }
        let id = TopicIdPartition { topic_id, partition: 0 };
        Self { name, id, acknowledged: Vec::new(), sent: 0 }
    }

    /// Tries for a while to get `count` more records acknowledged with `acks=all`.
    async fn write(&mut self, cluster: &Cluster, count: usize) {
        let (id, wanted, deadline) =
            (self.id, self.acknowledged.len() + count, elapsed() + LATE_BY);
        while self.acknowledged.len() < wanted && elapsed() < deadline {
            sleep(LOOK_EVERY).await;
            let Some(leader) = cluster.leader(id) else { continue };
            self.sent += 1;
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(time::wall_ms(), None, Some(&u64::from(self.sent).to_be_bytes()), &[]);
            let (bytes, patience) = (BytesMut::from(&batch.build()[..]), Duration::from_secs(2));
            let sent = cluster.at(leader, move |broker| async move {
                let partition = broker.partition(id)?;
                match partition.produce(
                    bytes,
                    -1,
                    time::now() + patience,
                    Admission::default(),
                    None,
                ) {
                    ProduceOutcome::Done(result) => result.ok(),
                    ProduceOutcome::Wait(waiter) => waiter.await.ok(),
                }
            });
            if let Ok(Some(Some(produced))) = timeout(patience, sent).await {
                self.acknowledged
                    .push((produced.base_offset, Written { producer: 0, number: self.sent }));
            }
        }
    }

    /// The acknowledged offsets at which a replica has another record, or none.
    fn gone(&self, cluster: &Cluster) -> Vec<Offset> {
        let partitions = cluster.brokers().into_iter().filter_map(|it| it.partition(self.id));
        let logs = Vec::from_iter(partitions.map(|it| read(it.log(), 0, it.log().end_offset())));
        let is_kept = |(offset, written): &(Offset, Written)| {
            let at = usize::try_from(*offset).expect("not negative");
            !logs.is_empty() && logs.iter().all(|it| it.get(at).is_some_and(|it| it.1 == *written))
        };
        self.acknowledged.iter().filter(|it| !is_kept(it)).map(|it| it.0).collect()
    }

    async fn check(&self, cluster: &Cluster, allowed: Allowed) {
        let (name, deadline) = (self.name, elapsed() + REPORTED_WITHIN);
        loop {
            let losses = cluster.image().map(|it| it.unconfirmed_losses()).unwrap_or_default();
            let is_reported = |offset: &Offset| {
                losses.iter().filter(|it| it.topic() == Some(name)).any(|it| match (it, allowed) {
                    (_, Allowed::Nothing) => false,
                    (Loss::Records { from, to, is_saved, .. }, _) => {
                        *is_saved && (from..to).contains(&offset)
                    }
                    (Loss::Election { end, .. }, Allowed::Destroyed) => *end <= Some(*offset),
                    _ => false,
                })
            };
            let gone = self.gone(cluster);
            let Some(offset) = gone.iter().find(|it| !is_reported(it)) else {
                if !gone.is_empty() {
                    mark("acknowledged records are lost, and reported");
                }
                return;
            };
            assert!(
                elapsed() < deadline,
                "offset {offset} of {name} was acknowledged and is gone; allowed: {allowed:?}; reported: {losses:?}"
            );
            sleep(LOOK_EVERY).await;
        }
    }
}
