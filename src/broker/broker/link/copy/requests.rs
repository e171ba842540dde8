//! Builds and sends the next requests of a link's copier to the source cluster and to the controller.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::cursor::{Compaction, Cursor, Stage};
use super::{Answer, Asked, Copier, Done};
use crate::controller::Refusal;
use crate::controller::link::{MirrorUpdate, UpdateMirrors};
use crate::link::source::{Bound, Channel, Layout, Source};
use crate::net::BoxFuture;
use crate::protocol::kafka::{
    Api, FetchPartition, FetchRequest, FetchTopic, OffsetForLeaderEpochRequest,
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use crate::types::gather::Gather;
use crate::types::{TopicId, TopicIdPartition, time};

/// The polling interval of the task that copies a link's mirror partitions. `WAITING_TICK` applies instead while a
/// partition waits for its followers or the controller.
const TICK: Duration = Duration::from_millis(100);
const WAITING_TICK: Duration = Duration::from_millis(5);
/// The interval at which the source's metadata is refreshed even without an error.
const ROUTE_INTERVAL: Duration = Duration::from_secs(5);
/// The `max_wait_ms` of a fetch from the source. `PARTIAL_FETCH_WAIT_MS` applies instead if the fetch omits
/// partitions that are not ready.
const FETCH_WAIT_MS: i32 = 250;
const PARTIAL_FETCH_WAIT_MS: i32 = 20;
/// The timeout for a whole fetch response from the source, allowing for a slow network.
const FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The byte budget for the fetch responses of all source brokers together; `RESPONSE_SIZES` bounds each broker's share.
/// A larger batch is still delivered.
const RESPONSES_SIZE: u64 = 32 << 20;
const RESPONSE_SIZES: (u64, u64) = (1 << 20, 8 << 20);
/// The budget for bytes above the high watermark in all mirror partitions that this broker copies for one link;
/// `UNCOMMITTED_SIZES` bounds each partition's share.
const UNCOMMITTED_SIZE: usize = 64 << 20;
const UNCOMMITTED_SIZES: (usize, usize) = (256 << 10, 16 << 20);
/// The first version of Fetch with topic ids.
const FETCH_BY_ID: i16 = 13;
/// A partition that is fetched by name is checked against the source again after this long without a fetch. Without
/// topic ids, its topic could have been re-created unnoticed.
const UNSEEN_MAX: Duration = Duration::from_secs(2);

type Sent = BoxFuture<'static, Result<(Channel, Answer), Refusal>>;

/// The partitions that are ready for a request to one source broker, and whether that broker leads
/// others that are not ready.
#[derive(Default)]
struct Candidates {
    ready: Vec<TopicIdPartition>,
    some_wait: bool,
}

impl Copier {
    /// Sends the requests that are due for copying this link's mirror partitions. Returns how long to wait before the
    /// next call.
    pub(super) fn launch(&mut self) -> Duration {
        let now = time::now();
        let uncommitted_max = (UNCOMMITTED_SIZE / self.cursors.len().max(1))
            .clamp(UNCOMMITTED_SIZES.0, UNCOMMITTED_SIZES.1);
        let (mut by_lane, mut is_routed) = (BTreeMap::<i32, Candidates>::new(), true);
        for (id, cursor) in &mut self.cursors {
            let Some((leader, _)) = cursor.route else {
                is_routed = false;
                continue;
            };
            if self.lanes.get(&leader.broker).is_some_and(|lane| !lane.is_busy) {
                let candidates = by_lane.entry(leader.broker).or_default();
                match cursor.is_ready(now, uncommitted_max) {
                    true => candidates.ready.push(*id),
                    false => candidates.some_wait = true,
                }
            }
        }
        let mut is_waiting = !is_routed && self.routed.is_some_and(|(_, pause)| pause < TICK);
        for (broker, candidates) in by_lane {
            is_waiting |= !self.launch_lane(broker, candidates, now);
        }
        self.launch_routing(is_routed, now);
        self.launch_updates(now);
        if is_waiting {
            WAITING_TICK.max(self.fetch_at.saturating_duration_since(now).min(TICK))
        } else {
            TICK
        }
    }

    fn launch_routing(&mut self, is_routed: bool, now: Instant) {
        let due =
            self.routed.map(|(at, pause)| at + if is_routed { ROUTE_INTERVAL } else { pause });
        if self.cursors.is_empty() || due.is_none_or(|due| now < due) {
            return;
        }
        let names: BTreeSet<_> =
            self.cursors.values().map(|it| &it.partition.name().topic).gather();
        let names: Vec<_> = names.into_iter().map(ToString::to_string).collect();
        let source = self.running.source.clone();
        let asking = self.cursors.values().filter(|it| it.compaction == Compaction::Asked);
        let asking: BTreeSet<_> = asking.map(|it| it.partition.name().topic.to_string()).gather();
        self.routed = None;
        self.in_flight.push(Box::pin(async move {
            let layout = async { source.clone()?.layout(Some(&names)).await }.await;
            let compacted = match (&source, &layout) {
                (Ok(source), Ok(layout)) => compacted(source, layout, &asking).await,
                _ => BTreeMap::new(),
            };
            Done::Routed(names, layout, compacted)
        }));
    }

    fn launch_updates(&mut self, now: Instant) {
        if self.update_at.is_none_or(|at| now < at) {
            return;
        }
        let updates = self.cursors.iter().filter_map(|(id, it)| {
            Some(MirrorUpdate { partition: *id, leader_epoch: it.leader_epoch, row: it.update()? })
        });
        let updates: Vec<_> = updates.take(UpdateMirrors::COUNT_MAX).collect();
        if updates.is_empty() {
            return;
        }
        let (ids, broker) = (updates.iter().map(|it| it.partition).collect(), self.broker.clone());
        self.update_at = None;
        self.in_flight.push(Box::pin(async move {
            Done::Updated(ids, broker.update_mirrors(updates).await)
        }));
    }

    /// Sends the next request to source broker `broker`, or connects to it. Returns false if nothing was started.
    fn launch_lane(&mut self, broker: i32, candidates: Candidates, now: Instant) -> bool {
        let Candidates { mut ready, some_wait } = candidates;
        let Some(lane) =
            self.lanes.get_mut(&broker).filter(|it| it.ready_at <= now && !ready.is_empty())
        else {
            return false;
        };
        let Some(channel) =
            lane.channel.take().filter(|it| !it.is_expiring() && it.address == lane.address)
        else {
            let (source, address) = (self.running.source.clone(), lane.address.clone());
            let connect = async move { Ok((source?.connect(&address).await?, Answer::Connected)) };
            self.send(broker, Asked::default(), Box::pin(connect));
            return true;
        };
        let at_stage = |is_it: fn(Stage) -> bool| -> Vec<&Cursor> {
            ready.iter().map(|id| &self.cursors[id]).filter(|it| is_it(it.stage)).collect()
        };
        let (unchecked, refused) =
            (at_stage(|it| it == Stage::Epoch), at_stage(|it| matches!(it, Stage::OutOfRange(_))));
        let (asked, sent) = if !unchecked.is_empty() {
            (Asked::of(&unchecked), ask_epochs(channel, &unchecked))
        } else if !refused.is_empty() {
            (Asked::of(&refused), ask_starts(channel, &refused))
        } else if now < self.fetch_at || self.recheck_unseen(&channel, &ready, now) {
            self.lanes.entry(broker).and_modify(|lane| lane.channel = Some(channel));
            return false;
        } else {
            // Only the first partition with records is sure to get a batch, so those that waited longest come first.
            ready.sort_by_key(|id| self.cursors[id].served);
            let cursors: Vec<_> = ready.iter().map(|id| &self.cursors[id]).collect();
            let wait_ms = if some_wait { PARTIAL_FETCH_WAIT_MS } else { FETCH_WAIT_MS };
            (Asked::of(&cursors), fetch(channel, &cursors, self.response_size(), wait_ms))
        };
        self.send(broker, asked, sent);
        true
    }

    /// Restarts the comparison of the local log with the source for those `ready` partitions that are fetched by topic
    /// name and have been idle for longer than [`UNSEEN_MAX`], since the topic may have been re-created. Returns true
    /// if there were any.
    fn recheck_unseen(
        &mut self,
        channel: &Channel,
        ready: &[TopicIdPartition],
        now: Instant,
    ) -> bool {
        let mut found = false;
        for id in ready {
            if let Some(cursor) = self.cursors.get_mut(id)
                && cursor.stage == Stage::Copy
                && now > cursor.heard_at + UNSEEN_MAX
                && !is_by_id(channel, &[&*cursor])
            {
                cursor.recheck();
                found = true;
            }
        }
        found
    }

    fn response_size(&self) -> i32 {
        let lanes = self.lanes.len().max(1) as u64;
        let size = (RESPONSES_SIZE / lanes).clamp(RESPONSE_SIZES.0, RESPONSE_SIZES.1);
        let size = self.bytes_per_second.map_or(size, |rate| size.min(rate / 4 / lanes).max(1));
        i32::try_from(size).unwrap_or(i32::MAX)
    }

    fn send(&mut self, broker: i32, asked: Asked, sent: Sent) {
        self.lanes.entry(broker).and_modify(|lane| lane.is_busy = true);
        self.in_flight.push(Box::pin(async move { Done::Lane(broker, asked, sent.await) }));
    }
}

impl Asked {
    fn of(cursors: &[&Cursor]) -> Self {
        let sent_ms =
            cursors.first().map_or(0, |it| it.partition.log().with_clock(|clock| clock.now_ms()));
        let mut asked = Self { sent_ms, ..Self::default() };
        for cursor in cursors {
            let (id, name) = (cursor.partition.id(), &cursor.partition.name().topic);
            asked.tickets.insert(id, cursor.ticket);
            if !asked.by_name.contains_key(name) {
                asked.by_name.insert(name.clone(), id.topic_id);
                asked.by_source_id.insert(source_id(cursor), id.topic_id);
            }
        }
        asked
    }
}

/// Returns whether the source compacts each of `topics`. Omits the topics whose configs cannot be read.
async fn compacted(
    source: &Source,
    layout: &Layout,
    topics: &BTreeSet<String>,
) -> BTreeMap<String, bool> {
    let names = Vec::from_iter(topics.iter().map(String::as_str));
    let configs = source.configs(layout, &names).await.unwrap_or_default().into_iter();
    configs
        .filter_map(|(name, all)| {
            Some((
                name,
                all.ok()?
                    .iter()
                    .any(|it| it.key == "cleanup.policy" && it.value.contains("compact")),
            ))
        })
        .gather()
}

fn source_id(cursor: &Cursor) -> TopicId {
    cursor.route.map_or(TopicId::ZERO, |(_, id)| id)
}

fn is_by_id(channel: &Channel, cursors: &[&Cursor]) -> bool {
    channel.version(Api::Fetch).is_ok_and(|it| it >= FETCH_BY_ID)
        && cursors.iter().all(|it| !source_id(it).is_zero())
}

/// Splits `cursors` into runs of consecutive partitions of the same topic.
fn by_topic<'a>(cursors: &'a [&'a Cursor]) -> impl Iterator<Item = &'a [&'a Cursor]> {
    cursors.chunk_by(|a, b| a.partition.id().topic_id == b.partition.id().topic_id)
}

fn ask_epochs(mut channel: Channel, cursors: &[&Cursor]) -> Sent {
    let topics = by_topic(cursors).map(|run| {
        let partitions = run.iter().map(|it| OffsetForLeaderPartition {
            partition: it.partition.id().partition,
            current_leader_epoch: it.source_epoch().0,
            leader_epoch: it.last_epoch().map_or(-1, |epoch| epoch.0),
        });
        let topic = run[0].partition.name().topic.clone().into();
        OffsetForLeaderTopic { topic, partitions: partitions.collect() }
    });
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: topics.collect() };
    Box::pin(async move { channel.call(&request).await.map(|it| (channel, Answer::Epochs(it))) })
}

fn ask_starts(mut channel: Channel, cursors: &[&Cursor]) -> Sent {
    let partitions: Vec<_> =
        cursors.iter().map(|it| (it.partition.name(), it.source_epoch())).collect();
    let request = Bound::Start.request(&partitions);
    Box::pin(async move { channel.call(&request).await.map(|it| (channel, Answer::Starts(it))) })
}

fn fetch(mut channel: Channel, cursors: &[&Cursor], max_bytes: i32, max_wait_ms: i32) -> Sent {
    let topics = by_topic(cursors).map(|run| {
        let partitions = run.iter().map(|it| FetchPartition {
            partition: it.partition.id().partition,
            current_leader_epoch: it.source_epoch().0,
            fetch_offset: it.fetch_offset(),
            partition_max_bytes: if cursors.len() > 1 { max_bytes / 2 + 1 } else { max_bytes },
            ..Default::default()
        });
        let topic = run[0].partition.name().topic.clone().into();
        FetchTopic { topic, topic_id: source_id(run[0]), partitions: partitions.collect() }
    });
    let request = FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes,
        topics: topics.collect(),
        ..Default::default()
    };
    let limit = if is_by_id(&channel, cursors) { FETCH_BY_ID } else { FETCH_BY_ID - 1 };
    Box::pin(async move {
        let version = channel.version(Api::Fetch)?.min(limit);
        let response = channel.call_in(version, &request, FETCH_TIMEOUT).await?;
        Ok((channel, Answer::Fetched(response)))
    })
}
