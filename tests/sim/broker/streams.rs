//! Both sides of the replica streams: who subscribes what, what is pushed, and what becomes of it.

use kontiki_protocol::protocol::native::Frame;
use tokio::sync::mpsc::error::TrySendError;

use super::*;

/// The leader's side of one connection.
struct LeaderStream {
    follower: NodeId,
    broker_epoch: BrokerEpoch,
    outbox: Arc<Outbox>,
    slots: Mutex<BTreeMap<u32, Arc<Partition>>>,
    refusals: Mutex<Vec<(u32, PushEvent)>>,
    /// Nothing more comes from the follower.
    ended: Notify,
}

#[derive(Debug, Clone)]
enum ToLeader {
    Subscribe(Subscription),
    Ack(AckedPartition),
}

#[derive(Debug, Clone)]
struct Push {
    slot: u32,
    /// They come before the event.
    envelopes: Vec<Frame>,
    event: PushEvent,
    batches: Vec<u8>,
}

/// Largest push: small, so that batches travel apart. Once everything has healed, followers have to be faster than writers.
const PUSH_SIZE_MAX: usize = 600;
const HEALED_PUSH_SIZE_MAX: usize = 20_000;

impl Broker {
    pub(super) fn follow(&self, leader: NodeId, id: TopicIdPartition) {
        if let Some(followed) = self.leaders.get(&leader) {
            followed.to_subscribe.lock().insert(id);
            followed.news.notify_one();
        }
    }

    pub(super) async fn run_follower(self: Arc<Self>, leader: NodeId) {
        loop {
            let followed = &self.leaders[&leader];
            while followed.to_subscribe.lock().is_empty() {
                followed.news.notified().await;
            }
            self.clone().connect(leader).await;
            let slots = std::mem::take(&mut *followed.slots.lock());
            for (slot, partition) in slots {
                partition.end_subscription(slot);
                self.follow_again(leader, &partition);
            }
            followed.to_ack.lock().clear();
            pause_up_to(60).await;
        }
    }

    fn follow_again(&self, leader: NodeId, partition: &Partition) {
        if partition.status().leader == Some(leader) {
            self.follow(leader, partition.id());
        }
    }

    /// One connection; returns when it is broken.
    async fn connect(self: Arc<Self>, leader: NodeId) {
        let connecting = async {
            self.cluster.travel(self.node, leader).await
                && self.cluster.travel(leader, self.node).await
        };
        if timeout(Duration::from_secs(2), connecting).await != Ok(true) {
            return;
        }
        let Some(server) = self.cluster.broker(leader) else { return };
        let broker_epoch = self.life.identity.broker_epoch();
        let stream = Arc::new(LeaderStream {
            follower: self.node,
            broker_epoch,
            outbox: Arc::default(),
            slots: Mutex::default(),
            refusals: Mutex::default(),
            ended: Notify::new(),
        });
        let broken = Arc::new(Notify::new());
        let (up, up_received) = mpsc::channel::<ToLeader>(4096);
        let (down, down_received) = mpsc::channel::<Push>(4096);
        let (cluster, own) = (self.cluster.clone(), self.life.group);
        let (at_server, at_stream) = (Arc::downgrade(&server), stream.clone());
        let (network, at_end) = (self.cluster.clone(), stream.clone());
        let (up_broken, down_broken) = (broken.clone(), broken.clone());
        let link = (self.node, leader);
        let to_leader = pipe(cluster.clone(), link, up_received, up_broken, move |message| {
            if let Some(server) = at_server.upgrade() {
                server.at_leader(&at_stream, message);
            }
        });
        let node = self.node;
        let to_leader = async move {
            to_leader.await;
            // That a connection is over is a message too. A machine without power sends none.
            if network.has_lost_power(own) || !network.travel(node, leader).await {
                pause_up_to(3000).await;
            }
            at_end.ended.notify_one();
        };
        let at_client = self.me.clone();
        let link = (leader, self.node);
        let to_follower = pipe(cluster, link, down_received, down_broken, move |push: Push| {
            if let Some(client) = at_client.upgrade() {
                client.at_follower(leader, push);
            }
        });
        let pushing = server.clone().push(stream.clone(), down);
        kontiki_protocol::types::simulation::with_world(|world| {
            let group = server.life.group;
            world.spawn_in(group, to_leader);
            world.spawn_in(own, to_follower);
            world.spawn_in(group, pushing);
        });
        // A life that ends must not be held by another one.
        let server = {
            let held = server;
            Arc::downgrade(&held)
        };
        let followed = &self.leaders[&leader];
        let mut marked: Vec<u32> = Vec::new();
        loop {
            // A later registration has to be told; nothing is heard of a process that died.
            if self.life.identity.broker_epoch() != broker_epoch
                || server.strong_count() == 0
                || self.cluster.broker(leader).is_none()
            {
                return;
            }
            let to_subscribe = std::mem::take(&mut *followed.to_subscribe.lock());
            for id in to_subscribe {
                let slot = self.next_slot.fetch_add(1, Ordering::Relaxed);
                let Some(partition) = self.partition(id) else { continue };
                let found = partition.follower_subscription(leader, slot, &followed.acks);
                let Some(subscription) = found else { continue };
                followed.slots.lock().insert(slot, partition);
                if up.try_send(ToLeader::Subscribe(subscription)).is_err() {
                    return;
                }
            }
            let mut acks = std::mem::take(&mut *followed.to_ack.lock());
            for slot in marked.drain(..) {
                let partition = followed.slots.lock().get(&slot).cloned();
                acks.extend(partition.and_then(|partition| partition.take_ack(slot)));
            }
            for ack in acks {
                if up.try_send(ToLeader::Ack(ack)).is_err() {
                    return;
                }
            }
            tokio::select! {
                biased;
                () = broken.notified() => {
                    broken.notify_one();
                    return;
                }
                () = followed.news.notified() => {}
                slots = followed.acks.take_dirty() => marked = slots,
                () = sleep(Duration::from_millis(250)) => {}
            }
        }
    }

    /// Applies what the leader says.
    fn at_follower(&self, leader: NodeId, push: Push) {
        let followed = &self.leaders[&leader];
        let Push { slot, envelopes, event, batches } = push;
        for frame in envelopes {
            let slot = u32::try_from(frame.request_id).expect("a slot");
            let partition = followed.slots.lock().get(&slot).cloned();
            if let Some(partition) = partition {
                let next = partition.on_simulated_push(&frame, slot);
                self.touch(partition.id());
                self.go_on(leader, slot, &partition, next);
            }
        }
        let Some(partition) = followed.slots.lock().get(&slot).cloned() else {
            // Old news, for whoever follows now.
            for partition in self.all() {
                if let PushEvent::Batches {
                    fetch_offset, high_watermark, log_start_offset, ..
                } = event
                {
                    let old = partition.append_from_leader(
                        slot,
                        fetch_offset,
                        &batches,
                        high_watermark,
                        log_start_offset,
                    );
                    assert!(old.is_err(), "a push for slot {slot}, which is over, is applied");
                }
            }
            return;
        };
        let next = match event {
            PushEvent::Batches { fetch_offset, high_watermark, log_start_offset, .. } => {
                match partition.append_from_leader(
                    slot,
                    fetch_offset,
                    &batches,
                    high_watermark,
                    log_start_offset,
                ) {
                    Ok(acked) => {
                        followed.to_ack.lock().extend(acked);
                        followed.news.notify_one();
                        self.touch(partition.id());
                        return;
                    }
                    Err(error) => Err(error),
                }
            }
            PushEvent::Diverging { epoch, end_offset } => {
                let diverging = partition.on_diverging(slot, epoch, end_offset);
                let end = partition.log().end_offset();
                self.cluster.note(|| format!("{} truncates to {end}", self.node));
                diverging.map(|()| NextStep::SubscribeAgain)
            }
            PushEvent::Refused { code, log_start_offset, end_offset } => {
                partition.on_refused(slot, code, log_start_offset, end_offset)
            }
        };
        self.touch(partition.id());
        let next = next.unwrap_or_else(|error| {
            let is_sound = error.is_storage() || error.next_step() != NextStep::AwaitImage;
            assert!(is_sound, "{} cannot follow: {error}", self.node);
            error.next_step()
        });
        self.go_on(leader, slot, &partition, next);
    }

    fn go_on(&self, leader: NodeId, slot: u32, partition: &Partition, next: NextStep) {
        if next == NextStep::Ignore {
            return;
        }
        self.leaders[&leader].slots.lock().remove(&slot);
        let (me, id) = (self.me.clone(), partition.id());
        let pause = match next {
            NextStep::SubscribeAgain => Duration::ZERO,
            NextStep::SubscribeAfter(pause) => pause,
            NextStep::Ignore | NextStep::AwaitImage => return,
        };
        spawn(async move {
            sleep(pause).await;
            if let Some(broker) = me.upgrade()
                && let Some(partition) = broker.partition(id)
            {
                broker.follow_again(leader, &partition);
            }
        });
    }

    fn at_leader(&self, stream: &Arc<LeaderStream>, message: ToLeader) {
        match message {
            ToLeader::Ack(ack) => {
                let partition = stream.slots.lock().get(&ack.slot).cloned();
                if let Some(partition) = partition {
                    partition.on_ack(stream.follower, &ack);
                    self.touch(partition.id());
                }
            }
            ToLeader::Subscribe(subscription) => {
                let id = subscription.partition;
                let refused = match self.partition(id) {
                    None => Some(PushEvent::Refused {
                        code: ErrorCode::UnknownTopicOrPartition,
                        log_start_offset: -1,
                        end_offset: -1,
                    }),
                    Some(partition) => {
                        stream.slots.lock().insert(subscription.slot, partition.clone());
                        let (follower, epoch) = (stream.follower, stream.broker_epoch);
                        partition.subscribe(follower, epoch, &subscription, &stream.outbox).err()
                    }
                };
                if let Some(event) = refused {
                    stream.slots.lock().remove(&subscription.slot);
                    stream.refusals.lock().push((subscription.slot, event));
                    stream.outbox.mark(subscription.slot);
                }
                self.touch(id);
            }
        }
    }

    async fn push(self: Arc<Self>, stream: Arc<LeaderStream>, down: mpsc::Sender<Push>) {
        let push = |(slot, event, batches)| {
            let envelopes = Partition::take_simulated_pushes(&stream.outbox);
            let sent = down.try_send(Push { slot, envelopes, event, batches });
            // Whoever is gone does not get it.
            assert!(!matches!(sent, Err(TrySendError::Full(_))), "nobody is that far behind here");
        };
        let mut dirty: Vec<u32> = Vec::new();
        loop {
            let refusals = std::mem::take(&mut *stream.refusals.lock());
            for (slot, event) in refusals {
                push((slot, event, Vec::new()));
            }
            for slot in std::mem::take(&mut dirty) {
                let Some(partition) = stream.slots.lock().get(&slot).cloned() else { continue };
                let is_healed = self.cluster.nemesis_is_done();
                let size_max = if is_healed { HEALED_PUSH_SIZE_MAX } else { PUSH_SIZE_MAX };
                push(match partition.read_for_follower(stream.follower, slot, size_max) {
                    Ok(None) => continue,
                    Ok(Some(read)) => {
                        let mut batches = Vec::new();
                        if read.slice.read_into(&mut batches).is_err() {
                            continue;
                        }
                        let event = PushEvent::Batches {
                            fetch_offset: read.fetch_offset,
                            size: u32::try_from(batches.len()).expect("small"),
                            high_watermark: read.high_watermark,
                            log_start_offset: read.log_start_offset,
                        };
                        (slot, event, batches)
                    }
                    Err(event) => {
                        stream.slots.lock().remove(&slot);
                        (slot, event, Vec::new())
                    }
                });
            }
            tokio::select! {
                biased;
                () = stream.ended.notified() => break,
                slots = stream.outbox.take_dirty() => dirty = slots,
            }
        }
        let slots = std::mem::take(&mut *stream.slots.lock());
        for (slot, partition) in slots {
            partition.unsubscribe(stream.follower, slot);
            self.touch(partition.id());
        }
    }
}

/// One direction of a connection: in order, until it breaks. What was under way then may still come, much later.
async fn pipe<M>(
    cluster: Cluster,
    (from, to): (NodeId, NodeId),
    mut received: mpsc::Receiver<M>,
    broken: Arc<Notify>,
    mut deliver: impl FnMut(M),
) {
    while let Some(message) = received.recv().await {
        // A healed link carries all that waits in one trip, as TCP does. At one message per trip, writers can outrun it.
        let waiting = if cluster.nemesis_is_done() { received.len() } else { 0 };
        if !cluster.travel(from, to).await {
            broken.notify_one();
            let is_late = random(|random| random.below(3)) == 0;
            if is_late {
                pause_up_to(1500).await;
                deliver(message);
                while let Ok(message) = received.try_recv() {
                    deliver(message);
                }
            }
            return;
        }
        deliver(message);
        std::iter::from_fn(|| received.try_recv().ok()).take(waiting).for_each(&mut deliver);
    }
    broken.notify_one();
}
