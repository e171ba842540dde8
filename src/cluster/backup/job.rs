//! Reads one backup generation from the cluster: copies the bulk of the records, takes a cut (a transactionally consistent
//! point), and copies the short tail up to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::brokers::Brokers;
use super::copy::{PartitionCopy, Pass};
use super::cut::{Cut, Offsets};
use super::defaults::{self, OFFSETS_RETENTION};
use super::gaps::Gap;
use super::manifest::{Group, GroupOffset, Manifest, Partition, Topic};
use super::store::Store;
use super::{Error, Observer, Part, Result, Selection, concurrently, settings, some_of};
use crate::client::{Admin, LogReader, OffsetQuery};
use crate::links::mirror_partitions;
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::metadata::{InternalTopic, partition_of};
use crate::protocol::native::TopicView;
use crate::storage::remote::Pins;
use crate::types::{LeaderEpoch, TopicIdPartition};

/// How many attempts to find a transactionally consistent point (a cut) are made before the backup fails.
const CUTS_MAX: usize = 50;
/// The retry time for each further partition after one partition has failed. It is short because thousands can
/// fail for the same cause.
const SHORT_PATIENCE: Duration = Duration::from_secs(3);
const NO_LEADER: &str = "it has no leader";

/// The inputs of a backup job.
pub(super) struct Order<'a> {
    pub(super) admin: &'a Admin,
    pub(super) store: &'a Store,
    pub(super) observer: &'a dyn Observer,
    pub(super) selection: &'a Selection,
    /// The previous generation, whose data files an incremental backup reuses.
    pub(super) previous: Option<&'a Manifest>,
    /// The tiered objects that are pinned for this backup. Their records are referenced instead of copied.
    pub(super) pins: Pins,
    /// How many partitions are copied concurrently.
    pub(super) readers: usize,
    /// If true, a partition that cannot be read is recorded as a gap instead of failing the backup.
    pub(super) allows_gaps: bool,
}

pub(super) struct Job<'a> {
    order: Order<'a>,
    reader: LogReader,
    earlier: BTreeMap<(String, i32), Partition>,
    /// The selected topics, by name.
    topics: BTreeMap<String, Arc<TopicView>>,
    group_offsets: Option<Arc<TopicView>>,
    copies: BTreeMap<TopicIdPartition, PartitionCopy>,
}

impl<'a> Job<'a> {
    pub(super) fn new(order: Order<'a>) -> Self {
        Self {
            reader: LogReader::new(order.admin),
            earlier: order.previous.into_iter().flat_map(partitions_of).collect(),
            topics: BTreeMap::new(),
            group_offsets: None,
            copies: BTreeMap::new(),
            order,
        }
    }

    pub(super) fn recopied_partitions(&self) -> usize {
        self.copies.values().filter(|copy| copy.is_recopied).count()
    }

    pub(super) async fn run(
        &mut self,
        cluster_id: String,
        warnings: &mut Vec<String>,
    ) -> Result<Manifest> {
        // First, so that a missing permission shows before the records are copied.
        let settings = settings::read(self.order.admin, self.order.selection, warnings).await?;
        self.order.observer.begin("copied", None);
        self.pass(None).await?;
        let (cut, split) = match self.find_cut().await {
            Err(error) if self.order.allows_gaps && error.is_partial() => {
                (self.cut_loosely().await?, Some(Gap::of_transactions(error)))
            }
            cut => (cut?, None),
        };
        warnings.extend(self.warn_of_mirrors(&cut));
        let brokers = match Brokers::read(self.order.admin).await {
            // With --skip broker-configs, the user need not be allowed to describe brokers.
            Err(Error::Cluster(error)) if error.is_access_denied() => Brokers::default(),
            brokers => brokers?,
        };
        let topics = self.describe_topics(&brokers).await?;
        let groups = self.describe_groups(&topics).await?;
        let left_out = self.gaps(&topics).chain(split).collect();
        Ok(Manifest {
            generation: self.order.store.next_generation(),
            cluster_id,
            taken_ms: cut.taken_ms,
            skipped: Part::ALL
                .into_iter()
                .filter(|part| !self.order.selection.has(*part))
                .collect(),
            topics,
            groups,
            settings,
            offsets_retention_minutes: brokers.numbers(OFFSETS_RETENTION).max(),
            group_defaults: super::groups::defaults(&brokers),
            left_out,
            ..Manifest::default()
        })
    }

    fn gaps(&self, topics: &[Topic]) -> impl Iterator<Item = Gap> {
        let views = topics.iter().filter_map(|it| self.topics.get(&it.name));
        views.chain(&self.group_offsets).flat_map(move |view| {
            view.partitions.iter().filter_map(move |it| {
                let id = TopicIdPartition { topic_id: view.topic_id, partition: it.partition };
                Some(Gap::unread(&view.name, it.partition, self.copies.get(&id)?.failure.as_ref()?))
            })
        })
    }

    /// The partitions that the backup is still copying: those that have not failed.
    fn readable(&self) -> Vec<TopicIdPartition> {
        self.copies.iter().filter(|it| it.1.failure.is_none()).map(|it| *it.0).collect()
    }

    async fn cut_loosely(&mut self) -> Result<Cut> {
        let cut = Cut::without_coordinators(self.offsets(OffsetQuery::Latest)).await?;
        self.pass(Some(&cut)).await?;
        Ok(cut)
    }

    async fn find_cut(&mut self) -> Result<Cut> {
        let mut reason = String::new();
        for _ in 0..CUTS_MAX {
            let mirrors = Box::pin(mirror_partitions(self.order.admin)).await?;
            // Keeps the tail short, so that compaction and retention are unlikely to reach it.
            self.pass(None).await?;
            let ids = self.readable();
            let epochs = self.leader_epochs().await?;
            let mut cut = Cut::take(self.order.admin, &self.reader, &ids).await?;
            cut.mirrors = mirrors;
            self.pass(Some(&cut)).await?;
            if Box::pin(mirror_partitions(self.order.admin)).await? != cut.mirrors {
                reason = "a mirror was created or cut over".to_owned();
                continue;
            }
            // A deposed leader or coordinator may have answered with an old state.
            let now = self.leader_epochs().await?;
            let has_moved = epochs.iter().any(|(id, old)| now.get(id).is_some_and(|it| it != old));
            match self
                .find_cut_problem()
                .or_else(|| has_moved.then(|| "a leader changed".to_owned()))
            {
                Some(objection) => reason = objection,
                None => return Ok(cut),
            }
        }
        Err(Error::Unreadable(format!(
            "found no consistent point in {CUTS_MAX} attempts; in the last, {reason}"
        )))
    }

    fn warn_of_mirrors(&self, cut: &Cut) -> Option<String> {
        let ids: BTreeSet<_> = cut.mirrors.iter().map(|it| it.topic_id).collect();
        let mirrors = self.topics.iter().filter(|(_, it)| ids.contains(&it.topic_id));
        let names: Vec<_> = mirrors.map(|(name, _)| name).collect();
        (!names.is_empty()).then(|| format!(
            "these mirrors are copied as far as each partition has come, so a transaction of their source can be incomplete; back up the source for whole transactions: {}",
            some_of(&names)
        ))
    }

    /// The leader epochs of the partitions being backed up and of `__transaction_state`. Waits until the latter has
    /// leaders, because its transactions are not listed otherwise.
    async fn leader_epochs(&self) -> Result<BTreeMap<TopicIdPartition, LeaderEpoch>> {
        let (mut epochs, mut coordinators) = (BTreeMap::new(), Vec::new());
        for (name, topic) in self.reader.refresh().await?.topics {
            let is_coordinator = name == InternalTopic::TransactionState.name();
            for it in &topic.partitions {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition: it.partition };
                coordinators.extend(is_coordinator.then_some(id));
                if is_coordinator || self.copies.get(&id).is_some_and(|it| it.failure.is_none()) {
                    epochs.insert(id, it.leader_epoch);
                }
            }
        }
        self.reader.offsets(&coordinators, OffsetQuery::Earliest).await?;
        Ok(epochs)
    }

    /// Looks up the earliest or latest offset of each readable partition. If gaps are allowed, a partition whose lookup
    /// fails is left out of the backup and of the result.
    async fn offsets(&mut self, query: OffsetQuery) -> Result<Offsets> {
        self.offsets_of(&self.readable(), query).await
    }

    /// The high watermarks up to which partitions are copied once the backup's consistent point (the cut) is fixed. The
    /// existence and the end of `_schemas` are read last, so that its copy has every schema id that the other records
    /// use.
    async fn ends_at_cut(&mut self) -> Result<Offsets> {
        let mut ends = self.offsets(OffsetQuery::Latest).await?;
        if !self.order.selection.has_topic(SCHEMAS_TOPIC) {
            return Ok(ends);
        }
        if !self.topics.contains_key(SCHEMAS_TOPIC)
            && self.reader.refresh().await?.topics.contains_key(SCHEMAS_TOPIC)
        {
            self.follow_topics().await?;
            ends = self.offsets(OffsetQuery::Latest).await?;
        }
        let id = self
            .topics
            .get(SCHEMAS_TOPIC)
            .map(|it| TopicIdPartition { topic_id: it.topic_id, partition: 0 });
        if let Some(id) = id
            && ends.remove(&id).is_some()
        {
            ends.extend(self.offsets_of(&[id], OffsetQuery::Latest).await?);
        }
        Ok(ends)
    }

    async fn offsets_of(
        &mut self,
        ids: &[TopicIdPartition],
        query: OffsetQuery,
    ) -> Result<Offsets> {
        let mut offsets = Offsets::new();
        for (id, found) in self.reader.each_offset(ids, query).await? {
            match (found, self.copies.get_mut(&id).filter(|_| self.order.allows_gaps)) {
                (Err(error), Some(copy)) => copy.leave_out(error.into())?,
                (found, _) => _ = offsets.insert(id, found?),
            }
        }
        Ok(offsets)
    }

    /// Runs one copy pass of the backup: copies every partition up to its current high watermark. `cut` is the backup's
    /// consistent point, once that is fixed.
    async fn pass(&mut self, cut: Option<&Cut>) -> Result<()> {
        self.follow_topics().await?;
        // Records that are deleted after the cut still belong to it.
        let starts = match cut {
            None => self.offsets(OffsetQuery::Earliest).await?,
            Some(_) => BTreeMap::new(),
        };
        let ends = match cut {
            None => self.offsets(OffsetQuery::Latest).await?,
            Some(_) => Box::pin(self.ends_at_cut()).await?,
        };
        let Order { store, observer, allows_gaps, readers, .. } = self.order;
        let pass = &Pass { reader: &self.reader, store, observer, cut };
        let copies = self.copies.iter_mut().filter_map(|(id, copy)| {
            let (start, end) = (starts.get(id).copied(), *ends.get(id)?);
            Some(async move {
                match copy.advance(pass, start, end).await {
                    Err(error) if allows_gaps => {
                        pass.reader.set_patience(SHORT_PATIENCE);
                        copy.leave_out(error)
                    }
                    advanced => advanced,
                }
            })
        });
        stream::iter(copies).buffer_unordered(readers).try_collect().await
    }

    /// Refreshes the metadata, adds each new partition to the backup, and drops the partitions of deleted topics.
    async fn follow_topics(&mut self) -> Result<()> {
        let view = self.reader.refresh().await?;
        let mut known = std::mem::take(&mut self.copies);
        self.topics.clear();
        for (name, topic) in view.topics {
            let is_internal = match InternalTopic::of_name(&name) {
                Some(InternalTopic::ConsumerOffsets) if self.order.selection.has(Part::Groups) => {
                    true
                }
                None if self.order.selection.has_topic(&name) => false,
                _ => continue,
            };
            for (partition, leader) in topic.partitions.iter().map(|it| (it.partition, it.leader)) {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                let mut copy = known.remove(&id).unwrap_or_else(|| {
                    let name = format!("{name}-{partition}");
                    if is_internal {
                        return PartitionCopy::of_group_offsets(id, name);
                    }
                    let earlier = self.earlier.remove(&(id.topic_id.to_string(), partition));
                    PartitionCopy::new(
                        id,
                        name,
                        earlier,
                        self.order.pins.rows.get(&id).and_then(|it| it.root),
                    )
                });
                // An earlier generation has waited for its election already.
                let mut gaps = self.order.previous.into_iter().flat_map(|it| &it.left_out);
                if self.order.allows_gaps
                    && leader.known().is_none()
                    && gaps.any(|it| !it.damaged && it.is_of(&name, partition))
                {
                    copy.leave_out(Error::Unreadable(NO_LEADER.to_owned()))?;
                }
                self.copies.insert(id, copy);
            }
            if is_internal {
                self.group_offsets = Some(topic);
            } else {
                self.topics.insert(name, topic);
            }
        }
        Ok(())
    }

    fn copy_of(&self, topic: &str, partition: i32) -> Option<&PartitionCopy> {
        self.copies.get(&TopicIdPartition { topic_id: self.topics.get(topic)?.topic_id, partition })
    }

    /// The reason why the point that the last copy pass chose for the backup (the cut) is not transactionally
    /// consistent, or `None` if it is.
    fn find_cut_problem(&self) -> Option<String> {
        let findings = || self.copies.values().map(|copy| &copy.findings);
        findings().find_map(|it| it.spoiled.clone()).or_else(|| {
            findings().flat_map(|it| &it.consumed).find_map(|((group, topic, partition), offset)| {
                let first = self.copy_of(topic, *partition)?.findings.first_rolled_back?;
                (first < *offset).then(|| {
                    format!("group {group:?} had consumed a later transaction in {topic}-{partition}")
                })
            })
        })
    }

    /// Builds the manifest's topic entries. Omits topics that were deleted during the backup, because their
    /// copy may be partial.
    async fn describe_topics(&self, brokers: &Brokers) -> Result<Vec<Topic>> {
        let described = self.topics.values().map(|view| async move {
            let configs = settings::of_topic(self.order.admin, &view.name).await?;
            Ok(configs.map(|(own, all)| (view, own, defaults::of_topic(view, &all, brokers))))
        });
        let described = concurrently(described).await?;
        let current = self.reader.refresh().await?.topics;
        let mut topics = Vec::new();
        for (view, configs, (inherited, retention)) in described.into_iter().flatten() {
            if current.get(&view.name).is_none_or(|it| it.topic_id != view.topic_id) {
                continue;
            }
            let copies =
                view.partitions.iter().filter_map(|it| self.copy_of(&view.name, it.partition));
            // A restore gives all partitions one factor, and none may get fewer replicas than its move was to leave.
            let replicas =
                view.partitions.iter().map(|it| it.replicas.len() - it.removing.len()).max();
            let mut hosts = view.partitions.iter().flat_map(|it| &it.replicas);
            topics.push(Topic {
                name: view.name.clone(),
                id: view.topic_id.to_string(),
                replication_factor: i16::try_from(replicas.unwrap_or(1).max(1)).unwrap_or(i16::MAX),
                configs,
                retention,
                inherited: Some(inherited),
                is_cleaner_off: hosts.any(|id| brokers.is_cleaner_off(*id)),
                partitions: copies.map(|copy| copy.state.clone()).collect(),
            });
        }
        topics.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(topics)
    }

    async fn describe_groups(&self, topics: &[Topic]) -> Result<BTreeMap<String, Group>> {
        let topics: BTreeMap<_, _> = topics.iter().map(|topic| (&topic.name, topic)).collect();
        let logs: Vec<_> = self.copies.values().filter_map(PartitionCopy::group_offsets).collect();
        if self.group_offsets.is_none()
            && self.order.selection.has(Part::Groups)
            && !self.order.admin.list_groups().await?.is_empty()
        {
            // Either it is hidden, or the first group has only just created it.
            self.order.admin.describe_topic(InternalTopic::ConsumerOffsets.name()).await.map_err(
                |error| {
                    Error::Refused(format!(
                        "cannot read group offsets: {error}; or pass --skip groups"
                    ))
                },
            )?;
        }
        let mut groups: BTreeMap<String, Group> = BTreeMap::new();
        let by_id: BTreeMap<_, _> = topics.values().map(|topic| (&topic.id, topic)).collect();
        for ((group, id), start) in logs.iter().flat_map(|log| log.start_offsets()) {
            let Some(topic) = by_id.get(&id.topic_id.to_string()) else { continue };
            let found = usize::try_from(id.partition).ok().and_then(|it| topic.partitions.get(it));
            let Some(offset) = found.map(|it| it.end_offset.min(*start)) else { continue };
            let offsets =
                groups.entry(group.clone()).or_default().share_offsets.entry(topic.name.clone());
            offsets.or_default().push(GroupOffset {
                partition: id.partition,
                offset,
                metadata: String::new(),
            });
        }
        for ((group, name, partition), commit) in logs.into_iter().flat_map(|log| log.commits()) {
            let Some(topic) = topics.get(name) else { continue };
            let is_stale = !commit.topic_id.is_zero() && commit.topic_id.to_string() != topic.id;
            let found = usize::try_from(*partition).ok().and_then(|it| topic.partitions.get(it));
            let Some(found) = found.filter(|_| !is_stale && commit.offset >= 0) else { continue };
            let offsets = groups.entry(group.clone()).or_default().offsets.entry(name.clone());
            offsets.or_default().push(GroupOffset {
                partition: *partition,
                // Clients may commit any number.
                offset: commit.offset.min(found.end_offset),
                metadata: commit.metadata.clone(),
            });
        }
        let configured = groups.iter_mut().map(|(name, group)| async move {
            group.configs = settings::of_group(self.order.admin, name).await?;
            Ok(())
        });
        concurrently(configured).await?;
        groups.extend(self.earlier_groups(&by_id).unwrap_or_default());
        Ok(groups)
    }

    /// The previous backup's entries for the groups whose `__consumer_offsets` partition could not be read this time.
    fn earlier_groups(
        &self,
        by_id: &BTreeMap<&String, &&Topic>,
    ) -> Option<BTreeMap<String, Group>> {
        let (previous, log) = (self.order.previous?, self.group_offsets.as_ref()?);
        let count = i32::try_from(log.partitions.len()).ok()?;
        let same = previous.topics.iter().filter_map(|it| Some((&it.name, by_id.get(&it.id)?)));
        let (same, mut groups) = (BTreeMap::from_iter(same), BTreeMap::new());
        for (name, group) in &previous.groups {
            let id =
                TopicIdPartition { topic_id: log.topic_id, partition: partition_of(name, count) };
            if self.copies.get(&id)?.failure.is_none() {
                continue;
            }
            let mut group = group.clone();
            for by_topic in [&mut group.offsets, &mut group.share_offsets] {
                by_topic.retain(|topic, offsets| {
                    let end = |number: i32| {
                        let index = usize::try_from(number).ok()?;
                        Some(same.get(topic)?.partitions.get(index)?.end_offset)
                    };
                    offsets.retain_mut(|it| {
                        end(it.partition).inspect(|end| it.offset = it.offset.min(*end)).is_some()
                    });
                    !offsets.is_empty()
                });
            }
            groups.insert(name.clone(), group);
        }
        Some(groups)
    }
}

/// The partitions of `manifest`, keyed by topic id and partition number.
fn partitions_of(manifest: &Manifest) -> Vec<((String, i32), Partition)> {
    let mut partitions = Vec::new();
    for topic in &manifest.topics {
        let numbered = (0..).zip(topic.partitions.iter().cloned());
        partitions.extend(numbered.map(|(number, it)| ((topic.id.clone(), number), it)));
    }
    partitions
}
