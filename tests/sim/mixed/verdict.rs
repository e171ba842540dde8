//! Checks the healed cluster. Each replica of every partition, including those of internal topics, is made the leader in turn.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::broker::Broker;
use kontiki_control::controller::{ControllerRequest, Reassignment};
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{NodeId, TopicIdPartition};
use kontiki_verify::model::{Anomaly, Generator, Op, Partition, Served, Step};

use super::driver::{Driver, HEALED_WITHIN, LOOK_EVERY};
use super::elapsed;
use super::link::Link;
use super::reads::served;
use super::requests::retry;

/// The time within which markers must be written after a transaction ends.
const MARKERS_WITHIN: Duration = Duration::from_secs(6);
/// The time within which brokers restart and elect leaders after older metadata was restored.
const ELECTED_WITHIN: Duration = Duration::from_secs(4);

type Replicas = BTreeMap<Partition, Vec<(NodeId, Served)>>;

impl Driver<'_> {
    pub(super) async fn judge(
        &mut self,
        generator: &mut Generator,
        link: &mut Option<Link>,
        is_last: bool,
    ) {
        self.await_recovery().await;
        for step in generator.reveal(self.model) {
            self.insist(&step).await;
            self.await_recovery().await;
        }
        self.repair_tiers().await;
        if let Some(link) = link.as_mut().filter(|_| !self.has_failed()) {
            link.wind_down(self).await;
            // A resync that was pending has made new partitions.
            self.await_recovery().await;
        }
        let mut replicas = Replicas::new();
        let turns = self.facts.partitions.iter().map(|it| it.replicas.len()).max().unwrap_or(0);
        for _ in 0..turns {
            if self.has_failed() {
                return;
            }
            self.rotate_leaders().await;
            self.read_leaders(&mut replicas).await;
            // What the replicas show decides transactions, and so the offsets that were committed in them.
            for (partition, served) in &replicas {
                let findings = self.model.judge_replicas(partition, served);
                self.findings.extend(findings);
            }
            self.judge_offsets().await;
            self.judge_schemas().await;
            if let Some(link) = link {
                link.judge_leaders(self).await;
            }
        }
        if let Some(link) = link {
            link.repair(self).await;
            self.look();
        }
        // Last of all, since a batch that is written twice would disturb the other judgements.
        for _ in 0..if is_last { turns } else { 0 } {
            if !self.has_failed() {
                self.repeat_batches().await;
                self.rotate_leaders().await;
            }
            if let Some(link) = link {
                link.judge_leaders(self).await;
            }
        }
        for partition in replicas.keys() {
            self.insist(&Step::Do(Op::Write(generator.last_write(partition)))).await;
        }
    }

    async fn await_recovery(&mut self) {
        if self.model.is_rolled_back() {
            // A partition without a leader is excused then, so give each the time to find one.
            sleep(ELECTED_WITHIN).await;
        }
        let deadline = elapsed() + HEALED_WITHIN;
        while !self.has_failed() {
            self.look();
            if self.model.is_rolled_back()
                && self.facts.partitions.iter().any(|it| it.leader.is_none())
            {
                // It may wait for that partition, which waits for the operator.
                self.facts.operation = None;
            }
            let findings = self.model.judge_facts(&self.facts);
            if findings.is_empty() && self.are_brokers_ready() && self.cluster.are_voters_ready() {
                return;
            }
            if elapsed() > deadline {
                self.findings.extend(findings);
                if !(self.are_brokers_ready() && self.cluster.are_voters_ready()) {
                    self.report(Anomaly::NodeDown, None, "a node does not get ready".to_owned());
                }
            }
            // A throttled operation or a drain can start late, or come back with older metadata.
            if elapsed() > deadline - HEALED_WITHIN / 2 {
                let _ = self.cluster.unthrottle().await;
                self.end_late_drains().await;
                self.recover_stranded().await;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    pub(super) async fn recover_stranded(&mut self) {
        for Partition { topic, index } in self.model.stranded(&self.facts) {
            let Some(topic) = self.image.any_topic(&topic) else { continue };
            let id = TopicIdPartition { topic_id: topic.topic_id, partition: index };
            let request =
                ControllerRequest::ElectUnclean { partitions: Some(vec![id]), leader: None };
            // The metadata tells whether it worked.
            let _ = self.cluster.administer(request).await;
        }
    }

    /// The partitions that have a leader, as (partition, replicas, leader).
    fn led(&self) -> Vec<(TopicIdPartition, Vec<NodeId>, NodeId)> {
        let mut led = Vec::new();
        for topic in self.image.live_topics() {
            for (partition, state) in (0..).zip(&topic.partitions) {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                led.extend(state.leader.known().map(|leader| (id, state.replicas.clone(), leader)));
            }
        }
        led
    }

    /// Makes the second replica of each partition the first, and elects it.
    async fn rotate_leaders(&mut self) {
        let mut wanted = self.led();
        wanted.iter_mut().for_each(|(_, replicas, _)| replicas.rotate_left(1));
        wanted.iter_mut().for_each(|(_, replicas, leader)| *leader = replicas[0]);
        let reassignment = |(partition, replicas, _): &(_, Vec<NodeId>, _)| Reassignment {
            partition: *partition,
            replicas: Some(replicas.clone()),
        };
        let partitions = wanted.iter().map(reassignment).collect();
        let requests = [
            ControllerRequest::Reassign { partitions },
            ControllerRequest::ElectLeaders { partitions: None },
        ];
        let deadline = elapsed() + HEALED_WITHIN;
        while elapsed() < deadline {
            for request in &requests {
                // The metadata tells whether it worked.
                let _ = self.cluster.administer(request.clone()).await;
            }
            self.look();
            let led = self.led();
            if wanted.iter().all(|it| led.contains(it)) {
                return;
            }
            sleep(5 * LOOK_EVERY).await;
        }
        self.report(Anomaly::Unavailable, None, "a preferred replica is not elected".to_owned());
    }

    /// The present leader of a partition that the model knows.
    pub(super) fn find_leader(&self, partition: &Partition) -> Option<(TopicIdPartition, NodeId)> {
        let id = self.id(partition).ok()?;
        Some((id, self.image.partition(id)?.leader.known()?))
    }

    /// Returns true if a broker other than `leader` now leads the partition. A broker whose connections broke during a
    /// fault can still be fenced after the fault has ended.
    fn was_deposed(&mut self, id: TopicIdPartition, leader: NodeId) -> bool {
        self.look();
        self.image.partition(id).is_some_and(|it| it.leader != leader && it.leader != NodeId::NONE)
    }

    async fn read_leaders(&mut self, replicas: &mut Replicas) {
        let cluster = self.cluster;
        for partition in self.model.partitions() {
            let Some((id, leader)) = self.find_leader(&partition) else { continue };
            let read = move |broker: Arc<Broker>| async move { served(&broker, id).await };
            let deadline = elapsed() + MARKERS_WITHIN;
            let answer = loop {
                let answer = cluster.at(leader, read).await;
                let is_stable = |it: &Served| it.last_stable_offset == it.high_watermark;
                if answer.as_ref().is_ok_and(is_stable) || elapsed() > deadline {
                    break answer;
                }
                sleep(LOOK_EVERY).await;
            };
            match answer {
                Ok(served) => replicas.entry(partition).or_default().push((leader, served)),
                Err(_) if self.was_deposed(id, leader) => {}
                Err(code) => {
                    let text = format!("its leader {leader} answers a consumer with {code:?}");
                    self.report(Anomaly::Unavailable, Some(&partition), text);
                }
            }
        }
    }

    async fn judge_offsets(&mut self) {
        for (group, partition) in self.model.offsets() {
            let deadline = elapsed() + MARKERS_WITHIN;
            let answer = loop {
                let answer = self.cluster.fetch_offset(&group, &partition).await;
                if answer.is_ok() || elapsed() > deadline {
                    break answer;
                }
                sleep(LOOK_EVERY).await;
            };
            match answer {
                Ok(found) => {
                    self.findings.extend(self.model.judge_offset(&group, &partition, found))
                }
                Err(failed) => {
                    let text =
                        format!("the offset of group {group} cannot be fetched: {:?}", failed.code);
                    return self.report(Anomaly::Blocked, Some(&partition), text);
                }
            }
        }
    }

    /// Sends the last batch of each producer again, as after a lost answer.
    async fn repeat_batches(&mut self) {
        let cluster = self.cluster;
        for ((partition, _), sent) in self.producers.last_batches.clone() {
            let found = self.find_leader(&partition).filter(|(id, _)| *id == sent.id);
            let Some((id, leader)) = found.filter(|_| self.remembers_producers(&partition)) else {
                continue;
            };
            let answer = retry(async || cluster.produce(leader, id, &sent.batch, None).await).await;
            if answer.map_or_else(|_| !self.was_deposed(id, leader), |it| it != sent.base_offset) {
                let first = sent.base_offset;
                let text = format!(
                    "broker {leader} answers a retry of the batch at {first} with {answer:?}"
                );
                self.report(Anomaly::Duplicated, Some(&partition), text);
            }
        }
    }
}
