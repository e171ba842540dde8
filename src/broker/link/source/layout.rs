//! Reads the source cluster's metadata: its brokers, topics and partition leaders.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use futures_util::stream::{FuturesUnordered, StreamExt};

use super::{Channel, Result, Source, check};
use crate::metadata::security::AclOperation;
use crate::protocol::kafka::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataTopic,
};
use crate::protocol::{ErrorCode, Refusal};
use crate::types::gather::Gather;
use crate::types::tasks::sleep;
use crate::types::{HostPort, LeaderEpoch, TopicId, TopicPartition};

/// How long to wait for a Metadata response before the request is also sent to the next broker.
const NEXT_BROKER_DELAY: std::time::Duration = std::time::Duration::from_millis(500);
/// The maximum number of known brokers tried for one metadata lookup, in addition to the bootstrap
/// servers.
const ASKED_MAX: usize = 5;

#[derive(Debug, Clone)]
pub struct Layout {
    pub cluster_id: String,
    pub brokers: BTreeMap<i32, HostPort>,
    /// The broker that returned this metadata.
    pub asked: HostPort,
    /// The source's topics by name, excluding internal topics.
    pub topics: BTreeMap<String, Result<SourceTopic>>,
}

#[derive(Debug, Clone)]
pub struct SourceTopic {
    /// The topic's id at the source. Zero before Kafka 2.8.
    pub topic_id: TopicId,
    pub leaders: Vec<Leader>,
    /// The smallest replica count among the topic's partitions.
    pub replicas: usize,
    rights: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    /// The leader's broker id. Negative if the partition has no leader.
    pub broker: i32,
    pub epoch: LeaderEpoch,
}

impl SourceTopic {
    fn of(topic: &MetadataTopic, name: &str) -> Result<Self> {
        check(topic.error_code, || format!("describe topic {name}"))?;
        let mut partitions: Vec<_> = topic.partitions.iter().collect();
        partitions.sort_by_key(|it| it.partition_index);
        if partitions.is_empty() || (0..).zip(&partitions).any(|(at, it)| it.partition_index != at)
        {
            let message = format!("the source does not list all partitions of {name} yet");
            return Err(Refusal::new(ErrorCode::LeaderNotAvailable, message));
        }
        let leaders = partitions
            .iter()
            .map(|it| Leader { broker: it.leader_id, epoch: LeaderEpoch(it.leader_epoch) });
        let rights = topic.topic_authorized_operations;
        Ok(Self {
            topic_id: topic.topic_id,
            leaders: leaders.collect(),
            replicas: partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0),
            rights,
        })
    }

    pub fn is_denied(&self, operation: AclOperation) -> bool {
        super::is_denied(self.rights, operation)
    }

    pub fn leader(&self, partition: i32) -> Option<Leader> {
        self.leaders.get(usize::try_from(partition).ok()?).copied()
    }
}

impl Layout {
    fn of(response: &MetadataResponse, asked: &HostPort) -> Result<Self> {
        check(response.error_code, || "describe its cluster".to_owned())?;
        let brokers = response.brokers.iter().filter_map(|it| {
            let address = HostPort { host: it.host.to_string(), port: it.port.try_into().ok()? };
            Some((it.node_id, address))
        });
        let topics = response.topics.iter().filter(|it| !it.is_internal).filter_map(|it| {
            let name = it.name.as_deref()?;
            Some((name.to_owned(), SourceTopic::of(it, name)))
        });
        let layout = Self {
            cluster_id: response.cluster_id.as_deref().unwrap_or_default().to_owned(),
            brokers: brokers.gather(),
            asked: asked.clone(),
            topics: topics.gather(),
        };
        if layout.brokers.is_empty() {
            let message = format!("source broker {asked} knows no brokers yet");
            return Err(Refusal::new(ErrorCode::LeaderNotAvailable, message));
        }
        Ok(layout)
    }

    pub fn topic(&self, name: &str) -> Result<&SourceTopic> {
        match self.topics.get(name) {
            Some(topic) => topic.as_ref().map_err(Clone::clone),
            None => Err(unknown(name)),
        }
    }

    pub fn leader(&self, id: &TopicPartition) -> Result<(Leader, &HostPort)> {
        let leader = self.topic(&id.topic)?.leader(id.partition).ok_or_else(|| unknown(id))?;
        let address = self.brokers.get(&leader.broker).ok_or_else(|| {
            Refusal::new(ErrorCode::LeaderNotAvailable, format!("{id} has no leader at the source"))
        })?;
        Ok((leader, address))
    }
}

fn unknown(name: impl std::fmt::Display) -> Refusal {
    Refusal::new(ErrorCode::UnknownTopicOrPartition, format!("the source has no {name}"))
}

fn request(topics: Option<&[String]>, with_rights: bool) -> MetadataRequest {
    let named =
        |it: &String| MetadataRequestTopic { name: Some(it.clone().into()), ..Default::default() };
    MetadataRequest {
        topics: topics.map(|names| names.iter().map(named).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: with_rights,
        ..Default::default()
    }
}

impl Channel {
    pub(super) async fn cluster_id(&mut self) -> Result<String> {
        let response = self.call(&request(Some(&[]), false)).await?;
        Ok(response.cluster_id.as_deref().unwrap_or_default().to_owned())
    }
}

impl Source {
    /// Fetches the source's metadata for `topics`, or for all topics if `None`.
    pub async fn layout(&self, topics: Option<&[String]>) -> Result<Layout> {
        self.layout_by(&request(topics, false)).await
    }

    pub async fn layout_with_rights(&self, topics: Option<&[String]>) -> Result<Layout> {
        self.layout_by(&request(topics, true)).await
    }

    /// Sends a Metadata request to the source. Each call starts with a different broker, so that a
    /// broker with stale metadata cannot mislead the link for long.
    async fn layout_by(&self, request: &MetadataRequest) -> Result<Layout> {
        let mut addresses = self.brokers.lock().clone();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % addresses.len().max(1);
        addresses.rotate_left(turn);
        addresses.truncate(ASKED_MAX);
        let others: Vec<_> = self.bootstrap.iter().filter(|it| !addresses.contains(it)).collect();
        let (mut waiting, mut asked) = (addresses.iter().chain(others), FuturesUnordered::new());
        let mut failure = Refusal::new(ErrorCode::InvalidConfig, "the link has no source address");
        loop {
            asked.extend(waiting.next().map(|address| async move {
                Layout::of(&self.ask(address, |_| request.clone()).await?, address)
            }));
            let answer = tokio::select! {
                biased;
                answer = asked.next() => answer,
                () = sleep(NEXT_BROKER_DELAY) => continue,
            };
            match answer {
                Some(Ok(layout)) => {
                    *self.brokers.lock() = layout.brokers.values().cloned().collect();
                    return Ok(layout);
                }
                Some(Err(refusal)) => failure = refusal,
                None => return Err(failure),
            }
        }
    }
}
