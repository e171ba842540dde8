//! Views of the cluster summary, the quorum and the brokers. Their counts cover all topics, but they name no topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use super::CHANGE_TIMEOUT;
use super::topic_changes::{only, unexpected_reply};
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerReply, ControllerRequest, Refusal,
};
use crate::metadata::{BrokerImage, InternalTopic, MetadataImage, PartitionImage};
use crate::protocol::ErrorCode;
use crate::protocol::native::{QuorumMember, QuorumStatus};
use crate::service::counts::{PartitionCounts, ReplicaCounts};
use crate::service::inventory::DiskUse;
use crate::service::{AclOperation, RequestContext, Resource, Service};
use crate::types::{ConfigResource, NodeId};

#[derive(Debug, Serialize, JsonSchema)]
pub struct ClusterView {
    cluster_id: String,
    /// The node that answered.
    node_id: i32,
    controller_id: Option<i32>,
    metadata_index: u64,
    /// True if this node has no contact with an active controller, so that the other fields may be out of date.
    stale: bool,
    brokers: Counts,
    topics: usize,
    /// The number of internal topics, which hold the state of groups and transactions. They are included in `topics`.
    internal_topics: usize,
    partitions: usize,
    /// The number of partitions without a leader. They can be neither read nor written.
    leaderless_partitions: usize,
    /// The number of partitions with an out-of-sync replica, not counting replicas that a reassignment is adding.
    under_replicated_partitions: usize,
    /// The number of partitions that refuse `acks=all` writes because too few replicas are in sync.
    under_min_isr_partitions: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "BrokerCounts")]
struct Counts {
    registered: usize,
    active: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct QuorumView {
    cluster_id: String,
    node_id: i32,
    leader_id: Option<i32>,
    term: u64,
    last_log_index: u64,
    applied_index: u64,
    voters: Vec<MemberView>,
    learners: Vec<MemberView>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct MemberView {
    node_id: i32,
    /// The member's Raft node id. It is a string because it does not fit into a JavaScript number.
    raft_node_id: String,
    peer: String,
    /// The number of log entries by which the member is behind the quorum leader. Known only if the leader answers the request.
    lag: Option<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct BrokerView {
    pub node_id: i32,
    /// `active`, `fenced`, `shutting-down` for a broker that is drained or stopping, or `unknown` while this node has no
    /// contact with an active controller.
    state: &'static str,
    /// The same as `state`, but with `draining` in place of `shutting-down`, as in the CLI and in `/v1/health`.
    status: &'static str,
    pub rack: Option<String>,
    client: String,
    peer: String,
    admin: String,
    broker_epoch: i64,
    incarnation: String,
    /// The number of partitions that the broker leads.
    leaders: usize,
    replicas: usize,
    /// The number of replicas that the broker cannot serve, because their log directory is offline or their log is damaged.
    offline_replicas: usize,
    /// The failed log directories, each with its error.
    offline_directories: BTreeMap<String, String>,
    /// The broker's disk usage. Present only with `disk=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskUse>,
}

impl Service {
    pub fn cluster_view(&self, context: &RequestContext) -> Result<ClusterView, Refusal> {
        Ok(cluster(&self.node.image(), &self.current_status(context)?, self.is_stale()))
    }

    fn is_stale(&self) -> bool {
        self.policy.quorum.as_ref().is_some_and(|quorum| quorum.readiness().is_err())
    }

    /// The quorum status, with no leader if this node has lost contact with the active controller. Raft itself keeps
    /// naming a leader that has died.
    fn current_status(&self, context: &RequestContext) -> Result<QuorumStatus, Refusal> {
        let status = self.quorum_status(context)?;
        Ok(QuorumStatus { leader_id: status.leader_id.filter(|_| !self.is_stale()), ..status })
    }

    pub fn quorum_view(&self, context: &RequestContext) -> Result<QuorumView, Refusal> {
        Ok(quorum(&self.current_status(context)?))
    }

    pub fn brokers_view(&self, context: &RequestContext) -> Result<Vec<BrokerView>, Refusal> {
        self.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        let (image, is_stale) = (self.node.image(), self.is_stale());
        Ok(image.brokers.values().map(|it| view(&image, it, is_stale)).collect())
    }

    pub fn broker_view(&self, context: &RequestContext, id: &str) -> Result<BrokerView, Refusal> {
        self.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        let image = self.node.image();
        Ok(view(&image, &image.brokers[&find_broker(&image, id)?], self.is_stale()))
    }

    /// Changes the dynamic configs of broker `id`, or the defaults of all brokers if `id` is `None`. Uses no client
    /// connection, so it can undo a connection limit that refuses every client.
    pub async fn alter_brokers(
        &self,
        context: &RequestContext,
        id: Option<&str>,
        operations: Vec<(String, ConfigOperation)>,
        validate_only: bool,
    ) -> Result<(), Refusal> {
        self.authorize(context, AclOperation::AlterConfigs, Resource::Cluster)?;
        let resource = match id {
            Some(id) => ConfigResource::Broker(find_broker(&self.node.image(), id)?),
            None => ConfigResource::Cluster,
        };
        self.alter_resource(context, resource, operations, validate_only).await
    }

    /// Alters the configs of one resource, applying either all of `operations` or none.
    pub async fn alter_resource(
        &self,
        context: &RequestContext,
        resource: ConfigResource,
        operations: Vec<(String, ConfigOperation)>,
        validate_only: bool,
    ) -> Result<(), Refusal> {
        let changes = vec![ConfigChange { resource, operations }];
        let request = ControllerRequest::AlterConfigs { changes, validate_only };
        match self.submit(context, request, CHANGE_TIMEOUT).await? {
            ControllerReply::AlterConfigs { results, .. } => only(results),
            _ => Err(unexpected_reply()),
        }
    }

    /// Whether a broker or controller advertises this host name. Needs no permission: it is checked before authentication.
    pub fn is_cluster_host(&self, name: &str) -> bool {
        let matches = |host: &str| host.eq_ignore_ascii_case(name);
        let (image, quorum) = (self.node.image(), self.node.quorum_status());
        let mut members = quorum.voters.iter().chain(&quorum.learners);
        let is_formed = image.index > 0;
        (is_formed && members.any(|member| matches(&member.peer.host)))
            || image.brokers.values().map(|broker| &broker.registration).any(|broker| {
                matches(&broker.endpoints.admin.host)
                    || broker.listeners().iter().any(|(_, address)| matches(&address.host))
            })
    }
}

fn cluster(image: &MetadataImage, status: &QuorumStatus, stale: bool) -> ClusterView {
    let counts = PartitionCounts::of(partitions(image));
    let under_min_isr = image.live_topics().map(|topic| {
        let min_isr = image.min_isr(&topic.name);
        topic.partitions.iter().filter(|it| it.isr.len() < min_isr.of(it.settled_count())).count()
    });
    ClusterView {
        cluster_id: status.cluster_id.to_string(),
        node_id: status.node_id.0,
        controller_id: status.leader_id.map(|id| id.0),
        metadata_index: image.index,
        stale,
        brokers: Counts {
            registered: image.brokers.len(),
            active: image.brokers.values().filter(|broker| broker.is_active()).count(),
        },
        topics: image.topic_ids.len(),
        internal_topics: InternalTopic::ALL.iter().filter_map(|it| image.topic(it.name())).count(),
        partitions: counts.total,
        leaderless_partitions: counts.leaderless,
        under_replicated_partitions: counts.under_replicated,
        under_min_isr_partitions: under_min_isr.sum(),
    }
}

fn partitions(image: &MetadataImage) -> impl Iterator<Item = &Arc<PartitionImage>> {
    image.live_topics().flat_map(|topic| &topic.partitions)
}

fn quorum(status: &QuorumStatus) -> QuorumView {
    let member = |member: &QuorumMember| MemberView {
        node_id: member.node_id.0,
        raft_node_id: member.raft_node_id.to_string(),
        peer: member.peer.to_string(),
        lag: member.lag,
    };
    QuorumView {
        cluster_id: status.cluster_id.to_string(),
        node_id: status.node_id.0,
        leader_id: status.leader_id.map(|id| id.0),
        term: status.term,
        last_log_index: status.last_log_index,
        applied_index: status.applied_index,
        voters: status.voters.iter().map(member).collect(),
        learners: status.learners.iter().map(member).collect(),
    }
}

/// Parses a broker id from an HTTP path. Fails, listing the known ids, if no such broker is registered.
fn find_broker(image: &MetadataImage, text: &str) -> Result<NodeId, Refusal> {
    let id = text.parse().ok().map(NodeId).filter(|id| image.brokers.contains_key(id));
    id.ok_or_else(|| {
        let known: Vec<String> = image.brokers.keys().map(NodeId::to_string).collect();
        let detail = match known.as_slice() {
            [] => format!("there is no broker {text:?}; none has registered yet"),
            known => format!("there is no broker {text:?}; there are {}", known.join(", ")),
        };
        Refusal::new(ErrorCode::BrokerIdNotRegistered, detail)
    })
}

fn view(image: &MetadataImage, broker: &BrokerImage, is_stale: bool) -> BrokerView {
    let registration = &broker.registration;
    let id = registration.node_id;
    let offline = image.offline.get(&id);
    let ReplicaCounts { leaders, replicas } = ReplicaCounts::of(id, partitions(image));
    let status = match broker {
        _ if broker.fenced => "fenced",
        _ if is_stale => "unknown",
        _ if broker.in_controlled_shutdown => "draining",
        _ => "active",
    };
    BrokerView {
        node_id: id.0,
        state: if status == "draining" { "shutting-down" } else { status },
        status,
        disk: None,
        rack: registration.rack.clone(),
        client: registration.endpoints.client.to_string(),
        peer: registration.endpoints.peer.to_string(),
        admin: registration.endpoints.admin.to_string(),
        broker_epoch: broker.broker_epoch.0,
        incarnation: registration.incarnation.to_string(),
        leaders,
        replicas,
        offline_replicas: offline.map_or(0, |it| it.replicas.len()),
        offline_directories: offline.map(|it| it.directories.clone()).unwrap_or_default(),
    }
}
