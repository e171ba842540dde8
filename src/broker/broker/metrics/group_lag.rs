//! Consumer lag of the groups that this broker coordinates: high watermarks minus committed offsets, summed by topic.
//!
//! High watermarks come from the partition leaders, with the backlogs. A share group's start in a partition that it never
//! fetched comes from them by `ClientListOffsets` between nodes. If a leader does not answer, the lag is unavailable.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::sampled::Sampled;
use crate::broker::usage::backlog::Backlogs;
use crate::broker::usage::group_risks::GroupRisks;
use crate::broker::{Broker, cold_read};
use crate::coordinator::group::positions::Positions;
use crate::protocol::native::{Kind, ListOffsetsReply, ListOffsetsRequest, OffsetQuery, WireError};
use crate::types::log::debug;
use crate::types::metrics::{gauges, label_value};
use crate::types::{LeaderEpoch, NodeId, Offset, TopicIdPartition};

/// The timeout for reading a coordinator shard's offsets, and for a partition leader's answer.
pub(in crate::broker) const TIMEOUT: Duration = Duration::from_secs(2);
/// The most partitions in one ListOffsets request to a leader.
const PARTITIONS_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(in crate::broker) struct GroupLag {
    sampled: Sampled<Lags>,
    pub(in crate::broker) risks: GroupRisks,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Lags {
    /// The highest lags, with their group and topic.
    highest: Vec<(Reverse<i64>, Arc<str>, Arc<str>)>,
    over_limit: usize,
    unavailable: usize,
}

impl GroupLag {
    /// Samples the lag every `interval`, and more often while metrics are scraped.
    pub(in crate::broker) async fn keep(
        &self,
        broker: Weak<Broker>,
        series_max: usize,
        interval: Duration,
    ) {
        let sample = || {
            let broker = broker.upgrade();
            async move { Some(broker?.measure_lag(series_max, &self.risks).await) }
        };
        self.sampled.refresh(Some(interval), sample).await;
    }

    pub(in crate::broker) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let lags = self.sampled.scrape();
        let highest = lags.iter().flat_map(|lags| &lags.highest);
        let series = highest.map(|(Reverse(lag), group, topic)| {
            ([("group", label_value(group)), ("topic", label_value(topic))], *lag)
        });
        gauges(encoder, "kontiki_group_lag", "Offsets that a group has yet to commit", series)?;
        let omitted = lags.iter().flat_map(|lags| {
            [
                ([("reason", "limit")], lags.over_limit),
                ([("reason", "unavailable")], lags.unavailable),
            ]
        });
        let help = "Pairs of group and topic whose lag is not reported";
        gauges(encoder, "kontiki_group_lag_omitted", help, omitted)
    }
}

impl Lags {
    /// Adds the lags of one coordinator shard, keeping the `series_max` highest.
    fn add(
        &mut self,
        shard: Vec<Positions>,
        lag_of: impl Fn(&Positions) -> Option<i64>,
        series_max: usize,
    ) {
        for it in shard {
            match lag_of(&it) {
                Some(lag) => self.highest.push((Reverse(lag), it.group, it.topic)),
                None => self.unavailable += 1,
            }
        }
        self.highest.sort();
        self.over_limit += self.highest.len().saturating_sub(series_max);
        self.highest.truncate(series_max);
    }
}

impl Broker {
    /// Measures the lag of the groups that this broker coordinates. Reads one shard at a time, to bound the
    /// offsets copied in memory.
    async fn measure_lag(&self, series_max: usize, risks: &GroupRisks) -> Lags {
        let (mut lags, mut silent) = (Lags::default(), BTreeSet::new());
        let (shards, mut backlogs) = (&self.coordinators.groups, Backlogs::default());
        for number in shards.led() {
            let read = shards.read_on(Some(number), |it, context| it.positions(context.image));
            let Ok(Ok(mut shard)) = timeout(TIMEOUT, read).await else {
                risks.mark_unknown(number);
                continue;
            };
            self.locate_starts(&mut shard, &mut silent).await;
            self.measure_backlogs(&shard, &mut backlogs).await;
            self.sample_risks(risks, number, &shard, &backlogs).await;
            lags.add(shard, |it| backlogs.lag(it), series_max);
        }
        lags
    }

    /// The high watermarks of these partitions, from their leaders. Those without an answer are left out.
    pub async fn high_watermarks_of(
        &self,
        mut partitions: Vec<TopicIdPartition>,
    ) -> HashMap<TopicIdPartition, Offset> {
        partitions.sort_unstable();
        partitions.dedup();
        let questions = Vec::from_iter(partitions.iter().map(|id| (*id, OffsetQuery::Latest)));
        let ends = self.offsets_at_leaders(&questions, &mut BTreeSet::new()).await;
        partitions.into_iter().zip(ends).filter_map(|(id, end)| Some((id, end?))).collect()
    }

    /// Asks the partition leaders for offsets, and returns one result per question. A leader that does not answer is added
    /// to `silent` and not asked again.
    pub(in crate::broker) async fn offsets_at_leaders(
        &self,
        questions: &[(TopicIdPartition, OffsetQuery)],
        silent: &mut BTreeSet<NodeId>,
    ) -> Vec<Option<Offset>> {
        let (image, mut by_leader) = (self.image(), BTreeMap::<_, Vec<_>>::new());
        for (index, (id, _)) in questions.iter().enumerate() {
            if let Some(leader) = image.partition(*id).and_then(|it| it.leader.known()) {
                by_leader.entry(leader).or_default().push(index);
            }
        }
        let mut answers = vec![None; questions.len()];
        for (leader, indexes) in by_leader {
            for chunk in indexes.chunks(PARTITIONS_MAX) {
                if silent.contains(&leader) {
                    break;
                }
                let entries = chunk.iter().map(|&index| questions[index]);
                let entries = entries.map(|(id, query)| (id.topic_id, id.partition, query));
                let request = ListOffsetsRequest { entries: entries.collect() };
                let Some(reply) = self.ask_leader(leader, request).await else {
                    silent.insert(leader);
                    break;
                };
                for (&index, result) in chunk.iter().zip(reply.results) {
                    answers[index] = result.ok().map(|it| it.offset);
                }
                yield_now().await;
            }
        }
        answers
    }

    async fn ask_leader(
        &self,
        leader: NodeId,
        request: ListOffsetsRequest,
    ) -> Option<ListOffsetsReply> {
        if leader == self.node_id() {
            return self.led_offsets(&request).await.ok();
        }
        let peer = self.image().broker(leader)?.registration.endpoints.peer.clone();
        let kind = Kind::ClientListOffsets;
        let asked = self.data_peers.call(&peer, kind, &request, Bytes::new(), TIMEOUT).await;
        let asked = asked.inspect_err(|error| debug!(%leader, %error, "cannot measure lag"));
        asked.ok().map(|(reply, _)| reply)
    }

    /// The leader's side of [`Broker::offsets_at_leaders`].
    pub(in crate::broker) async fn led_offsets(
        &self,
        request: &ListOffsetsRequest,
    ) -> Result<ListOffsetsReply, WireError> {
        if request.entries.len() > PARTITIONS_MAX {
            return Err(WireError::Unexpected);
        }
        let list = |&(topic_id, partition, query): &(_, _, _)| {
            let id = TopicIdPartition { topic_id, partition };
            self.list_offset(id, query, LeaderEpoch::NONE, false)
        };
        let is_cold = request.entries.iter().any(|it| it.2.reads_batches());
        let results = cold_read::run(is_cold, || request.entries.iter().map(list).collect()).await;
        Ok(ListOffsetsReply { results })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::group::positions::Unstarted;
    use crate::types::Uuid;

    #[test]
    fn the_highest_complete_sums_are_kept() {
        let topic_id = Uuid([1; 16]);
        let ends = BTreeMap::from([(0, 100), (1, 50)]);
        let lag = |it: &Positions| it.lag(|(partition, _)| ends.get(&partition).copied());
        let of = |group: &str, offsets: &[(i32, Offset)]| Positions {
            group: group.into(),
            topic: "t".into(),
            topic_id,
            offsets: offsets.to_vec(),
            unstarted: Vec::new(),
        };
        let mut lags = Lags::default();
        lags.add(vec![of("done", &[(0, 100)]), of("ahead", &[(0, 90), (1, 70)])], lag, 2);
        lags.add(vec![of("slow", &[(0, 1), (1, 2)]), of("offline", &[(0, 0), (2, 0)])], lag, 2);
        lags.add(vec![of("near", &[(0, 90), (1, 50)])], lag, 2);
        let unstarted = vec![(1, Unstarted::AtReset)];
        lags.add(vec![Positions { unstarted, ..of("unlocated", &[(0, 0)]) }], lag, 2);
        let row = |lag, group: &str| (Reverse(lag), group.into(), "t".into());
        let highest = vec![row(147, "slow"), row(10, "near")];
        assert_eq!(lags, Lags { highest, over_limit: 1, unavailable: 3 });
    }
}
