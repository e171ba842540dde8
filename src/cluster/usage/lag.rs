//! The lag and backlog of many groups, with one request to each broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::ClusterService;
use crate::broker::usage::backlog::Backlog;
use crate::contents::Survey;
use crate::coordinator::group::positions::total_lag;
use crate::service::inventory::{TopicLag, TopicSummary};
use crate::service::usage::lag::{LagRow, ReportLag};
use crate::service::{RequestContext, Resource};

/// A coordinator waits for its shards, and then for the partition leaders.
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Lags {
    by_group: BTreeMap<Arc<str>, Vec<LagRow>>,
    /// The groups that also have offsets in topics that the caller may not describe.
    partly_hidden: BTreeSet<Arc<str>>,
    /// Why groups may be missing. `None` if every coordinator has answered, so that a group without rows has no offsets.
    pub(crate) gap: Option<String>,
}

impl Lags {
    pub(crate) fn rows(&self) -> impl Iterator<Item = &LagRow> {
        self.by_group.values().flatten()
    }

    pub(crate) fn of_group(&self, group: &str) -> impl Iterator<Item = &LagRow> {
        self.by_group.get(group).into_iter().flatten()
    }

    /// Why the group may have offsets although it has no rows. A report has all rows of a group, or none.
    pub(crate) fn gap_of(&self, group: &str) -> Option<String> {
        self.gap.clone().filter(|_| !self.by_group.contains_key(group))
    }

    /// The group's total lag and worst backlog. Each is `None` unless it covers all its topics.
    pub(crate) fn total(&self, group: &str) -> (Option<i64>, Option<Backlog>) {
        if self.partly_hidden.contains(group) {
            return (None, None);
        }
        (
            total_lag(self.of_group(group).map(|it| it.lag)),
            Backlog::worst(self.of_group(group).map(|it| it.backlog)),
        )
    }
}

impl ClusterService {
    /// Asks all coordinators.
    pub(crate) async fn lags(&self, context: &RequestContext, call: ReportLag) -> Lags {
        let mut survey = Survey::start(self).await;
        survey.set_patience(PATIENCE);
        self.lags_from(context, &mut survey, call).await
    }

    pub(crate) async fn lags_from(
        &self,
        context: &RequestContext,
        survey: &mut Survey,
        call: ReportLag,
    ) -> Lags {
        let reports = survey.ask(call).await;
        let covered: BTreeSet<_> = reports.values().flat_map(|it| &it.shards).collect();
        let shard_count = reports.values().map(|it| it.shard_count).max();
        let is_complete =
            shard_count.is_some_and(|count| (0..count).all(|it| covered.contains(&it)));
        let gap = (!is_complete).then(|| survey.explain("not every group coordinator reported"));
        let mut lags = Lags { gap, ..Lags::default() };
        for report in reports.into_values() {
            // While a coordinator moves, two brokers can report a group.
            let mut by_group = BTreeMap::<_, Vec<_>>::new();
            for row in report
                .rows
                .into_iter()
                .filter(|it| self.may_describe(context, Resource::Group(&it.group)))
            {
                if self.may_describe(context, Resource::Topic(&row.topic)) {
                    by_group.entry(row.group.clone()).or_default().push(row);
                } else {
                    lags.partly_hidden.insert(row.group);
                }
            }
            lags.by_group.extend(by_group);
            lags.partly_hidden.extend(report.partly_hidden);
        }
        lags
    }

    /// Fills in the worst lag of each topic.
    pub async fn add_topic_lag(&self, context: &RequestContext, topics: &mut [TopicSummary]) {
        let lags = self.lags(context, ReportLag::default()).await;
        let mut by_topic = BTreeMap::<&str, Vec<_>>::new();
        lags.rows().for_each(|row| by_topic.entry(&row.topic).or_default().push(row));
        for topic in topics {
            let rows = by_topic.remove(&*topic.name).unwrap_or_default();
            let unread: Option<Vec<_>> =
                rows.iter().map(|it| Some(it.lag? - it.backlog?.lost)).collect();
            let lag = TopicLag {
                groups: Some(rows.len()),
                unread: unread.into_iter().flatten().max(),
                backlog: Backlog::worst(rows.iter().map(|it| it.backlog)),
            };
            topic.lag = Some(if lags.gap.is_none() { lag } else { TopicLag::default() });
        }
    }
}
