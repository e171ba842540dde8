//! The last use of topics, and the topics that nobody uses.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::broker::usage::last_use::UseReport;
use crate::contents::Survey;
use crate::controller::deleted::is_system_topic;
use crate::protocol::ErrorCode;
use crate::service::inventory::{TopicLastUse, TopicSummary, TopicUser};
use crate::service::usage::calls::DescribeUses;
use crate::types::TopicId;
use crate::types::text::count;
use crate::types::units::{Span, duration_ms};
use crate::{ClusterService, Result, refused};

/// The most topics that a request lists by id. For more, the brokers are asked to report all topics.
const NAMED_MAX: usize = 1000;

/// Returns the last use of each of the topics `ids`.
pub(crate) async fn last_uses(
    survey: &mut Survey,
    ids: BTreeSet<TopicId>,
) -> BTreeMap<TopicId, TopicLastUse> {
    if ids.is_empty() {
        return BTreeMap::new();
    }
    let reports =
        survey.ask(DescribeUses { topics: (ids.len() <= NAMED_MAX).then(|| ids.clone()) }).await;
    let unknown = survey.gap("not every broker reported its clients");
    let view = |id: TopicId| {
        // A broker that does not know the topic yet reports it as not observed.
        let mut parts = reports.values().map(|it| it.get(&id).cloned().unwrap_or_default());
        let mut all = parts.next().unwrap_or_default();
        parts.for_each(|it| all.merge(&it));
        let UseReport { since_ms, mut uses, unused_for_ms } = all;
        uses.users.sort_by_key(|it| Reverse(it.1.latest_ms()));
        let users = uses.users.iter().map(|(principal, it)| TopicUser {
            principal: principal.to_string(),
            last_write_ms: it.write_ms,
            last_read_ms: it.read_ms,
        });
        TopicLastUse {
            observed_since_ms: since_ms,
            last_write_ms: uses.last.write_ms,
            last_read_ms: uses.last.read_ms,
            users: users.collect(),
            has_more_users: uses.has_more_users,
            unused_for_ms: unused_for_ms.filter(|_| unknown.is_none()),
            unknown: unknown.clone(),
        }
    };
    ids.into_iter().map(|id| (id, view(id))).collect()
}

/// Parses a period such as `30d`.
pub fn period_ms(text: &str) -> Result<i64, String> {
    let period_ms = duration_ms(text).filter(|it| *it > 0);
    period_ms.ok_or_else(|| format!("{text:?} is not a period such as 90m, 12h or 30d"))
}

#[derive(Debug, Default)]
pub struct UnusedTopics {
    pub ids: BTreeSet<TopicId>,
    /// Says how many topics were left out although no use in the period is known.
    pub warning: Option<String>,
}

impl ClusterService {
    /// Fills in the last use of `topics`, and finds those that no client has used for `period_ms`. The cluster's own topics and
    /// mirrors never count as unused. Fails if a broker is silent.
    pub async fn find_unused(
        &self,
        topics: Vec<&mut TopicSummary>,
        period_ms: i64,
    ) -> Result<UnusedTopics> {
        let mut survey = Survey::start(self).await;
        let mut uses = last_uses(&mut survey, topics.iter().map(|it| it.id).collect()).await;
        if let Some(gap) = survey.gap("cannot tell which topics are unused") {
            return Err(refused(ErrorCode::LeaderNotAvailable, gap));
        }
        let (mut ids, mut unsure, since_ms) =
            (BTreeSet::new(), 0, crate::types::time::wall_ms().saturating_sub(period_ms));
        for topic in
            topics.into_iter().filter(|it| !is_system_topic(&it.name) && it.mirrored_by.is_none())
        {
            let used = topic.last_use.insert(uses.remove(&topic.id).unwrap_or_default());
            if used.unused_for_ms >= Some(period_ms.max(1)) {
                ids.insert(topic.id);
            } else if used.last_read_ms.max(used.last_write_ms) < Some(since_ms) {
                unsure += 1;
            }
        }
        let warning = (unsure > 0).then(|| {
            let (topics, period) = (count(unsure, "topic"), Span(period_ms));
            format!("this leaves out {topics} without a known use in the last {period}: observed for less than that, or used in the six hours before")
        });
        Ok(UnusedTopics { ids, warning })
    }
}
