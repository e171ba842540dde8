//! Describes requests to the controller as audit events, one for each item.
//!
//! Invariant: fields are copied one by one, so that a credential in a request cannot reach an event.

use serde_json::{Map, Value, json};

use super::{CLUSTER, Trail};
use crate::controller::envelope::{Access, Opened};
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerReply, ControllerRequest, CreatableTopic,
    NewOperation, OperationRequest, Refusal, TopicSelector,
};
use crate::metadata::config::{KEEP_THROTTLE, cluster_def, group_def, subscription_def, topic_def};
use crate::metadata::operations::OperationGoal;
use crate::protocol::ErrorCode;
use crate::security::audit::Change;
use crate::service::Service;
use crate::service::denied::Denied;
use crate::types::text::nodes;
use crate::types::{ConfigResource, NodeId, TopicIdPartition, settings};

impl Service {
    /// Returns the audit events for `request`; none if it only validates. The `match` has no wildcard
    /// arm, so that every new request type must define its event.
    pub(in crate::service) fn changes_of(&self, request: &ControllerRequest) -> Vec<Change> {
        use ControllerRequest as R;
        if request.is_validate_only() {
            return Vec::new();
        }
        let of_node =
            |operation, id: &NodeId| vec![Change::new(operation, "Node", &id.to_string())];
        match request {
            R::Numbered(request) => vec![enveloped_change(request.opened())],
            R::CreateTopics { topics, .. } => each(topics, topic_creation),
            R::DeleteTopics { topics } => each(topics, |topic| match topic {
                TopicSelector::Name(name) => Change::new("DeleteTopic", "Topic", name),
                TopicSelector::Id(id) => {
                    Change::new("DeleteTopic", "Topic", &self.topic_label(*id))
                }
            }),
            R::CreatePartitions { topics, .. } => each(topics, |it| {
                Change::new("CreatePartitions", "Topic", &it.name)
                    .with(json!({ "partitions": it.count }))
            }),
            R::AlterConfigs { changes, .. } => each(changes, config_change),
            R::Reassign { partitions } => each(partitions, |it| {
                self.partition_change("Reassign", it.partition, json!({ "replicas": it.replicas }))
            }),
            R::ElectLeaders { partitions } => {
                self.elections("ElectPreferredLeader", partitions.as_deref(), json!({}))
            }
            R::ElectUnclean { partitions, leader } => self.elections(
                "ElectUncleanLeader",
                partitions.as_deref(),
                json!({ "leader": leader }),
            ),
            R::Drain { node_id } => of_node("DrainBroker", node_id),
            R::UnregisterBroker { node_id } => of_node("UnregisterBroker", node_id),
            R::AddVoter { node_id } => of_node("AddVoter", node_id),
            R::RemoveVoter { node_id } => of_node("RemoveVoter", node_id),
            R::TransferController { node_id } => of_node("TransferController", node_id),
            R::FinalizeFormat { level, .. } => {
                vec![
                    Change::new("FinalizeUpgrade", "Cluster", CLUSTER)
                        .with(json!({ "level": level })),
                ]
            }
            R::Security(request) => super::security::changes_of(request),
            R::Operation(request) => Vec::from_iter(self.operation_change(request)),
            R::DescribeQuorum => Vec::new(),
            // These are always refused when a client sends them.
            R::RegisterBroker(_)
            | R::Heartbeat(_)
            | R::AlterPartition(_)
            | R::ReportOffline(_)
            | R::ReportLogs(_)
            | R::AllocateProducerIds { .. } => vec![Change::new("NodeRequest", "Cluster", CLUSTER)],
        }
    }

    fn operation_change(&self, request: &OperationRequest) -> Option<Change> {
        use OperationRequest as R;
        let of_cluster = |operation| Change::new(operation, "Cluster", CLUSTER);
        Some(match request {
            R::Start(NewOperation { goal, assignments, throttle, .. }) => match goal {
                OperationGoal::Balance => {
                    of_cluster("Balance").with(json!({ "throttle": throttle }))
                }
                OperationGoal::Decommission { brokers } => {
                    Change::new("DecommissionBroker", "Node", &nodes(brokers))
                        .with(json!({ "throttle": throttle }))
                }
                OperationGoal::ReplicationFactor { topic_id, factor } => {
                    Change::new("AlterReplicationFactor", "Topic", &self.topic_label(*topic_id))
                        .with(json!({ "replication_factor": factor, "throttle": throttle }))
                }
                OperationGoal::Reassignment => of_cluster("StartReassignment")
                    .with(json!({ "partitions": assignments.len(), "throttle": throttle })),
            },
            R::Cancel { id, .. } => of_cluster("CancelOperation").with(json!({ "id": id })),
            R::SetThrottle { id, throttle, .. } => {
                of_cluster("ThrottleOperation").with(json!({ "id": id, "throttle": throttle }))
            }
            R::SetBalancer { balancer, .. } => {
                of_cluster("AlterBalancer").with(json!({ "balancer": balancer }))
            }
            R::Drain { node_id, force, .. } => {
                Change::new("DrainBroker", "Node", &node_id.to_string())
                    .with(json!({ "force": force }))
            }
            R::Undrain { node_id, .. } => {
                Change::new("UndrainBroker", "Node", &node_id.to_string())
            }
            R::Advance { .. } => of_cluster("NodeRequest"),
            R::List | R::CheckStop { .. } | R::ListUnderMinIsr => return None,
        })
    }

    fn elections(
        &self,
        operation: &'static str,
        partitions: Option<&[TopicIdPartition]>,
        details: Value,
    ) -> Vec<Change> {
        match partitions {
            Some(ids) => each(ids, |id| self.partition_change(operation, *id, details.clone())),
            None => vec![Change::new(operation, "Cluster", CLUSTER).with(details)],
        }
    }
}

impl Trail<'_> {
    /// Audits the items that this node refused before forwarding the request, and returns `admitted`
    /// unchanged.
    pub(in crate::service) fn admitted(
        &mut self,
        admitted: Result<Denied<Refusal>, Refusal>,
    ) -> Result<Denied<Refusal>, Refusal> {
        match &admitted {
            Ok(denied) => self.refuse(denied, |refusal| refusal.code),
            Err(refusal) => self.finish(Some(refusal.code)),
        }
        admitted
    }

    /// Audits the controller's result for each item of the request (such as a topic) that this node did not refuse
    /// itself, and returns `reply` unchanged.
    pub(in crate::service) fn decided(
        &mut self,
        reply: Result<ControllerReply, Refusal>,
    ) -> Result<ControllerReply, Refusal> {
        use ControllerReply as R;
        match &reply {
            Err(refusal) => self.finish(Some(refusal.code)),
            Ok(R::CreateTopics { results, .. }) => self.finish_each(results.iter().map(error)),
            Ok(R::DeleteTopics { results, .. }) => self.finish_each(results.iter().map(error)),
            Ok(
                R::AlterConfigs { results, .. }
                | R::CreatePartitions { results, .. }
                | R::Reassign { results, .. },
            ) => self.finish_each(results.iter().map(error)),
            Ok(R::ElectLeaders { results, .. }) => {
                let errors = results.iter().map(|(_, result)| error(result));
                if results.len() == self.changes.len() {
                    self.finish_each(errors);
                } else {
                    // An election of all partitions is one event. It fails only if every partition does.
                    self.finish(errors.min().flatten());
                }
            }
            Ok(R::Security { reply, .. }) => self.finish_security(reply),
            Ok(_) => self.finish(None),
        }
        reply
    }
}

pub(super) fn each<T>(items: &[T], describe: impl Fn(&T) -> Change) -> Vec<Change> {
    items.iter().map(describe).collect()
}

pub(super) fn error<T>(result: &Result<T, Refusal>) -> Option<ErrorCode> {
    result.as_ref().err().map(|refusal| refusal.code)
}

fn enveloped_change(opened: Result<&Opened, Refusal>) -> Change {
    let Ok(Opened { schema, access, summary, .. }) = opened else {
        return Change::new("UnknownRequest", "Cluster", CLUSTER);
    };
    let change = match &access {
        Access::NodesOnly => Change::new("NodeRequest", "Cluster", CLUSTER),
        Access::AnyClient | Access::Cluster(_) => Change::new(schema.name, "Cluster", CLUSTER),
        Access::Group(_, name) => Change::new(schema.name, "Group", name),
        Access::Topic(_, name) | Access::All { topic: name, .. } => {
            Change::new(schema.name, "Topic", name)
        }
    };
    change.with(json!({ "request": summary }))
}

fn topic_creation(topic: &CreatableTopic) -> Change {
    let configs: Map<_, _> = (topic.configs.iter())
        .map(|(key, value)| (key.clone(), json!(value.as_ref().map(|it| redacted_value(key, it)))))
        .collect();
    Change::new("CreateTopic", "Topic", &topic.name).with(json!({
        "partitions": topic.partition_count,
        "replication_factor": topic.replication_factor,
        "configs": configs,
    }))
}

fn config_change(change: &ConfigChange) -> Change {
    let asked = change.operations.iter().filter(|(key, _)| key != KEEP_THROTTLE);
    let described = asked.map(|(key, operation)| {
        let value = match operation {
            ConfigOperation::Set(value) => json!(redacted_value(key, value)),
            ConfigOperation::Delete => Value::Null,
            ConfigOperation::Append(value) => json!({ "append": redacted_value(key, value) }),
            ConfigOperation::Subtract(value) => json!({ "subtract": redacted_value(key, value) }),
        };
        (key.clone(), value)
    });
    let (resource_type, name) = match &change.resource {
        ConfigResource::ClientMetrics(name) => ("ClientMetrics", name.to_string()),
        ConfigResource::Topic(name) => ("Topic", name.to_string()),
        ConfigResource::Group(name) => ("Group", name.to_string()),
        ConfigResource::Broker(id) => ("Node", id.to_string()),
        ConfigResource::Cluster | ConfigResource::KeptThrottles => ("Cluster", CLUSTER.to_owned()),
    };
    let configs: Map<_, _> = described.collect();
    Change::new("AlterConfigs", resource_type, &name).with(json!({ "configs": configs }))
}

/// Returns a config value as the audit log may show it. Secret values are hidden, and so are those of
/// unknown keys, which may be misspelt secret keys.
fn redacted_value<'a>(key: &str, value: &'a str) -> &'a str {
    let is_known = topic_def(key).is_some()
        || cluster_def(key).is_some()
        || settings::find_for_key(key).is_some()
        || group_def(key).is_some()
        || subscription_def(key).is_some();
    if is_known && !settings::is_secret(key) { value } else { "[hidden]" }
}
