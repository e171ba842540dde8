//! Creation and deletion of topics (replication.md 1.6).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::partition_budget::PartitionBudget;
use super::placement::{place, usable_brokers};
use super::request::refuse;
use super::topic_limits::Guard;
use super::{
    ClusterDefaults, ControllerReply, CreatableTopic, CreatedTopic, Decision, DecisionContext,
    DeletedTopic, RECORDS_MAX, Refusal, TopicSelector,
};
use crate::metadata::config::validate_topic;
use crate::metadata::wanted_factor::WantedFactor;
use crate::metadata::{Absence, AbsenceReason};
use crate::metadata::{
    LeaderRecovery, MetadataImage, MetadataRecord, PartitionImage, PartitionRecord, TopicImage,
    TopicRecord,
};
use crate::protocol::{ErrorCode, RefusalReason};
use crate::types::probes::regressed;
use crate::types::random::Seeded;
use crate::types::repeats::repeated;
use crate::types::text::nodes;
use crate::types::{ConfigResource, LeaderEpoch, NodeId, PartitionEpoch, TimestampMs, TopicId};

/// Replicas that a topic gets where nobody said how many, if there are as many brokers.
pub const DEFAULT_REPLICATION_FACTOR: usize = 3;
const NAME_SIZE_MAX: usize = 249;

pub(super) fn create(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    topics: &[CreatableTopic],
    validate_only: bool,
) -> Result<Decision, Refusal> {
    create_within(Guard::of(image), image, context, topics, validate_only)
}

/// As [`create`]. `guard` may have older metadata than `image`, with a topic that a new one replaces.
pub(super) fn create_within<'a>(
    guard: Guard<'a>,
    image: &'a MetadataImage,
    context: &'a DecisionContext<'a>,
    topics: &'a [CreatableTopic],
    validate_only: bool,
) -> Result<Decision, Refusal> {
    let mut random = Seeded(context.seed);
    let mut creation = Creation::new(guard, image, context, topics);
    let results = topics.iter().map(|topic| creation.topic(topic, random.number())).collect();
    super::config_limit::check(image, &creation.records)?;
    creation.records.extend(creation.budget.purges());
    let records = if validate_only { Vec::new() } else { creation.records };
    let reply = Ok(ControllerReply::CreateTopics { results, index: image.index });
    Ok(Decision { records, reply })
}

/// Refuses, with a retriable error, topics whose default replication factor would be higher once the `starting` brokers
/// have registered, and all topics until the first broker is ready.
pub(super) fn await_brokers(
    image: &MetadataImage,
    defaults: &ClusterDefaults,
    starting: &BTreeSet<NodeId>,
    topics: &[CreatableTopic],
) -> Result<(), Refusal> {
    let has_just_registered = |it: &Absence| it.reason == AbsenceReason::Registered;
    if image.brokers.values().all(|it| it.fenced) && image.absences.values().any(has_just_registered) {
        return refuse(ErrorCode::NotEnoughReplicas, "the brokers are still starting; retry once one is ready");
    }
    let missing: Vec<_> =
        starting.iter().copied().filter(|id| image.broker(*id).is_none()).collect();
    let is_automatic = |topic: &CreatableTopic| {
        topic.replication_factor == -1
            && topic.assignments.is_empty()
            && image.topic(&topic.name).is_none()
    };
    if missing.is_empty()
        || defaults.replication_factor.is_some()
        || usable_brokers(image) >= DEFAULT_REPLICATION_FACTOR
        || !topics.iter().any(is_automatic)
        || regressed!(FactorFromLiveBrokers)
    {
        return Ok(());
    }
    let message = format!(
        "broker {} has not registered yet, and would be missing from the default replication factor; \
         retry once it runs, or give a replication factor",
        nodes(&missing)
    );
    refuse(ErrorCode::NotEnoughReplicas, message)
}

/// One request that creates topics, each on its own.
struct Creation<'a> {
    image: &'a MetadataImage,
    context: &'a DecisionContext<'a>,
    /// Names that appear more than once in the request.
    repeated: BTreeSet<&'a str>,
    /// Names that exist or are being created, with '.' as '_', because metrics cannot tell the two apart.
    taken: BTreeMap<String, Arc<str>>,
    ids: BTreeSet<TopicId>,
    budget: PartitionBudget<'a>,
    guard: Guard<'a>,
    records: Vec<MetadataRecord>,
}

pub(super) fn collision_key(name: &str) -> String {
    name.replace('.', "_")
}

impl<'a> Creation<'a> {
    fn new(
        guard: Guard<'a>,
        image: &'a MetadataImage,
        context: &'a DecisionContext<'a>,
        topics: &'a [CreatableTopic],
    ) -> Self {
        let repeated = repeated(topics.iter().map(|topic| topic.name.as_str()));
        let may_collide = topics.iter().any(|topic| topic.name.contains(['.', '_']));
        let taken = match may_collide {
            true => {
                image.topic_ids.keys().map(|name| (collision_key(name), name.clone())).collect()
            }
            false => BTreeMap::new(),
        };
        let budget = PartitionBudget::of(image);
        let (ids, records) = (BTreeSet::new(), Vec::new());
        Self { image, context, repeated, taken, ids, budget, guard, records }
    }

    fn topic(&mut self, topic: &CreatableTopic, seed: u64) -> Result<CreatedTopic, Refusal> {
        self.check_name(&topic.name)?;
        if topic.topic_id.is_zero()
            || self.image.topic_by_id(topic.topic_id).is_some()
            || self.ids.contains(&topic.topic_id)
        {
            return refuse(ErrorCode::InvalidRequest, "the request carries no new topic id");
        }
        let configs = check_configs(&topic.configs)?;
        for (key, value) in &configs {
            super::configs::check_available(self.image, key, value)?;
        }
        super::tier::check_configs(self.image, &topic.name, &|_| true, &|key| configs.get(key))?;
        let assignments = if topic.assignments.is_empty() {
            self.place(topic, configs.len(), seed)?
        } else {
            self.check_assignments(topic)?
        };
        let wanted = self.wanted_factor(topic, assignments[0].len());
        let count = 1 + configs.len() + assignments.len() + usize::from(wanted.is_some());
        if self.records.len() + count > RECORDS_MAX {
            return too_many(&topic.name);
        }
        let created = CreatedTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partition_count: i32::try_from(assignments.len()).expect("bounded by RECORDS_MAX"),
            replication_factor: i16::try_from(assignments[0].len()).expect("at most all brokers"),
        };
        let name: Arc<str> = topic.name.as_str().into();
        let added = assignments.len();
        let records = self.records_of(&name, topic.topic_id, configs, assignments);
        self.guard.check(self.image, &name, &records)?;
        self.budget.take(&name, added)?;
        self.guard.count(&name, added);
        self.ids.insert(topic.topic_id);
        self.taken.insert(collision_key(&name), name);
        self.records.extend(records);
        self.records.extend(wanted.map(|it| MetadataRecord::put_row(&topic.topic_id, &it)));
        Ok(created)
    }

    /// `Some` if only a lack of brokers keeps the topic at `factor`.
    fn wanted_factor(&self, topic: &CreatableTopic, factor: usize) -> Option<WantedFactor> {
        let is_automatic = topic.replication_factor == -1
            && topic.assignments.is_empty()
            && self.context.defaults.replication_factor.is_none();
        let wanted = u16::try_from(DEFAULT_REPLICATION_FACTOR).ok().map(WantedFactor);
        wanted.filter(|_| is_automatic && factor < DEFAULT_REPLICATION_FACTOR)
    }

    fn check_name(&self, name: &str) -> Result<(), Refusal> {
        check_new_name(name)?;
        if self.repeated.contains(name) {
            return refuse(ErrorCode::InvalidRequest, format!("topic {name} appears twice"));
        }
        if self.image.topic_ids.contains_key(name) {
            return refuse(ErrorCode::TopicAlreadyExists, format!("Topic '{name}' already exists"));
        }
        if let Some(other) = self.taken.get(&collision_key(name)) {
            let (name, existing) = (name.to_owned(), Some(other.to_string()));
            return Err(RefusalReason::NameCollision { name, existing }.into());
        }
        Ok(())
    }

    fn place(
        &self,
        topic: &CreatableTopic,
        config_count: usize,
        seed: u64,
    ) -> Result<Vec<Vec<NodeId>>, Refusal> {
        let defaults = self.context.defaults;
        let partition_count = match topic.partition_count {
            -1 => defaults.partition_count,
            count => count,
        };
        let partition_count = match usize::try_from(partition_count) {
            Ok(count) if count > 0 => count,
            _ => {
                return refuse(
                    ErrorCode::InvalidPartitions,
                    format!(
                        "the number of partitions must be larger than 0, or -1 for the default, not {partition_count}"
                    ),
                );
            }
        };
        let replication_factor = match (topic.replication_factor, defaults.replication_factor) {
            (-1, None) => DEFAULT_REPLICATION_FACTOR.min(usable_brokers(self.image)).max(1),
            (-1, Some(factor)) | (factor, _) => match usize::try_from(factor) {
                Ok(factor) if factor > 0 => factor,
                _ => {
                    return refuse(
                        ErrorCode::InvalidReplicationFactor,
                        format!(
                            "the replication factor must be larger than 0, or -1 for the default, not {factor}"
                        ),
                    );
                }
            },
        };
        // Before anything of that size is made.
        if self.records.len() + 1 + config_count + partition_count > RECORDS_MAX {
            return too_many(&topic.name);
        }
        place(self.image, partition_count, replication_factor, seed)
    }

    fn check_assignments(&self, topic: &CreatableTopic) -> Result<Vec<Vec<NodeId>>, Refusal> {
        if topic.partition_count != -1 || topic.replication_factor != -1 {
            return refuse(
                ErrorCode::InvalidRequest,
                format!(
                    "with manual assignments, partition count and replication factor must both be -1, not {} and {}",
                    topic.partition_count, topic.replication_factor
                ),
            );
        }
        let invalid = |reason: String| refuse(ErrorCode::InvalidReplicaAssignment, reason);
        let mut assignments: Vec<Vec<NodeId>> = Vec::with_capacity(topic.assignments.len());
        for (expected, (&partition, replicas)) in (0..).zip(&topic.assignments) {
            if partition != expected {
                return invalid(format!(
                    "partitions must be numbered from 0: {expected} is missing"
                ));
            }
            if replicas.is_empty() {
                return invalid(format!("partition {partition} has no replicas"));
            }
            if assignments.first().is_some_and(|first| first.len() != replicas.len()) {
                return invalid(format!(
                    "partition {partition} has {} replicas, which differs from partition 0 with {}",
                    replicas.len(),
                    assignments[0].len()
                ));
            }
            check_replicas(self.image, usize::try_from(partition).unwrap_or(0), replicas)?;
            assignments.push(replicas.clone());
        }
        Ok(assignments)
    }

    fn records_of(
        &self,
        name: &Arc<str>,
        topic_id: TopicId,
        configs: BTreeMap<&str, String>,
        assignments: Vec<Vec<NodeId>>,
    ) -> Vec<MetadataRecord> {
        let mut records = vec![MetadataRecord::Topic(TopicRecord { topic_id, name: name.clone() })];
        records.extend(configs.into_iter().map(|(key, value)| MetadataRecord::Config {
            resource: ConfigResource::Topic(name.clone()),
            key: key.to_owned(),
            value: Some(value),
        }));
        let leader_epoch = self.image.former_epoch(name).next();
        for (partition, replicas) in (0..).zip(assignments) {
            let state = Arc::new(new_partition(self.image, replicas, leader_epoch));
            let record = PartitionRecord { topic_id, partition, state };
            records.push(MetadataRecord::Partition(record));
        }
        records
    }
}

/// Whether a new partition may have these replicas.
pub(super) fn check_replicas(
    image: &MetadataImage,
    partition: usize,
    replicas: &[NodeId],
) -> Result<(), Refusal> {
    let invalid = |reason: String| refuse(ErrorCode::InvalidReplicaAssignment, reason);
    for (i, replica) in replicas.iter().enumerate() {
        if replicas[..i].contains(replica) {
            return invalid(format!("partition {partition} names broker {replica} twice"));
        }
        if image.broker(*replica).is_none() {
            return invalid(format!("broker {replica} is not registered"));
        }
    }
    super::operations::check_not_leaving(image, replicas)?;
    if !replicas.iter().any(|replica| image.is_active(*replica)) {
        return invalid(format!("no replica of partition {partition} is active"));
    }
    Ok(())
}

/// What every topic name must be, whatever other topics there are.
pub fn check_topic_name(name: &str) -> Result<(), Refusal> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if name.is_empty() || name.len() > NAME_SIZE_MAX || !name.chars().all(legal) {
        return refuse(
            ErrorCode::InvalidTopicException,
            format!(
                "invalid topic name {name:?}: use 1 to {NAME_SIZE_MAX} characters: ASCII alphanumerics, '.', '_' and '-'"
            ),
        );
    }
    if name == "." || name == ".." {
        return refuse(ErrorCode::InvalidTopicException, "a topic cannot be named '.' or '..'");
    }
    Ok(())
}

/// As [`check_topic_name`], for a name that a topic is about to get.
pub(super) fn check_new_name(name: &str) -> Result<(), Refusal> {
    if name == crate::protocol::kafka::METADATA_TOPIC {
        return refuse(ErrorCode::InvalidRequest, format!("{name} is the name of the metadata log"));
    }
    check_topic_name(name)
}

fn too_many<T>(name: &str) -> Result<T, Refusal> {
    refuse(
        ErrorCode::PolicyViolation,
        format!(
            "with topic {name} the request would create more than {RECORDS_MAX} metadata records; split it"
        ),
    )
}

fn check_configs(configs: &[(String, Option<String>)]) -> Result<BTreeMap<&str, String>, Refusal> {
    let mut checked = BTreeMap::new();
    for (key, value) in configs {
        let Some(value) = value else {
            return refuse(ErrorCode::InvalidConfig, format!("config {key} has no value"));
        };
        let value = validate_topic(key, value)
            .map_err(|error| Refusal::new(ErrorCode::InvalidConfig, error.to_string()))?;
        if checked.insert(key.as_str(), value).is_some() {
            return refuse(ErrorCode::InvalidConfig, format!("config {key} appears twice"));
        }
    }
    super::configs::check_order(|_| true, |key| checked.get(key))?;
    Ok(checked)
}

/// Whoever is active has everything, for there is nothing yet.
pub(super) fn new_partition(
    image: &MetadataImage,
    replicas: Vec<NodeId>,
    leader_epoch: LeaderEpoch,
) -> PartitionImage {
    let isr: Vec<NodeId> = replicas.iter().copied().filter(|node| image.is_active(*node)).collect();
    PartitionImage {
        leader: isr.first().copied().unwrap_or(NodeId::NONE),
        replicas,
        isr,
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader_epoch,
        partition_epoch: PartitionEpoch(0),
        adding: Vec::new(),
        removing: Vec::new(),
        recovery: LeaderRecovery::Recovered,
    }
}

pub(super) fn delete(
    image: &MetadataImage,
    now_ms: TimestampMs,
    principal: &str,
    selectors: &[TopicSelector],
) -> Decision {
    let mut records = Vec::new();
    let twice = repeated(selectors.iter().filter_map(|it| Some(find(image, it).ok()?.topic_id)));
    let mut results = Vec::with_capacity(selectors.len());
    for selector in selectors {
        results.push(find(image, selector).and_then(|topic| {
            if twice.contains(&topic.topic_id) {
                return refuse(
                    ErrorCode::InvalidRequest,
                    format!("topic {} appears twice", topic.name),
                );
            }
            records.extend(super::deleted::deletion(image, now_ms, principal, topic)?);
            Ok(DeletedTopic { name: topic.name.clone(), topic_id: topic.topic_id })
        }));
    }
    Decision { records, reply: Ok(ControllerReply::DeleteTopics { results, index: image.index }) }
}

fn find<'a>(image: &'a MetadataImage, selector: &TopicSelector) -> Result<&'a TopicImage, Refusal> {
    let (found, code) = match selector {
        TopicSelector::Name(name) => (image.topic(name), ErrorCode::UnknownTopicOrPartition),
        TopicSelector::Id(id) => (image.live_topic(*id), ErrorCode::UnknownTopicId),
    };
    let found = found.map(|topic| &**topic);
    found.ok_or_else(|| match selector {
        TopicSelector::Name(name) => Refusal::new(code, format!("topic {name} does not exist")),
        TopicSelector::Id(id) => Refusal::new(code, format!("topic id {id} does not exist")),
    })
}

#[cfg(test)]
#[path = "topics_test.rs"]
mod tests;
