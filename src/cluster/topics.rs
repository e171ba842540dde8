//! Topics: creation, listing, description and more partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::configs::plain_configs;
use super::protections::covering;
use super::quorum::has_separate_roles;
use super::{ClusterService, Result};
use crate::client::{Admin, ClusterView, NewTopic};
use crate::controller::{CreatedTopic, DEFAULT_REPLICATION_FACTOR};
use crate::protocol::ErrorCode;
use crate::service::inventory::{CONFIGS_HIDDEN, PartitionView, TopicDetail, TopicSummary};
use crate::service::link_calls::ListMirrorTopics;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::count;
use crate::types::{ConfigResource, NodeId};

#[derive(Debug)]
pub struct CreateRequest {
    pub topic: NewTopic,
    pub if_not_exists: bool,
    pub dry_run: bool,
}

#[derive(Debug, Serialize)]
pub struct TopicCreation {
    pub name: String,
    created: bool,
    /// The new topic's id, partition count and replication factor. `None` if the topic already existed.
    #[serde(flatten)]
    pub layout: Option<Layout>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Layout {
    /// The new topic's id. `None` in a dry run.
    topic_id: Option<String>,
    partition_count: i32,
    pub partitions: i32,
    pub replication_factor: i16,
}

#[derive(Debug, Serialize)]
pub struct ListedTopic {
    #[serde(flatten)]
    pub summary: TopicSummary,
    /// The partition count. This field and `under_replicated` repeat two fields of `summary` under their older names,
    /// so that the JSON output stays compatible.
    partitions: usize,
    under_replicated: usize,
}

#[derive(Debug, Serialize)]
pub struct TopicDescription {
    #[serde(flatten)]
    pub detail: TopicDetail,
    /// The configs set on the topic itself. Empty without DescribeConfigs on the topic.
    pub configs: BTreeMap<String, String>,
    /// Why `configs` is not shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configs_hidden: Option<&'static str>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct PartitionIncrease {
    name: String,
    partition_count: i32,
    /// The older name of `partition_count`.
    partitions: i32,
    /// The replication factor of the new partitions.
    pub replication_factor: usize,
    changed: bool,
}

impl ClusterService {
    pub async fn create_topic(
        &self,
        context: &RequestContext,
        request: CreateRequest,
    ) -> Result<TopicCreation> {
        let CreateRequest { mut topic, if_not_exists, dry_run } = request;
        let typed = std::mem::take(&mut topic.configs);
        topic.configs = plain_configs(&typed)?;
        let name = topic.name.clone();
        let resource = match self.policy.allows(context, AclOperation::Create, Resource::Cluster) {
            true => Resource::Cluster,
            false => Resource::Topic(&name),
        };
        let admin = self.admin_for(context, AclOperation::Create, resource).await?;
        let is_placed_by_default =
            topic.replication_factor.is_none() && topic.assignments.is_empty();
        let created = match dry_run {
            true => admin.check_topic(topic).await,
            false => admin.create_topic(topic).await,
        };
        let created = match created {
            Err(error) if if_not_exists && error.code() == Some(ErrorCode::TopicAlreadyExists) => {
                return Ok(TopicCreation {
                    name,
                    created: false,
                    layout: None,
                    warnings: Vec::new(),
                });
            }
            created => created?,
        };
        let mut warnings = self
            .review_new_topic(context, &name, &typed, Some(created.replication_factor))
            .await
            .texts();
        if is_placed_by_default
            && let Ok(view) = admin.refresh().await
            && let Ok(quorum) = admin.quorum_status().await
            && fewer_replicas(&view, &quorum.voter_ids(), &created).is_some()
        {
            let voters = voting_brokers(admin, quorum.voter_ids()).await;
            warnings.extend(fewer_replicas(&view, &voters, &created));
        }
        let layout = Layout {
            topic_id: (!dry_run).then(|| created.topic_id.to_string()),
            partition_count: created.partition_count,
            partitions: created.partition_count,
            replication_factor: created.replication_factor,
        };
        Ok(TopicCreation { name, created: !dry_run, layout: Some(layout), warnings })
    }

    pub async fn list_topics(&self, context: &RequestContext) -> Result<Vec<ListedTopic>> {
        let view = self.visible_metadata(context).await?;
        let mut mirrors = self.source.call(context, ListMirrorTopics).await?;
        let protections = self.protection_scopes(context).await?;
        let summaries = view.topics.values().map(|topic| {
            let mut summary = TopicSummary::from(&**topic);
            summary.mirrored_by = mirrors.remove(&topic.topic_id);
            summary.protected_by = covering(&protections, &topic.name);
            ListedTopic {
                partitions: summary.partition_count,
                under_replicated: summary.under_replicated_partitions,
                summary,
            }
        });
        Ok(summaries.collect())
    }

    pub async fn describe_topic(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<TopicDescription> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Topic(name)).await?;
        let mut topic = admin.describe_topic(name).await?;
        let is_hidden =
            !self.policy.allows(context, AclOperation::DescribeConfigs, Resource::Topic(name))
                || (topic.configs.is_empty() && hides_configs(admin, name).await?);
        if is_hidden {
            topic.configs.clear();
        }
        let mut summary = TopicSummary::from(&topic);
        summary.mirrored_by =
            self.source.call(context, ListMirrorTopics).await?.remove(&topic.topic_id);
        summary.protected_by = covering(&self.protection_scopes(context).await?, name);
        Ok(TopicDescription {
            detail: TopicDetail {
                summary,
                partitions: topic.partitions.into_iter().map(PartitionView::from).collect(),
                consumers: None,
            },
            configs: topic.configs,
            configs_hidden: is_hidden.then_some(CONFIGS_HIDDEN),
        })
    }

    /// Raises the partition count to `partitions`.
    pub async fn add_partitions(
        &self,
        context: &RequestContext,
        name: &str,
        partitions: i32,
        dry_run: bool,
    ) -> Result<PartitionIncrease> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Topic(name)).await?;
        // New partitions get as many replicas as the first.
        let topic = admin.describe_topic(name).await?;
        let first = topic.partitions.first();
        let replication_factor =
            first.map_or(0, |it| it.replicas.len() - it.removing.len().min(it.adding.len()));
        admin.create_partitions(name, partitions, dry_run).await?;
        Ok(PartitionIncrease {
            name: topic.name,
            partition_count: partitions,
            partitions,
            replication_factor,
            changed: !dry_run,
        })
    }
}

/// Returns true if the caller may not read the topic's configs. In the metadata, such a topic looks the same as
/// one without overrides.
async fn hides_configs(admin: &Admin, topic: &str) -> Result<bool> {
    match admin.describe_configs(ConfigResource::Topic(topic.into())).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(true),
        described => described.map(|_| false),
    }
}

/// The voters that are also brokers. Clients cannot see node roles, so this waits briefly for registrations: a combined
/// node of a new cluster registers within moments, and a dedicated controller never does.
async fn voting_brokers(admin: &Admin, voters: Vec<NodeId>) -> Vec<NodeId> {
    const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(1);
    let mut brokers: Vec<NodeId> = Vec::new();
    let all_registered = async {
        while let Ok(view) = admin.refresh().await {
            brokers = voters.iter().copied().filter(|id| view.brokers.contains_key(id)).collect();
            if brokers == voters {
                break;
            }
            sleep(REGISTRATION_TIMEOUT / 10).await;
        }
    };
    // With a dedicated controller, the timeout is the expected end.
    let _ = timeout(REGISTRATION_TIMEOUT, all_registered).await;
    brokers
}

/// Warns if a new topic got fewer replicas than the default because brokers are stopped or not yet registered.
fn fewer_replicas(view: &ClusterView, voters: &[NodeId], created: &CreatedTopic) -> Option<String> {
    let is_there = |id: &NodeId| {
        view.brokers.get(id).is_some_and(|it| !(it.in_controlled_shutdown && it.fenced))
    };
    let voters = if has_separate_roles(view, voters) { &[] } else { voters };
    let known: BTreeSet<NodeId> = view.brokers.keys().chain(voters).copied().collect();
    let (there, away): (Vec<NodeId>, Vec<NodeId>) = known.into_iter().partition(is_there);
    let replicas = usize::try_from(created.replication_factor).unwrap_or(0);
    if away.is_empty() || replicas >= DEFAULT_REPLICATION_FACTOR || replicas != there.len() {
        return None;
    }
    Some(format!(
        "with {} of {} away, partitions have only {}, and none is added later; \
         run `kontiki topic alter {} --replication-factor {}` when they are back",
        away.len(),
        count(there.len() + away.len(), "broker"),
        count(replicas, "replica"),
        created.name,
        DEFAULT_REPLICATION_FACTOR.min(there.len() + away.len()),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::native::BrokerView;
    use crate::types::{Endpoints, TopicId};

    #[test]
    fn who_creates_a_topic_while_a_broker_is_stopped_is_told() {
        let address = || "127.0.0.1:1".parse().unwrap();
        let broker = |id| BrokerView {
            node_id: NodeId(id),
            endpoints: Endpoints { client: address(), peer: address(), admin: address() },
            rack: None,
            broker_epoch: 1,
            fenced: id == 2,
            in_controlled_shutdown: id == 2,
            offline_directories: BTreeMap::new(),
            offline_replicas: 0,
        };
        let created = |replication_factor| CreatedTopic {
            name: "arch".to_owned(),
            topic_id: TopicId::ZERO,
            partition_count: 1,
            replication_factor,
        };
        let mut view = ClusterView::default();
        view.brokers.extend((1..=3).map(|id| (NodeId(id), broker(id))));
        let warning = fewer_replicas(&view, &[], &created(2)).expect("one is missing");
        assert!(warning.contains("topic alter arch --replication-factor 3`"), "{warning}");
        assert_eq!(fewer_replicas(&view, &[], &created(1)), None);
        view.brokers.insert(NodeId(4), broker(4));
        assert_eq!(fewer_replicas(&view, &[], &created(3)), None);
        // In the first moments of a cluster, its voters are known before they are brokers.
        let mut young = ClusterView::default();
        young.brokers.insert(NodeId(1), broker(1));
        let voters = [1, 2, 3].map(NodeId);
        let warning = fewer_replicas(&young, &voters, &created(1)).expect("two are missing");
        assert!(warning.starts_with("with 2 of 3 brokers away"), "{warning}");
        let dedicated_controllers = [7, 8, 9].map(NodeId);
        assert_eq!(fewer_replicas(&young, &dedicated_controllers, &created(1)), None);
    }
}
