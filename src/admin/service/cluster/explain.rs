//! Explains a partition, including what the brokers of damaged replicas report.

use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::timeout;

use super::{ClusterService, Result, refused};
use crate::client::{Admin, ReadReplicaRequest};
use crate::metadata::{Explanation, PartitionState};
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{NodeId, TopicIdPartition};

/// The broker may be unreachable, and its answer is optional.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize, JsonSchema)]
pub struct Diagnosis {
    #[serde(flatten)]
    pub explanation: Explanation,
    #[serde(skip)]
    pub warning: Option<String>,
}

impl ClusterService {
    pub async fn explain_partition(
        &self,
        context: &RequestContext,
        topic: &str,
        partition: i32,
    ) -> Result<Diagnosis> {
        self.policy.authorize(context, AclOperation::Describe, Resource::Topic(topic))?;
        let warning = self.staleness_warning(context).await;
        let explanation = self.source.explain(context, topic, partition).await?;
        let mut explanation = explanation.ok_or_else(|| {
            let message = format!("{topic} has no partition {partition}");
            refused(ErrorCode::UnknownTopicOrPartition, message)
        })?;
        if warning.is_some() {
            explanation.distrust();
        } else if explanation.state != PartitionState::Healthy {
            for replica in &mut explanation.replicas {
                if !replica.in_sync && replica.away_since_ms.is_none() {
                    let damage = self.damage(topic, partition, replica.node_id);
                    replica.reasons.extend(timeout(ANSWER_TIMEOUT, damage).await.ok().flatten());
                }
            }
        }
        if warning.is_none() {
            Box::pin(self.add_broker_problems(context, &mut explanation)).await;
            let tier = Box::pin(self.explain_tier(context, topic, partition));
            explanation.advice.extend(timeout(ANSWER_TIMEOUT, tier).await.unwrap_or_default());
        }
        Ok(Diagnosis { explanation, warning })
    }

    /// Problems that the metadata does not show, such as a full disk.
    async fn add_broker_problems(&self, context: &RequestContext, explanation: &mut Explanation) {
        if !self.policy.allows(context, AclOperation::Describe, Resource::Cluster) {
            return;
        }
        let Ok(view) = self.visible_metadata(context).await else { return };
        let probes = timeout(ANSWER_TIMEOUT, self.source.probe_brokers(&view)).await;
        let mut failed = probes.unwrap_or_default().failed;
        for replica in &mut explanation.replicas {
            replica.reasons.extend(failed.remove(&replica.node_id));
        }
    }

    /// The metadata only says that a replica is offline; its broker knows why.
    async fn damage(&self, topic: &str, partition: i32, node: NodeId) -> Option<String> {
        let admin = self.source.admin().await.ok()?;
        let topic_id = admin.describe_topic(topic).await.ok()?.topic_id;
        find_damage(admin, node, TopicIdPartition { topic_id, partition }).await.ok()?
    }
}

/// `None` if the replica is readable. Fails with the reason if that is not known, as without Read on the topic.
pub(super) async fn find_damage(
    admin: &Admin,
    node: NodeId,
    partition: TopicIdPartition,
) -> Result<Option<String>, String> {
    let request =
        ReadReplicaRequest { partition, from: 0, upper: 0, bytes_max: 1, with_bytes: false };
    match timeout(ANSWER_TIMEOUT, admin.read_replica(node, request)).await {
        Ok(Ok(_)) => Ok(None),
        Ok(Err(error)) if error.code() == Some(ErrorCode::KafkaStorageError) => {
            Ok(Some(error.to_string()))
        }
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())),
    }
}
