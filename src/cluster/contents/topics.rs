//! Sizes, offsets, record counts and rates of topics.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join;

use super::survey::Survey;
use crate::ClusterService;
use crate::broker::contents::TopicReport;
use crate::service::RequestContext;
use crate::service::content_calls::ReportTopics;
use crate::service::inventory::{PartitionContents, TopicContents, TopicDetail, TopicSummary};
use crate::service::usage::lag::ReportLag;
use crate::types::{NodeId, TopicId};
use crate::usage::last_uses;

/// The most topics that a request lists by id. For more, the brokers are asked to report all topics.
const NAMED_MAX: usize = 1000;
const NO_RATES: &str = "rates are not measured for topics beyond metrics.max.series";

struct Reports {
    by_broker: BTreeMap<NodeId, BTreeMap<TopicId, TopicReport>>,
    /// The explanation to show for a topic if some partition's leader did not report.
    lack: String,
}

impl Reports {
    async fn gather(survey: &mut Survey, ids: BTreeSet<TopicId>) -> Self {
        let call = ReportTopics { topics: (ids.len() <= NAMED_MAX).then_some(ids) };
        let by_broker = survey.ask(call).await;
        Self { by_broker, lack: survey.explain("not every partition's leader reported") }
    }

    /// Sets `topic.contents` from the brokers' reports, and returns the contents of each partition.
    fn fill(&self, topic: &mut TopicSummary) -> Vec<PartitionContents> {
        let reports: Vec<_> = self.by_broker.values().filter_map(|it| it.get(&topic.id)).collect();
        let partitions = by_partition(&reports, topic.partition_count);
        let unknown =
            || TopicContents { unknown: Some(self.lack.clone()), ..TopicContents::default() };
        let overcounts = overcounts(&reports);
        topic.contents = Some(TopicContents {
            overcounts,
            ..total(&reports, &partitions).unwrap_or_else(unknown)
        });
        partitions
    }
}

impl ClusterService {
    /// Fills in the size, record count and rates of each topic. Costs one request to each broker.
    pub async fn add_contents(&self, topics: Vec<&mut TopicSummary>) {
        if topics.is_empty() {
            return;
        }
        let ids = topics.iter().map(|topic| topic.id).collect();
        let reports = Reports::gather(&mut Survey::start(self).await, ids).await;
        for topic in topics {
            reports.fill(topic);
        }
    }

    /// Fills in the sizes and offsets of the topics and their partitions. `with_groups` also adds their
    /// last use and consumer groups, at two more requests per topic to each broker.
    pub async fn add_details(
        &self,
        context: &RequestContext,
        topics: Vec<&mut TopicDetail>,
        with_groups: bool,
    ) {
        self.add_details_from(context, Survey::start(self).await, topics, with_groups).await;
    }

    pub(crate) async fn add_details_from(
        &self,
        context: &RequestContext,
        mut survey: Survey,
        topics: Vec<&mut TopicDetail>,
        with_groups: bool,
    ) {
        let ids: BTreeSet<_> = topics.iter().map(|topic| topic.summary.id).collect();
        let (mut second, used) =
            (survey.clone(), if with_groups { ids.clone() } else { BTreeSet::new() });
        let (reports, mut uses) =
            join(Reports::gather(&mut survey, ids), last_uses(&mut second, used)).await;
        for topic in topics {
            for (partition, contents) in
                topic.partitions.iter_mut().zip(reports.fill(&mut topic.summary))
            {
                partition.contents = Some(contents);
            }
            if with_groups {
                let call =
                    ReportLag { topic: Some(topic.summary.name.clone()), ..ReportLag::default() };
                let (mut consumers, lags) = join(
                    self.consumers(context, &mut survey, &topic.summary.name),
                    self.lags_from(context, &mut second, call),
                )
                .await;
                for group in &mut consumers.groups {
                    if let Some(row) = lags.of_group(&group.name).next() {
                        (group.lag, group.backlog) = (row.lag, row.backlog);
                    }
                }
                consumers.unknown = consumers.unknown.or(lags.gap);
                (topic.consumers, topic.summary.last_use) =
                    (Some(consumers), uses.remove(&topic.summary.id));
            }
        }
    }
}

/// Collects each partition's contents from its leader's report. If two brokers report a partition
/// during an election, the higher high watermark wins.
fn by_partition(reports: &[&TopicReport], count: usize) -> Vec<PartitionContents> {
    let mut partitions = vec![PartitionContents::default(); count];
    for led in reports.iter().flat_map(|report| &report.led) {
        let slot = usize::try_from(led.partition).ok().and_then(|at| partitions.get_mut(at));
        if let Some(slot) = slot.filter(|it| it.end_offset < Some(led.high_watermark)) {
            *slot = PartitionContents {
                start_offset: Some(led.start_offset),
                end_offset: Some(led.high_watermark),
                record_count: Some(led.high_watermark.saturating_sub(led.start_offset).max(0)),
                size_bytes: Some(led.size),
                remote_bytes: led.remote_size,
            };
        }
    }
    partitions
}

fn overcounts(reports: &[&TopicReport]) -> Vec<&'static str> {
    let compaction = reports.iter().any(|it| it.is_compacted).then_some("compaction");
    let transactions = reports.iter().any(|it| it.has_transactions).then_some("transactions");
    compaction.into_iter().chain(transactions).collect()
}

fn total(reports: &[&TopicReport], partitions: &[PartitionContents]) -> Option<TopicContents> {
    let records =
        partitions.iter().try_fold(0_i64, |sum, it| Some(sum.saturating_add(it.record_count?)))?;
    let [bytes_in, records_in, bytes_out] = [0, 1, 2]
        .map(|at: usize| reports.iter().map(|it| Some(it.milli_rates?[at])).sum::<Option<u64>>());
    Some(TopicContents {
        size_bytes: partitions.iter().map(|it| it.size_bytes).sum(),
        remote_bytes: partitions.iter().map(|it| it.remote_bytes).sum(),
        record_count: Some(records),
        produced_bytes_per_second: bytes_in.map(|rate| rate / 1000),
        produced_records_per_second: records_in.map(|rate| rate as f64 / 1000.0),
        fetched_bytes_per_second: bytes_out.map(|rate| rate / 1000),
        unknown: bytes_in.is_none().then(|| NO_RATES.to_owned()),
        ..TopicContents::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::contents::LedPartition;

    #[test]
    fn a_total_counts_every_partition_once_or_is_unknown() {
        let report = |partition, high_watermark| TopicReport {
            led: vec![LedPartition {
                partition,
                start_offset: 2,
                high_watermark,
                size: 100,
                remote_size: None,
            }],
            milli_rates: Some([3000, 500, 0]),
            ..TopicReport::default()
        };
        let of = |reports: &[&TopicReport]| total(reports, &by_partition(reports, 2));
        let (new, old, other) = (report(0, 9), report(0, 7), report(1, 3));
        assert!(of(&[&new, &old, &report(2, 5)]).is_none());
        let all = of(&[&new, &old, &other]).unwrap();
        assert_eq!((all.record_count, all.size_bytes), (Some(8), Some(200)));
        assert_eq!(
            (all.produced_bytes_per_second, all.produced_records_per_second),
            (Some(9), Some(1.5))
        );
        let unmetered = of(&[&new, &TopicReport { milli_rates: None, ..other }]).unwrap();
        assert_eq!((unmetered.record_count, unmetered.fetched_bytes_per_second), (Some(8), None));
    }
}
