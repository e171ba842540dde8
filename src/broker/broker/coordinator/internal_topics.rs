//! The topics of coordinators: made on first use, spread over more brokers as those come.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::{Duration, Instant};

use crate::broker::Broker;
use crate::controller::{
    ControllerCall, ControllerReply, ControllerRequest, CreatableTopic, Reassignment, Refusal,
};
use crate::coordinator::{BATCH_SIZE_MAX, InternalTopic, partition_of};
use crate::metadata::MetadataImage;
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::metadata::wanted_factor::WantedFactor;
use crate::protocol::ErrorCode;
use crate::types::gather::Gather;
use crate::types::{TopicId, time};
use crate::types::log::{info, warn};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{NodeId, TopicIdPartition, random};

/// In the audit trail.
const PRINCIPAL: &str = "coordinator";
const CREATE_TIMEOUT: Duration = Duration::from_secs(8);
const RAISE_TIMEOUT: Duration = Duration::from_secs(5);
/// After a controller did not do it.
const RAISE_RETRY: Duration = Duration::from_secs(1);

const REFUSED_FOR: Duration = Duration::from_secs(60);
/// The most partitions of users' topics that one broker has gain replicas at a time.
const MOVES_MAX: usize = 50;

/// How an internal topic is made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InternalTopicConfig {
    pub partition_count: i32,
    /// As soon as there are so many brokers.
    pub replication_factor: i16,
    pub segment_bytes: i32,
}

impl Default for InternalTopicConfig {
    /// Kafka's.
    fn default() -> Self {
        Self { partition_count: 50, replication_factor: 3, segment_bytes: 100 << 20 }
    }
}

/// Of each internal topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InternalTopicsConfig {
    pub offsets: InternalTopicConfig,
    pub transactions: InternalTopicConfig,
}

impl InternalTopicsConfig {
    fn of(&self, topic: InternalTopic) -> &InternalTopicConfig {
        match topic {
            InternalTopic::ConsumerOffsets => &self.offsets,
            InternalTopic::TransactionState => &self.transactions,
        }
    }
}

impl Broker {
    /// The broker that coordinates a group or transactional id. Makes the topic if it is not there yet.
    pub async fn find_coordinator(
        &self,
        topic: InternalTopic,
        key: &str,
    ) -> Result<NodeId, Refusal> {
        self.find_coordinators(topic, &[key]).await?.remove(0)
    }

    /// As [`Broker::find_coordinator`], of each key.
    pub async fn find_coordinators(
        &self,
        topic: InternalTopic,
        keys: &[&str],
    ) -> Result<Vec<Result<NodeId, Refusal>>, Refusal> {
        let mut image = self.settled_image().await;
        if topic.find(&image).is_none() {
            self.create_internal_topic(topic, &image).await?;
            image = self.image();
        }
        let leader = |key: &&str| {
            let (topic_id, count) = topic.find(&image)?;
            let id = TopicIdPartition { topic_id, partition: partition_of(key, count) };
            let leader = image.partition(id)?.leader.known()?;
            image.broker(leader).is_some_and(|broker| !broker.fenced).then_some(leader)
        };
        let none = || {
            let message = "the coordinator's partition currently has no leader";
            Refusal::new(ErrorCode::CoordinatorNotAvailable, message)
        };
        Ok(keys.iter().map(|key| leader(key).ok_or_else(none)).collect())
    }

    async fn create_internal_topic(
        &self,
        topic: InternalTopic,
        image: &MetadataImage,
    ) -> Result<(), Refusal> {
        let mut configs = Vec::new();
        if topic == InternalTopic::TransactionState {
            // A transaction may have been committed in a part of its partitions by what would be lost.
            configs.push(("unclean.leader.election.enable", "false".to_owned()));
            let min_isr = self.config.transactions_min_isr;
            configs.extend(min_isr.map(|count| ("min.insync.replicas", count.to_string())));
        }
        self.create_own_topic(Self::compacted_topic(topic.name(), self.config.internal_topics.of(topic), configs, image)).await
    }

    pub(in crate::broker) fn compacted_topic(
        name: &str,
        config: &InternalTopicConfig,
        more: Vec<(&str, String)>,
        image: &MetadataImage,
    ) -> CreatableTopic {
        let brokers = i16::try_from(image.placeable_brokers().count()).unwrap_or(i16::MAX);
        let mut configs = vec![
            ("cleanup.policy", "compact".to_owned()),
            ("compression.type", "producer".to_owned()),
            // A group is one record, and it and its offsets are forgotten in one batch.
            ("max.message.bytes", BATCH_SIZE_MAX.to_string()),
            ("segment.bytes", config.segment_bytes.to_string()),
        ];
        configs.extend(more);
        let configs = configs.into_iter().map(|(key, value)| (key.to_owned(), Some(value)));
        CreatableTopic {
            name: name.to_owned(),
            topic_id: random::uuid(),
            partition_count: config.partition_count,
            replication_factor: config.replication_factor.min(brokers).max(1),
            assignments: BTreeMap::new(),
            configs: configs.collect(),
        }
    }

    /// Succeeds too if the topic exists.
    pub(in crate::broker) async fn create_own_topic(&self, wanted: CreatableTopic) -> Result<(), Refusal> {
        let name = wanted.name.clone();
        let create = ControllerRequest::CreateTopics { topics: vec![wanted], validate_only: false };
        let unavailable = |refusal: &Refusal| {
            let message = format!("cannot create {name}: {refusal}");
            Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, message))
        };
        match self.admin(ControllerCall::new(PRINCIPAL, create), CREATE_TIMEOUT).await {
            Ok(ControllerReply::CreateTopics { results, .. }) => match results.first() {
                Some(Err(refusal)) if refusal.code != ErrorCode::TopicAlreadyExists => {
                    unavailable(refusal)
                }
                _ => Ok(()),
            },
            Ok(_) => Ok(()),
            Err(refusal) => unavailable(&refusal),
        }
    }
}

/// Gives the topics that were made when there were few brokers the replicas that they should have: internal ones, and
/// those with the default factor.
pub(in crate::broker) async fn keep_replicated(broker: Weak<Broker>) {
    let Some(mut images) = broker.upgrade().map(|broker| broker.control.images()) else { return };
    // The topics whose raise was refused, until when they give way to the others.
    let mut refused = BTreeMap::<TopicId, Instant>::new();
    loop {
        let image = images.borrow_and_update().clone();
        let Some(broker) = broker.upgrade() else { return };
        refused.retain(|_, until| time::now() < *until);
        let raised = broker.raised(&image, &refused);
        let topics = Vec::from_iter(raised.iter().map(|it| it.partition.topic_id));
        let count = raised.len();
        if count > 0 {
            let request = ControllerRequest::Reassign { partitions: raised };
            let call = ControllerCall::new(PRINCIPAL, request);
            match broker.control.submit(call, RAISE_TIMEOUT).await {
                Ok(Ok(reply)) => {
                    info!(count, "raising replication factors");
                    let results = if let ControllerReply::Reassign { results, .. } = reply { results } else { Vec::new() };
                    for (topic_id, refusal) in topics.into_iter().zip(results).filter_map(|(id, it)| Some((id, it.err()?))) {
                        if refused.insert(topic_id, time::now() + REFUSED_FOR).is_none() {
                            warn!(%topic_id, %refusal, "cannot raise the replication factor of a topic");
                        }
                    }
                }
                Ok(Err(refusal)) => {
                    warn!(%refusal, "cannot raise replication factors; retrying")
                }
                Err(error) => {
                    warn!(%error, "raise of replication factors not confirmed; retrying")
                }
            }
        }
        // The scan of many topics does not run for every change of the metadata.
        if count > 0 || !refused.is_empty() || !image.rows::<WantedFactor>().is_empty() {
            tokio::time::sleep(RAISE_RETRY).await;
        }
        drop(broker);
        if refused.is_empty() && images.changed().await.is_err() {
            return;
        }
    }
}

impl Broker {
    /// The partitions to which replicas are to be added, if that is for this broker to see to.
    fn raised(&self, image: &MetadataImage, refused: &BTreeMap<TopicId, Instant>) -> Vec<Reassignment> {
        let leads_first = |topic: &str| {
            let first = image.topic(topic).and_then(|topic| topic.partition(0));
            first.is_some_and(|first| first.leader == self.node_id())
        };
        let internal = InternalTopic::ALL.map(|it| (it.name(), self.config.internal_topics.of(it)));
        let schemas = self
            .is_registry_topic(SCHEMAS_TOPIC)
            .then_some((SCHEMAS_TOPIC, &self.config.internal_topics.offsets));
        let led = internal.into_iter().chain(schemas).filter(|(topic, _)| leads_first(topic));
        let mut raised = Vec::from_iter(led.flat_map(|(topic, config)| raise(image, topic, config.replication_factor)));
        // An operation has planned with the present replicas, and may be throttled.
        if image.brokers.len() > 1 && image.running_operation().is_none() {
            let wanted = image.rows::<WantedFactor>();
            let wanted = wanted.iter().filter_map(|(id, factor)| Some((image.live_topic(id)?, factor.0)));
            let wanted = Vec::from_iter(wanted.filter(|(topic, _)| leads_first(&topic.name) && !refused.contains_key(&topic.topic_id)));
            let moving = wanted.iter().flat_map(|(topic, _)| &topic.partitions).filter(|it| it.is_moving()).count();
            let moves = wanted.iter().flat_map(|(topic, factor)| raise(image, &topic.name, factor.cast_signed()));
            raised.extend(moves.take(MOVES_MAX.saturating_sub(moving)));
        }
        raised
    }
}

/// New replicas go to the brokers that have the fewest of the topic, of racks that have none of the partition first.
fn raise(image: &MetadataImage, topic: &str, factor: i16) -> Vec<Reassignment> {
    let topic = image.topic(topic).filter(|topic| !image.has_chosen_factor(topic.topic_id));
    let Some(topic) = topic else { return Vec::new() };
    let leaving = image.decommissioning();
    let mut held: BTreeMap<NodeId, usize> = image
        .brokers
        .iter()
        .filter(|(node, broker)| broker.is_active() && !leaving.contains(node))
        .map(|(node, _)| (*node, 0))
        .gather();
    let factor = usize::try_from(factor).unwrap_or(0).min(held.len());
    for node in topic.partitions.iter().flat_map(|partition| &partition.replicas) {
        held.entry(*node).and_modify(|count| *count += 1);
    }
    let rack = |node: &NodeId| image.broker(*node).and_then(|it| it.registration.rack.as_ref());
    let mut raised = Vec::new();
    for (partition, state) in (0..).zip(&topic.partitions) {
        let mut replicas = state.replicas.clone();
        while replicas.len() < factor && !state.is_moving() {
            let others = held.iter().filter(|(node, _)| !replicas.contains(node));
            let next = others.min_by_key(|(node, count)| {
                let shares_rack = replicas.iter().any(|replica| rack(replica) == rack(node));
                (shares_rack, **count)
            });
            let Some(next) = next.map(|(node, _)| *node) else { break };
            held.entry(next).and_modify(|count| *count += 1);
            replicas.push(next);
        }
        if replicas.len() > state.replicas.len() {
            let partition = TopicIdPartition { topic_id: topic.topic_id, partition };
            raised.push(Reassignment { partition, replicas: Some(replicas) });
        }
    }
    raised
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataRecord;
    use crate::metadata::operations::OperationRecord;
    use crate::metadata::test_support::*;

    #[test]
    fn replicas_are_added_evenly_and_once() {
        let mut image = image_with_brokers(3);
        apply(&mut image, topic_records("t", 1, vec![partition(&[1]); 6]));
        assert!(raise(&image, "t", 1).is_empty());
        let mut added = BTreeMap::new();
        for reassignment in raise(&image, "t", 2) {
            let replicas = reassignment.replicas.expect("a target");
            assert_eq!((replicas.len(), replicas[0]), (2, NodeId(1)), "the leader stays first");
            *added.entry(replicas[1]).or_insert(0) += 1;
        }
        assert_eq!(added, BTreeMap::from([(NodeId(2), 3), (NodeId(3), 3)]));
        assert_eq!(raise(&image, "t", 9).len(), 6, "as many as there are brokers");
        let chosen = OperationRecord::FactorChosen { topic_id: uuid(1) };
        apply(&mut image, vec![MetadataRecord::Operation(chosen)]);
        assert!(raise(&image, "t", 3).is_empty(), "an operator's choice stands");
    }
}
