//! A leader that nobody answers may be none any more, and does not know: this keeps it from serving.
//!
//! A broker that no controller has answered for a session may have been fenced. That alone is no reason to stop, because
//! without a quorum nobody can have been elected (replication.md 2.12). So it asks the others: one that answers, and
//! knows no later metadata, *vouches* for this broker. A partition whose ISR has other members of which none vouches is
//! refused to clients with NOT_LEADER, and shown to them without a leader, until a controller answers again. A broker that
//! hears nobody at all may still be heard: its heartbeats ask for a fence, so that others lead. One whose registration has
//! ended serves no client until it has another: a process with the same node id may have taken its place.
//!
//! Invariant: nothing here changes who leads. Followers are served, and the image decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use super::visibility::Visibility;
use crate::broker::partition::Partition;
use crate::broker::registry::Registry;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::types::gather::Gather;
use crate::types::log::{info, warn};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::tasks::boxed;
use crate::types::{NodeId, TopicIdPartition, time};

/// How long this broker may take to get metadata that another one has.
const NEWS_WAIT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(in crate::broker) struct Isolation {
    visibility: Visibility,
    session: Duration,
    /// When each of the others vouched last.
    vouched: Mutex<BTreeMap<NodeId, Instant>>,
    /// Since when the others have been asked, in this silence.
    asking_since: Mutex<Option<Instant>>,
    hears_nobody: AtomicBool,
    /// The controller does not know this process any more, or not yet again.
    is_unregistered: AtomicBool,
    /// The cluster goes on without this process: it is unregistered, or has lost the controller and lacks others' metadata.
    is_left_behind: watch::Sender<bool>,
    /// Those who vouch; `None` while the controller answers.
    vouching: ArcSwapOption<BTreeSet<NodeId>>,
    /// What this broker leads by the word of the active controller, while it gets no metadata.
    still_led: ArcSwapOption<BTreeSet<TopicIdPartition>>,
    changed: Notify,
}

impl Isolation {
    pub(in crate::broker) fn new(visibility: Visibility, session: Duration) -> Arc<Self> {
        Arc::new(Self {
            visibility,
            session,
            vouched: Mutex::default(),
            asking_since: Mutex::default(),
            hears_nobody: AtomicBool::new(false),
            is_unregistered: AtomicBool::new(false),
            is_left_behind: watch::Sender::new(false),
            vouching: ArcSwapOption::empty(),
            still_led: ArcSwapOption::empty(),
            changed: Notify::new(),
        })
    }

    /// The controller has answered. What it has fenced is not served before the image says who leads.
    pub(in crate::broker) fn on_answer(&self, is_fenced: bool) {
        *self.asking_since.lock() = None;
        self.hears_nobody.store(false, Ordering::Relaxed);
        self.set_left_behind(false);
        if is_fenced {
            return;
        }
        let was_silent = self.vouching.swap(None).is_some();
        if was_silent {
            info!("contact with the active controller restored");
        }
        let was_unregistered = self.is_unregistered.swap(false, Ordering::Relaxed);
        if was_unregistered {
            info!("registered and unfenced again; serving clients");
        }
        if was_silent || was_unregistered {
            self.changed.notify_one();
        }
    }

    /// Another process may have the place of this one, and lead what was led here.
    pub(in crate::broker) fn on_unregistered(&self) {
        self.is_unregistered.store(true, Ordering::Relaxed);
        self.set_left_behind(true);
        self.changed.notify_one();
    }

    fn set_left_behind(&self, is_now: bool) {
        self.is_left_behind.send_if_modified(|it| std::mem::replace(it, is_now) != is_now);
    }

    /// Returns at once if the cluster goes on without this process, and else when it does.
    pub(in crate::broker) async fn left_behind(&self) {
        // The sender lives in `self`, so the channel cannot close.
        let _ = self.is_left_behind.subscribe().wait_for(|it| *it).await;
    }

    /// The controller has not answered for so long. Call it every now and then. Does not wait.
    pub(in crate::broker) fn on_silence(self: &Arc<Self>, silence: Duration) {
        if silence < self.session / 2 {
            return;
        }
        let now = time::now();
        let asking_since = *self.asking_since.lock().get_or_insert(now);
        let asked = self.ask_others();
        // Whoever slept with everybody else has not given the others a chance to answer.
        if silence < self.session || now.saturating_duration_since(asking_since) < self.session / 2
        {
            return;
        }
        let is_recent = |at: &Instant| now.saturating_duration_since(*at) < self.session;
        let vouching: BTreeSet<NodeId> =
            self.vouched.lock().iter().filter(|(_, at)| is_recent(at)).map(|(id, _)| *id).gather();
        self.hears_nobody.store(asked > 0 && vouching.is_empty(), Ordering::Relaxed);
        if self.vouching.load().as_deref() != Some(&vouching) {
            warn!(?silence, reachable_brokers = ?vouching, "lost contact with the active controller; serving only partitions with a reachable ISR");
            self.vouching.store(Some(Arc::new(vouching)));
            self.changed.notify_one();
        }
    }

    /// How many there are.
    fn ask_others(self: &Arc<Self>) -> usize {
        let mut asked = 0;
        let image = self.visibility.publication.image();
        for broker in image.brokers.values().filter(|broker| !broker.fenced) {
            let (node_id, peer) =
                (broker.registration.node_id, broker.registration.endpoints.peer.clone());
            if node_id == self.visibility.node_id {
                continue;
            }
            asked += 1;
            let this = self.clone();
            tokio::spawn(boxed(async move {
                let asked = this.visibility.ask(&peer, 0, Duration::ZERO, this.session / 2);
                let Some(index) = asked.await else { return };
                let publication = &this.visibility.publication;
                if timeout(NEWS_WAIT, publication.wait_applied(index)).await.is_ok() {
                    this.vouched.lock().insert(node_id, time::now());
                } else if this.vouching.load().is_some() {
                    this.set_left_behind(true);
                }
            }));
        }
        asked
    }

    /// Neither a controller nor any other broker answers.
    pub(in crate::broker) fn hears_nobody(&self) -> bool {
        self.hears_nobody.load(Ordering::Relaxed)
    }

    /// Limits what clients are served; `None` lifts the limit.
    pub(in crate::broker) fn serve_only(&self, still_led: Option<BTreeSet<TopicIdPartition>>) {
        if self.still_led.load().as_deref() == still_led.as_ref() {
            return;
        }
        if still_led.is_some() && !self.has_stale_metadata() {
            warn!("new metadata does not arrive; serving only the partitions that this broker still leads");
        }
        self.still_led.store(still_led.map(Arc::new));
        self.changed.notify_one();
    }

    pub(in crate::broker) fn has_stale_metadata(&self) -> bool {
        self.still_led.load().is_some()
    }

    /// Whether the image may be wrong about this broker's part in the partition.
    pub(in crate::broker) fn is_outdated(&self, partition: TopicIdPartition) -> bool {
        self.still_led.load().as_ref().is_some_and(|led| !led.contains(&partition))
    }

    /// Whether this broker may serve a partition that it leads, with this ISR.
    pub(in crate::broker) fn may_serve(&self, isr: &[NodeId]) -> bool {
        if self.is_unregistered.load(Ordering::Relaxed) {
            return false;
        }
        let vouching = self.vouching.load();
        let Some(vouching) = vouching.as_deref() else { return true };
        let mut others = isr.iter().filter(|member| **member != self.visibility.node_id).peekable();
        others.peek().is_none() || others.any(|member| vouching.contains(member))
    }

    /// Whether there may be partitions that this broker leads by its image, and may not serve.
    pub(in crate::broker) fn is_suspected(&self) -> bool {
        self.is_unregistered.load(Ordering::Relaxed)
            || self.vouching.load().is_some()
            || self.has_stale_metadata()
    }

    /// The image without the leaderships that are not served here.
    pub(in crate::broker) fn as_told_to_clients(
        &self,
        image: Arc<MetadataImage>,
    ) -> Arc<MetadataImage> {
        if !self.is_suspected() {
            return image;
        }
        let is_refused = |id, partition: &PartitionImage| {
            partition.leader == self.visibility.node_id
                && (!self.may_serve(&partition.isr) || self.is_outdated(id))
        };
        let mut told = MetadataImage::clone(&image);
        for (topic_id, topic) in &image.topics {
            if !topic.partition_ids().zip(&topic.partitions).any(|(id, it)| is_refused(id, it)) {
                continue;
            }
            let mut topic = (**topic).clone();
            for (id, partition) in topic.partition_ids().zip(&mut topic.partitions) {
                if is_refused(id, partition) {
                    Arc::make_mut(partition).leader = NodeId::NONE;
                }
            }
            told.topics.insert(*topic_id, Arc::new(topic));
        }
        Arc::new(told)
    }

    /// Tells the partitions. On the partitions thread: their locks may be held over a write.
    pub(in crate::broker) async fn run(&self, registry: &Registry) {
        loop {
            self.changed.notified().await;
            for partition in registry.all().values() {
                if partition.is_responsive() {
                    partition.on_isolation();
                } else {
                    partition.when_unblocked(Partition::on_isolation);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::publication::Publication;
    use crate::metadata::test_support::{image_with_topic, nodes};
    use crate::net::{Limits, Peers};

    /// Of broker 1, which leads every partition.
    fn isolation(session: Duration) -> Arc<Isolation> {
        let publication = Arc::new(Publication::new());
        publication.publish(Arc::new(image_with_topic("t", 2)));
        let peers = Peers::of_client(Limits::DEFAULT);
        Isolation::new(Visibility { node_id: NodeId(1), peers, publication }, session)
    }

    /// As clients are told.
    fn leader(isolation: &Isolation) -> NodeId {
        let told = isolation.as_told_to_clients(Arc::new(image_with_topic("t", 2)));
        told.topic("t").unwrap().partitions[1].leader
    }

    #[tokio::test]
    async fn clients_are_not_sent_to_a_broker_whose_registration_has_ended() {
        let isolation = isolation(Duration::from_secs(1));
        assert_eq!(leader(&isolation), NodeId(1));
        isolation.on_unregistered();
        assert_eq!(leader(&isolation), NodeId::NONE);
        isolation.on_answer(true);
        assert_eq!(leader(&isolation), NodeId::NONE, "registered, but fenced");
        isolation.on_answer(false);
        assert_eq!(leader(&isolation), NodeId(1));
    }

    #[tokio::test]
    async fn a_leader_needs_one_of_its_isr_when_the_controller_is_silent() {
        let session = Duration::from_secs(1);
        let isolation = isolation(session);

        isolation.on_silence(session / 4);
        assert!(!isolation.is_suspected() && isolation.may_serve(&nodes(&[1, 2])));
        isolation.vouched.lock().insert(NodeId(2), time::now());
        isolation.on_silence(session);
        assert!(!isolation.is_suspected(), "the others have not been asked for long enough");
        let asking_for_long = || {
            *isolation.asking_since.lock() = time::now().checked_sub(session);
            isolation.on_silence(session);
        };
        asking_for_long();
        assert!(!isolation.hears_nobody());
        for (isr, serves) in
            [(&[1][..], true), (&[1, 2], true), (&[1, 2, 3], true), (&[1, 3], false)]
        {
            assert_eq!(isolation.may_serve(&nodes(isr)), serves, "{isr:?}");
        }
        assert_eq!(leader(&isolation), NodeId(1));
        isolation.vouched.lock().clear();
        asking_for_long();
        assert!(isolation.hears_nobody());
        assert!(isolation.may_serve(&nodes(&[1])) && !isolation.may_serve(&nodes(&[1, 2])));
        assert_eq!(leader(&isolation), NodeId::NONE);
        isolation.on_answer(true);
        assert!(!isolation.hears_nobody() && !isolation.may_serve(&nodes(&[1, 3])));
        isolation.on_answer(false);
        assert!(isolation.may_serve(&nodes(&[1, 3])));
        assert_eq!(leader(&isolation), NodeId(1));
    }
}
