//! Registered brokers with their state and load.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Result, omission};
use crate::client::ClusterView;
use crate::service::counts::ReplicaCounts;
use crate::service::hidden_topics::HiddenTopics;
use crate::service::inventory::DiskUse;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::NodeId;

/// A registered broker. `id`, `state`, `epoch`, `kafka` and `leads` are older names of `node_id`, `status`,
/// `broker_epoch`, `client` and `leaders`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct BrokerSummary {
    node_id: NodeId,
    status: &'static str,
    broker_epoch: i64,
    client: String,
    leaders: usize,
    pub id: NodeId,
    /// `active`, `draining`, `fenced`, or `unknown` if no active controller answers.
    pub state: &'static str,
    pub epoch: i64,
    pub kafka: String,
    peer: String,
    admin: String,
    pub rack: Option<String>,
    is_controller: bool,
    /// The number of partitions that the broker leads.
    pub leads: usize,
    pub replicas: usize,
    pub offline_replicas: u64,
    /// Failed log directories with their errors.
    pub offline_directories: BTreeMap<String, String>,
    /// The broker's disk usage. Present only in the output of `kontiki broker list`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskUse>,
}

impl BrokerSummary {
    /// Marks the broker's state as unknown, for use when there is no active controller to fence stopped brokers. A fenced
    /// broker stays fenced.
    pub fn mark_stale(&mut self) {
        self.is_controller = false;
        if self.state != "fenced" {
            (self.state, self.status) = ("unknown", "unknown");
        }
    }
}

impl ClusterService {
    /// Lists the registered brokers. Also returns a warning if the replica counts may be incomplete.
    pub async fn list_brokers(
        &self,
        context: &RequestContext,
    ) -> Result<(Vec<BrokerSummary>, Option<String>)> {
        self.policy.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        let view = self.visible_metadata(context).await?;
        let hidden = self.source.hidden_topics_if_told(context).await?;
        let warning = omission(None).filter(|_| hidden.is_none());
        Ok((summaries(&view, &hidden.unwrap_or_default()), warning))
    }
}

pub(super) fn summaries(view: &ClusterView, hidden: &HiddenTopics) -> Vec<BrokerSummary> {
    let summaries = view.brokers.iter().map(|(&id, broker)| {
        let counts = replica_counts(view, hidden, id);
        let state = match (broker.fenced, broker.in_controlled_shutdown) {
            (true, _) => "fenced",
            (false, true) => "draining",
            (false, false) => "active",
        };
        BrokerSummary {
            node_id: id,
            status: state,
            broker_epoch: broker.broker_epoch,
            client: broker.endpoints.client.to_string(),
            leaders: counts.leaders,
            disk: None,
            id,
            state,
            epoch: broker.broker_epoch,
            kafka: broker.endpoints.client.to_string(),
            peer: broker.endpoints.peer.to_string(),
            admin: broker.endpoints.admin.to_string(),
            rack: broker.rack.clone(),
            is_controller: view.controller == Some(id),
            leads: counts.leaders,
            replicas: counts.replicas,
            offline_replicas: broker.offline_replicas,
            offline_directories: broker.offline_directories.clone(),
        }
    });
    summaries.collect()
}

pub(super) fn replica_counts(
    view: &ClusterView,
    hidden: &HiddenTopics,
    broker: NodeId,
) -> ReplicaCounts {
    let shown = ReplicaCounts::of(broker, view.topics.values().flat_map(|topic| &topic.partitions));
    let hidden = hidden.brokers.get(&broker).copied().unwrap_or_default();
    ReplicaCounts {
        leaders: shown.leaders + hidden.leaders,
        replicas: shown.replicas + hidden.replicas,
    }
}
