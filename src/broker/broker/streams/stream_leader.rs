//! The leader's side of a replica stream: what one follower broker is sent (design D6).
//!
//! One task per stream. It waits until partitions have something for the follower (the [`Outbox`]), gathers whole
//! batches of many partitions into one frame up to a byte budget, round-robin, and writes it; between writes it takes
//! acknowledgements, which move high watermarks. Back-pressure is TCP's. A frame begins with the entries that
//! partitions have staged, which need no read.
//!
//! Invariant: idle partitions cost nothing here, no task, timer or message.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::Shutdown;
use std::sync::Arc;

use bytes::{Buf, BufMut, BytesMut};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::number::{CONNECTIONS_MAX, StreamNumber};
use super::outbox::{Outbox, Staged};
use super::ping::Ping;
use super::throttle::{Throttle, Turn};
use crate::broker::envelope::stream as envelope;
use crate::broker::membership::departures::Departures;
use crate::broker::metrics::Metrics;
use crate::broker::partition::Partition;
use crate::broker::publication::Publication;
use crate::broker::registry::Registry;
use crate::broker::{cold_read, disk_watch};
use crate::codec;
use crate::net::{self, FrameReader, FrameWriter, SendBuffer};
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    AckedPartition, Frame, FrameHeader, Kind, NodeHello, PushEntry, PushEvent, ReplicaAck,
    ReplicaPush, ReplicaSubscribe, Subscription,
};
use crate::types::gather::Gather;
use crate::types::hashing::HashMap;
use crate::types::log::{debug, info, warn};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::tasks::boxed;
use crate::types::{MetadataIndex, NodeId};

/// Bytes of batches in one frame, give or take one batch.
const FRAME_BUDGET: usize = 1 << 20;
/// The least that a partition gets of a frame that many share, if it has more. Each waits for a turn of all others.
const SHARE_MIN: usize = 64 << 10;
/// The buffers of a larger frame head are not kept for the next frame.
const HEAD_KEPT_MAX: usize = 64 << 10;
/// One of so many frames begins with partitions that catch up, however much those in sync have to send.
const CATCH_UP_EVERY: u32 = 4;

/// The streams of all followers.
#[derive(Debug)]
pub(in crate::broker) struct LeaderStreams {
    registry: Arc<Registry>,
    publication: Arc<Publication>,
    metrics: Metrics,
    departures: Arc<Departures>,
    throttle: Arc<Throttle>,
    /// The newest connections of each follower that the data runtime has not taken yet.
    accepted: Mutex<HashMap<NodeId, VecDeque<Accepted>>>,
}

type Accepted = (NodeHello, FrameReader, FrameWriter);

impl LeaderStreams {
    pub(in crate::broker) fn new(
        registry: Arc<Registry>,
        publication: Arc<Publication>,
        metrics: Metrics,
        departures: Arc<Departures>,
        throttle: Throttle,
    ) -> Self {
        let (throttle, accepted) = (Arc::new(throttle), Mutex::default());
        Self { registry, publication, metrics, departures, throttle, accepted }
    }

    /// Returns the task for a new connection. While a disk blocks the data runtime, followers keep replacing theirs.
    pub(in crate::broker) fn accept(
        self: Arc<Self>,
        node: NodeHello,
        reader: FrameReader,
        writer: FrameWriter,
    ) -> impl Future<Output = ()> + Send {
        {
            let mut accepted = self.accepted.lock();
            let waiting = accepted.entry(node.node_id).or_default();
            waiting.push_front((node, reader, writer));
            waiting.truncate(CONNECTIONS_MAX);
        }
        async move {
            let oldest = self.accepted.lock().get_mut(&node.node_id).and_then(VecDeque::pop_back);
            if let Some((node, reader, writer)) = oldest {
                self.serve(node, reader, writer).await;
            }
        }
    }

    /// Serves a follower until its connection ends. Runs on the data runtime.
    pub(in crate::broker) async fn serve(
        self: Arc<Self>,
        node: NodeHello,
        reader: FrameReader,
        writer: FrameWriter,
    ) {
        let socket = disk_watch::current().and_then(|_| reader.duplicate_socket().ok());
        let serving = Box::pin(self.serve_stream(node, reader, writer));
        if disk_watch::run_until_blocked(serving).await.is_some()
            && let Some(socket) = socket
        {
            warn!(follower = %node.node_id, "replica stream blocked by a log directory; closing it");
            // The follower reconnects. The blocked task finds its connection closed when the disk responds.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    async fn serve_stream(
        self: Arc<Self>,
        node: NodeHello,
        reader: FrameReader,
        writer: FrameWriter,
    ) {
        let (follower, broker_epoch) = (node.node_id, node.broker_epoch);
        // The connection was accepted by the control runtime; its bytes are the data runtime's work.
        let (reader, writer) = match net::rehome(reader, writer) {
            Ok(halves) => halves,
            Err(error) => {
                warn!(%follower, %error, "cannot accept replica stream");
                return;
            }
        };
        info!(%follower, %broker_epoch, "replica stream opened");
        let superseded = self.departures.on_connected(follower);
        let stream = Stream::new(
            self.registry.clone(),
            self.publication.clone(),
            self.metrics.clone(),
            self.throttle.clone(),
            node,
        );
        let on_numbered = |number| self.departures.on_numbered(follower, &superseded, number);
        // From before the first subscription is looked at, so that no image passes unseen.
        let applied = self.publication.applied();
        // Both halves in one task, so that an ack and the push it causes need no hand-off between threads. Neither
        // future is dropped before the connection ends.
        let ended = tokio::select! {
            biased; // What an ack or a new image makes writable is written in the same turn.
            ended = stream.read(reader, on_numbered) => ended,
            () = stream.follow_images(applied) => Ok(()),
            ended = stream.write(writer) => ended,
            () = superseded.notified() => Err(io::Error::other("the follower opened a newer stream")),
        };
        stream.unsubscribe_all();
        self.departures.on_ended(follower, &superseded);
        match ended {
            Ok(()) => info!(%follower, %broker_epoch, "replica stream closed by the follower"),
            Err(error) => info!(%follower, %broker_epoch, %error, "replica stream ended"),
        }
    }
}

pub(in crate::broker) struct Stream {
    registry: Arc<Registry>,
    publication: Arc<Publication>,
    metrics: Metrics,
    throttle: Arc<Throttle>,
    node: NodeHello,
    outbox: Arc<Outbox>,
    /// What the follower subscribed.
    slots: Mutex<HashMap<u32, Arc<Partition>>>,
    /// Subscriptions under a leader epoch that this broker has not heard of yet: they wait for its image.
    early: Mutex<Vec<Subscription>>,
    /// Subscriptions that were refused.
    refusals: Mutex<Vec<PushEntry>>,
}

impl Stream {
    pub(in crate::broker) fn new(
        registry: Arc<Registry>,
        publication: Arc<Publication>,
        metrics: Metrics,
        throttle: Arc<Throttle>,
        node: NodeHello,
    ) -> Self {
        Self {
            registry,
            publication,
            metrics,
            throttle,
            node,
            outbox: Arc::new(Outbox::with_staging()),
            slots: Mutex::default(),
            early: Mutex::default(),
            refusals: Mutex::default(),
        }
    }

    fn follower(&self) -> NodeId {
        self.node.node_id
    }

    async fn read(
        &self,
        mut reader: FrameReader,
        on_numbered: impl FnOnce(StreamNumber),
    ) -> io::Result<()> {
        let mut on_numbered = Some(on_numbered);
        while let Some(frame) = reader.read_frame().await? {
            if let Some(on_numbered) = on_numbered.take() {
                let number = StreamNumber::from_frame(&frame).map_err(io::Error::other)?;
                on_numbered(number.unwrap_or(StreamNumber::FIRST));
                if number.is_some() {
                    continue;
                }
            }
            match frame.kind {
                Kind::ReplicaAck => {
                    let ack: ReplicaAck = frame.body().map_err(invalid_data)?;
                    ack.partitions.iter().for_each(|acked| self.on_ack(acked));
                }
                Kind::ReplicaSubscribe => self.on_subscribe(&frame.body().map_err(invalid_data)?),
                _ if let Some(slot) = envelope::slot_of(&frame) => self.on_envelope(slot, &frame),
                _ if Ping::is_in(&frame) => {
                    Ping::answer(&frame, &self.outbox).map_err(io::Error::other)?;
                }
                kind => {
                    let reason = format!("unexpected {kind:?} frame on a replica stream");
                    return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
                }
            }
        }
        Ok(())
    }

    pub(in crate::broker) fn on_ack(&self, acked: &AckedPartition) {
        let partition = self.slots.lock().get(&acked.slot).cloned();
        match partition {
            Some(partition) if partition.is_blocked() => self.suspend(acked.slot),
            Some(partition) => partition.on_ack(self.follower(), acked),
            // Otherwise it was dropped while the ack was under way.
            None => self.update_early(acked),
        }
    }

    fn on_envelope(&self, slot: u32, frame: &Frame) {
        let partition = self.slots.lock().get(&slot).cloned();
        match partition {
            Some(partition) if partition.is_blocked() => self.suspend(slot),
            Some(partition) => envelope::on_reply(frame, slot, &partition, &self.outbox),
            // The subscription has ended, or still waits for its image.
            None => {}
        }
    }

    pub(in crate::broker) fn on_subscribe(&self, request: &ReplicaSubscribe) {
        self.outbox.on_busy();
        for &slot in &request.drop {
            let dropped = self.slots.lock().remove(&slot);
            if let Some(partition) = dropped {
                self.unsubscribe(&partition, slot);
            }
        }
        let dropped: BTreeSet<_> = request.drop.iter().gather();
        self.early.lock().retain(|early| !dropped.contains(&early.slot));
        for subscription in &request.add {
            self.admit(subscription);
        }
    }

    /// The follower has synced more since it subscribed. It says so once, and the high watermark may wait for it.
    fn update_early(&self, acked: &AckedPartition) {
        let mut early = self.early.lock();
        if let Some(subscription) = early.iter_mut().find(|early| early.slot == acked.slot) {
            subscription.durable_offset = acked.durable_offset;
            subscription.log_start_offset = acked.log_start_offset;
        }
    }

    /// Tries again whenever the partitions of this broker follow a later image.
    async fn follow_images(&self, mut applied: watch::Receiver<MetadataIndex>) {
        while applied.changed().await.is_ok() {
            self.admit_early();
        }
    }

    pub(in crate::broker) fn admit_early(&self) {
        let early = std::mem::take(&mut *self.early.lock());
        if !early.is_empty() {
            self.outbox.on_busy();
        }
        early.iter().for_each(|subscription| self.admit(subscription));
    }

    fn admit(&self, subscription: &Subscription) {
        if self.registry.get(subscription.partition).is_some_and(|it| it.is_blocked()) {
            return self.suspend(subscription.slot);
        }
        let Err(event) = self.subscribe(subscription) else { return };
        if self.is_early(subscription) {
            self.early.lock().push(subscription.clone());
            return;
        }
        debug!(follower = %self.follower(), ?subscription, ?event, "subscription refused");
        self.refusals.lock().push(PushEntry { slot: subscription.slot, event });
        // No partition has this slot: the mark only wakes the writer.
        self.outbox.mark(subscription.slot);
    }

    /// Whether the follower's image is ahead of what the partitions here follow.
    fn is_early(&self, subscription: &Subscription) -> bool {
        match self.registry.get(subscription.partition) {
            Some(partition) => partition.leader_epoch() < subscription.leader_epoch,
            None => self
                .publication
                .with_image(|image| image.partition(subscription.partition).is_none()),
        }
    }

    fn subscribe(&self, subscription: &Subscription) -> Result<(), PushEvent> {
        let unknown = PushEvent::Refused {
            code: ErrorCode::UnknownTopicOrPartition,
            log_start_offset: -1,
            end_offset: -1,
        };
        let partition = self.registry.get(subscription.partition).ok_or(unknown)?;
        // First the slot, then the partition that marks it.
        self.slots.lock().insert(subscription.slot, partition.clone());
        let broker_epoch = self.node.broker_epoch;
        partition
            .subscribe(self.follower(), broker_epoch, subscription, &self.outbox)
            .inspect_err(|_| _ = self.slots.lock().remove(&subscription.slot))
    }

    /// Ends a slot whose log directory hangs. The follower subscribes again after a pause.
    fn suspend(&self, slot: u32) {
        let subscribed = self.slots.lock().remove(&slot);
        if let Some(partition) = subscribed {
            self.unsubscribe(&partition, slot);
        }
        let code = ErrorCode::KafkaStorageError;
        let event = PushEvent::Refused { code, log_start_offset: -1, end_offset: -1 };
        self.refusals.lock().push(PushEntry { slot, event });
        self.outbox.mark(slot);
    }

    fn unsubscribe(&self, partition: &Arc<Partition>, slot: u32) {
        let follower = self.follower();
        partition.when_unblocked(move |partition| partition.unsubscribe(follower, slot));
    }

    fn unsubscribe_all(&self) {
        let slots = std::mem::take(&mut *self.slots.lock());
        for (slot, partition) in slots {
            self.unsubscribe(&partition, slot);
        }
    }

    async fn write(&self, mut writer: FrameWriter) -> io::Result<()> {
        let mut push = Push::default();
        loop {
            if push.is_done() {
                push.give_back_memory();
                self.outbox.due().await;
            }
            let has_frame = self.next_frame(&mut push);
            // What was posted while the batches were read concerns them.
            for frame in self.outbox.take_posted() {
                writer.write_frame(&self.publication.image().form().frame(frame)).await?;
            }
            if has_frame {
                push.encode_head();
                let [staged, read] = push.payloads();
                writer.write_chain(Buf::chain(&push.head[..], staged).chain(read)).await?;
                self.metrics.replicated_out_bytes.inc_by((staged.len() + read.len()) as u64);
            }
        }
    }

    /// Makes the next frame of what is due. `false`: there is nothing to send now.
    pub(in crate::broker) fn next_frame(&self, push: &mut Push) -> bool {
        let marked = self.outbox.take_due_with(&mut push.staged);
        self.line_up(marked, push);
        self.gather(push)
    }

    /// Writes wait for followers in sync. Behind thousands of partitions that catch up, those would lose their place in
    /// the ISR before their turn comes.
    pub(in crate::broker) fn line_up(&self, mut marked: Vec<u32>, push: &mut Push) {
        if self.outbox.take_order_change() {
            marked.extend(push.dirty.drain(..));
        }
        if push.is_done() && marked.len() <= FRAME_BUDGET / SHARE_MIN {
            // All have a turn soon.
            push.urgent.extend(marked);
            return;
        }
        for slot in marked {
            let partition = self.slots.lock().get(&slot).cloned();
            let is_in_sync =
                partition.is_some_and(|it| !it.is_blocked() && it.is_in_sync(self.follower()));
            let queue = if is_in_sync { &mut push.urgent } else { &mut push.dirty };
            queue.push_back(slot);
        }
    }

    /// Makes the next frame of the slots that are dirty. `false`: there is nothing to send now. A partition that has
    /// more than its turn allows marks itself again, so that the others come first.
    pub(in crate::broker) fn gather(&self, push: &mut Push) -> bool {
        push.payload.truncate(0);
        push.frame = push.frame.wrapping_add(1);
        push.entries.clear();
        push.entries.append(&mut push.staged.entries);
        push.entries.extend(std::mem::take(&mut *self.refusals.lock()));
        while push.payload.len() < FRAME_BUDGET
            && let Some((slot, others)) = push.next_slot()
        {
            let left = FRAME_BUDGET - push.payload.len();
            let share = (left / (others + 1)).max(SHARE_MIN).min(left);
            let partition = self.slots.lock().get(&slot).cloned();
            if let Some(partition) = partition
                && let Some(event) = disk_watch::on_log(partition.log(), || {
                    self.contribute(slot, &partition, share, &mut push.payload)
                })
            {
                push.entries.push(PushEntry { slot, event });
            }
        }
        !push.entries.is_empty()
    }

    /// What one partition has for the follower; its batches go to the end of `payload`.
    fn contribute(
        &self,
        slot: u32,
        partition: &Partition,
        size_max: usize,
        payload: &mut SendBuffer,
    ) -> Option<PushEvent> {
        if partition.is_blocked() {
            self.suspend(slot);
            return None;
        }
        let turn = self.throttle.turn(self.follower(), partition);
        let size_max = match turn {
            Turn::Unlimited => size_max,
            Turn::UpTo { size, .. } => size.min(size_max),
            Turn::NotBefore(wait) => {
                let outbox = self.outbox.clone();
                tokio::spawn(boxed(async move {
                    tokio::time::sleep(wait).await;
                    outbox.mark(slot);
                }));
                return None;
            }
        };
        let read = match partition.read_for_follower(self.follower(), slot, size_max) {
            Ok(read) => read?,
            Err(event) => {
                self.slots.lock().remove(&slot);
                return Some(event);
            }
        };
        let start = payload.len();
        let out = payload.grow(read.slice.size);
        if !read.slice.read_cached(out)
            && let Err(error) = cold_read::run_now(true, || read.slice.read_exact(out))
        {
            warn!(partition = %partition.name(), %error, "cannot read records for a follower");
            payload.truncate(start);
            self.slots.lock().remove(&slot);
            partition.unsubscribe(self.follower(), slot);
            let (code, log_start_offset) = (error.code(), read.log_start_offset);
            return Some(PushEvent::Refused { code, log_start_offset, end_offset: -1 });
        }
        self.throttle.on_sent(self.follower(), turn, read.slice.size);
        Some(PushEvent::Batches {
            fetch_offset: read.fetch_offset,
            size: u32::try_from(read.slice.size).expect("a slice is a budget or a batch"),
            high_watermark: read.high_watermark,
            log_start_offset: read.log_start_offset,
        })
    }
}

/// The frame in the making.
#[derive(Default)]
pub(in crate::broker) struct Push {
    /// Slots to look at, for this frame and the next ones.
    pub(in crate::broker) dirty: VecDeque<u32>,
    /// More of them, whose followers are in sync: they come first.
    urgent: VecDeque<u32>,
    /// Its number.
    frame: u32,
    pub(in crate::broker) entries: Vec<PushEntry>,
    head: BytesMut,
    staged: Staged,
    /// Batches that were read from logs. They follow the staged ones.
    payload: SendBuffer,
}

impl Push {
    fn is_done(&self) -> bool {
        self.dirty.is_empty() && self.urgent.is_empty()
    }

    /// Whose turn it is, and how many wait behind it in the same queue.
    fn next_slot(&mut self) -> Option<(u32, usize)> {
        let catches_up = self.frame.is_multiple_of(CATCH_UP_EVERY) && !self.dirty.is_empty();
        let queue =
            if catches_up || self.urgent.is_empty() { &mut self.dirty } else { &mut self.urgent };
        let slot = queue.pop_front()?;
        Some((slot, queue.len()))
    }

    pub(in crate::broker) fn payloads(&self) -> [&[u8]; 2] {
        [&self.staged.payload, &self.payload]
    }

    fn encode_head(&mut self) {
        let push = ReplicaPush { entries: std::mem::take(&mut self.entries) };
        let body = codec::encode(&push);
        self.entries = push.entries;
        let (body_size, payload_size) =
            (body.len(), self.staged.payload.len() + self.payload.len());
        self.head.clear();
        FrameHeader { kind: Kind::ReplicaPush, request_id: 0, body_size, payload_size }
            .encode(&mut self.head);
        self.head.put_slice(&body);
    }

    /// A burst of large frames does not leave its buffers with a stream that has become quiet.
    fn give_back_memory(&mut self) {
        if self.payload.peak() > 2 * FRAME_BUDGET {
            self.payload = SendBuffer::default();
        }
        if self.head.capacity() > HEAD_KEPT_MAX {
            (self.head, self.entries) = Default::default();
        }
    }
}

fn invalid_data(error: codec::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
