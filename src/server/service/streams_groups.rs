//! Streams groups (KIP-1071) that this broker coordinates, and the creation of their internal topics.

use std::time::Duration;

use super::AclOperation::{Create, Describe, Read};
use super::groups::{member, refusal};
use super::{BrokerService, RequestContext, Resource};
use crate::controller::{ControllerReply, ControllerRequest, CreatableTopic, Refusal};
use crate::coordinator::group::streams::{check_topic_names, summary, topic_names};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribedStreamsGroup, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsStatus, StreamsTopicInfo, Text,
};
use crate::types::random;

/// How long a heartbeat waits for the creation of the group's internal topics. After a timeout, the next heartbeat
/// tries again.
const CREATE_TIMEOUT: Duration = Duration::from_secs(3);

impl BrokerService {
    pub(crate) async fn streams_group_heartbeat(
        &self,
        context: &RequestContext,
        version: i16,
        request: StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsGroupHeartbeatResponse, Refusal> {
        let group = request.group_id.clone();
        self.authorize(context, Read, Resource::Group(&group))?;
        if let Some(topology) = &request.topology.0 {
            check_topic_names(topology)?;
            for topic in topic_names(topology) {
                self.authorize(context, Describe, Resource::Topic(topic))?;
            }
        }
        let (shards, member) = (&self.broker.coordinators().groups, member(context, version));
        let answer =
            shards.run(&group, move |shard, turn| shard.streams_heartbeat(&request, &member, turn));
        let note =
            |it: &Refusal| self.policy.note_failed_join(&group, "group.streams.max.size", it.code);
        let (mut response, missing) = answer.await.map_err(refusal)?.inspect_err(note)?;
        let mut statuses = response.status.iter_mut().flatten();
        if let Some(status) =
            statuses.find(|it| it.status_code == StreamsStatus::MISSING_INTERNAL_TOPICS)
            && let Err(reason) = Box::pin(self.create_streams_topics(context, &missing)).await
        {
            let detail = format!("{}; {reason}.", status.status_detail);
            *status = StreamsStatus::new(status.status_code, detail);
        }
        Ok(response)
    }

    /// Creates a streams group's missing internal topics as the member's principal. As in Kafka, none is created
    /// unless all are allowed.
    async fn create_streams_topics(
        &self,
        context: &RequestContext,
        missing: &[StreamsTopicInfo],
    ) -> Result<(), String> {
        if !self.allows(context, Create, Resource::Cluster) {
            let names = missing.iter().map(|topic| topic.name.to_string());
            let denied = names
                .filter(|name| self.authorize(context, Create, Resource::Topic(name)).is_err());
            let denied = summary(denied);
            if !denied.is_empty() {
                return Err(format!("not authorized to create {denied}"));
            }
        }
        let topics = missing.iter().map(creatable).collect();
        let request = ControllerRequest::CreateTopics { topics, validate_only: false };
        let reply = self.submit(context, request, CREATE_TIMEOUT).await;
        let failures = match reply {
            Ok(ControllerReply::CreateTopics { results, .. }) => {
                summary(missing.iter().zip(results).filter_map(|(topic, result)| {
                    // Another member's heartbeat may have been first.
                    let failure =
                        result.err().filter(|it| it.code != ErrorCode::TopicAlreadyExists)?;
                    Some(format!("{} ({})", topic.name, failure.message))
                }))
            }
            Ok(_) => "unexpected reply from the controller".to_owned(),
            Err(failure) => failure.message,
        };
        if failures.is_empty() { Ok(()) } else { Err(format!("creation failed: {failures}")) }
    }

    /// Describes a streams group. As in Kafka, the caller must also be allowed to describe every topic of the
    /// topology.
    pub(crate) async fn describe_streams_group(
        &self,
        context: &RequestContext,
        id: Text,
    ) -> Result<DescribedStreamsGroup, Refusal> {
        let answer = self.on_named_group(context, Describe, id.clone(), |shards, group| {
            shards.read(group, move |shard, turn| shard.describe_streams_group(&id, turn))
        });
        let group = answer.await.map_err(refusal)??;
        for it in group.topology.0.iter().flat_map(|it| it.subtopologies.iter().flatten()) {
            let internal = it.repartition_source_topics.iter().chain(&it.state_changelog_topics);
            let named = it.source_topics.iter().chain(&it.repartition_sink_topics);
            for topic in named.chain(internal.map(|topic| &topic.name)) {
                // The usual message would name the hidden topic.
                self.authorize(context, Describe, Resource::Topic(topic)).map_err(|denial| {
                    Refusal::new(
                        denial.code,
                        "the group uses topics that the caller may not describe",
                    )
                })?;
            }
        }
        Ok(group)
    }

    /// Rejects a topology description (KIP-1331) with UNSUPPORTED_VERSION, as Kafka does without the Java plugin
    /// that stores them. Clients normally send none, because no heartbeat response asks for one.
    pub(crate) fn update_topology_description(
        &self,
        context: &RequestContext,
        group: &str,
    ) -> Result<(), Refusal> {
        self.authorize(context, Read, Resource::Group(group))?;
        let message =
            "topology descriptions are not stored: there is no topology description plugin";
        Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
    }
}

fn creatable(topic: &StreamsTopicInfo) -> CreatableTopic {
    let configs = topic.topic_configs.iter();
    CreatableTopic {
        name: topic.name.to_string(),
        topic_id: random::uuid(),
        partition_count: topic.partitions,
        replication_factor: Some(topic.replication_factor).filter(|it| *it != 0).unwrap_or(-1),
        assignments: Default::default(),
        configs: configs.map(|it| (it.key.to_string(), Some(it.value.to_string()))).collect(),
    }
}
