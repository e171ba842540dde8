//! A stream from one leader broker: its connections, one after the other, and what travels on them.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::subscriptions::{Followed, Subscriptions};
use super::watchdog::Watchdog;
use super::{FollowerStreams, Target};
use crate::broker::disk_watch;
use crate::broker::envelope::stream as envelope;
use crate::broker::metrics::Metrics;
use crate::broker::partition::{NextStep, Partition};
use crate::broker::streams::number::StreamNumber;
use crate::broker::streams::outbox::Outbox;
use crate::broker::streams::ping::Ping;
use crate::net::{FrameReader, FrameWriter, Peers};
use crate::protocol::envelope::Form;
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    AckedPartition, Frame, Kind, Purpose, PushEntry, PushEvent, ReplicaAck, ReplicaPush,
    ReplicaSubscribe, Subscription,
};
use crate::types::log::{debug, error, info, warn};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::tasks::{Ticks, boxed};
use crate::types::{Backoff, NodeId, TopicIdPartition, random};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Pauses before a connection is tried again; jitter comes on top.
const RETRY_MIN: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// Before a partition whose log directory hangs is subscribed again.
const BLOCKED_RETRY: NextStep = NextStep::SubscribeAfter(Duration::from_millis(200));

/// The stream from one leader broker, over all its connections.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) leader: NodeId,
    pub(super) number: StreamNumber,
    pub(super) all: Weak<FollowerStreams>,
    pub(super) metrics: Metrics,
    pub(super) next_slot: Arc<AtomicU32>,
    pub(super) tick: Duration,
    pub(super) watchdog: Mutex<Watchdog>,
    pub(super) state: Mutex<Subscriptions>,
    /// Slots that have more to acknowledge since a flush.
    pub(super) acks: Arc<Outbox>,
    /// There is something to subscribe or to drop.
    pub(super) news: Notify,
    /// The connection that is wanted is another one, or there was none.
    pub(super) reconnect: Notify,
}

impl Stream {
    pub(super) fn set_target(&self, target: Option<Target>) {
        let place = |target: &Option<Target>| {
            target.as_ref().map(|target| (target.peer.clone(), target.incarnation))
        };
        let mut state = self.state.lock();
        if state.target != target {
            state.generation += u64::from(place(&state.target) != place(&target));
            state.target = target;
            self.watchdog.lock().start_over();
            self.reconnect.notify_one();
        }
    }

    pub(super) fn follow(&self, partition: Arc<Partition>, returned_at: Option<Instant>) {
        let mut state = self.state.lock();
        let id = partition.id();
        state.drop_subscription(id);
        if state.followed.is_empty() {
            // Maybe no connection was wanted until now.
            self.reconnect.notify_one();
        }
        state.followed.insert(id, Followed { partition, slot: None, returned_at });
        state.to_subscribe.push(id);
        self.news.notify_one();
    }

    /// Returns the slot that it had.
    pub(super) fn unfollow(&self, id: TopicIdPartition) -> Option<u32> {
        let mut state = self.state.lock();
        let slot = state.followed.get(&id).and_then(|it| it.slot);
        state.drop_subscription(id);
        state.followed.remove(&id);
        if state.followed.is_empty() && !state.is_kept_open {
            self.reconnect.notify_one();
        }
        self.news.notify_one();
        slot
    }

    /// Keeps the connection for as long as the process lives.
    pub(super) async fn run(self: Arc<Self>, peers: Peers) {
        let connections = || {
            let (stream, peers) = (self.clone(), peers.clone());
            Box::pin(async move {
                tokio::select! {
                    biased; // What has arrived counts before the time does.
                    () = stream.clone().keep_connected(peers) => {}
                    () = stream.watch() => {}
                }
            })
        };
        while let Some(blocked) = disk_watch::run_until_blocked(connections()).await {
            warn!(leader = %self.leader, "replica stream blocked by a log directory; reconnecting");
            blocked.abort();
            // The blocked task still waits for these, and would swallow a wake-up of its successor.
            self.news.notify_one();
            self.reconnect.notify_one();
            self.acks.mark(self.next_slot.fetch_add(1, Ordering::Relaxed));
            let stream = self.clone();
            tokio::spawn(boxed(async move {
                // It runs on to its next await once the disk responds, and may disturb the subscriptions.
                let _ = blocked.await;
                stream.state.lock().generation += 1;
                stream.reconnect.notify_one();
            }));
        }
    }

    /// Runs the watchdog.
    async fn watch(&self) {
        let (mut ticks, mut was_failing) = (Ticks::aligned(self.tick), false);
        loop {
            ticks.tick().await;
            let is_wanted = self.state.lock().wanted_connection().is_some();
            if !is_wanted {
                self.watchdog.lock().start_over();
                continue;
            }
            let is_stuck = self.watchdog.lock().on_tick();
            if is_stuck {
                self.state.lock().generation += 1;
                self.reconnect.notify_one();
            }
            self.news.notify_one();
            let failure = self.watchdog.lock().failure(self.tick);
            if failure.is_some() && self.number.is_catch_up {
                self.give_up_catch_up();
            }
            if !std::mem::replace(&mut was_failing, failure.is_some())
                && let Some(failure) = failure
            {
                warn!(leader = %self.leader, error = failure.error, "cannot replicate from a broker");
            }
        }
    }

    async fn keep_connected(self: Arc<Self>, peers: Peers) {
        // After a longer pause, the controller would demote this broker for a fault that is over.
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX.min(self.tick));
        loop {
            let wanted = self.state.lock().wanted_connection();
            let Some((target, generation)) = wanted else {
                self.reconnect.notified().await;
                backoff.reset();
                continue;
            };
            let connected = tokio::select! {
                biased;
                connected = self.connect(&peers, &target) => connected,
                // An attempt to reach the leader's previous process may get no answer.
                () = self.superseded(generation) => {
                    backoff.reset();
                    continue;
                }
            };
            match connected {
                Ok((reader, writer)) => {
                    backoff.reset();
                    self.serve(generation, reader, writer, peers.form()).await;
                }
                Err(reason) => {
                    self.watchdog.lock().on_error(&reason);
                    debug!(leader = %self.leader, peer = %target.peer, reason, "cannot connect replica stream");
                }
            }
            tokio::select! {
                () = tokio::time::sleep(with_jitter(backoff.next_pause())) => {}
                () = self.reconnect.notified() => backoff.reset(),
            }
        }
    }

    async fn connect(
        &self,
        peers: &Peers,
        target: &Target,
    ) -> Result<(FrameReader, FrameWriter), String> {
        let opened = timeout(CONNECT_TIMEOUT, peers.open_stream(&target.peer, Purpose::Replica));
        let (reader, writer, hello) = opened
            .await
            .map_err(|_| format!("no connection within {CONNECT_TIMEOUT:?}"))?
            .map_err(|error| error.to_string())?;
        if (hello.node_id, hello.incarnation) != (self.leader, target.incarnation) {
            // It has restarted and the image does not know yet, or it is somebody else: nothing to follow there.
            return Err(format!("node {}, incarnation {}", hello.node_id, hello.incarnation));
        }
        Ok((reader, writer))
    }

    async fn serve(&self, generation: u64, reader: FrameReader, writer: FrameWriter, form: Form) {
        let StreamNumber { index, is_catch_up } = self.number;
        info!(leader = %self.leader, index, is_catch_up, "replica stream connected");
        self.watchdog.lock().on_connected();
        self.start_over();
        let ended = tokio::select! {
            biased;
            ended = self.exchange(reader, writer, form) => ended,
            () = self.superseded(generation) => Err(io::Error::other("the stream was superseded")),
        };
        self.start_over();
        self.watchdog.lock().on_error("the replica stream keeps ending");
        match ended {
            Ok(()) => info!(leader = %self.leader, "replica stream closed by the leader"),
            Err(error) => info!(leader = %self.leader, %error, "replica stream ended"),
        }
    }

    fn start_over(&self) {
        let slots = self.state.lock().start_over();
        for (slot, partition) in slots {
            partition.when_unblocked(move |partition| partition.end_subscription(slot));
        }
    }

    async fn superseded(&self, generation: u64) {
        loop {
            self.reconnect.notified().await;
            let wanted = self.state.lock().wanted_connection();
            if wanted.is_none_or(|(_, wanted)| wanted != generation) {
                return;
            }
        }
    }

    /// Applies pushes and acknowledges them, in one loop that needs no wake-up in between. Nothing is read during a
    /// write, which cannot deadlock because the leader always reads.
    async fn exchange(&self, mut reader: FrameReader, mut writer: FrameWriter, form: Form) -> io::Result<()> {
        let (mut ack, mut buffered_size) = (ReplicaAck::default(), 0);
        if let Some(frame) = self.number.to_frame() {
            writer.write_frame(&form.frame(frame)).await?;
        }
        loop {
            let next_retry = self.state.lock().take_due_retries(Instant::now());
            if let Some(request) = self.take_subscriptions() {
                self.watchdog.lock().on_subscribed(request.add.len() + request.drop.len());
                writer.write_frame(&Frame::new(Kind::ReplicaSubscribe, 0, &request)).await?;
            }
            let flushed = self.acks.take_due().into_iter();
            ack.partitions.extend(flushed.filter_map(|slot| self.take_ack(slot)));
            if !ack.partitions.is_empty() {
                writer.write_bytes(&Frame::new(Kind::ReplicaAck, 0, &ack).encode_head()).await?;
                ack.partitions.clear();
            }
            for frame in self.acks.take_posted() {
                writer.write_frame(&frame).await?;
            }
            if std::mem::replace(&mut buffered_size, reader.buffered_size()) < buffered_size {
                self.watchdog.lock().on_bytes();
            }
            let ping = self.watchdog.lock().take_ping();
            if let Some(ping) = ping {
                writer.write_frame(&form.frame(ping.to_frame())).await?;
            }
            let retry = async {
                match next_retry {
                    Some(at) => sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            let mut frame = tokio::select! {
                biased; // The other branches only wake the loop, so they cannot starve.
                frame = reader.read_frame() => frame?,
                () = self.news.notified() => continue,
                () = self.acks.due() => continue,
                () = retry => continue,
            };
            loop {
                let Some(push) = frame else { return Ok(()) };
                disk_watch::append_together(|| self.on_push(push, &mut ack.partitions))?;
                if !reader.has_frame() {
                    break;
                }
                frame = reader.read_frame().await?;
            }
        }
    }

    /// Adds to `acks` what can be acknowledged at once.
    fn on_push(&self, frame: Frame, acks: &mut Vec<AckedPartition>) -> io::Result<()> {
        self.watchdog.lock().on_bytes();
        if Ping::is_in(&frame) {
            self.watchdog.lock().on_ping_returned();
            return Ok(());
        }
        if let Some(slot) = envelope::slot_of(&frame) {
            if let Some(partition) = self.usable_partition(slot) {
                let next = envelope::on_push(&frame, slot, &partition, &self.acks);
                self.go_on(slot, partition.id(), next);
            }
            return Ok(());
        }
        if frame.kind != Kind::ReplicaPush {
            return Err(malformed(format!("unexpected {:?} frame", frame.kind)));
        }
        let push: ReplicaPush = frame.body().map_err(|error| malformed(error.to_string()))?;
        let mut rest = &frame.payload[..];
        for PushEntry { slot, event } in push.entries {
            if let PushEvent::Refused { code: ErrorCode::StaleBrokerEpoch, .. } = event {
                // The hello told an epoch that is not the present one any more: say hello again.
                return Err(io::Error::other(
                    "stale broker epoch: the leader has a newer registration of this broker",
                ));
            }
            let mut batches: &[u8] = &[];
            if let PushEvent::Batches { size, .. } = event {
                (batches, rest) = rest
                    .split_at_checked(size as usize)
                    .ok_or_else(|| malformed("batch sizes exceed the frame payload".to_owned()))?;
            }
            // An unknown slot was given up while the push was under way.
            if let Some(partition) = self.usable_partition(slot) {
                self.metrics.replicated_in_bytes.inc_by(batches.len() as u64);
                acks.extend(self.on_event(slot, &partition, &event, batches));
            }
        }
        Ok(())
    }

    /// Returns what can be acknowledged at once.
    fn on_event(
        &self,
        slot: u32,
        partition: &Partition,
        event: &PushEvent,
        batches: &[u8],
    ) -> Option<AckedPartition> {
        let next = match *event {
            PushEvent::Batches { fetch_offset, high_watermark, log_start_offset, size } => {
                let appended = partition.append_from_leader(
                    slot,
                    fetch_offset,
                    batches,
                    high_watermark,
                    log_start_offset,
                );
                match appended {
                    Ok(acked) => {
                        self.on_appended(partition, fetch_offset, size, high_watermark);
                        return acked;
                    }
                    Err(error) => Err(error),
                }
            }
            PushEvent::Diverging { epoch, end_offset } => {
                partition.on_diverging(slot, epoch, end_offset).map(|()| NextStep::SubscribeAgain)
            }
            PushEvent::Refused { code, log_start_offset, end_offset } => {
                partition.on_refused(slot, code, log_start_offset, end_offset)
            }
        };
        let next = next.unwrap_or_else(|error| {
            match error.next_step() {
                NextStep::Ignore => {}
                // The partition has emptied its log, and has logged why.
                _ if error.is_gap() && partition.log().is_blank() => {}
                // The log directory has said what is wrong.
                NextStep::AwaitImage if error.is_storage() => {
                    debug!(partition = %partition.name(), %error, "replication failed; waiting for new metadata");
                }
                NextStep::AwaitImage => {
                    crate::types::probes::mark!("a follower stops on an error");
                    error!(partition = %partition.name(), %error, "replication failed; waiting for new metadata");
                }
                _ => warn!(partition = %partition.name(), %error, "replication failed; resubscribing"),
            }
            error.next_step()
        });
        self.go_on(slot, partition.id(), next);
        None
    }

    fn go_on(&self, slot: u32, id: TopicIdPartition, next: NextStep) {
        let mut state = self.state.lock();
        match next {
            NextStep::Ignore => return,
            NextStep::SubscribeAgain => state.to_subscribe.push(id),
            NextStep::SubscribeAfter(pause) => {
                state.retries.push((Instant::now() + with_jitter(pause), id));
            }
            NextStep::AwaitImage => {}
        }
        state.end_slot(slot);
        state.to_drop.push(slot);
        self.news.notify_one();
    }

    fn take_ack(&self, slot: u32) -> Option<AckedPartition> {
        self.usable_partition(slot)?.take_ack(slot)
    }

    /// The partition of a slot. If its log directory hangs, the slot ends instead.
    fn usable_partition(&self, slot: u32) -> Option<Arc<Partition>> {
        let partition = self.state.lock().by_slot.get(&slot).cloned()?;
        if !partition.is_blocked() {
            return Some(partition);
        }
        self.go_on(slot, partition.id(), BLOCKED_RETRY);
        partition.when_unblocked(move |partition| partition.end_subscription(slot));
        None
    }

    /// Subscribes everything that waits for it. Partitions are called outside of this stream's lock.
    fn take_subscriptions(&self) -> Option<ReplicaSubscribe> {
        let (to_subscribe, drop) = {
            let mut state = self.state.lock();
            (std::mem::take(&mut state.to_subscribe), std::mem::take(&mut state.to_drop))
        };
        let add: Vec<_> = to_subscribe.into_iter().filter_map(|id| self.subscribe(id)).collect();
        (!add.is_empty() || !drop.is_empty()).then_some(ReplicaSubscribe { add, drop })
    }

    fn subscribe(&self, id: TopicIdPartition) -> Option<Subscription> {
        let (slot, partition) = {
            let mut state = self.state.lock();
            // Listed twice, or not followed any more.
            let followed = state.followed.get_mut(&id).filter(|it| it.slot.is_none())?;
            // Under the lock, so that the stream which gets the partition next takes a higher one.
            let slot = self.next_slot.fetch_add(1, Ordering::Relaxed);
            followed.slot = Some(slot);
            let partition = followed.partition.clone();
            state.by_slot.insert(slot, partition.clone());
            (slot, partition)
        };
        if partition.is_blocked() {
            self.go_on(slot, id, BLOCKED_RETRY);
            return None;
        }
        let subscription = partition.follower_subscription(self.leader, slot, &self.acks);
        if subscription.is_none() {
            // The image has moved on; the reconciler is about to say where to, or has said so.
            self.state.lock().end_slot(slot);
        }
        subscription
    }
}

fn with_jitter(pause: Duration) -> Duration {
    // Up to a quarter on top, so that brokers that lost the same peer do not come back in step.
    let share = u32::try_from(random::seed() % 256).unwrap_or(0);
    pause + pause * share / 1024
}

fn malformed(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::net::{Identity, Limits};
    use crate::types::HostPort;

    #[tokio::test]
    async fn an_unanswered_attempt_is_dropped_when_the_leader_registers_again() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = silent.local_addr().unwrap().port();
        let new_process = || Target {
            peer: HostPort { host: "127.0.0.1".to_owned(), port },
            incarnation: random::uuid(),
            is_unfenced: true,
        };
        let stream = Arc::new(Stream {
            leader: NodeId(1),
            number: StreamNumber::regular(0),
            all: Weak::new(),
            metrics: Metrics::default(),
            next_slot: Arc::default(),
            tick: Duration::from_secs(1),
            watchdog: Mutex::default(),
            state: Mutex::new(Subscriptions { is_kept_open: true, ..Subscriptions::default() }),
            acks: Arc::default(),
            news: Notify::new(),
            reconnect: Notify::new(),
        });
        stream.set_target(Some(new_process()));
        let identity = Arc::new(Identity::new(NodeId(2), random::uuid(), None));
        let mut connecting =
            pin!(stream.clone().keep_connected(Peers::new(identity, Limits::DEFAULT)));
        let attempt = tokio::select! {
            accepted = silent.accept() => accepted.unwrap().0,
            () = &mut connecting => unreachable!("the loop never ends"),
        };

        stream.set_target(Some(new_process()));
        assert_eq!(connecting.as_mut().now_or_never(), None);

        // The stream is not polled again, so its connection timeout cannot be what closes the socket.
        let mut attempt = attempt.into_std().unwrap();
        attempt.set_nonblocking(false).unwrap();
        attempt.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        attempt.read_to_end(&mut Vec::new()).expect("the follower closes the attempt");
    }
}
