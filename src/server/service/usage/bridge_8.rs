//! The lag that nodes of release 0.4.0 ask for besides `ReportLag`, for their HTTP API. This release only answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::coordinator::group::positions::{Positions, known_lag};
use crate::protocol::envelope::{Message, Schema};
use crate::service::AclOperation::Describe;
use crate::service::content_calls::GroupReport;
use crate::service::envelope::ClientCall;
use crate::service::{BrokerService, RequestContext, Resource};
use crate::types::gather::Gather;
use crate::types::{Offset, TopicIdPartition};

/// How long `ReportGroups` waits for partition leaders, after its deadline for the shards. Together they must be
/// shorter than the caller's timeout.
const LEADERS_TIMEOUT: Duration = Duration::from_millis(500);

/// Fills in the lag of `groups`, which are at `positions`, if the caller of `ReportGroups` has sent `ends`.
pub(in crate::service) async fn add_lag(
    service: &BrokerService,
    ends: &[Option<Offset>],
    groups: &mut [GroupReport],
    mut positions: Vec<Positions>,
    shards_deadline: Instant,
) {
    if ends.is_empty() {
        return;
    }
    let mut silent = BTreeSet::new();
    // The lag of a group with a start that is still unknown stays unknown.
    let _ = timeout_at(
        shards_deadline + LEADERS_TIMEOUT,
        service.broker.locate_starts(&mut positions, &mut silent),
    )
    .await;
    for (group, positions) in groups.iter_mut().zip(positions) {
        group.lag = positions.lag(|(partition, _)| *ends.get(usize::try_from(partition).ok()?)?);
    }
}

/// A call that measures a share group's lag in each partition. It must be sent to the group's coordinator.
#[derive(Debug, Serialize, Deserialize)]
pub struct MeasureShareLag {
    pub group: String,
}

/// A share group's lag by topic and partition. It omits topics that the caller may not describe, and partitions whose
/// leader did not answer.
pub type ShareLags = BTreeMap<String, BTreeMap<i32, i64>>;

impl Message for MeasureShareLag {
    const SCHEMA: Schema = Schema { name: "MeasureShareLag", number: 33, version: 1, level: 6 };
}

impl ClientCall for MeasureShareLag {
    type Reply = ShareLags;

    fn access(&self) -> Access {
        Access::Group(Describe, self.group.clone())
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<ShareLags, Refusal> {
        let broker = &service.broker;
        let read = broker
            .coordinators()
            .groups
            .read(&self.group, |shard, turn| shard.positions(turn.image));
        let mut topics =
            read.await.map_err(|code| Refusal::new(code, "cannot read the group's offsets"))?;
        topics.retain(|it| {
            *it.group == self.group && service.allows(context, Describe, Resource::Topic(&it.topic))
        });
        broker.locate_starts(&mut topics, &mut BTreeSet::new()).await;
        let id = |topic_id, partition| TopicIdPartition { topic_id, partition };
        let ids = topics.iter().flat_map(|it| it.offsets.iter().map(|at| id(it.topic_id, at.0)));
        let ids: Vec<_> = ids.collect();
        let ends = broker.high_watermarks_of(ids).await;
        let lags = topics.iter().map(|it| {
            let lags = it.offsets.iter().filter_map(|&(partition, offset)| {
                let end = ends.get(&id(it.topic_id, partition))?;
                Some((partition, known_lag(*end, offset)?))
            });
            (it.topic.to_string(), lags.gather())
        });
        Ok(lags.gather())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_and_its_reply_match_their_golden_bytes() {
        Golden::new("share-lag")
            .with::<MeasureShareLag>("MeasureShareLag")
            .with::<ShareLags>("ShareLags")
            .check();
    }
}
