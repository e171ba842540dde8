//! Explains a partition, including its conditions and what the brokers of damaged replicas report.

use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::timeout;

use super::conditions::{Condition, diagnosis};
use super::{ClusterService, Error, Result, refused};
use crate::client::{Admin, ReadReplicaRequest};
use crate::metadata::reasons::ReplicaFault;
use crate::metadata::{Explanation, PartitionState};
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{NodeId, TopicIdPartition};

/// How long to wait for optional details from a broker, which may be unreachable.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize, JsonSchema)]
pub struct Diagnosis {
    #[serde(flatten)]
    pub explanation: Explanation,
    /// Conditions that the metadata does not show: faults of the partition's brokers, tiered storage, mirror and transactions.
    pub conditions: Vec<Condition>,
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
            let mut not_created = 0;
            for replica in &mut explanation.replicas {
                if !replica.in_sync && replica.away_since_ms.is_none() {
                    let damage = self.damage(topic, partition, replica.node_id);
                    let damage = timeout(ANSWER_TIMEOUT, damage).await.ok().flatten();
                    // The metadata only says that the replica is offline, and its explanation assumes damage.
                    if let Some(Error::Refused(refusal)) = &damage
                        && let Some(ReplicaFault::NotCreated { .. }) =
                            ReplicaFault::of(&refusal.message)
                    {
                        replica.reasons.retain(|it| {
                            !matches!(ReplicaFault::of(it), Some(ReplicaFault::Damaged(_)))
                        });
                        not_created += 1;
                    }
                    replica.reasons.extend(damage.map(|it| it.to_string()));
                }
            }
            if not_created > 0 {
                let advice = "remove the cause that is named for each log that cannot be created";
                if not_created == explanation.replicas.len() {
                    explanation.waits_for = vec!["an operator".to_owned()];
                    explanation.advice.clear();
                }
                explanation.advice.insert(0, advice.to_owned());
            }
        }
        let mut conditions = Vec::new();
        if warning.is_none() {
            conditions = Box::pin(self.add_conditions(context, &mut explanation)).await?;
            let tier = Box::pin(self.explain_tier(context, topic, partition));
            explanation.advice.extend(timeout(ANSWER_TIMEOUT, tier).await.unwrap_or_default());
        }
        Ok(Diagnosis { explanation, conditions, warning })
    }

    async fn add_conditions(
        &self,
        context: &RequestContext,
        explanation: &mut Explanation,
    ) -> Result<Vec<Condition>> {
        let view = self.visible_metadata(context).await?;
        let found = Box::pin(self.source.observe(context, &view, Some(&explanation.topic))).await;
        let topic = view.topics.get(&explanation.topic);
        let partition = topic.and_then(|it| super::find_partition(it, explanation.partition).ok());
        Ok(diagnosis::amend(explanation, partition.map_or(&[], |it| &it.elr), found))
    }

    /// Asks broker `node` why its replica is offline, which the metadata does not record. `None` if it
    /// reports no storage error.
    async fn damage(&self, topic: &str, partition: i32, node: NodeId) -> Option<Error> {
        let admin = self.source.admin().await.ok()?;
        let topic_id = admin.describe_topic(topic).await.ok()?.topic_id;
        find_damage(admin, node, TopicIdPartition { topic_id, partition }).await.ok()?
    }
}

/// Returns the storage error of the replica on `node`, or `None` if the replica is readable. Fails with the reason
/// if that cannot be determined, for example without Read on the topic.
pub(super) async fn find_damage(
    admin: &Admin,
    node: NodeId,
    partition: TopicIdPartition,
) -> Result<Option<Error>, String> {
    let request =
        ReadReplicaRequest { partition, from: 0, upper: 0, bytes_max: 1, with_bytes: false };
    match timeout(ANSWER_TIMEOUT, admin.read_replica(node, request)).await {
        Ok(Ok(_)) => Ok(None),
        Ok(Err(error)) if error.code() == Some(ErrorCode::KafkaStorageError) => Ok(Some(error)),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())),
    }
}
