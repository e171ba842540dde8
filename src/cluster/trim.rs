//! Deletes records from the start of partitions.

use schemars::JsonSchema;
use serde::Serialize;

use super::protections::covering;
use super::{ClusterService, Result, refused};
use crate::client::{Admin, StartAt};
use crate::controller::protection::check_unprotected;
use crate::metadata::config::{CleanupPolicy, list_items};
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{ConfigResource, Offset, time};

/// The allowance for clock skew. A trim to a time further in the future than this is treated as a mistake.
const CLOCK_SKEW_MS: i64 = 60_000;

#[derive(Debug)]
pub struct TrimRequest {
    pub topic: String,
    /// The partitions to trim. If empty, all partitions are trimmed.
    pub partitions: Vec<i32>,
    /// The first position to keep.
    pub to: StartAt,
    /// An upper limit on the new log start offset, indexed by partition number. Partitions beyond the end of the
    /// list are not trimmed.
    pub at_most: Option<Vec<Offset>>,
    pub dry_run: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Trim {
    name: String,
    trimmed: bool,
    pub partitions: Vec<TrimmedPartition>,
    /// Names the groups that had not read the deleted records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TrimmedPartition {
    partition: i32,
    /// The previous log start offset.
    from: Offset,
    start: Offset,
    end: Offset,
}

/// The topic's effective `cleanup.policy`, which it may inherit from the brokers.
pub(super) async fn cleanup_policy(admin: &Admin, topic: &str) -> Result<CleanupPolicy> {
    let configs = admin.describe_configs(ConfigResource::Topic(topic.into())).await?;
    let policy = configs.into_iter().find(|it| it.name == "cleanup.policy");
    let policy = policy.and_then(|it| it.value).unwrap_or_default();
    let has = |item: &str| list_items(&policy).any(|it| it == item);
    Ok(CleanupPolicy { compact: has("compact"), delete: has("delete") })
}

pub(super) fn refuses_trims(policy: CleanupPolicy) -> bool {
    policy.compact && !policy.delete
}

impl ClusterService {
    /// Deletes the records before `request.to`. Refuses an offset beyond the end of a partition, or a future time beyond its
    /// last record, because such a typing mistake would delete every record.
    pub async fn trim(&self, context: &RequestContext, request: TrimRequest) -> Result<Trim> {
        let TrimRequest { topic, partitions, to, at_most, dry_run } = request;
        let admin = self.admin_for(context, AclOperation::Delete, Resource::Topic(&topic)).await?;
        if dry_run {
            self.check_access(context, AclOperation::Delete, Resource::Topic(&topic)).await?;
            let protections = covering(&self.protection_scopes(context).await?, &topic);
            check_unprotected(&protections, "delete records of", &topic)?;
        }
        if dry_run && self.is_registry_topic(context, &topic).await {
            let message =
                format!("cannot delete records of {topic} while the schema registry is on");
            return Err(refused(ErrorCode::PolicyViolation, message));
        }
        let places = admin.find_places(&topic, &partitions, to).await?;
        if let StartAt::Offset(offset) = to
            && let Some((partition, place)) = places.iter().find(|(_, place)| place.end < offset)
        {
            let message = format!(
                "{topic}-{partition} ends at offset {}, before {offset}; to delete all records use `--to end` (HTTP: `latest`), or for a time `--before @{offset}` (HTTP: `@{offset}`)",
                place.end
            );
            return Err(refused(ErrorCode::OffsetOutOfRange, message));
        }
        if matches!(to, StartAt::Time(at_ms) if at_ms > time::wall_ms() + CLOCK_SKEW_MS)
            && places.values().any(|it| it.at == it.end)
        {
            let message = "this time is in the future; a time without a zone is UTC. To delete all records use `--to end` (HTTP: `latest`)";
            return Err(refused(ErrorCode::OffsetOutOfRange, message));
        }
        // A caller that may not read the configs learns this only from the real request.
        if dry_run && cleanup_policy(admin, &topic).await.is_ok_and(refuses_trims) {
            let message = "cannot delete records by offset from a compacted topic";
            return Err(refused(ErrorCode::PolicyViolation, message));
        }
        let limit = |partition: i32| match &at_most {
            Some(limits) => {
                usize::try_from(partition).ok().and_then(|it| limits.get(it)).map_or(0, |it| *it)
            }
            None => Offset::MAX,
        };
        let targets = places.iter().map(|(partition, place)| {
            (*partition, place.at.min(limit(*partition).max(place.start)))
        });
        let targets: std::collections::BTreeMap<_, _> = targets.collect();
        let lags = Box::pin(self.group_offsets(context, Some(&topic))).await;
        let groups = super::review::unread_by(&lags, &topic, |it| {
            Some((places.get(&it)?.start, *targets.get(&it)?))
        });
        let groups = groups
            .filter(|_| targets.iter().any(|(partition, start)| *start > places[partition].start));
        let warnings =
            Vec::from_iter(groups.map(|it| format!("the trim deletes records of {topic}; {it}")));
        let starts = if dry_run { targets } else { admin.delete_records(&topic, &targets).await? };
        let partitions = starts.into_iter().filter_map(|(partition, start)| {
            let place = places.get(&partition)?;
            Some(TrimmedPartition { partition, from: place.start, start, end: place.end })
        });
        Ok(Trim { name: topic, trimmed: !dry_run, partitions: partitions.collect(), warnings })
    }
}
