//! Plans a restore. Before anything is written, it checks that the backup is intact and that the target
//! cluster can hold it.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::borrow::Borrowing;
use super::check::{Ages, Check, PARTIAL_ADVICE};
use super::defaults::{Origin, Target};
use super::groups::PresentGroups;
use super::import::{Batches, restored_end};
use super::limits::{self, NEW_PARTITIONS_MAX, RequestLimit};
use super::manifest::{Configs, Manifest, Settings, Summary, Topic};
use super::medium::Location;
use super::rename::{rename, warn_of_acls};
use super::store::{PATIENCE, Store};
use super::{Error, Observer, Part, Result, Selection, concurrently, schemas, settings, some_of};
use crate::ClusterService;
use crate::client::{Admin, ClusterView, LogReader, NewTopic, OffsetQuery};
use crate::metadata::config::group_def;
use crate::metadata::config::schemas::{KEY_VALIDATION, SCHEMAS_TOPIC, VALUE_VALIDATION};
use crate::metadata::security::{AclBinding, AclFilter};
use crate::metadata::{InternalTopic, tier};
use crate::protocol::ErrorCode;
use crate::protocol::native::TopicView;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::count;
use crate::types::{ConfigResource, Offset, TopicIdPartition, time};

#[derive(Debug)]
pub struct RestoreRequest {
    pub location: Location,
    /// The backup generation to restore, or `None` for the newest.
    pub generation: Option<u32>,
    pub selection: Selection,
    /// Restore the one selected topic under this name.
    pub new_name: Option<String>,
    pub replication_factor: Option<i16>,
    /// Topic configs to set on every restored topic. They override the values in the backup.
    pub configs: Vec<(String, String)>,
    /// Accept existing topics whose partitions hold only a prefix of the backup's records, as after an
    /// interrupted restore.
    pub resume: bool,
    /// Accept an incomplete or damaged generation, and restore what is readable.
    pub partial: bool,
    /// Restore records although the retention of their topic will delete them.
    pub accepts_loss: bool,
}

impl RestoreRequest {
    /// The advice for a topic whose name is taken in the target cluster.
    fn advice_if_taken(&self) -> &'static str {
        match self.new_name {
            Some(_) => "choose another name with --as",
            None => {
                "delete the topic, pass --exclude-topic, or restore a copy with --topic TOPIC --as NAME"
            }
        }
    }
}

#[derive(Debug, Serialize)]
pub struct RestoreReport {
    /// The totals of the generation, counting only what is restored.
    #[serde(flatten)]
    pub summary: Summary,
    /// True if the restore was carried out; false in a dry run.
    pub restored: bool,
    pub topic_details: Vec<RestoredTopic>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct RestoredTopic {
    pub name: String,
    /// The topic's name in the backup, if it is restored under another.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub original: Option<String>,
    pub partitions: usize,
    pub replication_factor: i16,
    pub size: u64,
    pub existed: bool,
    /// Transactions that the restore aborts, counted once in each of their partitions.
    pub aborted_transactions: usize,
}

/// A restore that has passed its checks. Holds the backup's lock.
#[derive(Debug)]
pub struct RestorePlan {
    pub(super) store: Store,
    /// The manifest of the backup to restore, reduced to what the request selects and adapted to the target cluster.
    pub(super) manifest: Manifest,
    /// For each topic that already exists in the target, the start and end offsets of its partitions.
    pub(super) existing: BTreeMap<String, Vec<(Offset, Offset)>>,
    pub(super) limit: RequestLimit,
    pub(super) borrowing: Borrowing,
    pub report: RestoreReport,
}

impl ClusterService {
    /// Runs all checks of a restore and returns its plan. Changes nothing in the cluster.
    pub async fn plan_restore(
        &self,
        context: &RequestContext,
        request: &RestoreRequest,
        observer: &dyn Observer,
    ) -> Result<RestorePlan> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        // Single topics may be those of the target itself.
        let is_whole = request.selection.topics.is_empty() && request.new_name.is_none();
        let target_id = admin.refresh().await?.cluster_id.map(|id| id.to_string());
        let store = Store::open_for(
            &request.location,
            target_id.as_deref().filter(|_| is_whole),
            PATIENCE,
        )?;
        let mut manifest = read_manifest(&store, request)?;
        let origin = Origin::of(&manifest);
        let is_origin = target_id.as_ref() == Some(&manifest.cluster_id);
        let settings = manifest.settings.clone();
        let mut warnings = narrow(&mut manifest, request, is_origin)
            .map_err(|it| suggest_generation(it, &store, request))?;
        refuse_omission(&manifest, &store, request)?;
        let mut original = None;
        if let Some(name) = &request.new_name {
            let original = original.insert(rename(&mut manifest, request, name, &mut warnings)?);
            warnings.extend(warn_of_acls(&settings, original, name));
        } else if is_origin && request.selection.has(Part::Acls) {
            warnings.extend(Box::pin(warn_of_lost_acls(admin, &settings, &manifest)).await);
        }
        let reader = LogReader::new(admin);
        let view = reader.refresh().await?;
        let brokers = view.brokers.values().filter(|broker| !broker.fenced).count();
        if !request.resume && !is_origin {
            Box::pin(schemas::check_unused(admin, &manifest, &view)).await?;
        }
        check_topics(&manifest, &view, brokers, request)?;
        Box::pin(schemas::check_policy(admin, &manifest, request)).await?;
        let groups = check_groups(admin, &manifest).await?;
        let target = Target::read(admin).await?;
        let limit = RequestLimit::of(&target.brokers);
        limits::check(&manifest, &view, &target.brokers)?;
        warnings.extend(groups.check_room(&manifest, &view, &target.brokers)?);
        warnings.extend(warn_of_space(&manifest, &view, Box::pin(self.total_room(&view)).await));
        let live: Vec<_> = target.brokers.live.keys().copied().collect();
        settings::adapt(admin, limit, &mut manifest, &live, &mut warnings).await?;
        if !manifest.settings.acls.is_empty() {
            let allowed =
                Box::pin(self.check_access(context, AclOperation::Alter, Resource::Cluster)).await;
            allowed.map_err(|error| {
                Error::Refused(format!("{error}; to restore without the ACLs, pass --skip acls"))
            })?;
        }
        warnings.extend(
            Box::pin(super::protections::adapt(admin, &mut manifest, &view, &request.selection))
                .await?,
        );
        warnings
            .extend(super::topic_limits::adapt(admin, &mut manifest, &request.selection).await?);
        let validated = manifest.topics.iter().map(|topic| validate(admin, topic, &view));
        concurrently(validated).await?;

        let (is_partial, may_borrow) = (request.partial, original.is_none());
        let check = Check { store: &store, limit, observer, is_partial, may_borrow };
        let (borrowing, ages) = Box::pin(check.run(admin, &mut manifest)).await?;
        manifest.problem = manifest.incomplete(&manifest.left_out);
        warnings.extend(manifest.left_out.iter().map(|gap| format!("incomplete: {gap}")));
        warnings.extend(borrowing.warning(&manifest));
        observer.begin("compared", None);
        let mut existing = BTreeMap::new();
        for topic in &manifest.topics {
            if let Some(found) = view.topics.get(&topic.name) {
                let ranges =
                    compare(&reader, limit, (&store, &manifest), request, topic, found, observer)
                        .await?;
                existing.insert(topic.name.clone(), ranges);
            }
        }
        let finished = keep_finished(&mut manifest, &view, &existing, request);
        if !finished.contains(SCHEMAS_TOPIC) {
            Box::pin(schemas::check_unused(admin, &manifest, &view)).await?;
        }
        if !finished.is_empty() {
            let finished = some_of(&Vec::from_iter(&finished));
            warnings.push(format!("these topics are complete, and keep their configs: {finished}"));
        }

        let is_written = |topic: &Topic| !finished.contains(&topic.name);
        let written = Vec::from_iter(manifest.topics.iter().filter(|it| is_written(it)));
        super::topic_limits::check_targets(admin, &written, &view).await?;
        Box::pin(super::protections::check_targets(admin, written)).await?;
        let others = view.topics.values();
        let others: Vec<_> = others
            .filter(|it| finished.contains(&it.name) || !existing.contains_key(&it.name))
            .collect();
        let Manifest { topics, settings, .. } = &mut manifest;
        target.spare_topics(admin, settings, &others, &mut warnings).await?;
        warnings.extend(target.warn_of_replaced(settings));
        let written = topics.iter_mut().filter(|it| is_written(it));
        warnings.extend(target.hold_compaction(written, &request.configs));
        let written = topics.iter_mut().filter(|it| is_written(it));
        let pinned = target.pin(written, (&origin, &*settings), &view, &mut warnings);
        let pinned = topics.iter().filter(|it| pinned.contains(&it.name));
        concurrently(pinned.map(|topic| validate(admin, topic, &view))).await?;
        for topic in topics.iter().filter(|it| is_written(it)) {
            if let Some(found) = view.topics.get(&topic.name) {
                warnings.extend(warn_of_own_configs(topic, found));
            }
        }
        warnings
            .extend(Box::pin(groups.adapt_configs(admin, limit, &target, &mut manifest)).await?);
        warnings.extend(target.warn_of_differences(
            manifest.topics.iter().filter(|it| is_written(it)),
            (&origin, &manifest),
            request.replication_factor.is_some(),
        ));
        let losses = Vec::from_iter(
            warn_of_expiry(&manifest, &ages).into_iter().chain(warn_of_size(&manifest)),
        );
        if !losses.is_empty() && !request.accepts_loss {
            let losses = losses.join("; ");
            return Err(Error::Refused(format!(
                "{losses}; nothing was restored; to restore them anyway, pass --accept-loss"
            )));
        }
        warnings.extend(losses);
        let details = manifest.topics.iter().map(|topic| RestoredTopic {
            name: topic.name.clone(),
            original: original.clone(),
            partitions: topic.partitions.len(),
            replication_factor: view.topics.get(&topic.name).map_or(
                topic.replication_factor,
                |it| {
                    let replicas =
                        it.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(0);
                    i16::try_from(replicas).unwrap_or(i16::MAX)
                },
            ),
            size: topic.size(),
            existed: existing.contains_key(&topic.name),
            aborted_transactions: (topic.partitions.iter())
                .map(|it| it.open.len() + it.rolled_back.len())
                .sum(),
        });
        let report = RestoreReport {
            summary: manifest.summary(),
            restored: false,
            topic_details: details.collect(),
            warnings,
        };
        Ok(RestorePlan { store, manifest, existing, limit, borrowing, report })
    }
}

/// Finds the topics that an earlier restore completed, and replaces their configs in `manifest` by their
/// current ones plus the request's overrides. Returns their names.
fn keep_finished(
    manifest: &mut Manifest,
    view: &ClusterView,
    existing: &BTreeMap<String, Vec<(Offset, Offset)>>,
    request: &RestoreRequest,
) -> BTreeSet<String> {
    let mut finished = BTreeSet::new();
    for topic in &mut manifest.topics {
        if let Some((found, ranges)) = view.topics.get(&topic.name).zip(existing.get(&topic.name))
            && is_finished(topic, found, ranges)
        {
            topic.configs = found.configs.clone();
            topic.configs.extend(request.configs.iter().cloned());
            topic.retention.clear();
            finished.insert(topic.name.clone());
        }
    }
    finished
}

fn read_manifest(store: &Store, request: &RestoreRequest) -> Result<Manifest> {
    store.manifest(store.choose(request.generation)?).map_err(|error| match error {
        Error::Damaged(problem) => Error::Damaged(format!(
            "{problem}; `kontiki backup list` shows the generations that --generation can choose"
        )),
        other => other,
    })
}

fn refuse_omission(manifest: &Manifest, store: &Store, request: &RestoreRequest) -> Result<()> {
    let Some(omission) = manifest.omission().filter(|_| !request.partial) else { return Ok(()) };
    let is_complete = |generation: &&u32| {
        store.manifest(**generation).is_ok_and(|mut it| {
            !it.left_out.iter().any(|gap| gap.is_selected(&request.selection))
                && narrow(&mut it, request, false).is_ok()
        })
    };
    let complete = store.generations().iter().rfind(is_complete);
    let complete = complete.map(|it| format!(", or --generation {it}, the newest complete one"));
    Err(Error::Refused(format!("{omission}; {PARTIAL_ADVICE}{}", complete.unwrap_or_default())))
}

/// Extends an error about missing topics with the newest generation that has the selected
/// topics, if there is one.
fn suggest_generation(error: Error, store: &Store, request: &RestoreRequest) -> Error {
    let has_topics = |generation: &&u32| {
        store.manifest(**generation).is_ok_and(|mut it| narrow(&mut it, request, false).is_ok())
    };
    match store.generations().iter().rfind(has_topics) {
        Some(generation) => Error::Refused(format!(
            "{error}; pass --generation {generation}, the newest that has it"
        )),
        None => error,
    }
}

/// Reduces `manifest` to the request's selection, and applies the request's overrides. Returns warnings. They do not
/// name the schemas and settings that are left out if `is_origin`, because the cluster that was backed up still has its own.
fn narrow(
    manifest: &mut Manifest,
    request: &RestoreRequest,
    is_origin: bool,
) -> Result<Vec<String>> {
    let selection = &request.selection;
    let names: Vec<_> = manifest.topics.iter().map(|topic| topic.name.as_str()).collect();
    let mut warnings = selection.check(&names, "the backup")?;
    warnings.extend(schemas::warn_if_left_out(selection, &names).filter(|_| !is_origin));
    let has_groups = request.new_name.is_none();
    let is_wanted = |part: &&Part| match part {
        Part::Groups => has_groups && selection.has(**part),
        _ => selection.topics.is_empty() && selection.has(**part),
    };
    let absent = manifest.skipped.iter().filter(is_wanted);
    warnings.extend(absent.map(|part| format!("the backup was taken with --skip {}", part.name())));
    manifest.topics.retain(|topic| selection.has_topic(&topic.name));
    // Damage is looked for afresh.
    manifest.left_out.retain(|gap| !gap.damaged && gap.is_selected(selection));
    let offsets_topic = InternalTopic::ConsumerOffsets.name();
    manifest.left_out.retain(|gap| has_groups || gap.topic != offsets_topic);
    manifest.forgotten.retain(|it| {
        it.topics.is_empty() || it.topics.iter().any(|name| selection.has_topic(name))
    });
    warnings.extend(manifest.forgotten.iter().map(ToString::to_string));
    for topic in &mut manifest.topics {
        topic.configs.extend(request.configs.iter().cloned());
        topic.replication_factor = request.replication_factor.unwrap_or(topic.replication_factor);
    }
    manifest.groups.retain(|_, group| {
        group.offsets.retain(|topic, _| selection.has_topic(topic));
        group.share_offsets.retain(|topic, _| selection.has_topic(topic));
        selection.has(Part::Groups) && !(group.offsets.is_empty() && group.share_offsets.is_empty())
    });
    let settings = &mut manifest.settings;
    if !selection.has(Part::BrokerConfigs) {
        (settings.cluster_configs, settings.broker_configs) = (Configs::new(), BTreeMap::new());
    }
    if !selection.has(Part::Acls) {
        (settings.acls, settings.users, settings.roles) = Default::default();
    }
    if !selection.has(Part::Quotas) {
        settings.quotas.clear();
    }
    // Single topics usually go into a cluster that is in use, where old ACLs must not return.
    if !selection.topics.is_empty() {
        let mut defaults = manifest.group_defaults.iter();
        let inherited = defaults
            .any(|(key, value)| group_def(key).is_some_and(|def| def.default != value.as_str()));
        let had_configs = manifest.groups.values().any(|it| inherited || !it.configs.is_empty());
        let had_settings = std::mem::take(settings) != Settings::default();
        if (had_settings || (had_configs && has_groups)) && !is_origin {
            warnings.push(
                "with --topic, broker and group configs, protections, limits, ACLs and quotas are not restored"
                    .to_owned(),
            );
        }
        manifest.groups.values_mut().for_each(|group| group.configs.clear());
        manifest.group_defaults.clear();
    }
    Ok(warnings)
}

/// Warns if the backup's `settings` have ACLs on the restored topics that the cluster no longer has. It is silent
/// if the user may not read the ACLs.
async fn warn_of_lost_acls(
    admin: &Admin,
    settings: &Settings,
    manifest: &Manifest,
) -> Option<String> {
    let is_restored = |acl: &&AclBinding| manifest.topics.iter().any(|it| acl.applies_to(&it.name));
    let mut acls = settings.topic_acls().filter(is_restored).peekable();
    acls.peek()?;
    let present = BTreeSet::from_iter(admin.describe_acls(AclFilter::ANY).await.ok()?);
    let lost = acls.filter(|it| !present.contains(*it)).count();
    (lost > 0).then(|| {
        format!(
            "with --topic, ACLs are not restored; the backup has {} for these topics that the cluster lacks",
            count(lost, "ACL")
        )
    })
}

/// Warns if the replicas of the topics to be created exceed the free disk space `room`. It is only a warning,
/// because a file system may compress the data.
fn warn_of_space(manifest: &Manifest, view: &ClusterView, room: Option<u64>) -> Option<String> {
    let size = |topic: &Topic| {
        let replicas = u64::from(topic.replication_factor.unsigned_abs());
        replicas * (topic.size() - if topic.is_tiered() { topic.tiered_size() } else { 0 })
    };
    let new = manifest.topics.iter().filter(|topic| !view.topics.contains_key(&topic.name));
    let needed: u64 = new.map(size).sum();
    let room = room.filter(|room| *room < needed)?;
    Some(format!(
        "the restore will likely run out of space: the replicas take {needed} bytes, and the brokers have {room} bytes free beside the space reserved for log.dirs.min.free; add disks, or pass --exclude-topic"
    ))
}

fn check_topics(
    manifest: &Manifest,
    view: &ClusterView,
    brokers: usize,
    request: &RestoreRequest,
) -> Result<()> {
    let refuse = |message: String| Err(Error::Refused(message));
    let advice = request.advice_if_taken();
    let names = |test: &dyn Fn(&Topic, Option<&TopicView>) -> bool| {
        let found = |topic: &&Topic| test(topic, view.topics.get(&topic.name).map(|it| &**it));
        let names: Vec<_> =
            manifest.topics.iter().filter(found).map(|it| it.name.as_str()).collect();
        (!names.is_empty()).then(|| some_of(&names))
    };
    let is_origin = view.cluster_id.is_some_and(|id| id.to_string() == manifest.cluster_id);
    if is_origin && request.selection.topics.is_empty() {
        return refuse(
            "this is the cluster that was backed up, or has its cluster.id; restore into a new cluster with another id, or name deleted topics with --topic".to_owned(),
        );
    }
    if let Some(names) =
        names(&|topic, found| found.is_some_and(|it| it.topic_id.to_string() == topic.id))
    {
        return refuse(format!(
            "these topics are the originals of the backup, and still exist: {names}; restore a copy beside one with --topic TOPIC --as NAME"
        ));
    }
    if let Some(names) = names(&|_, found| found.is_some() && !request.resume) {
        return refuse(format!(
            "these topics already exist: {names}. Pass --resume if they are empty or from an interrupted restore; otherwise {advice}"
        ));
    }
    // A restore creates a large topic in steps, and may have been interrupted between them.
    let fits = |topic: &Topic, found: &TopicView| {
        let (present, wanted) = (found.partitions.len(), topic.partitions.len());
        present == wanted || (present < wanted && is_being_restored(found))
    };
    if let Some(names) = names(&|topic, found| found.is_some_and(|it| !fits(topic, it))) {
        return refuse(format!(
            "these topics exist with another number of partitions than in the backup: {names}; {advice}"
        ));
    }
    let is_too_wide =
        |topic: &Topic| usize::try_from(topic.replication_factor).is_ok_and(|it| it > brokers);
    if let Some(names) = names(&|topic, found| found.is_none() && is_too_wide(topic)) {
        // A stopped broker is no reason to have fewer replicas for good.
        let remedy = match view.brokers.len() - brokers {
            0 => format!("start more, or pass --replication-factor {brokers}"),
            stopped => format!("start the {} first", count(stopped, "stopped broker")),
        };
        return refuse(format!(
            "the cluster has {}, too few for the replicas of {names}; {remedy}",
            count(brokers, "live broker")
        ));
    }
    Ok(())
}

/// Checks that the offsets of the backup's groups can be set: the user needs Read on each group, and no group
/// may have members. Returns the groups that exist in the target.
async fn check_groups(admin: &Admin, manifest: &Manifest) -> Result<PresentGroups> {
    const GROUPS_AT_ONCE_MAX: usize = 100;
    if manifest.groups.is_empty() {
        return Ok(PresentGroups::default());
    }
    let names: Vec<_> = manifest.groups.keys().collect();
    for names in names.chunks(GROUPS_AT_ONCE_MAX) {
        let denied =
            admin.denied_groups(names.iter().map(|it| (*it).clone().into()).collect()).await?;
        let denied: Vec<_> = denied.iter().map(|id| format!("{:?}", id.as_str())).collect();
        if !denied.is_empty() {
            return Err(Error::Refused(format!(
                "this user may not set the offsets of these groups: {}; grant it Read on them, or pass --skip groups",
                some_of(&denied)
            )));
        }
    }
    let listed = admin.list_groups().await?;
    let active = listed.iter().filter(|it| !["Empty", "Dead"].contains(&it.group_state.as_str()));
    let active =
        active.map(|it| it.group_id.as_str()).filter(|id| manifest.groups.contains_key(*id));
    let active: Vec<_> = active.map(|id| format!("{id:?}")).collect();
    if active.is_empty() {
        return PresentGroups::read(admin, &listed, manifest).await;
    }
    Err(Error::Refused(format!(
        "these groups have members: {}; stop them, or pass --skip groups",
        some_of(&active)
    )))
}

/// The creation request for `topic`, with at most as many partitions as one request may create.
pub(super) fn new_topic(topic: &Topic, configs: Configs) -> NewTopic {
    let partitions = topic.partitions.len().min(NEW_PARTITIONS_MAX);
    let partitions = i32::try_from(partitions).unwrap_or(i32::MAX);
    let new = NewTopic::new(topic.name.clone()).partitions(partitions);
    NewTopic {
        configs: configs.into_iter().collect(),
        ..new.replication_factor(topic.replication_factor)
    }
}

/// Asks the controller to validate the topic and its configs, without applying them.
async fn validate(admin: &Admin, topic: &Topic, view: &ClusterView) -> Result<()> {
    let configs = topic.configs.clone();
    if view.topics.contains_key(&topic.name) {
        let resource = ConfigResource::Topic(topic.name.as_str().into());
        admin.alter_configs(resource, settings::to_operations(&configs), true).await?;
    } else if let Err(error) = admin.check_topic(new_topic(topic, configs)).await {
        let is_of_a_config = error.code() == Some(ErrorCode::InvalidConfig);
        let lacking = if is_of_a_config { lacking_feature(admin, topic).await } else { None };
        return Err(lacking.unwrap_or_else(|| error.into()));
    }
    Ok(())
}

/// The refusal, with its remedy, if the cluster takes `topic` only without a feature that its configs turn on.
async fn lacking_feature(admin: &Admin, topic: &Topic) -> Option<Error> {
    const FEATURES: [(&str, &str); 3] = [
        (KEY_VALIDATION, "validation"),
        (VALUE_VALIDATION, "validation"),
        (tier::ENABLE, "tiering"),
    ];
    let mut configs = topic.configs.clone();
    let is_on = |(key, _): &(&str, &str)| configs.get(*key).is_some_and(|it| it == "true");
    let used = Vec::from_iter(FEATURES.into_iter().filter(is_on));
    configs.extend(used.iter().map(|(key, _)| ((*key).to_owned(), "false".to_owned())));
    admin.check_topic(new_topic(topic, configs.clone())).await.ok()?;
    for (key, feature) in used {
        configs.insert(key.to_owned(), "true".to_owned());
        if let Err(error) = admin.check_topic(new_topic(topic, configs.clone())).await {
            return (error.code() == Some(ErrorCode::InvalidConfig)).then(|| {
                Error::Refused(format!(
                    "topic {}: {error}; to restore without {feature}, pass --config {key}=false",
                    topic.name
                ))
            });
        }
    }
    None
}

/// Checks that each partition of the existing topic `found` holds a prefix of the backup's records. Returns
/// the partitions' start and end offsets.
async fn compare(
    reader: &LogReader,
    limit: RequestLimit,
    (store, manifest): (&Store, &Manifest),
    request: &RestoreRequest,
    topic: &Topic,
    found: &TopicView,
    observer: &dyn Observer,
) -> Result<Vec<(Offset, Offset)>> {
    let id = |partition| TopicIdPartition { topic_id: found.topic_id, partition };
    let ids: Vec<_> = found.partitions.iter().map(|it| id(it.partition)).collect();
    let (mut starts, mut ends) = (BTreeMap::new(), BTreeMap::new());
    for ids in limit.split(&ids, |_| 0) {
        starts.extend(reader.offsets(ids, OffsetQuery::Earliest).await?);
        ends.extend(reader.offsets(ids, OffsetQuery::Latest).await?);
    }
    let ranges: Option<Vec<_>> =
        ids.iter().map(|id| Some((*starts.get(id)?, *ends.get(id)?))).collect();
    let ranges =
        ranges.ok_or_else(|| Error::Refused(format!("topic {} was just deleted", topic.name)))?;
    let compared = ids.iter().zip(&ranges).zip(&topic.partitions).map(|((id, range), partition)| async move {
        // Of objects that are all restored, the last stands for the others.
            let from = if range.1 >= partition.tiered_end() { partition.tiered_end() - 1 } else { 0 };
            let batches = Batches::new(store, (id.partition, partition), manifest.taken_ms, from);
        if batches.begin_with(reader, *id, *range, observer).await? {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "{}-{} holds other records than generation {}, or has lost some (offsets {} to {} here, {} to {} in the backup); {}",
            topic.name,
            id.partition,
            manifest.generation,
            range.0,
            range.1,
            partition.start_offset,
            restored_end(partition),
            request.advice_if_taken()
        )))
    });
    concurrently(compared).await?;
    Ok(ranges)
}

pub(super) fn is_being_restored(found: &TopicView) -> bool {
    let is_set =
        |(key, value): &(&str, &str)| found.configs.get(*key).is_some_and(|it| it == value);
    settings::KEEP_ALL.iter().all(is_set)
}

/// Returns true if the existing topic has all its records, and no longer has the temporary configs of a
/// restore in progress.
fn is_finished(topic: &Topic, found: &TopicView, ranges: &[(Offset, Offset)]) -> bool {
    let complete = topic.partitions.iter().map(|it| (it.start_offset, restored_end(it)));
    complete.eq(ranges.iter().copied()) && !is_being_restored(found)
}

/// Returns a warning that says which configs of an existing, not fully restored topic will be
/// changed, removed or kept.
fn warn_of_own_configs(topic: &Topic, found: &TopicView) -> Option<String> {
    let mut fates = Vec::new();
    for (key, own) in &found.configs {
        let is_reset = settings::KEEP_ALL.iter().any(|it| it.0 == key.as_str());
        fates.push(match topic.configs.get(key) {
            _ if is_reset && is_being_restored(found) => continue,
            Some(new) if new == own => continue,
            Some(new) => format!("{key}={own} becomes {new}"),
            None if is_reset => format!("{key}={own} is removed"),
            None => format!("{key}={own} stays"),
        });
    }
    (!fates.is_empty())
        .then(|| format!("topic {} exists with other configs: {}", topic.name, fates.join(", ")))
}

fn warn_of_expiry(manifest: &Manifest, ages: &Ages) -> Option<String> {
    let now_ms = time::wall_ms();
    let expires = |topic: &&Topic| {
        let retention_ms =
            topic.deleting_config("retention.ms").and_then(|it| it.parse::<i64>().ok());
        let tiered_ms = ages.get(&topic.name).copied();
        let oldest_ms = topic.files().filter_map(|file| file.oldest_ms).chain(tiered_ms).min();
        retention_ms.zip(oldest_ms).is_some_and(|(ms, oldest)| ms >= 0 && now_ms - oldest > ms)
    };
    let names: BTreeSet<_> =
        manifest.topics.iter().filter(expires).map(|it| it.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "records older than retention.ms will be deleted after the restore, unless you pass --config retention.ms=-1: {}",
            some_of(&Vec::from_iter(names))
        )
    })
}

fn warn_of_size(manifest: &Manifest) -> Option<String> {
    let exceeds = |topic: &&Topic| {
        let limit = topic.deleting_config("retention.bytes").and_then(|it| it.parse::<u64>().ok());
        limit.is_some_and(|limit| topic.partitions.iter().any(|it| it.size() > limit))
    };
    let names = Vec::from_iter(manifest.topics.iter().filter(exceeds).map(|it| &it.name));
    (!names.is_empty()).then(|| {
        format!(
            "records beyond retention.bytes can be deleted after the restore, unless you pass --config retention.bytes=-1: {}",
            some_of(&names)
        )
    })
}
