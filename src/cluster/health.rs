//! Cluster health: gathers the conditions from the quorum, the metadata and every node.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::brokers::{self, BrokerSummary};
use super::conditions::metadata::{
    dedicated, fingerprints, is_from_leader, is_out_of_sync, observe_authorizers, observe_nodes,
    observe_partitions, unlisted_brokers, unresponsive, without_repeated_voters,
};
use super::conditions::{Condition, Severity};
use super::source::Source;
use super::{ClusterService, Result, quorum};
use crate::client::ClusterView;
use crate::controller::{OperationReply, OperationRequest};
use crate::service::conditions::{Observation, Scope, is_of_a_call, is_of_a_probe, kinds};
use crate::service::hidden_topics::{CountHiddenTopics, HiddenTopics};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{NodeId, TopicIdPartition};

/// How many times a health check looks again at a dedicated controller that lags behind the metadata log, with a pause
/// of `CATCH_UP_INTERVAL` each time.
const CATCH_UP_CHECKS: usize = 10;
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for the optional queries of a health check. It bounds the delay that a hung broker adds.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize, JsonSchema)]
pub struct Health {
    cluster_id: Option<String>,
    pub healthy: bool,
    /// All conditions found in the cluster, worst first.
    pub conditions: Vec<Condition>,
    /// The messages of the conditions that are errors.
    pub problems: Vec<String>,
    /// The messages of the conditions that are warnings. Warnings do not block a rolling restart, and so do not make
    /// the cluster unhealthy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Advice that does not make the cluster unhealthy.
    pub remark: Option<String>,
    /// The active controller, if it answers.
    pub controller: Option<NodeId>,
    /// The number of topics. Like `partitions`, it includes topics that the caller may not describe.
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
    /// Checks the health of the cluster. When it runs inside a node it needs no broker, so it also answers during
    /// start-up and while all brokers are down.
    pub async fn health(&self, context: &RequestContext) -> Result<Health> {
        self.policy.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        let (stale, view, mut found) = Box::pin(self.observed_metadata(context)).await?;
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
        let mut unresponsive = unresponsive(&view, &status, index);
        let silent = found.iter().filter(|it| it.kind.is(&kinds::VOTER_UNRESPONSIVE));
        unresponsive.extend(silent.flat_map(|it| &it.nodes));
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
        let hidden = self.source.call(context, CountHiddenTopics).await?;
        let mut brokers = brokers::summaries(&view, &hidden);
        let controller = view.controller.filter(|_| stale.is_none());
        let short = Vec::from_iter(found.extract_if(.., |it| it.kind.is(&kinds::BELOW_MIN_ISR)));
        let mut of_quorum = Vec::from_iter(stale.clone());
        if status.leader_id.is_none() {
            of_quorum.push("the metadata quorum has no leader: no change is possible".to_owned());
        }
        if stale.is_some() {
            brokers.iter_mut().for_each(BrokerSummary::mark_stale);
            // A node that knows the cause has named it.
            if !found.iter().any(|it| it.kind.is(&kinds::NO_CONTROLLER)) {
                of_quorum.push(Box::pin(quorum::voters_to_start(&status)).await);
            }
            of_quorum.push("the state of brokers and partitions is unknown".to_owned());
            found.retain(|it| !is_of_a_call(&it.kind));
        } else {
            found.extend(Box::pin(self.partition_states(context, &view, &hidden, &short)).await);
        }
        found.extend(of_quorum.into_iter().map(|it| Observation::new(&kinds::NO_CONTROLLER, it)));
        found.extend(observe_nodes(&view, &unresponsive));
        found.extend(crate::conditions::metadata::observe_voter_count(&status));
        let conditions = Condition::list(without_repeated_voters(without_repeated_silence(found)));
        let messages = |severity| {
            let chosen = conditions.iter().filter(|it| it.severity == severity);
            Vec::from_iter(chosen.map(|it| it.message.clone()))
        };
        let (problems, warnings) = (messages(Severity::Error), messages(Severity::Warning));
        let partitions: usize = view.topics.values().map(|topic| topic.partitions.len()).sum();
        Ok(Health {
            cluster_id: view.cluster_id.map(|id| id.to_string()),
            healthy: problems.is_empty(),
            conditions,
            problems,
            warnings,
            remark: quorum::remark(&status, &view),
            controller,
            topics: view.topics.len() + hidden.topics,
            partitions: partitions + hidden.partitions,
            brokers,
            dedicated_controllers: controllers.collect(),
        })
    }

    /// Returns a warning if the metadata is stale, the metadata itself, and the observations of the nodes.
    async fn observed_metadata(
        &self,
        context: &RequestContext,
    ) -> Result<(Option<String>, ClusterView, Vec<Observation>)> {
        let stale = self.staleness_warning(context).await;
        let view = self.visible_metadata(context).await?;
        let observed = Box::pin(self.source.observe(context, &view, None));
        if stale.is_some() {
            // An expired certificate can be the reason.
            let found = observed.await;
            return Ok((stale, view, found));
        }
        // Each of these waits for a broker that does not answer, so they run side by side.
        let comparing = Box::pin(async {
            if view.brokers.len() > 1 { self.authorizers(context).await } else { Vec::new() }
        });
        let (mut found, authorizers) = join(observed, comparing).await;
        found.extend(observe_authorizers(authorizers));
        if !found.iter().any(|it| is_of_a_probe(&it.kind)) {
            return Ok((stale, view, found));
        }
        // During the wait, the controller may have fenced those brokers or lost its quorum.
        let stale = self.staleness_warning(context).await;
        let view = self.visible_metadata(context).await?;
        let is_live = |id: &NodeId| view.brokers.get(id).is_none_or(|it| !it.fenced);
        found.retain(|it| !is_of_a_probe(&it.kind) || it.nodes.iter().all(is_live));
        Ok((stale, view, found))
    }

    /// Finds the partitions that are offline, under-replicated or below `min.insync.replicas`. `short` holds the
    /// partitions that other brokers report as below `min.insync.replicas`; they count too, because the broker that is
    /// asked may have stale metadata.
    async fn partition_states(
        &self,
        context: &RequestContext,
        view: &ClusterView,
        hidden: &HiddenTopics,
        short: &[Observation],
    ) -> Vec<Observation> {
        let (mut ids, mut unknown) = (BTreeSet::new(), None);
        for found in short {
            if let Scope::Partitions { topic, numbers } = &found.scope
                && let Some(topic_id) = view.topics.get(topic).map(|it| it.topic_id)
            {
                ids.extend(
                    numbers.iter().map(|&partition| TopicIdPartition { topic_id, partition }),
                );
            }
        }
        if view.topics.values().flat_map(|topic| &topic.partitions).any(is_out_of_sync) {
            let asked = self.operate(context, OperationRequest::ListUnderMinIsr);
            if let Ok(Ok(OperationReply::Partitions(listed))) =
                timeout(SETTINGS_TIMEOUT, asked).await
            {
                ids.extend(listed);
            } else if ids.is_empty() {
                let cause = "the partitions that are out of sync may refuse acks=all writes: no broker answered that question";
                unknown = Some(Observation::new(&kinds::NOT_CHECKED, cause));
            }
        }
        let mut found = observe_partitions(view, hidden, |topic, partition| {
            ids.contains(&TopicIdPartition { topic_id: topic.topic_id, partition })
        });
        found.extend(unknown);
        found
    }

    /// Returns a fingerprint of each live broker's authorizer settings, to detect brokers that enforce different rules.
    /// A remote caller gets only the brokers whose configs it can read.
    async fn authorizers(&self, context: &RequestContext) -> Vec<(NodeId, Option<String>)> {
        if let Source::Local { service, .. } = &self.source {
            return fingerprints(&service.node.image());
        }
        let Ok(Ok(all)) = timeout(SETTINGS_TIMEOUT, self.authorizer_settings(context)).await else {
            return Vec::new();
        };
        all.into_iter()
            .filter_map(|(id, it)| Some((id, it.ok()?.map(|it| it.fingerprint()))))
            .collect()
    }
}

/// Drops the health observation that a node could not be checked (`NOT_CHECKED`) if another observation already says
/// that the node is down or unresponsive.
fn without_repeated_silence(mut found: Vec<Observation>) -> Vec<Observation> {
    let silences = [
        &kinds::BROKER_FENCED,
        &kinds::VOTER_UNRESPONSIVE,
        &kinds::PROBE_FAILED,
        &kinds::PROBE_UNANSWERED,
    ];
    let silent = found.iter().filter(|it| silences.iter().any(|kind| kind.is(&it.kind)));
    let silent = BTreeSet::from_iter(silent.flat_map(|it| it.nodes.clone()));
    found.retain(|it| {
        !(it.kind.is(&kinds::NOT_CHECKED) && it.nodes.iter().any(|id| silent.contains(id)))
    });
    found
}
