//! Makes mirror topics match their source: creates, adopts or replaces them, adds partitions and sets configs.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{setting_aside, unknown_link};
use crate::controller::envelope::{Access, Request};
use crate::controller::partition_change::reelection;
use crate::controller::request::{invalid, refuse};
use crate::controller::topic_limits::{self, Guard, is_limit_refusal};
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerReply, CreatableTopic, Decision, DecisionContext,
    MorePartitions, Refusal, config_limit, configs, create_partitions, protection, tier, topics,
};
use crate::metadata::config::validate_topic;
use crate::metadata::link::{
    Intent, Link, LinkOptions, Mirror, MirrorTopic, Start, Truncation, schema,
};
use crate::metadata::topic_limits::RETENTION_KEYS;
use crate::metadata::{MetadataImage, MetadataRecord, TopicImage};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::gather::Gather;
use crate::types::random::Seeded;
use crate::types::{
    ConfigResource, LeaderEpoch, NodeId, Offset, TimestampMs, TopicId, TopicIdPartition,
};

/// How far a mirror partition's first leader epoch lies above that of its source. Clients ignore metadata with a lower
/// leader epoch than they have seen.
const EPOCH_LEAD: i32 = 100_000;
/// How many replaced topics, and how many truncations, a mirror's metadata remembers for a broker or consumer that
/// missed them.
const REPLACED_MAX: usize = 8;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SyncTopics {
    pub link: String,
    pub source_cluster_id: String,
    pub topics: Vec<WantedTopic>,
}

/// A topic of the source cluster, which its mirror topic must match.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WantedTopic {
    pub name: String,
    pub source_topic_id: TopicId,
    /// The id that the mirror topic gets if it has to be created.
    pub new_topic_id: TopicId,
    /// The leader epoch of each partition at the source, indexed by partition.
    pub leader_epochs: Vec<LeaderEpoch>,
    pub configs: BTreeMap<String, String>,
}

impl Message for SyncTopics {
    const SCHEMA: Schema = schema("SyncTopics", 3);
}

impl Request for SyncTopics {
    type Reply = Vec<Result<(), Refusal>>;

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        format!("synchronise the topics of link {}", self.link)
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, Self::Reply), Refusal> {
        let link = image.link(&self.link);
        let link = link.filter(|it| it.source_cluster_id == self.source_cluster_id);
        let mut link = link.ok_or_else(|| unknown_link(&self.link))?;
        let (mut after, mut records, mut results) = (image.clone(), Vec::new(), Vec::new());
        let (mut seeds, pending) = (Seeded(context.seed), link.pending.len());
        for wanted in &self.topics {
            let context = DecisionContext { seed: seeds.number(), ..*context };
            let (image, name) = (after.clone(), &self.link);
            let mut draft = Draft {
                image,
                records: Vec::new(),
                context,
                name,
                link: &link,
                wanted,
                skipped: Ok(()),
            };
            let result = draft.sync();
            let skipped = draft.skipped;
            if result == Ok(true) {
                records.append(&mut draft.records);
                after = draft.image;
                link.pending.remove(&wanted.name);
                link.released.remove(&wanted.name);
            }
            results.push(result.and(skipped));
        }
        if link.pending.len() != pending {
            records.push(MetadataRecord::put_row(&self.link, &link));
        }
        Ok((records, results))
    }
}

/// The metadata records that synchronise one mirror topic, and the image with these records applied.
struct Draft<'a> {
    image: MetadataImage,
    records: Vec<MetadataRecord>,
    context: DecisionContext<'a>,
    name: &'a String,
    link: &'a Link,
    wanted: &'a WantedTopic,
    /// The refusal of a config or of partitions that a protection or a limit has kept out. The other changes are still made.
    skipped: Result<(), Refusal>,
}

impl Draft<'_> {
    /// Creates or updates the mirror topic to match its source. Returns false if the link no longer mirrors the topic.
    fn sync(&mut self) -> Result<bool, Refusal> {
        let name = &self.wanted.name;
        let Some(topic) = self.image.topic(name).cloned() else {
            let is_wanted = self.link.wants(name);
            return if is_wanted { self.create(None).map(|()| true) } else { Ok(false) };
        };
        let row = self.image.rows::<MirrorTopic>().get(&topic.topic_id);
        match (self.link.pending.get(name), row) {
            (_, Some(MirrorTopic { link: Some(other), intent, .. }))
                if other != *self.name && intent.follows() =>
            {
                return invalid(format!("it is a mirror of link {other}"));
            }
            (Some(Start::Replace { topic_id }), _) if *topic_id == topic.topic_id => {
                return self.create(Some(&topic)).map(|()| true);
            }
            (Some(Start::Adopt { topic_id, ends, since_ms }), _) if *topic_id == topic.topic_id => {
                self.adopt(&topic, ends, *since_ms)?;
                self.configure()?;
                self.set_initial_configs()?;
            }
            (_, Some(row)) if row.link.as_ref() == Some(self.name) => {
                if !row.intent.follows() || !row.has_source(self.wanted.source_topic_id) {
                    return Ok(false);
                }
            }
            _ => {
                let message =
                    "a topic of this name exists here; delete it, or exclude it from the link";
                return refuse(ErrorCode::TopicAlreadyExists, message);
            }
        }
        match self.grow(topic.partitions.len()) {
            // Only an adoption has made records so far, and it must not be done by halves.
            Err(refusal) if self.records.is_empty() && is_limit_refusal(&refusal) => {
                self.skipped = Err(refusal);
            }
            grown => grown?,
        }
        self.configure()?;
        Ok(true)
    }

    fn add(&mut self, records: Vec<MetadataRecord>) -> Result<(), Refusal> {
        self.image
            .replay_records(self.image.index, &records)
            .or_else(|error| refuse(ErrorCode::UnknownServerError, error.to_string()))?;
        self.records.extend(records);
        Ok(())
    }

    fn first_epoch(&self, partition: i32, own: LeaderEpoch) -> LeaderEpoch {
        let index = usize::try_from(partition).ok();
        let source = index.and_then(|it| self.wanted.leader_epochs.get(it)).map_or(0, |it| it.0);
        // The bound leaves room for elections, whatever the source says.
        LeaderEpoch(source.clamp(0, i32::MAX / 2).max(own.0).saturating_add(EPOCH_LEAD))
    }

    fn topic_row(&self, replaces: Vec<TopicId>) -> MirrorTopic {
        MirrorTopic {
            link: Some(self.name.clone()),
            source_topic_id: self.wanted.source_topic_id,
            intent: Intent::Follow,
            follows_start: self.link.options.follows_start,
            is_adopted: self.image.topic(&self.wanted.name).is_some(),
            replaces,
        }
    }

    /// Creates the mirror topic. If it replaces the topic `old`, it keeps the replication factor and the local configs
    /// of `old`.
    fn create(&mut self, old: Option<&TopicImage>) -> Result<(), Refusal> {
        let (wanted, mut replaces) = (self.wanted, Vec::new());
        let (mut configs, before) = (wanted.configs.clone(), self.image.clone());
        if let Some(old) = old {
            protection::check(&self.image, "replace", &old.name)?;
            let own = self.image.topic_configs(&old.name).into_iter().flatten();
            let own = own.filter(|(key, _)| self.is_local(key) && !key.contains(".throttled."));
            configs.extend(own.map(|(key, value)| (key.clone(), value.clone())));
            let row = self.image.rows::<MirrorTopic>().get(&old.topic_id);
            let earlier = row.map(|it| it.replaces).unwrap_or_default();
            replaces = [old.topic_id].into_iter().chain(earlier).take(REPLACED_MAX).collect();
            self.add(setting_aside(&self.image, old))?;
        }
        let factor = old.and_then(|it| i16::try_from(it.replication_factor()).ok()).or(self
            .link
            .options
            .added
            .replication_factor);
        let topic = CreatableTopic {
            name: wanted.name.clone(),
            topic_id: wanted.new_topic_id,
            partition_count: i32::try_from(wanted.leader_epochs.len()).unwrap_or(i32::MAX),
            replication_factor: factor.unwrap_or(-1),
            assignments: BTreeMap::new(),
            configs: configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
        };
        let Decision { mut records, reply } =
            topics::create_within(Guard::of(&before), &self.image, &self.context, &[topic], false)?;
        if let ControllerReply::CreateTopics { results, .. } = reply? {
            results.into_iter().try_for_each(|result| result.map(drop))?;
        }
        records.push(MetadataRecord::put_row(&wanted.new_topic_id, &self.topic_row(replaces)));
        self.add_partitions(records)
    }

    /// Adds `records` to the planned change. Each partition that they create gets a leader epoch above the source's,
    /// and its initial mirror state (a `Mirror` row).
    fn add_partitions(&mut self, mut records: Vec<MetadataRecord>) -> Result<(), Refusal> {
        let mut rows = Vec::new();
        for record in &mut records {
            let MetadataRecord::Partition(new) = record else { continue };
            let epoch = self.first_epoch(new.partition, new.state.leader_epoch);
            Arc::make_mut(&mut new.state).leader_epoch = epoch;
            let id = TopicIdPartition { topic_id: new.topic_id, partition: new.partition };
            rows.push(MetadataRecord::put_row(&id, &Mirror::new(epoch, 0, self.context.now_ms)));
        }
        records.append(&mut rows);
        self.add(records)
    }

    fn adopt(
        &mut self,
        topic: &TopicImage,
        ends: &[Offset],
        since_ms: TimestampMs,
    ) -> Result<(), Refusal> {
        if topic.partitions.len() > self.wanted.leader_epochs.len().min(ends.len()) {
            return invalid("it has more partitions here than at the source; delete it");
        }
        let truncates = self.image.link_additions(self.name).truncates.contains(&self.wanted.name);
        if truncates {
            protection::check(&self.image, "truncate", &topic.name)?;
        }
        let before = self.image.mirror_topic(&topic.name);
        let rejoined = before.as_ref().filter(|it| it.link.as_ref() == Some(self.name));
        let is_recreated = rejoined.is_some_and(|it| !it.has_source(self.wanted.source_topic_id));
        if truncates && (is_recreated || self.image.truncation_obstacle(topic.topic_id).is_some()) {
            return invalid(
                "it has changed since its truncation was ordered; run that command again",
            );
        }
        let replaces = before.as_ref().map(|it| it.replaces.clone()).unwrap_or_default();
        let mut records = vec![MetadataRecord::put_row(&topic.topic_id, &self.topic_row(replaces))];
        for ((id, old), end) in topic.partition_ids().zip(&topic.partitions).zip(ends) {
            if old.leader == NodeId::NONE {
                let message = format!("partition {} has no leader here", id.partition);
                return refuse(ErrorCode::LeaderNotAvailable, message);
            }
            let leader_epoch = self.first_epoch(id.partition, old.leader_epoch);
            records.extend(reelection(id, old, leader_epoch));
            let (mut row, earlier) =
                (Mirror::new(leader_epoch, *end, since_ms), self.image.rows::<Mirror>().get(&id));
            if truncates {
                let mut shortened = self
                    .image
                    .rows::<Truncation>()
                    .get(&id)
                    .map(|it| it.shortened)
                    .unwrap_or_default();
                shortened.insert(
                    0,
                    earlier.as_ref().map_or(LeaderEpoch(0), |it| it.first_epoch)..=old.leader_epoch,
                );
                shortened.truncate(REPLACED_MAX);
                records.push(MetadataRecord::put_row(
                    &id,
                    &Truncation { offset: *end, leader_epoch, shortened },
                ));
            }
            // The source's epochs show whether it has lost records meanwhile.
            if let Some(earlier) = earlier.filter(|_| truncates && rejoined.is_some()) {
                row = Mirror {
                    first_epoch: leader_epoch,
                    began_at: *end,
                    failure: None,
                    cut_over: None,
                    ..earlier.next()
                };
            }
            records.push(MetadataRecord::put_row(&id, &row));
        }
        self.add(records)
    }

    /// Gives an existing topic that becomes a mirror the initial values of the configs that the link does not keep in
    /// sync.
    fn set_initial_configs(&mut self) -> Result<(), Refusal> {
        let local = self.wanted.configs.iter().filter(|(key, _)| self.is_local(key));
        let operations = Vec::from_iter(
            local.map(|(key, value)| (key.clone(), ConfigOperation::Set(value.clone()))),
        );
        if operations.is_empty() {
            return Ok(());
        }
        let resource = ConfigResource::Topic(self.wanted.name.as_str().into());
        let decision =
            configs::alter(&self.image, &[ConfigChange { resource, operations }], false)?;
        self.add(super::settings::accepted(decision)?)
    }

    fn grow(&mut self, present: usize) -> Result<(), Refusal> {
        let count = self.wanted.leader_epochs.len();
        if count <= present {
            return Ok(());
        }
        let (name, count) = (self.wanted.name.clone(), i32::try_from(count).unwrap_or(i32::MAX));
        let more = MorePartitions { name, count, assignments: None };
        let records = create_partitions::add(&self.image, &more, self.context.seed)?;
        self.add_partitions(records)
    }

    fn is_local(&self, key: &str) -> bool {
        LinkOptions::is_local_config(key, self.link.options.follows_start)
    }

    fn configure(&mut self) -> Result<(), Refusal> {
        let present = self.image.topic_configs(&self.wanted.name).cloned().unwrap_or_default();
        let mut changes: BTreeMap<_, _> = present.keys().map(|key| (key, None)).gather();
        for (key, value) in &self.wanted.configs {
            let value = validate_topic(key, value)
                .or_else(|error| refuse(ErrorCode::InvalidConfig, error.to_string()))?;
            changes.insert(key, Some(value));
        }
        changes.retain(|key, value| !self.is_local(key) && present.get(*key) != value.as_ref());
        let resource = ConfigResource::Topic(self.wanted.name.as_str().into());
        let records = changes.into_iter().map(|(key, value)| MetadataRecord::Config {
            resource: resource.clone(),
            key: key.clone(),
            value,
        });
        let mut records: Vec<_> = records.collect();
        records.retain(|record| {
            let checked = protection::check_configs(&self.image, std::slice::from_ref(record));
            checked.map_err(|refusal| self.skipped = Err(refusal)).is_ok()
        });
        if let Err(refusal) = topic_limits::check_configs(&self.image, &records) {
            self.skipped = Err(refusal);
            records.retain(|record| match record {
                MetadataRecord::Config { key, .. } => !RETENTION_KEYS.contains(&key.as_str()),
                _ => true,
            });
        }
        config_limit::check(&self.image, &records)?;
        let before = self.image.clone();
        self.add(records)?;
        self.add(tier::follow_compaction(&before, &self.image, before.topic(&self.wanted.name)))
    }
}
