//! Consumer lag of the groups that this broker coordinates: high watermarks minus committed offsets, summed by topic.
//!
//! High watermarks come from the partition leaders, by `ClientListOffsets` between nodes. A release that does not serve
//! that counts as unavailable.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::task::yield_now;
use tokio::time::timeout;
use tracing::debug;

use super::sampled::Sampled;
use crate::broker::Broker;
use crate::coordinator::group::positions::Positions;
use crate::protocol::native::{Kind, ListOffsetsReply, ListOffsetsRequest, OffsetQuery, WireError};
use crate::types::metrics::{gauges, label_value};
use crate::types::{LeaderEpoch, NodeId, Offset, TopicIdPartition};

/// How long a shard or a leader may take.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Partitions of one question, which is answered without yielding.
const PARTITIONS_MAX: usize = 1000;

#[derive(Debug, Default)]
pub(in crate::broker) struct GroupLag(Sampled<Lags>);

#[derive(Debug, Default, PartialEq, Eq)]
struct Lags {
    /// The highest lags, with their group and topic.
    highest: Vec<(Reverse<i64>, Arc<str>, Arc<str>)>,
    over_limit: usize,
    unavailable: usize,
}

/// The high watermarks that one round has asked for; `None` where no leader answered.
type Ends = HashMap<TopicIdPartition, Option<Offset>>;

impl GroupLag {
    pub(in crate::broker) async fn keep(&self, broker: Weak<Broker>, series_max: usize) {
        let sample = || {
            let broker = broker.upgrade();
            async move { Some(broker?.measure_lag(series_max).await) }
        };
        self.0.refresh(sample).await;
    }

    pub(in crate::broker) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let lags = self.0.scrape();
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
    /// A sum that lacks a partition would look like progress, so such a topic is left out.
    fn add(&mut self, shard: Vec<Positions>, ends: &Ends, series_max: usize) {
        for Positions { group, topic, topic_id, offsets } in shard {
            let lag = offsets.into_iter().try_fold(0_i64, |sum, (partition, offset)| {
                let end = (*ends.get(&TopicIdPartition { topic_id, partition })?)?;
                Some(sum.saturating_add(end.saturating_sub(offset).max(0)))
            });
            match lag {
                Some(lag) => self.highest.push((Reverse(lag), group, topic)),
                None => self.unavailable += 1,
            }
        }
        self.highest.sort();
        self.over_limit += self.highest.len().saturating_sub(series_max);
        self.highest.truncate(series_max);
    }
}

impl Broker {
    /// Takes one shard at a time, which bounds the offsets that are copied.
    async fn measure_lag(&self, series_max: usize) -> Lags {
        let (mut lags, mut ends, mut silent) = (Lags::default(), Ends::new(), BTreeSet::new());
        let shards = &self.coordinators.groups;
        for number in shards.led() {
            let read = shards.read_on(Some(number), |it, context| it.positions(context.image));
            let Ok(Ok(shard)) = timeout(TIMEOUT, read).await else { continue };
            let partitions = shard.iter().flat_map(|Positions { topic_id, offsets, .. }| {
                let topic_id = *topic_id;
                offsets.iter().map(move |&(partition, _)| TopicIdPartition { topic_id, partition })
            });
            self.complete_ends(&mut ends, partitions.collect(), &mut silent).await;
            lags.add(shard, &ends, series_max);
        }
        lags
    }

    /// The high watermarks of these partitions, from their leaders. Those without an answer are left out.
    pub(crate) async fn high_watermarks_of(
        &self,
        partitions: Vec<TopicIdPartition>,
    ) -> HashMap<TopicIdPartition, Offset> {
        let mut ends = Ends::new();
        self.complete_ends(&mut ends, partitions, &mut BTreeSet::new()).await;
        ends.into_iter().filter_map(|(id, end)| Some((id, end?))).collect()
    }

    /// Asks for the partitions that `ends` lacks. A leader that does not answer joins `silent` and is not asked again.
    async fn complete_ends(
        &self,
        ends: &mut Ends,
        partitions: Vec<TopicIdPartition>,
        silent: &mut BTreeSet<NodeId>,
    ) {
        let (image, mut by_leader) = (self.image(), BTreeMap::<_, Vec<_>>::new());
        for id in partitions {
            ends.entry(id).or_insert_with(|| {
                let leader = image.partition(id)?.leader.known()?;
                by_leader.entry(leader).or_default().push(id);
                None
            });
        }
        for (leader, partitions) in by_leader {
            for chunk in partitions.chunks(PARTITIONS_MAX) {
                if silent.contains(&leader) {
                    break;
                }
                let Some(reply) = self.ask_high_watermarks(leader, chunk).await else {
                    silent.insert(leader);
                    break;
                };
                let offsets = reply.results.into_iter().map(|it| Some(it.ok()?.offset));
                ends.extend(chunk.iter().copied().zip(offsets));
                yield_now().await;
            }
        }
    }

    async fn ask_high_watermarks(
        &self,
        leader: NodeId,
        partitions: &[TopicIdPartition],
    ) -> Option<ListOffsetsReply> {
        let entries = partitions.iter().map(|it| (it.topic_id, it.partition, OffsetQuery::Latest));
        let request = ListOffsetsRequest { entries: entries.collect() };
        if leader == self.node_id() {
            return self.high_watermarks(&request).ok();
        }
        let peer = self.image().broker(leader)?.registration.endpoints.peer.clone();
        let kind = Kind::ClientListOffsets;
        let asked = self.data_peers.call(&peer, kind, &request, Bytes::new(), TIMEOUT).await;
        let asked = asked.inspect_err(|error| debug!(%leader, %error, "cannot measure lag"));
        asked.ok().map(|(reply, _)| reply)
    }

    /// Serves only what needs no disk.
    pub(in crate::broker) fn high_watermarks(
        &self,
        request: &ListOffsetsRequest,
    ) -> Result<ListOffsetsReply, WireError> {
        let entries = &request.entries;
        if entries.len() > PARTITIONS_MAX || entries.iter().any(|it| it.2 != OffsetQuery::Latest) {
            return Err(WireError::Unexpected);
        }
        let results = entries.iter().map(|&(topic_id, partition, query)| {
            let id = TopicIdPartition { topic_id, partition };
            self.list_offset(id, query, LeaderEpoch::NONE, false)
        });
        Ok(ListOffsetsReply { results: results.collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    #[test]
    fn the_highest_complete_sums_are_kept() {
        let topic_id = Uuid([1; 16]);
        let id = |partition| TopicIdPartition { topic_id, partition };
        let ends = Ends::from([(id(0), Some(100)), (id(1), Some(50)), (id(2), None)]);
        let of = |group: &str, offsets: &[(i32, Offset)]| Positions {
            group: group.into(),
            topic: "t".into(),
            topic_id,
            offsets: offsets.to_vec(),
        };
        let mut lags = Lags::default();
        lags.add(vec![of("done", &[(0, 100)]), of("ahead", &[(0, 90), (1, 70)])], &ends, 2);
        lags.add(vec![of("slow", &[(0, 1), (1, 2)]), of("offline", &[(0, 0), (2, 0)])], &ends, 2);
        let row = |lag, group: &str| (Reverse(lag), group.into(), "t".into());
        let highest = vec![row(147, "slow"), row(10, "ahead")];
        assert_eq!(lags, Lags { highest, over_limit: 1, unavailable: 1 });
    }
}
