//! The groups that read a topic, with their types and states.

use std::collections::{BTreeMap, BTreeSet};

use super::survey::Survey;
use crate::ClusterService;
use crate::service::content_calls::{GroupReport, ReportGroups};
use crate::service::inventory::{TopicConsumers, TopicGroup};
use crate::service::{RequestContext, Resource};

impl ClusterService {
    /// Asks all group coordinators for the groups that read `topic`. Leaves their lag and backlog unknown.
    pub(super) async fn consumers(
        &self,
        context: &RequestContext,
        survey: &mut Survey,
        topic: &str,
    ) -> TopicConsumers {
        let reports = survey.ask(ReportGroups { topic: topic.to_owned(), ends: Vec::new() }).await;
        let covered: BTreeSet<_> = reports.values().flat_map(|it| &it.shards).collect();
        let shard_count = reports.values().map(|it| it.shard_count).max();
        let is_complete =
            shard_count.is_some_and(|count| (0..count).all(|it| covered.contains(&it)));
        // While a coordinator moves, two brokers can report a group.
        let mut groups = BTreeMap::new();
        for GroupReport { name, kind, state, .. } in reports.into_values().flat_map(|it| it.groups)
        {
            if self.may_describe(context, Resource::Group(&name)) {
                groups.insert(
                    name.clone(),
                    TopicGroup { name, r#type: kind, state, lag: None, backlog: None },
                );
            }
        }
        TopicConsumers {
            groups: groups.into_values().collect(),
            unknown: (!is_complete).then(|| survey.explain("not every group coordinator reported")),
        }
    }
}
