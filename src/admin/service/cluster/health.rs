//! Cluster health: the quorum, partitions, brokers and log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::brokers::{self, BrokerSummary};
use super::source::Source;
use super::{ClusterService, Result, quorum};
use crate::client::ClusterView;
use crate::controller::{OperationReply, OperationRequest};
use crate::metadata::InternalTopic;
use crate::protocol::native::{PartitionView, QuorumMember, QuorumStatus};
use crate::security::acl::AclSettings;
use crate::service::broker_probes::BrokerProbes;
use crate::service::counts::ReplicaSet;
use crate::service::hidden_topics::HiddenTopics;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::{count, nodes};
use crate::types::{NodeId, TopicIdPartition};

/// How often, and at what interval, a dedicated controller that lags is checked again.
const CATCH_UP_CHECKS: usize = 10;
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);
const UNJUDGED: &str = "the state of topics that this user may not describe is unknown; grant it Describe on all \
    topics, or finalize the upgrade to format level 6";
/// Bounds the delay that a hung broker adds.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize, JsonSchema)]
pub struct Health {
    cluster_id: Option<String>,
    pub healthy: bool,
    /// Worst first.
    pub problems: Vec<String>,
    /// Risks that are normal during a rolling restart, and so do not make the cluster unhealthy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Advice that does not make the cluster unhealthy.
    pub remark: Option<String>,
    /// The active controller, if it answers.
    pub controller: Option<NodeId>,
    /// This and `partitions` include what the caller may not describe.
    pub topics: usize,
    pub partitions: usize,
    pub brokers: Vec<BrokerSummary>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dedicated_controllers: Vec<DedicatedController>,
}

/// A voter that is not a registered broker.
#[derive(Debug, Serialize, JsonSchema)]
pub struct DedicatedController {
    pub id: NodeId,
    /// `active`, `unresponsive`, or `unknown` if no active controller answers.
    pub state: &'static str,
    pub peer: String,
}

impl ClusterService {
    /// Inside a node this needs no broker, so it also answers during start-up and while all brokers are down.
    pub async fn health(&self, context: &RequestContext) -> Result<Health> {
        self.policy.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        let (stale, view, probes) = Box::pin(self.probed_metadata(context)).await?;
        let mut status = self.source.quorum(context).await?;
        // A brief lag is normal. A controller counts as unresponsive if it does not reach this index.
        let index = status.last_log_index;
        for _ in 0..CATCH_UP_CHECKS {
            if stale.is_some() || unresponsive(&view, &status, index).is_empty() {
                break;
            }
            sleep(CATCH_UP_INTERVAL).await;
            status = self.source.quorum(context).await?;
        }
        let unresponsive = unresponsive(&view, &status, index);
        let is_known = stale.is_none() && is_from_leader(&status);
        let unlisted = unlisted_brokers(&view);
        let controllers = dedicated(&view, &status).filter(|it| !unlisted.contains(&it.node_id));
        let controllers = controllers.map(|voter| DedicatedController {
            id: voter.node_id,
            state: match (unresponsive.contains(&voter.node_id), is_known) {
                (true, _) => "unresponsive",
                (false, true) => "active",
                (false, false) => "unknown",
            },
            peer: voter.peer.to_string(),
        });
        let authorizers = if stale.is_none() && view.brokers.len() > 1 {
            self.authorizers(context).await
        } else {
            Vec::new()
        };
        let no_broker = view.brokers.is_empty().then(|| "no broker is registered".to_owned());
        let counted = self.source.hidden_topics(context).await;
        let unjudged = counted.is_none().then(|| UNJUDGED.to_owned());
        let hidden = counted.unwrap_or_default();
        let mut brokers = brokers::summaries(&view, &hidden);
        let controller = view.controller.filter(|_| stale.is_none());
        let of_partitions = if stale.is_some() {
            brokers.iter_mut().for_each(BrokerSummary::mark_stale);
            let unknown = "the state of brokers and partitions is unknown".to_owned();
            vec![Box::pin(quorum::voters_to_start(&status)).await, unknown]
        } else {
            partition_problems(&view, &hidden, &self.under_min_isr(context, &view).await)
        };
        let no_leader = status.leader_id.is_none();
        let no_leader = no_leader
            .then(|| "the metadata quorum has no leader: no change is possible".to_owned());
        let problems: Vec<String> = (stale.into_iter().chain(no_broker))
            .chain(listener_problems(&view, &unlisted))
            .chain(no_leader)
            .chain(of_partitions)
            .chain(node_problems(&view, &unresponsive))
            .chain(probes.failed.into_values())
            .chain(unjudged)
            .collect();
        let partitions: usize = view.topics.values().map(|topic| topic.partitions.len()).sum();
        let drained = view.brokers.values().filter(|it| it.in_controlled_shutdown && !it.fenced);
        let drained = drained.map(|it| {
            format!(
                "broker {0} is drained or stopping; `kontiki broker undrain {0}` ends a drain",
                it.node_id
            )
        });
        let warnings = probes.silent.into_values().chain(drained);
        Ok(Health {
            cluster_id: view.cluster_id.map(|id| id.to_string()),
            healthy: problems.is_empty(),
            problems,
            warnings: warnings.chain(authorizer_warning(authorizers)).collect(),
            remark: quorum::remark(&status, &view),
            controller,
            topics: view.topics.len() + hidden.topics,
            partitions: partitions + hidden.partitions,
            brokers,
            dedicated_controllers: controllers.collect(),
        })
    }

    /// The staleness warning, the metadata, and which of its live brokers do not answer or are out of space.
    async fn probed_metadata(
        &self,
        context: &RequestContext,
    ) -> Result<(Option<String>, ClusterView, BrokerProbes)> {
        let stale = self.staleness_warning(context).await;
        let view = self.visible_metadata(context).await?;
        if stale.is_some() {
            return Ok((stale, view, BrokerProbes::default()));
        }
        let mut probes = Box::pin(self.source.probe_brokers(&view)).await;
        if probes.failed.is_empty() && probes.silent.is_empty() {
            return Ok((stale, view, probes));
        }
        // During the wait, the controller may have fenced those brokers or lost its quorum.
        let stale = self.staleness_warning(context).await;
        let view = self.visible_metadata(context).await?;
        for found in [&mut probes.failed, &mut probes.silent] {
            found.retain(|id, _| view.brokers.get(id).is_none_or(|it| !it.fenced));
        }
        Ok((stale, view, probes))
    }

    /// The partitions that refuse `acks=all`, if any in `view` does. Brokers of the first release cannot tell.
    async fn under_min_isr(
        &self,
        context: &RequestContext,
        view: &ClusterView,
    ) -> BTreeSet<TopicIdPartition> {
        if !view.topics.values().flat_map(|topic| &topic.partitions).any(is_out_of_sync) {
            return BTreeSet::new();
        }
        let asked =
            timeout(SETTINGS_TIMEOUT, self.operate(context, OperationRequest::ListUnderMinIsr));
        let Ok(Ok(OperationReply::Partitions(ids))) = asked.await else { return BTreeSet::new() };
        BTreeSet::from_iter(ids)
    }

    /// The authorizer fingerprints of the live brokers. A remote caller gets those whose configs it can read.
    async fn authorizers(&self, context: &RequestContext) -> Vec<(NodeId, Option<String>)> {
        if let Source::Local { service, .. } = &self.source {
            let image = service.node.image();
            let live = image.brokers.values().filter(|it| !it.fenced).map(|it| &it.registration);
            return live.map(|it| (it.node_id, AclSettings::fingerprint_of(it).cloned())).collect();
        }
        let Ok(Ok(all)) = timeout(SETTINGS_TIMEOUT, self.authorizer_settings(context)).await else {
            return Vec::new();
        };
        all.into_iter()
            .filter_map(|(id, it)| Some((id, it.ok()?.map(|it| it.fingerprint()))))
            .collect()
    }
}

fn authorizer_warning(fingerprints: Vec<(NodeId, Option<String>)>) -> Option<String> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (id, fingerprint) in fingerprints {
        groups.entry(fingerprint).or_default().push(id);
    }
    let named = groups.iter().rev().map(|(fingerprint, ids)| {
        let noun = if ids.len() == 1 { "broker" } else { "brokers" };
        let state = if fingerprint.is_none() { " without an authorizer" } else { "" };
        format!("{noun} {}{state}", nodes(ids))
    });
    (groups.len() > 1).then(|| {
        let (named, keys) = (Vec::from_iter(named).join("; "), AclSettings::KEYS.join(", "));
        format!("authorizer settings differ ({named}): set the same {keys} on all nodes")
    })
}

/// Only the leader knows the lag of the other members.
fn is_from_leader(status: &QuorumStatus) -> bool {
    status.leader_id == Some(status.node_id)
}

fn dedicated<'a>(
    view: &'a ClusterView,
    status: &'a QuorumStatus,
) -> impl Iterator<Item = &'a QuorumMember> {
    status.voters.iter().filter(|voter| !view.brokers.contains_key(&voter.node_id))
}

/// Dedicated controllers that have lost contact with the leader, or have not replicated `index`.
fn unresponsive(view: &ClusterView, status: &QuorumStatus, index: u64) -> Vec<NodeId> {
    dedicated(view, status)
        .filter(|voter| is_from_leader(status) && voter.node_id != status.node_id)
        .filter(|voter| {
            voter.lag.is_none_or(|lag| status.last_log_index.saturating_sub(lag) < index)
        })
        .map(|voter| voter.node_id)
        .collect()
}

/// Brokers that host replicas, but are left out of the metadata of the caller's listener.
fn unlisted_brokers(view: &ClusterView) -> BTreeSet<NodeId> {
    let partitions = view.topics.values().flat_map(|topic| &topic.partitions);
    let replicas = partitions.flat_map(|partition| &partition.replicas).copied();
    replicas.filter(|id| !view.brokers.contains_key(id)).collect()
}

fn listener_problems(view: &ClusterView, unlisted: &BTreeSet<NodeId>) -> Vec<String> {
    let mut owners = BTreeMap::<_, Vec<_>>::new();
    for broker in view.brokers.values().filter(|broker| !broker.fenced) {
        let address = broker.endpoints.client.to_string().to_lowercase();
        owners.entry(address).or_default().push(broker.node_id.to_string());
    }
    let shared = owners.iter().filter(|(_, ids)| ids.len() > 1).map(|(address, ids)| {
        let ids = ids.join(", ");
        format!("brokers {ids} advertise the same address {address}: correct advertised.listeners")
    });
    let unlisted = unlisted.iter().map(|id| {
        format!("broker {id} hosts replicas, but lacks the listener of this connection or is unregistered")
    });
    shared.chain(unlisted).collect()
}

fn is_out_of_sync(partition: &PartitionView) -> bool {
    partition.leader.known().is_some() && ReplicaSet::from(partition).is_under_replicated()
}

/// `hidden` more partitions are affected, which the caller may not describe.
fn partitions_line(names: &[String], hidden: usize, what: &str) -> Option<String> {
    const NAMES_MAX: usize = 5;
    let (total, shown) = (names.len() + hidden, &names[..names.len().min(NAMES_MAX)]);
    let which = match (shown.join(", "), total - shown.len()) {
        _ if total == 0 => return None,
        _ if shown.is_empty() => "in topics that this user may not describe".to_owned(),
        (shown, 0) => shown,
        (shown, more) => format!("{shown} and {more} more"),
    };
    Some(format!("{} {what}: {which}", count(total, "partition")))
}

fn partition_problems(
    view: &ClusterView,
    hidden: &HiddenTopics,
    under_min_isr: &BTreeSet<TopicIdPartition>,
) -> Vec<String> {
    let names = |is_bad: &dyn Fn(TopicIdPartition, &PartitionView) -> bool| -> Vec<String> {
        // Internal topics have many partitions, which would fill the list.
        let mut topics = Vec::from_iter(view.topics.values());
        topics.sort_by_key(|topic| InternalTopic::of_name(&topic.name).is_some());
        let named = topics.into_iter().flat_map(|topic| {
            let bad = topic.partitions.iter().filter(|it| {
                is_bad(TopicIdPartition { topic_id: topic.topic_id, partition: it.partition }, it)
            });
            bad.map(|partition| format!("{}-{}", topic.name, partition.partition))
        });
        named.collect()
    };
    let leaderless = names(&|_, it| it.leader.known().is_none());
    let short = names(&|id, it| it.leader.known().is_some() && under_min_isr.contains(&id));
    let behind = names(&|_, it| is_out_of_sync(it));
    let lines = [
        (leaderless, hidden.leaderless, "without a leader (unavailable)"),
        (short, hidden.under_min_isr, "below min.insync.replicas (acks=all writes are refused)"),
        (behind, hidden.out_of_sync, "with replicas out of sync"),
    ];
    lines.iter().filter_map(|(names, hidden, what)| partitions_line(names, *hidden, what)).collect()
}

fn node_problems(view: &ClusterView, unresponsive: &[NodeId]) -> Vec<String> {
    let mut problems = Vec::new();
    for broker in view.brokers.values().filter(|broker| broker.fenced) {
        problems.push(format!("broker {} is fenced: it is down or cut off", broker.node_id));
    }
    for voter in unresponsive {
        problems.push(format!(
            "node {voter} votes on metadata and does not respond: start it, or `kontiki quorum remove {voter}`"
        ));
    }
    for broker in view.brokers.values() {
        let failed = broker.offline_directories.iter();
        problems.extend(failed.map(|(path, why)| {
            format!("broker {} has lost a log directory: {path}: {why}", broker.node_id)
        }));
        // A damaged replica that an operator has elected counts as in sync, and its partition as led.
        if broker.offline_replicas > 0 && broker.offline_directories.is_empty() && !broker.fenced {
            let damaged = usize::try_from(broker.offline_replicas).unwrap_or(usize::MAX);
            let damaged = count(damaged, "damaged replica");
            problems.push(format!("broker {} has {damaged}", broker.node_id));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::protocol::native::{BrokerView, TopicView};
    use crate::types::{Endpoints, HostPort, LeaderEpoch, PartitionEpoch, Uuid};

    #[test]
    fn problems_are_named() {
        let partition = |number: i32, leader: i32, isr: &[i32]| PartitionView {
            partition: number,
            leader: NodeId(leader),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: isr.iter().map(|id| NodeId(*id)).collect(),
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let topic = TopicView {
            topic_id: Uuid([1; 16]),
            name: "t".to_owned(),
            partitions: vec![
                partition(0, 1, &[1, 2]),
                partition(1, -1, &[]),
                partition(2, 1, &[1]),
            ],
            configs: BTreeMap::new(),
        };
        let mut view = ClusterView::default();
        view.topics.insert("t".to_owned(), Arc::new(topic));
        let mut quorum = QuorumStatus {
            cluster_id: Uuid([2; 16]),
            node_id: NodeId(1),
            leader_id: Some(NodeId(1)),
            term: 1,
            last_log_index: 1,
            applied_index: 1,
            voters: Vec::new(),
            learners: Vec::new(),
        };
        assert_eq!(
            partition_problems(&view, &HiddenTopics::default(), &BTreeSet::new()),
            [
                "1 partition without a leader (unavailable): t-1",
                "1 partition with replicas out of sync: t-2"
            ]
        );
        let hidden = HiddenTopics { leaderless: 2, under_min_isr: 1, ..HiddenTopics::default() };
        assert_eq!(
            partition_problems(&view, &hidden, &BTreeSet::new())[..2],
            [
                "3 partitions without a leader (unavailable): t-1 and 2 more",
                "1 partition below min.insync.replicas (acks=all writes are refused): in topics that this user may not describe"
            ]
        );

        let address: HostPort = "127.0.0.1:1".parse().unwrap();
        let member = |id| QuorumMember {
            node_id: NodeId(id),
            raft_node_id: 1,
            peer: address.clone(),
            lag: None,
        };
        quorum.voters = vec![member(1), member(3)];
        let (client, peer, admin) = (address.clone(), address.clone(), address.clone());
        let broker = BrokerView {
            node_id: NodeId(1),
            endpoints: Endpoints { client, peer, admin },
            rack: None,
            broker_epoch: 1,
            fenced: false,
            in_controlled_shutdown: false,
            offline_directories: BTreeMap::from([("/disk-2".into(), "gone".into())]),
            offline_replicas: 0,
        };
        view.brokers.insert(NodeId(1), broker);
        let found = node_problems(&view, &unresponsive(&view, &quorum, 1));
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].contains("node 3") && found[1].contains("/disk-2: gone"), "{found:?}");

        // Node 3 is a dedicated controller: it may lag, as long as it reaches the index.
        quorum.last_log_index = 9;
        quorum.voters[1].lag = Some(2);
        assert_eq!(unresponsive(&view, &quorum, 7), []);
        assert_eq!(unresponsive(&view, &quorum, 8), [NodeId(3)]);
        quorum.leader_id = None;
        assert_eq!(unresponsive(&view, &quorum, 8), []);
    }
}
