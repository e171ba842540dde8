//! Why a partition is as it is: who may lead it and who not, what is waited for, what is safe to do.
//!
//! Everything comes from the image and the voters of the quorum, so any node can say it, and says the same.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reasons::{Repair, ReplicaFault};
use super::{LeaderRecovery, MetadataImage, PartitionImage, RECOVERY_TIMEOUT};
use crate::types::{NodeId, TimestampMs, TopicIdPartition};

/// One partition, in words.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Explanation {
    pub topic: String,
    pub partition: i32,
    pub state: PartitionState,
    /// What that means, in a sentence.
    pub summary: String,
    pub replicas: Vec<ReplicaVerdict>,
    pub waits_for: Vec<String>,
    /// What an operator can do, and what better not.
    pub advice: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionState {
    Healthy,
    /// It serves, with fewer replicas than it should have.
    Degraded,
    /// It can be read; writes with acks=all are refused.
    ReadOnly,
    /// It has no leader that serves it.
    Unavailable,
    /// No active controller answers.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaVerdict {
    pub node_id: NodeId,
    pub is_leader: bool,
    pub in_sync: bool,
    pub may_lead: bool,
    /// Of a fenced broker: since when, in milliseconds since 1970.
    pub away_since_ms: Option<TimestampMs>,
    pub reasons: Vec<String>,
}

impl MetadataImage {
    /// `None` when there is no such partition.
    pub fn explain(&self, topic: &str, partition: i32, voters: &[NodeId]) -> Option<Explanation> {
        let image = self.topic(topic)?;
        let state = image.partition(partition)?;
        let id = TopicIdPartition { topic_id: image.topic_id, partition };
        let min_isr = self.min_isr(topic).of(state.settled_count());
        let subject = Subject { image: self, id, state, min_isr, voters };
        Some(Explanation {
            topic: topic.to_owned(),
            partition,
            state: subject.state_name(),
            summary: subject.summary(),
            replicas: state.replicas.iter().map(|node| subject.verdict(*node)).collect(),
            waits_for: subject.waits_for(),
            advice: subject.advice(),
        })
    }
}

impl Explanation {
    /// For whoever found no active controller: nobody notices who has gone since, so nothing is known to be safe.
    pub fn distrust(&mut self) {
        self.state = PartitionState::Unknown;
        self.summary.insert_str(0, "when last heard of, ");
        self.waits_for = vec!["a majority of the voters, to elect an active controller".to_owned()];
        self.advice = vec![
            "start the nodes that are down and retry; stop none of the others and keep all disks"
                .to_owned(),
        ];
    }
}

struct Subject<'a> {
    image: &'a MetadataImage,
    id: TopicIdPartition,
    state: &'a PartitionImage,
    min_isr: usize,
    voters: &'a [NodeId],
}

impl MetadataImage {
    /// What the election of a leaderless partition waits for, if too few members of its sync quorum are running.
    pub fn awaited_majority(&self, id: TopicIdPartition) -> Option<String> {
        // With a replica that has synced everything, the ELR tells whom to wait for.
        let quorum = self.sync_quorum(id).filter(|it| it.synced.is_empty())?;
        let (back, away) = quorum.split(self, id);
        let lacking = quorum.logs_needed().checked_sub(back.len()).filter(|it| *it > 0)?;
        Some(format!(
            "{lacking} of {} to come back: with log.sync.replicas=majority, they may have the only synced copies of \
             acknowledged records",
            list(&away)
        ))
    }
}

impl Subject<'_> {
    /// An operator has elected a damaged replica. It serves once it has dropped its unreadable records.
    fn is_leader_damaged(&self) -> bool {
        self.state.leader.known().is_some_and(|leader| !self.image.is_online(leader, self.id))
    }

    fn state_name(&self) -> PartitionState {
        let mut settled =
            self.state.replicas.iter().filter(|node| !self.state.adding.contains(node));
        if self.state.leader == NodeId::NONE || self.is_leader_damaged() {
            PartitionState::Unavailable
        } else if self.state.isr.len() < self.min_isr {
            PartitionState::ReadOnly
        } else if settled.all(|node| self.state.isr.contains(node)) {
            PartitionState::Healthy
        } else {
            PartitionState::Degraded
        }
    }

    fn summary(&self) -> String {
        let (leader, in_sync) = (self.state.leader, self.state.isr.len());
        let count = self.state.replicas.len();
        match self.state_name() {
            PartitionState::Healthy => {
                format!("node {leader} leads, {in_sync} of {count} replicas are in sync")
            }
            PartitionState::Degraded => format!(
                "node {leader} leads; only {in_sync} of {count} replicas are in sync, enough for acks=all ({})",
                self.min_isr
            ),
            PartitionState::ReadOnly => format!(
                "node {leader} leads; acks=all is refused: {in_sync} of {count} replicas are in sync, min.insync.replicas is {}",
                self.min_isr
            ),
            PartitionState::Unavailable if self.is_leader_damaged() => {
                format!("node {leader} is elected, but has not recovered its damaged log")
            }
            PartitionState::Unavailable | PartitionState::Unknown => {
                format!("no leader: none of the {count} replicas is both complete and available")
            }
        }
    }

    fn verdict(&self, node_id: NodeId) -> ReplicaVerdict {
        let state = self.state;
        let in_sync = state.isr.contains(&node_id);
        let is_eligible = state.elr.contains(&node_id);
        let is_unverified = self.image.is_unverified(state, node_id);
        let is_complete =
            if state.isr.is_empty() { is_eligible && !is_unverified } else { in_sync };
        let mut reasons = self.absences(node_id);
        if state.leader == node_id && self.is_leader_damaged() {
            reasons.push("elected by an operator: keeps the records that it can read".to_owned());
        } else if in_sync && let Some(epoch) = self.image.unclean.get(&self.id) {
            reasons.push(format!("in sync: has all records that were acknowledged since the unclean election in epoch {epoch}"));
        } else if in_sync {
            reasons.push("in sync: has all acknowledged records".to_owned());
        } else if is_unverified {
            reasons.push(
                match is_eligible {
                    true => "was complete before its broker restarted; its log is not verified yet",
                    false => "was complete, but may have lost records since",
                }
                .to_owned(),
            );
        } else if is_eligible {
            reasons.push(
                "out of sync, but has all acknowledged records (eligible leader replica)"
                    .to_owned(),
            );
        } else if state.leader == NodeId::NONE
            && self.image.sync_quorum(self.id).is_some_and(|it| it.members.contains(&node_id))
        {
            reasons.push(
                "may have the only synced copy of acknowledged records (log.sync.replicas=majority)".to_owned(),
            );
        } else if state.adding.contains(&node_id) {
            reasons.push("is being added by a reassignment and is catching up".to_owned());
        } else if state.replicas.len() == 1 && self.image.can_serve(node_id, self.id) {
            reasons.push(
                "its broker came back with an empty or older disk, or without a log directory"
                    .to_owned(),
            );
        } else {
            reasons.push("out of sync: may lack acknowledged records".to_owned());
        }
        if state.removing.contains(&node_id) {
            reasons.push("will be removed when the move ends".to_owned());
        }
        ReplicaVerdict {
            node_id,
            is_leader: state.leader == node_id,
            in_sync,
            away_since_ms: self.image.absences.get(&node_id).map(|absence| absence.since_ms),
            may_lead: is_complete && self.image.can_serve(node_id, self.id),
            reasons,
        }
    }

    /// Why the broker does not serve this replica, if it does not.
    fn absences(&self, node_id: NodeId) -> Vec<String> {
        let Some(broker) = self.image.broker(node_id) else {
            return vec![format!("broker {node_id} is not registered")];
        };
        let mut absences = Vec::new();
        if broker.fenced {
            let cause = self.image.absences.get(&node_id).map(|absence| absence.cause(node_id));
            absences.push(match cause.filter(|cause| !cause.is_empty()) {
                Some(cause) => format!("broker {node_id} is fenced ({cause})"),
                None => format!("broker {node_id} is fenced: it is down or unreachable"),
            });
        }
        if broker.in_controlled_shutdown {
            absences.push(format!("broker {node_id} is shutting down or drained"));
        }
        if !self.image.is_online(node_id, self.id) {
            let directories = self.image.offline.get(&node_id).map(|offline| &offline.directories);
            let failed = directories.into_iter().flatten();
            let failed: Vec<String> = failed.map(|(path, why)| format!("{path}: {why}")).collect();
            absences.push(match failed.is_empty() {
                true => ReplicaFault::Damaged(match self.state.leader {
                    NodeId::NONE => Repair::NoLeader,
                    leader if leader == node_id => Repair::IsLeader,
                    _ => Repair::FromLeader,
                })
                .to_string(),
                false => format!(
                    "its log directory failed, or its log is damaged ({})",
                    failed.join("; ")
                ),
            });
        }
        absences
    }

    /// Who has everything and would lead or be in sync if it came back.
    fn complete(&self) -> &[NodeId] {
        if self.state.isr.is_empty() { &self.state.elr } else { &self.state.isr }
    }

    /// What an election waits for that has an unverified replica to start from.
    fn pending_comparison(&self) -> Option<String> {
        let state = self.state;
        let candidates = if state.elr.is_empty() { &state.last_known_elr } else { &state.elr };
        let is_present = |node: &NodeId| self.image.can_serve(*node, self.id);
        candidates
            .iter()
            .find(|node| is_present(node) && self.image.is_unverified(state, **node))?;
        let absent: Vec<NodeId> =
            state.replicas.iter().copied().filter(|n| !is_present(n)).collect();
        Some(match absent[..] {
            [] => "the controller to compare the logs of the replicas".to_owned(),
            _ => format!(
                "{} to come back for a comparison of logs, or {RECOVERY_TIMEOUT} to pass if no present log proves stale",
                list(&absent)
            ),
        })
    }

    /// What an election waits for while members of the sync quorum are away.
    fn pending_majority(&self) -> Option<String> {
        self.image.awaited_majority(self.id).or_else(|| {
            let configured = || self.image.configured_quorum(self.id, &self.state.replicas);
            let (_, away) = self.image.sync_quorum(self.id).or_else(configured)?.split(self.image, self.id);
            self.pending_comparison().filter(|_| !away.is_empty())?;
            Some(format!(
                "{} to come back for a comparison of logs: with log.sync.replicas=majority, that wait can have no limit",
                list(&away)
            ))
        })
    }

    fn waits_for(&self) -> Vec<String> {
        let state = self.state;
        if state.leader == NodeId::NONE {
            if let Some(wait) = self.pending_majority().or_else(|| self.pending_comparison()) {
                return vec![wait];
            }
            let complete = self.complete();
            if complete.is_empty() {
                return vec![match state.last_known_elr[..] {
                    [] => "an operator: no replica is known to have all acknowledged records".to_owned(),
                    _ => format!("{} to come back with a readable log", list(&state.last_known_elr)),
                }];
            }
            return vec![format!("one of {} to come back", list(complete))];
        }
        if self.is_leader_damaged() {
            return vec![format!("node {} to read its whole log", state.leader)];
        }
        let mut waits = Vec::new();
        for node in state.replicas.iter().filter(|node| !state.isr.contains(node)) {
            if state.removing.contains(node) {
                continue;
            }
            waits.push(match self.image.can_serve(*node, self.id) {
                true => format!("node {node} to catch up"),
                false => format!("node {node} to come back"),
            });
        }
        // It says so when others join it, and a single replica has nobody to wait for.
        if state.recovery == LeaderRecovery::Recovering && state.replicas.len() > 1 {
            waits.push(format!("node {} to recover after an unclean election", state.leader));
        }
        waits
    }

    fn advice(&self) -> Vec<String> {
        let state = self.state;
        let mut advice = Vec::new();
        if state.leader == NodeId::NONE {
            let complete = self.complete();
            let quorum = self.image.sync_quorum(self.id);
            let first = complete
                .iter()
                .chain(&state.last_known_elr)
                .chain(quorum.iter().flat_map(|it| &it.members))
                .filter(|node| !self.image.can_serve(**node, self.id))
                // Starting a node is easier than repairing one.
                .min_by_key(|node| (quorum.is_none() && !complete.contains(node), !self.image.is_online(**node, self.id)));
            if complete.is_empty() && state.last_known_elr.is_empty() {
                advice.push(
                    "if a volume is not mounted or an old copy was restored, restart the node on its current disk"
                        .to_owned(),
                );
            }
            advice.extend(first.map(|node| {
                let action = match self.image.broker(*node).filter(|broker| !broker.fenced) {
                    None => format!("start node {node}, or repair its disk"),
                    Some(_) if self.image.is_online(*node, self.id) => {
                        format!(
                            "run `kontiki broker undrain {node}`, unless that node is restarting"
                        )
                    }
                    Some(_) => {
                        format!("restore the files or the disk of node {node}, and restart it")
                    }
                };
                match quorum {
                    Some(_) => format!("{action}: the election then compares its log"),
                    None => format!("{action}: it then becomes the leader without data loss"),
                }
            }));
            let topic = self.image.topic_by_id(self.id.topic_id).map_or("", |topic| &topic.name);
            advice.push(format!(
                "{}`kontiki partition recover {topic} {} --dry-run` shows the most complete replica and the records lost by electing it",
                if first.is_some() { "if that is not possible: " } else { "" },
                self.id.partition
            ));
            advice.push(
                "do not wipe any replica: a lagging one may be the only copy left".to_owned(),
            );
            return advice;
        }
        if self.is_leader_damaged() {
            return vec![format!(
                "if node {} logs `cannot recover a damaged replica`: fix the cause, restart it, and repeat `kontiki partition recover`",
                state.leader
            )];
        }
        if state.isr.len() < self.min_isr {
            advice.push(format!(
                "bring replicas back, or lower min.insync.replicas to {} if fewer copies are acceptable",
                state.isr.len()
            ));
        }
        advice.push(match state.isr.len().checked_sub(1) {
            Some(0) => format!("do not stop node {}: no other replica is in sync", state.leader),
            Some(left) if left >= self.min_isr => match &self.needed_voters()[..] {
                // The image does not say which dedicated controllers are running.
                [] if self.voters.iter().any(|voter| self.image.broker(*voter).is_none()) => {
                    "any one broker may stop: writes go on".to_owned()
                }
                [] => "any one node may stop: writes go on".to_owned(),
                needed => format!(
                    "keep {} running: leader elections need a majority of the voters",
                    list(needed)
                ),
            },
            _ => format!("do not stop any of {}: acks=all would be refused", list(&state.isr)),
        });
        advice
    }

    /// The voters that are there, when one less would be no majority.
    fn needed_voters(&self) -> Vec<NodeId> {
        let is_there = |node| self.image.broker(node).is_some_and(|broker| !broker.fenced);
        let there: Vec<_> = self.voters.iter().copied().filter(|node| is_there(*node)).collect();
        if there.len() > self.voters.len() / 2 + 1 { Vec::new() } else { there }
    }
}

fn list(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    match &ids[..] {
        [one] => format!("node {one}"),
        _ => format!("nodes {}", ids.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::metadata::test_support::{
        apply, image_with_brokers, image_with_topic, nodes, partition, topic_records,
    };
    use crate::metadata::{
        BrokerChangeRecord, MetadataRecord, OfflineImage, PartitionChangeRecord,
    };

    /// Partition 0 of a topic on brokers 1, 2, 3: those in sync, those eligible, the leader, and who is fenced.
    fn explain(isr: &[i32], elr: &[i32], leader: i32, fenced: &[i32]) -> Explanation {
        let mut image = image_with_topic("t", 1);
        let topic = image.topic("t").unwrap().clone();
        let mut records: Vec<_> = (fenced.iter())
            .map(|id| {
                let broker = image.broker(NodeId(*id)).unwrap();
                MetadataRecord::BrokerChange(BrokerChangeRecord {
                    node_id: NodeId(*id),
                    broker_epoch: broker.broker_epoch,
                    fenced: Some(true),
                    in_controlled_shutdown: None,
                })
            })
            .collect();
        let old = &topic.partitions[0];
        let state = PartitionImage {
            isr: nodes(isr),
            elr: nodes(elr),
            leader: NodeId(leader),
            leader_epoch: old.leader_epoch.next(),
            partition_epoch: old.partition_epoch.next(),
            ..PartitionImage::clone(old)
        };
        if state != **old {
            records.push(MetadataRecord::PartitionChange(PartitionChangeRecord {
                topic_id: topic.topic_id,
                partition: 0,
                state: Arc::new(state),
            }));
        }
        apply(&mut image, records);
        image.explain("t", 0, &nodes(&[1, 2, 3])).unwrap()
    }

    #[test]
    fn a_healthy_partition_says_what_may_stop() {
        let explanation = explain(&[1, 2, 3], &[], 2, &[]);
        assert_eq!(explanation.state, PartitionState::Healthy);
        assert_eq!(explanation.advice, ["any one node may stop: writes go on"]);
        assert!(explanation.replicas.iter().all(|replica| replica.may_lead));
        assert!(explanation.waits_for.is_empty());
    }

    #[test]
    fn no_voter_may_stop_that_the_quorum_cannot_spare() {
        let mut image = image_with_brokers(2);
        apply(&mut image, topic_records("t", 1, vec![partition(&[1, 2])]));
        let advice = |voters: &[i32]| image.explain("t", 0, &nodes(voters)).unwrap().advice;
        assert!(advice(&[1, 2])[0].starts_with("keep nodes 1, 2 running:"));
        // The third is down.
        assert_eq!(advice(&[1, 2, 3]), advice(&[1, 2]));
        assert!(advice(&[1])[0].starts_with("keep node 1 running:"));
    }

    #[test]
    fn a_fenced_replica_is_waited_for() {
        let explanation = explain(&[1, 2], &[], 1, &[3]);
        assert_eq!(explanation.state, PartitionState::Degraded);
        assert_eq!(explanation.waits_for, ["node 3 to come back"]);
        let third = &explanation.replicas[2];
        assert!(!third.may_lead && !third.in_sync);
        assert!(third.reasons[0].contains("fenced"), "{third:?}");
        assert_eq!(
            explanation.advice,
            ["do not stop any of nodes 1, 2: acks=all would be refused"]
        );
    }

    #[test]
    fn a_fenced_replica_is_listed_with_the_cause() {
        let mut image = image_with_topic("t", 1);
        let broker_epoch = image.broker(NodeId(3)).unwrap().broker_epoch;
        let fence = BrokerChangeRecord {
            node_id: NodeId(3),
            broker_epoch,
            fenced: Some(true),
            in_controlled_shutdown: None,
        };
        apply(&mut image, vec![MetadataRecord::BrokerChange(fence)]);
        let because = "fence broker 3: no heartbeat for 700 ms".to_owned();
        image.absences[&NodeId(3)].because = because;
        let replicas = image.explain("t", 0, &nodes(&[1, 2, 3])).unwrap().replicas;
        assert_eq!(replicas[2].reasons[0], "broker 3 is fenced (no heartbeat for 700 ms)");
    }

    #[test]
    fn too_few_in_sync_is_read_only() {
        let explanation = explain(&[1], &[2], 1, &[2]);
        assert_eq!(explanation.state, PartitionState::ReadOnly);
        assert!(explanation.summary.contains("min.insync.replicas is 2"), "{explanation:?}");
        assert_eq!(explanation.waits_for, ["node 2 to come back", "node 3 to catch up"]);
        assert!(!explanation.replicas[1].may_lead, "the ISR is not empty");
    }

    #[test]
    fn a_single_replica_waits_for_nobody_after_an_unclean_election() {
        let mut image = image_with_brokers(1);
        let state = PartitionImage { recovery: LeaderRecovery::Recovering, ..partition(&[1]) };
        apply(&mut image, topic_records("t", 1, vec![state]));
        let explanation = image.explain("t", 0, &nodes(&[1])).unwrap();
        assert_eq!(explanation.state, PartitionState::Healthy);
        assert!(explanation.waits_for.is_empty(), "{explanation:?}");
    }

    /// A single replica whose log is damaged, on a running broker.
    fn explain_damaged(state: PartitionImage) -> Explanation {
        let mut image = image_with_brokers(1);
        apply(&mut image, topic_records("t", 1, vec![state]));
        let id = TopicIdPartition { topic_id: image.topic("t").unwrap().topic_id, partition: 0 };
        let offline = OfflineImage { replicas: [id].into(), ..OfflineImage::default() };
        image.offline.insert(NodeId(1), Arc::new(offline));
        image.explain("t", 0, &nodes(&[1])).unwrap()
    }

    #[test]
    fn an_elected_replica_that_is_still_damaged_is_unavailable() {
        let state = PartitionImage { recovery: LeaderRecovery::Recovering, ..partition(&[1]) };
        let explanation = explain_damaged(state);
        assert_eq!(explanation.state, PartitionState::Unavailable);
        assert_eq!(explanation.summary, "node 1 is elected, but has not recovered its damaged log");
        assert_eq!(explanation.waits_for, ["node 1 to read its whole log"]);
        assert!(explanation.advice[0].starts_with("if node 1 logs"), "{explanation:?}");
        assert!(!explanation.replicas[0].may_lead);
    }

    #[test]
    fn a_running_node_is_not_to_be_started() {
        let (leader, isr, elr) = (NodeId::NONE, Vec::new(), nodes(&[1]));
        let state = PartitionImage { leader, isr, elr, ..partition(&[1]) };
        let explanation = explain_damaged(state.clone());
        assert!(explanation.advice[0].starts_with("restore the files"), "{explanation:?}");

        let mut image = image_with_brokers(1);
        let drain = BrokerChangeRecord {
            node_id: NodeId(1),
            broker_epoch: image.broker(NodeId(1)).unwrap().broker_epoch,
            fenced: None,
            in_controlled_shutdown: Some(true),
        };
        apply(&mut image, topic_records("t", 1, vec![state]));
        apply(&mut image, vec![MetadataRecord::BrokerChange(drain)]);
        let advice = image.explain("t", 0, &nodes(&[1])).unwrap().advice;
        assert!(advice[0].starts_with("run `kontiki broker undrain 1`"), "{advice:?}");
    }

    #[test]
    fn without_a_leader_it_says_who_would_lead() {
        let explanation = explain(&[], &[2, 3], NodeId::NONE.0, &[2, 3]);
        assert_eq!(explanation.state, PartitionState::Unavailable);
        assert_eq!(explanation.waits_for, ["one of nodes 2, 3 to come back"]);
        assert!(explanation.advice[0].starts_with("start node 2"), "{explanation:?}");
        assert!(explanation.replicas.iter().all(|replica| !replica.may_lead));
        assert!(explanation.replicas[0].reasons[0].contains("may lack"), "{explanation:?}");
    }

    #[test]
    fn where_nobody_leads_by_itself_it_names_the_way_out() {
        let explanation = explain(&[], &[], NodeId::NONE.0, &[]);
        assert!(explanation.waits_for[0].starts_with("an operator"), "{explanation:?}");
        let way_out = "kontiki partition recover t 0 --dry-run";
        assert!(explanation.advice[1].contains(way_out), "{explanation:?}");
    }
}
