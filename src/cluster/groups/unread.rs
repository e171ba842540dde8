//! Lag in the partitions in which a group has no offset yet.
//!
//! A share group's configs say where it will start in such a partition. For a consumer group the clients decide that, so
//! it has no lag there.

use std::collections::{BTreeMap, BTreeSet};

use crate::Result;
use crate::client::share_groups::ShareProgress;
use crate::client::{Admin, ClusterView};
use crate::service::share_lag::{MeasureShareLag, ShareLags};
use crate::types::TopicPartition;

/// Returns `partitions` together with all other partitions of their topics.
pub(super) fn with_siblings<'a>(
    cluster: &ClusterView,
    partitions: impl Iterator<Item = &'a TopicPartition>,
) -> BTreeSet<TopicPartition> {
    let mut all: BTreeSet<_> = partitions.cloned().collect();
    let topics: BTreeSet<_> = all.iter().map(|id| id.topic.clone()).collect();
    for topic in topics {
        let numbers = (0..).take_while(|number| cluster.partition(&topic, *number).is_some());
        all.extend(numbers.map(|partition| TopicPartition { topic: topic.clone(), partition }));
    }
    all
}

/// The lag of a share group in each of `partitions`.
pub(super) async fn share_lags(
    admin: &Admin,
    group: &str,
    progress: &BTreeMap<TopicPartition, ShareProgress>,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Option<i64>>> {
    let started = |id: &TopicPartition| progress.get(id).filter(|it| it.start_offset >= 0);
    let mut measured = ShareLags::new();
    if partitions.iter().any(|id| started(id).is_none()) {
        let call = MeasureShareLag { group: group.to_owned() };
        measured = Box::pin(admin.call_enveloped(&call)).await?;
    }
    let lag = |id: &TopicPartition| match started(id) {
        Some(progress) => progress.lag,
        None => measured.get(&*id.topic)?.get(&id.partition).copied(),
    };
    Ok(partitions.iter().map(|id| (id.clone(), lag(id))).collect())
}
