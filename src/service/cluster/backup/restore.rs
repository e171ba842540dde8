//! Carries a restore plan out. Every step can be repeated, so an interrupted restore resumes.
//!
//! ```text
//! topics without retention --> records --> log start offsets --> broker configs --> topic configs --> groups --> quotas, ACLs
//! ```

use std::collections::BTreeMap;

use super::super::ClusterService;
use super::import::{Batches, restored_end};
use super::manifest::{Configs, Group, Topic};
use super::plan::{RestorePlan, RestoreReport, new_topic};
use super::settings::{self, KEEP_ALL};
use super::{Error, Observer, Result, concurrently, some_of};
use crate::client::{Admin, OffsetQuery};
use crate::controller::ConfigOperation;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{ConfigResource, Offset, TopicPartition};

impl ClusterService {
    /// The report's warnings are the plan's, followed by new ones.
    pub(crate) async fn restore(
        &self,
        context: &RequestContext,
        plan: RestorePlan,
        observer: &dyn Observer,
    ) -> Result<RestoreReport> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let (manifest, existing) = (&plan.manifest, &plan.existing);
        let range = |topic: &Topic, index: usize| {
            existing.get(&topic.name).and_then(|it| it.get(index)).copied().unwrap_or((0, 0))
        };
        let topics = || manifest.topics.iter();
        concurrently(topics().map(|topic| prepare(admin, topic, existing.get(&topic.name))))
            .await?;

        observer.begin("restored", Some(plan.report.summary.size));
        let mut imports = Vec::new();
        for topic in topics() {
            let numbered = (0..).zip(topic.partitions.iter().enumerate());
            imports.extend(
                numbered.map(|(number, (index, it))| (topic, number, it, range(topic, index).1)),
            );
        }
        concurrently(imports.into_iter().map(|(topic, number, partition, end)| {
            let batches = Batches::new(&plan.store, partition, manifest.taken_ms);
            batches.import(admin, (&topic.name, number), end, observer)
        }))
        .await?;
        concurrently(topics().map(|topic| set_starts(admin, topic))).await?;

        settings::write_broker_configs(admin, &manifest.settings).await?;
        let defaults = settings::retention_defaults(admin).await?;
        concurrently(topics().map(|topic| configure(admin, topic, &defaults))).await?;
        let groups = manifest.groups.iter().map(|(name, group)| restore_group(admin, name, group));
        let mut kept: Vec<_> = concurrently(groups).await?.into_iter().flatten().collect();
        kept.sort();
        settings::write_quotas_and_acls(admin, &manifest.settings).await?;

        let pinned = topics().filter(|topic| !settings::pinned(topic, &defaults).is_empty());
        let pinned: Vec<_> = pinned.map(|topic| topic.name.clone()).collect();
        let mut report = RestoreReport { restored: true, ..plan.report };
        if !pinned.is_empty() {
            report.warnings.push(format!(
                "this cluster has other retention defaults, so the old values are set on these topics: {}",
                some_of(&pinned)
            ));
        }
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

/// Creates the topic so that nothing is deleted or compacted during the import, or makes an unfinished one so.
async fn prepare(
    admin: &Admin,
    topic: &Topic,
    existing: Option<&Vec<(Offset, Offset)>>,
) -> Result<()> {
    let mut configs = topic.configs.clone();
    configs.extend(KEEP_ALL.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let Some(ranges) = existing else {
        admin.create_topic(new_topic(topic, configs)).await?;
        return Ok(());
    };
    let mut pairs = ranges.iter().zip(&topic.partitions);
    if pairs.any(|((start, end), it)| *start < it.start_offset || *end < restored_end(it)) {
        settings::write_configs(admin, resource(topic), &configs).await?;
    }
    Ok(())
}

/// Checks that the partitions end where they should, and moves their starts.
async fn set_starts(admin: &Admin, topic: &Topic) -> Result<()> {
    let numbers: Vec<i32> = (0..).take(topic.partitions.len()).collect();
    let ends = admin.list_offsets(&topic.name, &numbers, OffsetQuery::Latest).await?;
    let starts = admin.list_offsets(&topic.name, &numbers, OffsetQuery::Earliest).await?;
    let mut moved = BTreeMap::new();
    for (number, partition) in numbers.into_iter().zip(&topic.partitions) {
        if ends.get(&number).map(|it| it.offset) != Some(restored_end(partition)) {
            return Err(Error::Refused(format!(
                "a client wrote to {}-{number} during the restore; stop it and delete the topic",
                topic.name
            )));
        }
        if starts.get(&number).is_none_or(|it| it.offset < partition.start_offset) {
            moved.insert(number, partition.start_offset);
        }
    }
    if !moved.is_empty() {
        admin.delete_records(&topic.name, &moved).await?;
    }
    Ok(())
}

async fn configure(admin: &Admin, topic: &Topic, defaults: &Configs) -> Result<()> {
    let mut configs = settings::pinned(topic, defaults);
    configs.extend(topic.configs.clone());
    let mut operations = settings::to_operations(&configs);
    let inherited = KEEP_ALL.iter().filter(|(key, _)| !configs.contains_key(*key));
    operations.extend(inherited.map(|(key, _)| ((*key).to_owned(), ConfigOperation::Delete)));
    Ok(admin.alter_configs(resource(topic), operations, false).await?)
}

/// Never replaces a committed offset. Returns the group's quoted name if it had one that differs.
async fn restore_group(admin: &Admin, name: &str, group: &Group) -> Result<Option<String>> {
    settings::write_configs(admin, ConfigResource::Group(name.into()), &group.configs).await?;
    let is_share = !group.share_offsets.is_empty();
    let committed = admin.offsets_by_type(name, is_share).await?;
    let mut differs = false;
    for (topic, offsets) in group.offsets.iter().chain(&group.share_offsets) {
        let mut missing = Vec::new();
        for it in offsets {
            let id = TopicPartition { topic: topic.as_str().into(), partition: it.partition };
            match committed.get(&id).filter(|offset| **offset >= 0) {
                Some(offset) => differs |= *offset != it.offset,
                None => missing.push((it.partition, it.offset, Some(it.metadata.as_str()))),
            }
        }
        if !missing.is_empty() {
            admin.set_offsets_by_type(name, is_share, &[(topic.as_str(), missing)].into()).await?;
        }
    }
    Ok(differs.then(|| format!("{name:?}")))
}
