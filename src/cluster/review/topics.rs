//! Reviews the deletion of topics and of subjects.

use std::collections::BTreeMap;

use futures_util::future::join;

use super::victims::recent_users;
use super::{DRY_RUN_TIMEOUT, listed, within};
use crate::ClusterService;
use crate::contents::Survey;
use crate::service::RequestContext;
use crate::service::deleted_topics::ForeseePurges;
use crate::service::inventory::{PartitionView, TopicDetail, TopicSummary};
use crate::service::review::{Concern, Review, names};
use crate::types::text::count;
use crate::types::time;
use crate::types::units::Size;

/// A topic that was read this recently has a waiting consumer.
const WAITING_MS: i64 = 10_000;

/// What the deletion of one topic takes away.
#[derive(Debug)]
pub struct DeletionPlan {
    pub name: String,
    /// The records that go, as in `up to 5 records (1.2 kB)`.
    pub records: String,
    pub review: Review,
    /// Whether a broker that is short of space would have the topic purged at once.
    pub is_final: bool,
    is_empty: bool,
}

impl DeletionPlan {
    /// The review of a deletion that cannot be undone.
    pub(crate) fn for_good(mut self) -> Review {
        let loss = format!("topic {} has {}, and cannot be undeleted", self.name, self.records);
        self.review.add(Concern::Loss, (!self.is_empty && !self.is_final).then_some(loss));
        self.review
    }
}

impl ClusterService {
    /// Reviews the deletion of each of `topics`.
    pub async fn review_deletion(
        &self,
        context: &RequestContext,
        topics: &[String],
    ) -> Vec<DeletionPlan> {
        let view = within(DRY_RUN_TIMEOUT, self.visible_metadata(context));
        let (view, survey) = join(view, Survey::start(self)).await;
        let (is_known, view) = (view.is_some(), view.unwrap_or_default());
        let found = topics.iter().filter_map(|name| view.topics.get(name));
        let mut details = Vec::from_iter(found.map(|topic| TopicDetail {
            summary: TopicSummary::from(&**topic),
            partitions: topic.partitions.iter().cloned().map(PartitionView::from).collect(),
            consumers: None,
        }));
        let mut short = BTreeMap::new();
        if !details.is_empty() {
            let ids = topics.iter().filter_map(|name| Some(view.topics.get(name)?.topic_id));
            let (call, mut brokers) = (ForeseePurges(ids.collect()), survey.clone());
            let adding = Box::pin(self.add_details_from(
                context,
                survey,
                details.iter_mut().collect(),
                true,
            ));
            (short, ()) = join(Box::pin(brokers.ask(call)), adding).await;
        }
        let mut plans = Vec::from_iter(details.into_iter().map(plan_deletion));
        for plan in &mut plans {
            let id = view.topics.get(&plan.name).map(|it| it.topic_id);
            let broker = short.iter().find(|(_, purged)| id.is_some_and(|id| purged.contains(&id)));
            plan.is_final = broker.is_some();
            plan.review.add(Concern::Loss, broker.map(|(broker, _)| {
                format!("topic {} cannot be undeleted: broker {broker} is short of disk space, so it is purged at once", plan.name)
            }));
        }
        for name in topics.iter().filter(|it| !view.topics.contains_key(*it)) {
            let mut review = names::deleted_topic(name);
            review.add(
                Concern::Loss,
                (!is_known).then(|| format!("topic {name} may be in use: no broker answered")),
            );
            plans.push(DeletionPlan {
                name: name.clone(),
                records: "its records".to_owned(),
                review,
                is_final: false,
                is_empty: is_known,
            });
        }
        plans
    }

    /// Reviews the deletion of a subject, or of one of its versions. `subjects` has its name and its aliases.
    pub async fn review_subject_deletion(
        &self,
        context: &RequestContext,
        subjects: &[String],
    ) -> Review {
        let view =
            within(DRY_RUN_TIMEOUT, self.visible_metadata(context)).await.unwrap_or_default();
        let topics = || view.topics.values().map(|it| (&*it.name, &it.configs));
        let reviews = subjects.iter().map(|it| names::deleted_subject(it, topics()));
        Review { findings: reviews.flat_map(|it| it.findings).collect() }
    }
}

pub(crate) fn plan_deletion(TopicDetail { summary, consumers, .. }: TopicDetail) -> DeletionPlan {
    let (name, contents) = (summary.name, summary.contents.unwrap_or_default());
    let mut review = names::deleted_topic(&name);
    let size = contents.size_bytes.map(|it| it + contents.remote_bytes.unwrap_or(0));
    let records = match (contents.record_count.and_then(|it| usize::try_from(it).ok()), size) {
        (Some(number @ 1..), Some(size)) => {
            format!("up to {} ({})", count(number, "record"), Size(size))
        }
        (Some(number), _) => format!("up to {}", count(number, "record")),
        (None, _) => "an unknown number of records".to_owned(),
    };
    if contents.record_count != Some(0) {
        review.add(Concern::Warning, [format!("topic {name} has {records}")]);
    }
    let mut uses = Vec::new();
    if contents.produced_records_per_second.is_some_and(|it| it > 0.0) {
        uses.push(format!(
            "producers write {}/s",
            Size(contents.produced_bytes_per_second.unwrap_or(0).max(1))
        ));
    }
    if let Some(rate @ 1..) = contents.fetched_bytes_per_second {
        uses.push(format!("consumers read {}/s", Size(rate)));
    }
    let (groups, unknown) = consumers.map(|it| (it.groups, it.unknown)).unwrap_or_default();
    if !groups.is_empty() {
        let groups = groups.iter().map(|it| {
            let lag = it.lag.map(|lag| format!(", lag {lag}")).unwrap_or_default();
            format!("{} ({}{lag})", it.name, it.state)
        });
        uses.push(format!("these groups have offsets in it: {}", listed(groups.collect(), ", ")));
    }
    let finding = match contents.unknown.or(unknown) {
        _ if !uses.is_empty() => Some(format!("topic {name} is in use: {}", uses.join("; "))),
        cause => cause.map(|it| format!("topic {name} may be in use: {it}")),
    };
    let concern =
        if contents.record_count == Some(0) { Concern::Disruption } else { Concern::Loss };
    review.add(concern, finding);
    if let Some(used) = summary.last_use {
        // A consumer that waits for records has no rate, and may have no group.
        let is_read = used.last_read_ms >= Some(time::wall_ms() - WAITING_MS);
        let concern = if is_read { concern } else { Concern::Warning };
        review.add(concern, recent_users(&used).map(|it| format!("topic {name} has users: {it}")));
        review.add(
            Concern::Warning,
            used.unknown.map(|it| format!("topic {name} may have further users: {it}")),
        );
    }
    DeletionPlan {
        name,
        records,
        review,
        is_final: false,
        is_empty: contents.record_count == Some(0),
    }
}
