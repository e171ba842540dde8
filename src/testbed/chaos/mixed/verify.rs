//! After a round: waits for the cluster to be healthy, then makes each replica the leader in turn and compares it with
//! the model.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::operations::reassignment_path;
use super::trial::{RETRY, Trial};
use crate::model::{Anomaly, Finding, Op, Partition, Served};
use crate::types::{NodeId, time};

/// The pause before a replica that failed a check is read again.
pub(super) const REREAD_PAUSE: Duration = Duration::from_millis(300);
/// The pause before admin requests are repeated, in case earlier ones were lost or took effect late.
const NUDGE_PAUSE: Duration = Duration::from_secs(1);

impl Trial {
    pub(super) async fn verify(&mut self) {
        if self.findings.is_empty() {
            self.await_health().await;
        }
        let is_blocking =
            |it: &Finding| it.partition.is_none() && it.anomaly != Anomaly::WrongHealth;
        if self.findings.iter().any(is_blocking) {
            return;
        }
        let Some(served) = Box::pin(self.judge_in_turns(true)).await else { return };
        Box::pin(self.judge_views(&Vec::from_iter(served.into_keys()))).await;
    }

    /// Makes each in-sync replica the leader in turn and checks it against the model. Returns what the replicas serve,
    /// or `None` if a check fails.
    pub(super) async fn judge_in_turns(
        &mut self,
        with_offsets: bool,
    ) -> Option<BTreeMap<Partition, Vec<(NodeId, Served)>>> {
        let mut served = BTreeMap::<Partition, Vec<(NodeId, Served)>>::new();
        // Internal topics take part, so that each of their replicas serves as the coordinator.
        let mut layout = self.metadata.facts.partitions.clone();
        layout.retain(|it| it.leader.is_some() && !it.is_moving);
        let turns = layout.iter().map(|it| it.isr.len()).max().unwrap_or(0);
        let earlier = self.findings.len();
        for turn in 0..turns {
            let mut orders = BTreeMap::new();
            for it in layout.iter().filter(|it| turn < it.isr.len()) {
                let mut order = it.replicas.clone();
                order.sort_by_key(|node| *node != it.isr[turn]);
                orders.insert(it.partition.clone(), order);
            }
            self.make_leaders(&mut orders).await;
            for partition in self.model.partitions() {
                let Some(&node) = orders.get(&partition).and_then(|order| order.first()) else {
                    continue;
                };
                if let Some(read) = self.judge_replica(&partition, node).await {
                    served.entry(partition).or_default().push((node, read));
                }
            }
            if with_offsets {
                self.judge_offsets().await;
            }
            Box::pin(self.judge_schemas(!with_offsets)).await;
            if self.findings.len() > earlier {
                return None;
            }
        }
        // A later replica may have shown a write with an unknown outcome that an earlier one lacks.
        for (partition, replicas) in &served {
            self.findings.extend(self.model.judge_replicas(partition, replicas));
            self.compare(partition, replicas[0].0).await;
        }
        Some(served)
    }

    /// Checks that `partition compare` finds no key that is missing from a replica, once the replicas match the model.
    async fn compare(&mut self, partition: &Partition, node: NodeId) {
        let Partition { topic, index } = partition;
        let path = format!("/v1/topics/{topic}/partitions/{index}/compare");
        let Ok(compared) = self.look(node, &path).await else { return };
        let problems = compared["problems"].to_string();
        if problems.contains("only here") || problems.contains("only there") {
            let text = format!("partition compare reports {problems}");
            self.findings.push(Finding::new(Anomaly::WrongHealth, Some(partition), text));
        }
    }

    pub(super) async fn await_health(&mut self) {
        let (deadline, mut nudged) = (time::now() + self.options.heal_timeout, time::now());
        loop {
            self.tend().await;
            self.refresh_with_health().await;
            let findings = self.model.judge_facts(&self.metadata.facts);
            let is_final = |it: &Finding| it.anomaly == Anomaly::WrongFactor;
            // After older metadata, health may stay bad. Its verdict is then no sign that the brokers are back.
            let is_back = !self.model.is_rolled_back() || self.are_all_ready().await;
            if (is_back && findings.iter().all(is_final))
                || time::now() > deadline
                || !self.findings.is_empty()
            {
                return self.findings.extend(findings);
            }
            if nudged.elapsed() > NUDGE_PAUSE {
                self.nudge().await;
                nudged = time::now();
            }
            sleep(3 * RETRY).await;
        }
    }

    /// Does the operator's part of a recovery: removes throttles, ends drains, and requests the necessary unclean
    /// elections.
    pub(super) async fn nudge(&mut self) {
        // A throttled move or a drain with an unknown outcome may have begun only now.
        let _ = self.unthrottle().await;
        for broker in self.model.late_drains() {
            let _ = Box::pin(self.administer(&Op::Undrain(broker))).await;
        }
        for Partition { topic, index } in self.model.stranded(&self.metadata.facts) {
            let body = json!({ "topic": topic, "partition": index });
            let _ = self.change("POST", "/v1/elections/unclean", body).await;
        }
    }

    /// Returns true if every node is ready and all report the same topics, so that none holds newer metadata than the
    /// controller.
    pub(super) async fn are_all_ready(&mut self) -> bool {
        let mut topics = Vec::new();
        for node in self.site.nodes.keys().copied().collect::<Vec<_>>() {
            let (Ok(_), Ok(mut metadata)) =
                (self.look(node, "/readyz").await, self.look(node, "/v1/metadata").await)
            else {
                return false;
            };
            topics.push(metadata["topics"].take());
        }
        topics.windows(2).all(|pair| pair[0] == pair[1])
    }

    /// Waits for each partition in `orders` to be led by the first broker of its replica list, requesting that as
    /// needed. Partitions for which that fails are removed from `orders`.
    async fn make_leaders(&mut self, orders: &mut BTreeMap<Partition, Vec<NodeId>>) {
        let (deadline, mut nudge_at) = (time::now() + self.options.heal_timeout, time::now());
        loop {
            self.tend().await;
            self.refresh().await;
            if self.model.is_rolled_back() {
                orders.retain(|partition, _| self.leader(partition).is_some());
            }
            let mut waiting = orders.clone();
            waiting.retain(|partition, order| self.leader(partition) != order.first().copied());
            if waiting.is_empty() {
                return;
            }
            if time::now() > deadline {
                for (partition, order) in waiting {
                    let text = format!("broker {} cannot be made its leader", order[0]);
                    self.findings.push(Finding::new(Anomaly::Unavailable, Some(&partition), text));
                    orders.remove(&partition);
                }
                return;
            }
            if time::now() >= nudge_at {
                // The metadata shows whether they worked.
                for (partition, order) in &waiting {
                    let _ = self
                        .change("PUT", &reassignment_path(partition), json!({ "replicas": order }))
                        .await;
                }
                // The election concerns all partitions, so those that have the right leader must prefer it, too.
                for (partition, order) in orders.iter().filter(|(it, _)| !waiting.contains_key(it))
                {
                    if self
                        .metadata
                        .facts
                        .find_partition(partition)
                        .is_some_and(|it| it.replicas[0] != order[0])
                    {
                        let _ = self
                            .change(
                                "PUT",
                                &reassignment_path(partition),
                                json!({ "replicas": order }),
                            )
                            .await;
                    }
                }
                let _ = self.change("POST", "/v1/elections/preferred", Value::Null).await;
                nudge_at = time::now() + NUDGE_PAUSE / 2;
            }
            sleep(RETRY).await;
        }
    }

    /// Reads the partition from its leader `node` and checks it against the model, rereading after a mismatch. Returns
    /// what the leader serves, or `None` if the check fails.
    pub(super) async fn judge_replica(
        &mut self,
        partition: &Partition,
        node: NodeId,
    ) -> Option<Served> {
        self.judge_copy(partition, partition, node).await
    }

    /// As [`Trial::judge_replica`], for a partition that must hold the records of the model's partition `original`.
    pub(super) async fn judge_copy(
        &mut self,
        partition: &Partition,
        original: &Partition,
        node: NodeId,
    ) -> Option<Served> {
        let (deadline, mut is_first) = (time::now() + self.options.heal_timeout, true);
        self.reads += 1;
        loop {
            self.allow(NUDGE_PAUSE);
            let findings = match self.read_replica(partition, node).await {
                Ok(served) => {
                    let replicas = [(node, served)];
                    let findings = self.model.judge_replicas(original, &replicas);
                    if findings.is_empty() {
                        return replicas.into_iter().next().map(|(_, served)| served);
                    }
                    findings
                }
                // The leadership has moved by itself, as it does when the machine is overloaded.
                Err(_) if self.leader(partition) != Some(node) => {
                    let mut order = self.metadata.facts.find_partition(partition)?.replicas.clone();
                    order.sort_by_key(|it| *it != node);
                    let mut orders = BTreeMap::from([(partition.clone(), order)]);
                    self.make_leaders(&mut orders).await;
                    orders.get(partition)?;
                    vec![Finding::new(
                        Anomaly::Unavailable,
                        Some(partition),
                        format!("broker {node} does not stay its leader"),
                    )]
                }
                Err(miss) => {
                    vec![Finding::new(
                        Anomaly::Unavailable,
                        Some(partition),
                        format!("broker {node} does not serve it: {}", miss.text),
                    )]
                }
            };
            let may_pass = findings
                .iter()
                .any(|it| matches!(it.anomaly, Anomaly::StuckStableOffset | Anomaly::Unavailable));
            if time::now() > deadline || !(may_pass || std::mem::take(&mut is_first)) {
                self.findings.extend(findings);
                return None;
            }
            sleep(REREAD_PAUSE).await;
        }
    }

    async fn judge_offsets(&mut self) {
        for (group, partition) in self.model.offsets() {
            self.allow(self.options.heal_timeout);
            let finding = match self.fetch_offset(&group, &partition).await {
                Ok(found) => self.model.judge_offset(&group, &partition, found),
                Err(miss) => {
                    let text =
                        format!("the offset of group {group} cannot be fetched: {}", miss.text);
                    return self.findings.push(Finding::new(
                        Anomaly::Blocked,
                        Some(&partition),
                        text,
                    ));
                }
            };
            self.findings.extend(finding);
        }
    }
}
