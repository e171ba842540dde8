//! Where a group will start in the partitions in which it has no offset, so that their records count as lag.

use std::collections::BTreeSet;

use crate::broker::Broker;
use crate::coordinator::group::positions::{AT_END, Positions, Unstarted};
use crate::metadata::config::OffsetReset;
use crate::protocol::native::OffsetQuery;
use crate::types::{NodeId, TopicIdPartition, time};

impl Broker {
    /// Returns the offset query that the group's `share.auto.offset.reset` stands for at the current time.
    pub(super) fn reset_query(&self, group: &str) -> OffsetQuery {
        match self.group_settings(group).share.offset_reset {
            OffsetReset::Earliest => OffsetQuery::Earliest,
            OffsetReset::Latest => OffsetQuery::Latest,
            OffsetReset::ByDuration { age_ms } => {
                OffsetQuery::Timestamp(time::wall_ms().saturating_sub(age_ms).max(0))
            }
        }
    }

    /// Gives each partition in which a group has no offset the one at which a first fetch would start. A
    /// partition stays unstarted if its leader does not answer or is in `silent`, or if the call is cancelled first.
    pub async fn locate_starts(&self, all: &mut [Positions], silent: &mut BTreeSet<NodeId>) {
        let mut questions = Vec::new();
        for it in all.iter_mut().filter(|it| !it.unstarted.is_empty()) {
            let reset = self.reset_query(&it.group);
            it.unstarted.retain(|&(partition, start)| {
                let query = if start == Unstarted::AtReset { reset } else { OffsetQuery::Earliest };
                let id = TopicIdPartition { topic_id: it.topic_id, partition };
                match query {
                    OffsetQuery::Latest => it.offsets.push((partition, AT_END)),
                    _ => questions.push((id, query)),
                }
                query != OffsetQuery::Latest
            });
        }
        let mut answers = self.offsets_at_leaders(&questions, silent).await.into_iter();
        for it in all {
            it.unstarted.retain(|&(partition, _)| {
                let Some(offset) = answers.next().flatten() else { return true };
                // It is negative if no record is as recent as the time.
                it.offsets.push((partition, if offset < 0 { AT_END } else { offset }));
                false
            });
        }
    }
}
