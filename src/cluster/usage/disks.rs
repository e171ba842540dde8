//! When the disks of brokers will be full.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::ClusterService;
use crate::contents::Survey;
use crate::service::RequestContext;
use crate::service::inventory::{DiskGrowth, GrowingTopic};
use crate::service::usage::calls::ForecastDisks;
use crate::types::NodeId;

impl ClusterService {
    /// The most urgent forecast of each broker that has one.
    pub(crate) async fn disk_growth(
        &self,
        context: &RequestContext,
        survey: &mut Survey,
    ) -> BTreeMap<NodeId, DiskGrowth> {
        let reports = survey.ask(ForecastDisks).await;
        let names = match reports.values().flatten().any(|it| !it.topics.is_empty()) {
            true => self.topic_names(context).await.unwrap_or_default(),
            false => BTreeMap::new(),
        };
        let urgent = reports.into_iter().filter_map(|(broker, disks)| {
            let disk = disks.into_iter().min_by_key(|it| {
                (it.full_in_ms.unwrap_or(i64::MAX), Reverse(it.bytes_per_second))
            })?;
            let topics = disk.topics.into_iter().filter_map(|(id, bytes_per_second)| {
                Some(GrowingTopic { name: names.get(&id)?.to_string(), bytes_per_second })
            });
            let (path, bytes_per_second, full_in_ms) =
                (disk.path, disk.bytes_per_second, disk.full_in_ms);
            Some((
                broker,
                DiskGrowth { path, bytes_per_second, full_in_ms, topics: topics.collect() },
            ))
        });
        urgent.collect()
    }
}
