//! Checks and repairs the objects of tiered partitions, and names the remedy for a damaged one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::Serialize;

use super::{Reports, partition_ids};
use crate::broker::tier::check::Damage;
use crate::client::Admin;
use crate::links::mirror_partitions;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::protocol::native::TopicView;
use crate::service::envelope::ClientCall;
use crate::service::tier_calls::{CheckTier, RepairTier};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::trim::{cleanup_policy, refuses_trims};
use crate::types::{Offset, TopicIdPartition};
use crate::{ClusterService, Result, refused};

/// How long a tier check waits for a partition's leader election before it gives up on the partition.
const ELECTION_MAX: Duration = Duration::from_secs(5);
/// How many partitions are checked concurrently. If their objects are downloaded too, they are checked one at a time.
const LISTINGS_MAX: usize = 16;

#[derive(Debug, Default, Serialize)]
pub struct TierCheck {
    pub topic: String,
    pub partition: i32,
    pub objects: u64,
    pub missing: Vec<Damage>,
    pub corrupt: Vec<Damage>,
    /// The number of replaced or expired objects, which are deleted after `remote.log.delete.delay.ms`.
    pub unreferenced: u64,
    /// Why the check of this partition is incomplete, if it is.
    pub problem: Option<String>,
    /// The leader's local log start offset. It and the next two fields determine the remedy for a damaged object.
    #[serde(skip)]
    pub local_start_offset: Option<Offset>,
    #[serde(skip)]
    pub is_compacted: bool,
    #[serde(skip)]
    pub is_mirror: bool,
}

#[derive(Debug, Serialize)]
pub struct TierRepair {
    pub topic: String,
    pub partition: i32,
    pub changed: bool,
    pub problem: Option<String>,
}

impl Reports {
    async fn check(
        &self,
        admin: &Admin,
        topics: &[Arc<TopicView>],
        reads: bool,
    ) -> Result<Vec<TierCheck>> {
        let (led, mut checks) = (self.led(), Vec::new());
        for topic in topics {
            for (id, view) in partition_ids(topic).zip(&topic.partitions) {
                let report = led.get(&(id, view.leader));
                // No list has these offsets, so the check cannot miss them.
                let with_gap = report.filter(|it| it.tiered_end_offset < it.local_start_offset);
                let check = TierCheck {
                    problem: with_gap.and_then(|it| it.problem.clone()),
                    topic: topic.name.clone(),
                    partition: id.partition,
                    local_start_offset: report.map(|it| it.local_start_offset),
                    ..TierCheck::default()
                };
                checks.push((id, check));
            }
        }
        for group in checks.chunks_mut(if reads { 1 } else { LISTINGS_MAX }) {
            let runs = Vec::from_iter(
                group.iter_mut().map(|(id, it)| it.run(admin, *id, reads.then_some(0))),
            );
            for (ran, (_, check)) in join_all(runs).await.into_iter().zip(group) {
                match ran {
                    Err(error) if error.is_access_denied() => return Err(error),
                    Err(error) => check.problem = Some(error.to_string()),
                    Ok(()) => {}
                }
            }
        }
        if checks.iter().any(|(_, it)| it.damage().next().is_some()) {
            let mirrors = Box::pin(mirror_partitions(admin)).await.unwrap_or_default();
            for (id, check) in checks.iter_mut().filter(|(_, it)| it.damage().next().is_some()) {
                check.is_mirror = mirrors.contains(id);
                let policy = Box::pin(cleanup_policy(admin, &check.topic)).await;
                check.is_compacted = policy.is_ok_and(refuses_trims);
            }
        }
        Ok(checks.into_iter().map(|(_, check)| check).collect())
    }
}

async fn ask_leader<C: ClientCall<Reply: Send>>(
    admin: &Admin,
    topic: &str,
    partition: i32,
    call: &C,
) -> Result<C::Reply> {
    Box::pin(admin.call_leader((topic, partition), &Sealed::new(call), Some(ELECTION_MAX))).await
}

/// Reads and verifies a partition's tiered objects from `offset` on. Call it after a repair has adopted an object list
/// (a root) from the bucket, because that does not verify them. Repairs the damaged objects, or fails and names one.
async fn verify_adopted(
    admin: &Admin,
    topic: &str,
    id: TopicIdPartition,
    offset: Offset,
) -> Result<()> {
    let mut check =
        TierCheck { topic: topic.to_owned(), partition: id.partition, ..TierCheck::default() };
    check.run(admin, id, Some(offset)).await?;
    let Some((what, damage)) = check.damage().next() else { return Ok(()) };
    let call = RepairTier { partition: id, discards: false };
    match ask_leader(admin, topic, id.partition, &call).await? {
        true => Ok(()),
        // A new leader does not know what the check has found.
        false => {
            Err(refused(ErrorCode::KafkaStorageError, format!("object {} is {what}", damage.name)))
        }
    }
}

impl TierCheck {
    pub fn damage(&self) -> impl Iterator<Item = (&'static str, &Damage)> {
        let missing = self.missing.iter().map(|it| ("missing", it));
        missing.chain(self.corrupt.iter().map(|it| ("corrupt", it)))
    }

    /// Advice to the operator on how to repair one missing or corrupt object.
    pub fn remedy(&self, damage: &Damage) -> String {
        let (Self { topic, partition, .. }, end) = (self, damage.end_offset);
        let trim = format!(
            "delete all records up to its end with `kontiki topic trim {topic} --partition {partition} --to {end}`"
        );
        let last_resort = match (self.is_mirror, self.is_compacted) {
            (true, _) => format!("copy the topic again with `kontiki mirror resync {topic}`"),
            (_, true) => format!(
                "allow trims with `kontiki topic config {topic} --set cleanup.policy=compact,delete --set retention.ms=-1 \
                 --set retention.bytes=-1`, {trim}, and restore these three settings"
            ),
            _ => trim,
        };
        let is_local = self.local_start_offset.is_some_and(|it| it <= damage.start_offset);
        let is_list = damage.name.rsplit('.').next() != Some("data");
        match is_local || is_list {
            true if is_list => format!(
                "run `kontiki tier repair {topic}`; if that fails, put it back, or check again, because the repair may have narrowed these offsets; as a last resort, {last_resort}, and repair again"
            ),
            true => format!(
                "run `kontiki tier repair {topic}`; if that fails, put it back, or {last_resort}"
            ),
            false => format!(
                "a follower that still has its records uploads it again after remote.log.delete.delay.ms; otherwise put it back, or {last_resort}"
            ),
        }
    }

    async fn run(
        &mut self,
        admin: &Admin,
        partition: TopicIdPartition,
        reads_from: Option<Offset>,
    ) -> Result<()> {
        let mut call = CheckTier { partition, reads_from: None };
        loop {
            let checked = ask_leader(admin, &self.topic, self.partition, &call).await?;
            let is_listing = call.reads_from.is_none();
            if is_listing {
                (self.objects, self.unreferenced) = (checked.objects, checked.unreferenced);
            }
            for (all, found) in
                [(&mut self.missing, checked.missing), (&mut self.corrupt, checked.corrupt)]
            {
                all.extend(found);
                all.sort();
                all.dedup();
            }
            call.reads_from = if is_listing { reads_from } else { checked.next };
            if call.reads_from.is_none() {
                return Ok(());
            }
        }
    }
}

impl ClusterService {
    /// Checks that every object that the tiered partitions refer to exists. With `reads`, also downloads each and
    /// verifies its checksums.
    pub async fn check_tiers(
        &self,
        context: &RequestContext,
        topic: Option<&str>,
        reads: bool,
    ) -> Result<Vec<TierCheck>> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        let (topics, _, reports) = Box::pin(self.tiered_topics(context, topic)).await?;
        Box::pin(reports.check(admin, &topics, reads)).await
    }

    /// Checks the tiered topics among `names`, and returns a message for each partition whose objects are damaged
    /// or cannot be checked.
    pub(crate) async fn tier_obstacles(
        &self,
        context: &RequestContext,
        names: &[String],
    ) -> Result<Vec<String>> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        let (mut topics, _, reports) = Box::pin(self.tiered_topics(context, None)).await?;
        topics.retain(|it| names.contains(&it.name));
        let obstacle = |check: TierCheck| {
            let damage = check.damage().next().map(|(what, damage)| {
                format!("object {} is {what}; {}", damage.name, check.remedy(damage))
            });
            let problem = || Some(format!("cannot check its objects: {}", check.problem.as_ref()?));
            Some(format!("{}-{}: {}", check.topic, check.partition, damage.or_else(problem)?))
        };
        let checks = Box::pin(reports.check(admin, &topics, false)).await?;
        Ok(checks.into_iter().filter_map(obstacle).collect())
    }

    /// Has each partition's leader repair the tiered storage of `topic`. Also works for a topic that is no longer tiered, as
    /// after older metadata was restored.
    pub async fn repair_tiers(
        &self,
        context: &RequestContext,
        topic: &str,
        discards: bool,
    ) -> Result<Vec<TierRepair>> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        let view = self.visible_topic(context, topic).await?;
        let before = Box::pin(Reports::gather(self, Some(view.topic_id))).await;
        let mut results = Vec::new();
        for partition in partition_ids(&view) {
            let call = RepairTier { partition, discards };
            match Box::pin(ask_leader(admin, topic, partition.partition, &call)).await {
                Err(error) if error.is_access_denied() => return Err(error),
                result => results.push((partition, result)),
            }
        }
        // Reading comes last, because producers wait for the repair of every partition.
        let (led, mut repairs) = (before.led(), Vec::new());
        let policy = Box::pin(cleanup_policy(admin, topic)).await;
        // Compaction also replaces objects below the former end.
        let only_appends = policy.is_ok_and(|it| !it.compact);
        for ((id, mut result), state) in results.into_iter().zip(&view.partitions) {
            let changed = matches!(result, Ok(true));
            if changed {
                let led = led.get(&(id, state.leader)).filter(|_| only_appends);
                let offset = led.map_or(0, |it| it.tiered_end_offset);
                result = Box::pin(verify_adopted(admin, topic, id, offset)).await.map(|()| true);
            }
            let (topic, problem) = (topic.to_owned(), result.err().map(|it| it.to_string()));
            repairs.push(TierRepair { topic, partition: id.partition, changed, problem });
        }
        Ok(repairs)
    }
}
