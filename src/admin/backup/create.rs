//! Takes a backup: copies the bulk of the records, takes a cut, copies the short tail, and commits a generation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;

use super::brokers::Brokers;
use super::copy::{PartitionCopy, Pass};
use super::cut::Cut;
use super::defaults::{self, OFFSETS_RETENTION};
use super::manifest::{Group, GroupOffset, Manifest, Partition, Summary, Topic};
use super::prune::{Pruned, prune};
use super::store::Store;
use super::{
    Error, Location, Observer, Part, Result, Selection, concurrently, scheduled, settings, some_of,
};
use crate::broker::Broker;
use crate::client::{Admin, LogReader, OffsetQuery};
use crate::metadata::InternalTopic;
use crate::protocol::native::TopicView;
use crate::service::cluster::ClusterService;
use crate::service::cluster::links::mirror_partitions;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::storage::remote::Pins;
use crate::types::text::count;
use crate::types::{LeaderEpoch, TopicIdPartition, Uuid};

/// Cuts that are tried before the backup fails.
const CUTS_MAX: usize = 50;

#[derive(Debug)]
pub struct BackupRequest {
    pub location: Location,
    pub selection: Selection,
    /// Reuse no file of an earlier generation.
    pub full: bool,
    /// Generations to keep, including the new one. `None` keeps all.
    pub keep: Option<usize>,
    /// `keep` also removes the last generation of a topic that later ones lack.
    pub prune_dropped: bool,
    /// The broker that takes a scheduled backup, and the mark of its bucket.
    pub scheduler: Option<(Arc<Broker>, Uuid)>,
}

#[derive(Debug, Serialize)]
pub struct BackupReport {
    #[serde(flatten)]
    pub summary: Summary,
    /// Bytes of records that this generation added.
    pub copied: u64,
    /// Partitions that no longer continued the previous generation, and were copied from their start.
    pub recopied_partitions: usize,
    pub removed_generations: Vec<u32>,
    /// Older than `keep` allows, but the last with the records of a topic.
    pub(crate) spared_generations: Vec<u32>,
    pub warnings: Vec<String>,
}

impl ClusterService {
    pub async fn back_up(
        &self,
        context: &RequestContext,
        request: &BackupRequest,
        observer: &dyn Observer,
    ) -> Result<BackupReport> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let (reader, selection) = (LogReader::new(admin), &request.selection);
        let view = reader.refresh().await?;
        let names = view.topics.keys().map(String::as_str);
        let names: Vec<_> = names.filter(|name| InternalTopic::of_name(name).is_none()).collect();
        self.refuse_hidden_topics(context, admin, request).await?;
        let mut warnings = selection.check(&names, "the cluster")?;
        let cluster_id = view.cluster_id.map(|id| id.to_string()).unwrap_or_default();
        // The directory of tiered storage is never created, because it may be a mount.
        request.location.create(request.scheduler.is_none())?;
        let mut store = Store::open_to_write(&request.location, &cluster_id)?;
        let previous = match store.generations().last().map(|it| store.manifest(*it)) {
            Some(Err(Error::Damaged(_))) if request.full => None,
            Some(Err(Error::Damaged(problem))) if request.scheduler.is_none() => {
                return Err(Error::Damaged(format!(
                    "{problem}; pass --full to copy everything again"
                )));
            }
            previous => previous.transpose()?,
        };

        let (bucket_mark, pins) = match &request.scheduler {
            Some((broker, mark)) => (
                Some(scheduled::check_mark(&store, *mark)?),
                scheduled::pin(&store, broker).await.inspect_err(|_| _ = store.release_pins())?,
            ),
            None if store.is_scheduled()? => {
                return Err(Error::Refused(
                    "this is the folder of the scheduled backups; use another directory or prefix"
                        .to_owned(),
                ));
            }
            None => (None, Pins::default()),
        };
        let mut job = Job {
            pins,
            admin,
            reader,
            store: &store,
            observer,
            selection,
            earlier: previous.iter().filter(|_| !request.full).flat_map(partitions_of).collect(),
            topics: BTreeMap::new(),
            copies: BTreeMap::new(),
        };
        let is_scheduled = request.scheduler.is_some();
        let taken = job.run(cluster_id, &mut warnings).await.map(|it| {
            let problem = is_scheduled.then(|| scheduled::check_objects(&store, &it).err());
            Manifest { bucket_mark, problem: problem.flatten(), ..it }
        });
        let recopied_partitions = job.copies.values().filter(|copy| copy.is_recopied).count();
        drop(job);
        let committed = taken.and_then(|manifest| store.commit(&manifest).map(|()| manifest));
        // The next backup removes what this cannot.
        let manifest = committed.inspect_err(|_| _ = store.discard_unfinished())?;

        // It is kept for the other partitions, and so are the older generations.
        if let Some(problem) = manifest.problem {
            return Err(Error::Refused(problem));
        }
        let pruned = match request.keep {
            Some(keep) => {
                // On a schedule, reading all files each time would cost as much as a full backup.
                let checked = Some(&manifest).filter(|_| !is_scheduled);
                prune(&mut store, checked, keep, !request.prune_dropped, observer).map_err(
                    |error| match error {
                        Error::Damaged(_) if is_scheduled => error,
                        _ => {
                            let (generation, what) = (
                                manifest.generation,
                                if is_scheduled { "removing older ones" } else { "--keep" },
                            );
                            Error::Refused(format!(
                                "generation {generation} was written, but {what} failed: {error}"
                            ))
                        }
                    },
                )?
            }
            None => Pruned::default(),
        };
        if is_scheduled {
            store.release_pins()?;
        }
        let spared_generations: Vec<_> = pruned.spared.iter().map(|it| it.0).collect();
        let is_reported = |it| pruned.removed.contains(&it) || spared_generations.contains(&it);
        let previous = previous.filter(|it| !is_reported(it.generation));
        warnings.extend(previous.and_then(|previous| warn_of_lost_topics(&previous, &manifest)));
        warnings.extend(pruned.spared.iter().map(|(generation, topics)| {
            let reason = last_with(*generation, topics);
            format!("{reason}; --keep spares it until you add --prune-dropped")
        }));
        let own = manifest.files().filter(|file| file.generation == manifest.generation);
        Ok(BackupReport {
            summary: manifest.summary(),
            copied: own.map(|file| file.size).sum(),
            recopied_partitions,
            removed_generations: pruned.removed,
            spared_generations,
            warnings,
        })
    }

    /// A backup without the selected topics that its user cannot see would still look complete.
    async fn refuse_hidden_topics(
        &self,
        context: &RequestContext,
        admin: &Admin,
        request: &BackupRequest,
    ) -> Result<()> {
        let selection = &request.selection;
        let hidden = self.hidden_user_topics(context).await;
        let is_wanted =
            |name: &str| InternalTopic::of_name(name).is_none() && selection.has_topic(name);
        if hidden == Some(0) || !admin.may_hide_among(&selection.prefixes(), &is_wanted).await? {
            return Ok(());
        }
        let found = hidden.map_or_else(
            || "may have topics".to_owned(),
            |hidden| format!("has {}", count(hidden, "topic")),
        );
        let advice = match request.scheduler {
            Some(_) => scheduled::UNAUTHENTICATED,
            None => {
                "grant it Read and DescribeConfigs on them, or choose topics with --topic or --exclude-topic"
            }
        };
        Err(Error::Refused(format!(
            "the cluster {found} that this user may not describe, and the backup could lack them; {advice}"
        )))
    }
}

/// By topic id and partition number.
fn partitions_of(manifest: &Manifest) -> Vec<((String, i32), Partition)> {
    let mut partitions = Vec::new();
    for topic in &manifest.topics {
        let numbered = (0..).zip(topic.partitions.iter().cloned());
        partitions.extend(numbered.map(|(number, it)| ((topic.id.clone(), number), it)));
    }
    partitions
}

fn warn_of_lost_topics(previous: &Manifest, new: &Manifest) -> Option<String> {
    let ids: BTreeMap<_, _> = new.topics.iter().map(|it| (&it.name, &it.id)).collect();
    let lost = previous.topics.iter().filter(|it| ids.get(&it.name) != Some(&&it.id));
    let lost: Vec<_> = lost.map(|it| it.name.as_str()).collect();
    (!lost.is_empty()).then(|| last_with(previous.generation, &lost))
}

fn last_with(generation: u32, topics: &[impl AsRef<str>]) -> String {
    format!(
        "generation {generation} is the last with the records of these deleted, re-created or unselected topics: {}",
        some_of(topics)
    )
}

struct Job<'a> {
    admin: &'a Admin,
    reader: LogReader,
    store: &'a Store,
    observer: &'a dyn Observer,
    selection: &'a Selection,
    earlier: BTreeMap<(String, i32), Partition>,
    /// Their records are not copied.
    pins: Pins,
    /// The selected topics, by name.
    topics: BTreeMap<String, Arc<TopicView>>,
    copies: BTreeMap<TopicIdPartition, PartitionCopy>,
}

impl Job<'_> {
    async fn run(&mut self, cluster_id: String, warnings: &mut Vec<String>) -> Result<Manifest> {
        // First, so that a missing permission shows before the records are copied.
        let settings = settings::read(self.admin, self.selection, warnings).await?;
        self.observer.begin("copied", None);
        self.pass(None).await?;
        let cut = self.find_cut().await?;
        warnings.extend(self.warn_of_mirrors(&cut));
        let brokers = match Brokers::read(self.admin).await {
            // With --skip broker-configs, the user need not be allowed to describe brokers.
            Err(Error::Cluster(error)) if error.is_access_denied() => Brokers::default(),
            brokers => brokers?,
        };
        let topics = self.describe_topics(&brokers).await?;
        let groups = self.describe_groups(&topics).await?;
        Ok(Manifest {
            generation: self.store.next_generation(),
            cluster_id,
            taken_ms: cut.taken_ms,
            skipped: Part::ALL.into_iter().filter(|part| !self.selection.has(*part)).collect(),
            topics,
            groups,
            settings,
            offsets_retention_minutes: brokers.numbers(OFFSETS_RETENTION).max(),
            group_defaults: super::groups::defaults(&brokers),
            bucket_mark: None,
            problem: None,
        })
    }

    async fn find_cut(&mut self) -> Result<Cut> {
        let mut reason = String::new();
        for _ in 0..CUTS_MAX {
            let mirrors = Box::pin(mirror_partitions(self.admin)).await?;
            // Keeps the tail short, so that compaction and retention are unlikely to reach it.
            self.pass(None).await?;
            let ids: Vec<_> = self.copies.keys().copied().collect();
            let epochs = self.leader_epochs().await?;
            let mut cut = Cut::take(self.admin, &self.reader, &ids).await?;
            cut.mirrors = mirrors;
            self.pass(Some(&cut)).await?;
            if Box::pin(mirror_partitions(self.admin)).await? != cut.mirrors {
                reason = "a mirror was created or cut over".to_owned();
                continue;
            }
            // A deposed leader or coordinator may have answered with an old state.
            let now = self.leader_epochs().await?;
            let has_moved = epochs.iter().any(|(id, old)| now.get(id).is_some_and(|it| it != old));
            match self.objection().or_else(|| has_moved.then(|| "a leader changed".to_owned())) {
                Some(objection) => reason = objection,
                None => return Ok(cut),
            }
        }
        Err(Error::Refused(format!(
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

    /// Of the copied partitions and the transaction coordinators. Waits for the latter, which list nothing without a leader.
    async fn leader_epochs(&self) -> Result<BTreeMap<TopicIdPartition, LeaderEpoch>> {
        let (mut epochs, mut coordinators) = (BTreeMap::new(), Vec::new());
        for (name, topic) in self.reader.refresh().await?.topics {
            let is_coordinator = name == InternalTopic::TransactionState.name();
            for it in &topic.partitions {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition: it.partition };
                coordinators.extend(is_coordinator.then_some(id));
                if is_coordinator || self.copies.contains_key(&id) {
                    epochs.insert(id, it.leader_epoch);
                }
            }
        }
        self.reader.offsets(&coordinators, OffsetQuery::Earliest).await?;
        Ok(epochs)
    }

    /// Copies every partition up to its current high watermark.
    async fn pass(&mut self, cut: Option<&Cut>) -> Result<()> {
        self.follow_topics().await?;
        let ids: Vec<_> = self.copies.keys().copied().collect();
        // Records that are deleted after the cut still belong to it.
        let starts = match cut {
            None => self.reader.offsets(&ids, OffsetQuery::Earliest).await?,
            Some(_) => BTreeMap::new(),
        };
        let ends = self.reader.offsets(&ids, OffsetQuery::Latest).await?;
        let pass = Pass { reader: &self.reader, store: self.store, observer: self.observer, cut };
        let copies = self.copies.iter_mut().filter_map(|(id, copy)| {
            let end = *ends.get(id)?;
            Some(copy.advance(&pass, starts.get(id).copied(), end))
        });
        concurrently(copies).await.map(drop)
    }

    /// Adds new partitions and forgets those of deleted topics.
    async fn follow_topics(&mut self) -> Result<()> {
        let view = self.reader.refresh().await?;
        let mut known = std::mem::take(&mut self.copies);
        self.topics.clear();
        for (name, topic) in view.topics {
            let is_internal = match InternalTopic::of_name(&name) {
                Some(InternalTopic::ConsumerOffsets) if self.selection.has(Part::Groups) => true,
                None if self.selection.has_topic(&name) => false,
                _ => continue,
            };
            for partition in topic.partitions.iter().map(|it| it.partition) {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                let copy = known.remove(&id).unwrap_or_else(|| {
                    let name = format!("{name}-{partition}");
                    if is_internal {
                        return PartitionCopy::of_group_offsets(id, name);
                    }
                    let earlier = self.earlier.remove(&(id.topic_id.to_string(), partition));
                    PartitionCopy::new(
                        id,
                        name,
                        earlier,
                        self.pins.rows.get(&id).and_then(|it| it.root),
                    )
                });
                self.copies.insert(id, copy);
            }
            if !is_internal {
                self.topics.insert(name, topic);
            }
        }
        Ok(())
    }

    fn copy_of(&self, topic: &str, partition: i32) -> Option<&PartitionCopy> {
        self.copies.get(&TopicIdPartition { topic_id: self.topics.get(topic)?.topic_id, partition })
    }

    /// Why the cut of the last pass cannot be used.
    fn objection(&self) -> Option<String> {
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

    /// Leaves out the topics that were deleted meanwhile, whose copy may be partial.
    async fn describe_topics(&self, brokers: &Brokers) -> Result<Vec<Topic>> {
        let described = self.topics.values().map(|view| async move {
            let configs = settings::of_topic(self.admin, &view.name).await?;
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
        if logs.is_empty()
            && self.selection.has(Part::Groups)
            && !self.admin.list_groups().await?.is_empty()
        {
            // Either it is hidden, or the first group has only just created it.
            self.admin.describe_topic(InternalTopic::ConsumerOffsets.name()).await.map_err(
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
            group.configs = settings::of_group(self.admin, name).await?;
            Ok(())
        });
        concurrently(configured).await?;
        Ok(groups)
    }
}
