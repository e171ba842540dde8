//! The groups that read a topic, and their lag in it.

use std::collections::{BTreeMap, BTreeSet};

use super::survey::Survey;
use crate::ClusterService;
use crate::service::content_calls::{GroupReport, ReportGroups};
use crate::service::inventory::{TopicConsumers, TopicDetail, TopicGroup};
use crate::service::{RequestContext, Resource};

impl ClusterService {
    /// Asks all group coordinators for the groups that read `topic`. The `contents` of its
    /// partitions must be filled in, because the lag needs their end offsets.
    pub(super) async fn consumers(
        &self,
        context: &RequestContext,
        survey: &mut Survey,
        topic: &TopicDetail,
    ) -> TopicConsumers {
        let ends = topic.partitions.iter().map(|it| it.contents?.end_offset).collect();
        let reports = survey.ask(ReportGroups { topic: topic.summary.name.clone(), ends }).await;
        let covered: BTreeSet<_> = reports.values().flat_map(|it| &it.shards).collect();
        let shard_count = reports.values().map(|it| it.shard_count).max();
        let is_complete =
            shard_count.is_some_and(|count| (0..count).all(|it| covered.contains(&it)));
        // While a coordinator moves, two brokers can report a group.
        let mut groups = BTreeMap::new();
        for GroupReport { name, kind, state, lag } in reports.into_values().flat_map(|it| it.groups)
        {
            if self.may_describe(context, Resource::Group(&name)) {
                groups.insert(
                    name.clone(),
                    TopicGroup { name, r#type: kind, state, lag, backlog: None },
                );
            }
        }
        TopicConsumers {
            groups: groups.into_values().collect(),
            unknown: (!is_complete).then(|| survey.explain("not every group coordinator reported")),
        }
    }
}
