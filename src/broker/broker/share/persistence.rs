//! The task of one share-partition: loads its state from the group's coordinator, stores each change, and
//! expires acquisition locks.
//!
//! One write is in flight at a time and carries the whole state. While the coordinator moves, writes are retried and
//! locks stay valid.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::dead_letters;
use super::partition::SharePartition;
use crate::broker::{Broker, cold_read};
use crate::coordinator::group::share::window::{Tally, Window};
use crate::coordinator::{InternalTopic, partition_of};
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    Kind, OffsetQuery, ShareSnapshot, ShareStateAction, ShareStateReply, ShareStateRequest,
};
use crate::types::log::{debug, warn};
use crate::types::metrics::shortened;
use crate::types::probes::mutated;
use crate::types::{Backoff, LeaderEpoch, Offset, TimestampMs, TopicIdPartition, random, time};

const CALL_TIMEOUT: Duration = Duration::from_secs(6);
/// The pauses between retries of a load or a write.
pub(super) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
/// A share-partition without fetches or locks is dropped after this time.
const IDLE_MS: TimestampMs = 60_000;
/// A failing load of a share-partition is abandoned this long after the last fetch.
const LOAD_IDLE_MS: TimestampMs = 5_000;
/// How often a share-partition with fetches but no writes asks the coordinator whether its state is still current.
const CHECK_MS: TimestampMs = 5_000;

/// Loads and persists a share-partition until it is idle, fenced, or led by another broker.
pub(super) async fn keep(broker: Weak<Broker>, shared: Arc<SharePartition>) {
    let mut task = Task { broker: &broker, shared: &shared, writer: 0, backoff: BACKOFF };
    let code = tokio::select! {
        biased;
        Err(code) = task.run() => code,
        Err(code) = dead_letters::keep(&broker, &shared) => code,
    };
    let (group, partition) = (shortened(&shared.group), shared.partition.name());
    debug!(group, %partition, reason = code.name(), "share-partition unloaded");
    shared.end(code);
    if let Some(broker) = broker.upgrade() {
        broker.metrics.workload.shares.forget(&shared);
    }
}

struct Task<'a> {
    broker: &'a Weak<Broker>,
    shared: &'a Arc<SharePartition>,
    writer: i64,
    backoff: Backoff,
}

impl Task<'_> {
    async fn run(&mut self) -> Result<(), ErrorCode> {
        while let Err(code) = Box::pin(self.load(self.while_leading()?)).await {
            let is_wanted = {
                let mut state = self.shared.state.lock();
                let previous = state.load_failure.replace(code);
                if previous.is_none() {
                    state.wake_fetches();
                }
                if previous != Some(code) && code == ErrorCode::PolicyViolation {
                    let group = shortened(&self.shared.group);
                    warn!(
                        group,
                        "cannot start a share-partition: its coordinator has reached the limit on offsets"
                    );
                }
                state.used_ms + LOAD_IDLE_MS > time::steady_ms()
            };
            if !is_wanted {
                return Err(code);
            }
            sleep(self.backoff.next_pause()).await;
        }
        loop {
            let broker = self.while_leading()?;
            let (action, version) = match self.next(&broker)? {
                Ok(next) => next,
                Err(wait) => {
                    drop(broker);
                    let _ = timeout(wait, self.shared.work.notified()).await;
                    continue;
                }
            };
            match self.call(&broker, action).await {
                Ok(_) => {
                    self.backoff.reset();
                    self.shared.stored.send_modify(|stored| *stored = stored.and(Ok(version)));
                }
                Err(code @ (ErrorCode::FencedStateEpoch | ErrorCode::GroupIdNotFound)) => {
                    return Err(code);
                }
                Err(_) => sleep(self.backoff.next_pause()).await,
            }
        }
    }

    fn while_leading(&self) -> Result<Arc<Broker>, ErrorCode> {
        let partition = &self.shared.partition;
        if partition.is_withdrawn() {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        let leads = partition.is_leader() && self.shared.follows(partition);
        self.broker.upgrade().filter(|_| leads).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Expires the acquisition locks that are due. Returns the next call to make to the group coordinator, with the
    /// number of the last state change that it covers, or else how long to wait.
    fn next(
        &self,
        broker: &Broker,
    ) -> Result<Result<(ShareStateAction, i64), Duration>, ErrorCode> {
        let now_ms = time::steady_ms();
        if self.shared.look(Window::next_expiry_ms).flatten().is_some_and(|it| it <= now_ms) {
            let limits = broker.share_config(&self.shared.group).limits;
            self.shared.change(&limits, |window| {
                let tally = window.expire(&limits, now_ms);
                broker.metrics.workload.shares.metrics.count(&tally);
                (tally != Tally::default(), ())
            });
        }
        let stored = (*self.shared.stored.borrow())?;
        let state = &mut *self.shared.state.lock();
        let window = state.window.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let sequence = state.version;
        if sequence > stored {
            state.check_ms = now_ms + CHECK_MS;
            return Ok(Ok((
                ShareStateAction::Write { sequence, snapshot: window.snapshot() },
                sequence,
            )));
        }
        if state.check_ms <= state.used_ms {
            state.check_ms = now_ms + CHECK_MS;
            return Ok(Ok((ShareStateAction::Check, stored)));
        }
        let has_dead_letters = window.dead_letters().next().is_some();
        let idle_ms = if has_dead_letters { now_ms } else { state.used_ms } + IDLE_MS;
        let due_ms = window.next_expiry_ms().unwrap_or(idle_ms);
        if idle_ms <= now_ms && window.next_expiry_ms().is_none() {
            state.end();
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(Err(Duration::from_millis(u64::try_from(due_ms - now_ms).unwrap_or(0))))
    }

    async fn load(&mut self, broker: Arc<Broker>) -> Result<(), ErrorCode> {
        // A new token each time, so that a load that arrives late cannot take over the writes of this one.
        self.writer = random::seed().cast_signed() | 1;
        let loaded = self.call(&broker, ShareStateAction::Load).await?;
        let (mut snapshot, written_epoch) = loaded.ok_or(ErrorCode::UnknownServerError)?;
        let (config, log) = (broker.share_config(&self.shared.group), self.shared.partition.log());
        if snapshot.start_offset < 0 {
            snapshot.start_offset = self.reset_offset(&broker, config.committed_only).await?;
        }
        let mut window = Window::load(&snapshot, config.limits.deliveries_max);
        if written_epoch < log.latest_epoch()
            && let Some((_, end)) = log.end_offset_for_epoch(written_epoch)
        {
            window.truncate(end);
        }
        if mutated!(SkipRecordsOnShareLoad) {
            window.trim(snapshot.start_offset + 10);
        }
        let mut state = self.shared.state.lock();
        if !state.has_ended {
            (state.window, state.load_failure, state.version) = (Some(window), None, 1);
            state.wake_fetches();
        }
        Ok(())
    }

    /// Returns the start offset of a new share-partition, according to `share.auto.offset.reset`.
    async fn reset_offset(
        &self,
        broker: &Broker,
        committed_only: bool,
    ) -> Result<Offset, ErrorCode> {
        let query = broker.reset_query(&self.shared.group);
        let id = self.shared.partition.id();
        let find = |query| broker.find_offset(id, query, LeaderEpoch::NONE, committed_only);
        // The end first: records that arrive during the search are not skipped.
        let end = find(OffsetQuery::Latest).answer().await.map_err(|error| error.code)?.offset;
        let search = cold_read::run(matches!(query, OffsetQuery::Timestamp(_)), || find(query));
        let found = search.await.answer().await.map_err(|error| error.code)?.offset;
        Ok(if found < 0 { end } else { found.min(end) })
    }

    async fn call(
        &self,
        broker: &Broker,
        action: ShareStateAction,
    ) -> Result<Option<(ShareSnapshot, LeaderEpoch)>, ErrorCode> {
        if mutated!(SkipShareStateWrite) && matches!(action, ShareStateAction::Write { .. }) {
            return Ok(None);
        }
        let request = ShareStateRequest {
            group: self.shared.group.to_string(),
            partition: self.shared.partition.id(),
            leader_epoch: self.shared.state.lock().leader_epoch,
            writer: self.writer,
            action,
        };
        let image = broker.control.images().borrow().clone();
        let (topic_id, count) =
            InternalTopic::ConsumerOffsets.find(&image).ok_or(ErrorCode::GroupIdNotFound)?;
        let shard = TopicIdPartition { topic_id, partition: partition_of(&request.group, count) };
        let leader = image.partition(shard).and_then(|it| it.leader.known());
        let leader = leader.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let answer = async {
            if leader == broker.node_id() {
                return timeout(CALL_TIMEOUT, broker.share_state_here(request)).await.ok();
            }
            let answer = broker.call_peer(leader, Kind::ShareState, &request, CALL_TIMEOUT).await;
            answer.ok().map(|(reply, _)| reply)
        };
        let reply = broker.while_led(leader, &[shard], answer).await.flatten();
        reply.ok_or(ErrorCode::CoordinatorNotAvailable)?.loaded
    }
}

impl Broker {
    /// Serves a share state request (load, write or check) on the group's coordinator.
    pub(super) async fn share_state_here(&self, request: ShareStateRequest) -> ShareStateReply {
        let shards = &self.coordinators.groups;
        let partition = shards.partition_of(&request.group);
        let reply =
            shards.run_on(partition, move |shard, turn| shard.on_share_state(&request, turn));
        reply.await.unwrap_or_else(|code| ShareStateReply { loaded: Err(code) })
    }
}
