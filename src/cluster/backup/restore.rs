//! Carries a restore plan out. Every step can be repeated, so an interrupted restore resumes.
//!
//! ```text
//! topics without retention --> objects --> records --> log start offsets --> broker configs --> topic configs --> groups --> protections, limits, quotas, ACLs
//! ```

use std::collections::BTreeMap;

use super::import::{Batches, restored_end};
use super::limits::{NEW_PARTITIONS_MAX, RequestLimit, when_admitted};
use super::manifest::{Group, Topic};
use super::plan::{RestorePlan, RestoreReport, new_topic};
use super::settings::{self, KEEP_ALL};
use super::{Error, Observer, Result, concurrently, some_of};
use crate::ClusterService;
use crate::client::{Admin, OffsetQuery};
use crate::controller::ConfigOperation;
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{ConfigResource, Offset, TopicPartition};

impl ClusterService {
    /// Executes a restore plan. The report's warnings are those of the plan, followed by any new ones.
    pub async fn restore(
        &self,
        context: &RequestContext,
        plan: RestorePlan,
        observer: &dyn Observer,
    ) -> Result<RestoreReport> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let (manifest, existing, limit) = (&plan.manifest, &plan.existing, plan.limit);
        let range = |topic: &Topic, index: usize| {
            existing.get(&topic.name).and_then(|it| it.get(index)).copied().unwrap_or((0, 0))
        };
        let topics = || manifest.topics.iter();
        // The registry is read-only from then on. If a registration has come first, nothing is restored.
        for is_schemas in [true, false] {
            let chosen = topics().filter(|it| (it.name == SCHEMAS_TOPIC) == is_schemas);
            concurrently(chosen.map(|it| prepare(admin, limit, it, existing.get(&it.name))))
                .await?;
        }
        admin.follow_all_topics().await?;

        let borrowing = &plan.borrowing;
        observer.begin("restored", Some(topics().map(|it| borrowing.size_of(it)).sum()));
        Box::pin(borrowing.apply(admin, manifest, &|topic, index| range(topic, index).1 == 0))
            .await?;
        let mut imports = Vec::new();
        for topic in topics() {
            let numbered = (0..).zip(topic.partitions.iter().enumerate());
            imports.extend(numbered.map(|(number, (index, it))| {
                (topic, number, it, borrowing.end_of(topic, index, range(topic, index).1))
            }));
        }
        concurrently(imports.into_iter().map(|(topic, number, partition, end)| {
            let batches = Batches::new(&plan.store, (number, partition), manifest.taken_ms, end);
            batches.import(admin, limit, (&topic.name, number), end, observer)
        }))
        .await
        .map_err(|error| plan.store.explain(error))?;
        concurrently(topics().map(|topic| set_starts(admin, limit, topic))).await?;

        settings::write_broker_configs(admin, limit, &manifest.settings).await?;
        concurrently(topics().map(|topic| configure(admin, topic))).await?;
        let groups = manifest.groups.iter();
        let groups = groups.map(|(name, group)| restore_group(admin, limit, name, group));
        let mut kept: Vec<_> = concurrently(groups).await?.into_iter().flatten().collect();
        kept.sort();
        super::protections::write(admin, &manifest.settings.protections).await?;
        super::topic_limits::write(admin, &manifest.settings.limits).await?;
        settings::write_quotas_and_acls(admin, limit, &manifest.settings).await?;

        let mut report = RestoreReport { restored: true, ..plan.report };
        if !kept.is_empty() {
            let kept = some_of(&kept);
            report
                .warnings
                .push(format!("these groups keep the other offsets that they already had: {kept}"));
        }
        Ok(report)
    }
}

fn resource(topic: &Topic) -> ConfigResource {
    ConfigResource::Topic(topic.name.as_str().into())
}

/// Creates the topic with retention and compaction turned off for the import. For an existing, unfinished topic, it turns
/// them off and adds any missing partitions.
async fn prepare(
    admin: &Admin,
    limit: RequestLimit,
    topic: &Topic,
    existing: Option<&Vec<(Offset, Offset)>>,
) -> Result<()> {
    let mut configs = topic.configs.clone();
    configs.extend(KEEP_ALL.map(|(key, value)| (key.to_owned(), value.to_owned())));
    // It needs the topic's own retention.
    configs.remove(crate::metadata::tier::COPY_DISABLE);
    let wanted = topic.partitions.len();
    let mut count = if let Some(ranges) = existing {
        let mut pairs = ranges.iter().zip(&topic.partitions);
        if pairs.any(|((start, end), it)| *start < it.start_offset || *end < restored_end(it)) {
            settings::write_configs(admin, limit, resource(topic), &configs).await?;
        }
        ranges.len()
    } else {
        when_admitted(|| admin.create_topic(new_topic(topic, configs.clone()))).await?;
        wanted.min(NEW_PARTITIONS_MAX)
    };
    while count < wanted {
        count = wanted.min(count + NEW_PARTITIONS_MAX);
        let count = i32::try_from(count).unwrap_or(i32::MAX);
        when_admitted(|| admin.create_partitions(&topic.name, count, false)).await?;
    }
    Ok(())
}

/// Checks that each restored partition has the expected end offset, and advances its log start offset to that of the backup.
async fn set_starts(admin: &Admin, limit: RequestLimit, topic: &Topic) -> Result<()> {
    let numbered: Vec<_> = (0..).zip(&topic.partitions).collect();
    for partitions in limit.split(&numbered, |_| 0) {
        let numbers: Vec<i32> = partitions.iter().map(|(number, _)| *number).collect();
        let ends = admin.list_offsets(&topic.name, &numbers, OffsetQuery::Latest).await?;
        let starts = admin.list_offsets(&topic.name, &numbers, OffsetQuery::Earliest).await?;
        let mut moved = BTreeMap::new();
        for (number, partition) in partitions {
            if ends.get(number).map(|it| it.offset) != Some(restored_end(partition)) {
                return Err(Error::Refused(format!(
                    "a client wrote to {}-{number} during the restore; stop it and delete the topic",
                    topic.name
                )));
            }
            if starts.get(number).is_none_or(|it| it.offset < partition.start_offset) {
                moved.insert(*number, partition.start_offset);
            }
        }
        if !moved.is_empty() {
            admin.delete_records(&topic.name, &moved).await?;
        }
    }
    Ok(())
}

async fn configure(admin: &Admin, topic: &Topic) -> Result<()> {
    let mut operations = settings::to_operations(&topic.configs);
    let inherited = KEEP_ALL.iter().filter(|(key, _)| !topic.configs.contains_key(*key));
    operations.extend(inherited.map(|(key, _)| ((*key).to_owned(), ConfigOperation::Delete)));
    Ok(admin.alter_configs(resource(topic), operations, false).await?)
}

/// Restores a group's configs and offsets, but never replaces an existing committed offset. Returns the group's quoted name
/// if such an offset differs from the backup.
async fn restore_group(
    admin: &Admin,
    limit: RequestLimit,
    name: &str,
    group: &Group,
) -> Result<Option<String>> {
    let resource = ConfigResource::Group(name.into());
    settings::write_configs(admin, limit, resource, &group.configs).await?;
    let is_share = group.is_share();
    let committed = admin.offsets_by_type(name, is_share).await?;
    let (mut differs, mut missing) = (false, Vec::new());
    for (topic, offsets) in group.offsets.iter().chain(&group.share_offsets) {
        for it in offsets {
            let id = TopicPartition { topic: topic.as_str().into(), partition: it.partition };
            match committed.get(&id).filter(|offset| **offset >= 0) {
                Some(offset) => differs |= *offset != it.offset,
                None => missing.push((topic.as_str(), it)),
            }
        }
    }
    for offsets in limit.split(&missing, |(topic, it)| topic.len() + it.metadata.len()) {
        let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (topic, it) in offsets {
            let commit = (it.partition, it.offset, Some(it.metadata.as_str()));
            topics.entry(*topic).or_default().push(commit);
        }
        admin.set_offsets_by_type(name, is_share, &topics).await?;
    }
    Ok(differs.then(|| format!("{name:?}")))
}
