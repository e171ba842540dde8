//! Brokers that clients are about to lose, and brokers that they have just lost.
//!
//! A client whose broker dies asks the next one for metadata within a millisecond: before the fence is decided, and
//! often before the end of the dead broker's other connections was noticed here. An answer that still names the dead
//! leader costs it a refresh interval of a second, so answers wait: a moment for the news, then for the fence.
//! And librdkafka parks the partitions of a broker that vanishes from the list in the same answer that names their new
//! leader until its next scan, another second; so a fenced broker stays listed until clients have moved away from it.
//!
//! Invariant: only what clients are told depends on this, never who leads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::arrivals::Arrivals;
use super::evictions::Evictions;
use crate::broker::publication::Publication;
use crate::broker::streams::number::{CONNECTIONS_MAX, StreamNumber};
use crate::metadata::MetadataImage;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{NodeId, time};

/// How long metadata waits for news. The kernel closes all connections of a dead process within a millisecond or two.
const NEWS_WAIT: Duration = Duration::from_millis(10);

/// How long metadata waits for the fence of a broker whose connection was lost. Milliseconds where there is an active
/// controller, an election where that died too. A broker that lives on connects again, which ends the wait.
const FENCE_WAIT: Duration = Duration::from_secs(1);

/// How long a fenced broker stays listed.
const LINGER: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
struct Contact {
    /// Its replica streams, oldest first. A stream's first frame gives its number.
    streams: Vec<(Option<StreamNumber>, Arc<Notify>)>,
    /// When the stream ended that it always keeps open.
    lost_at: Option<Instant>,
}

impl Contact {
    fn position(&self, stream: &Arc<Notify>) -> Option<usize> {
        self.streams.iter().position(|it| Arc::ptr_eq(&it.1, stream))
    }
}

#[derive(Debug, Default)]
pub(in crate::broker) struct Departures {
    contacts: watch::Sender<HashMap<NodeId, Contact>>,
    fenced: Mutex<HashMap<NodeId, Instant>>,
    /// The first step of an eviction ends the wait too: it moves the partitions that clients write to.
    pub(in crate::broker) evictions: Arc<Evictions>,
    pub(in crate::broker) arrivals: Arrivals,
}

impl Departures {
    /// A broker has opened a replica stream. Returns what tells that stream to end.
    pub(in crate::broker) fn on_connected(&self, broker: NodeId) -> Arc<Notify> {
        let superseded = Arc::<Notify>::default();
        self.contacts.send_modify(|contacts| {
            let contact = contacts.entry(broker).or_default();
            if contact.streams.len() >= 2 * CONNECTIONS_MAX {
                let silent = contact.streams.iter().position(|it| it.0.is_none());
                contact.streams.remove(silent.unwrap_or(0)).1.notify_one();
            }
            contact.streams.push((None, superseded.clone()));
            contact.lost_at = None;
        });
        superseded
    }

    /// Ends earlier streams of this number: they may be those of a host that is gone.
    pub(in crate::broker) fn on_numbered(
        &self,
        broker: NodeId,
        stream: &Arc<Notify>,
        number: StreamNumber,
    ) {
        self.contacts.send_modify(|contacts| {
            let contact = contacts.entry(broker).or_default();
            let Some(at) = contact.position(stream) else { return };
            contact.streams[at].0 = Some(number);
            contact
                .streams
                .extract_if(..at, |it| it.0 == Some(number))
                .for_each(|it| it.1.notify_one());
        });
    }

    /// That stream has ended. This is news only for the first stream, and only without a successor.
    pub(in crate::broker) fn on_ended(&self, broker: NodeId, stream: &Arc<Notify>) {
        self.contacts.send_modify(|contacts| {
            let contact = contacts.entry(broker).or_default();
            let Some(at) = contact.position(stream) else { return };
            let may_be_first =
                contact.streams.remove(at).0.is_none_or(|it| it == StreamNumber::FIRST);
            let has_first = contact.streams.iter().any(|it| it.0 == Some(StreamNumber::FIRST));
            if may_be_first && !has_first && contact.streams[at..].iter().all(|it| it.0.is_some()) {
                contact.lost_at = Some(time::now());
            }
        });
    }

    pub(in crate::broker) fn on_fenced(&self, broker: NodeId) {
        self.fenced.lock().insert(broker, time::now());
    }

    /// Fenced a moment ago.
    pub(in crate::broker) fn is_lingering(&self, broker: NodeId) -> bool {
        self.fenced.lock().get(&broker).is_some_and(|since| time::now() - *since < LINGER)
    }

    /// Returns when the published image shows no broker as alive whose connection was lost a moment ago, or when it
    /// seems to be alive after all.
    pub(in crate::broker) async fn settled(&self, publication: &Publication) {
        tokio::time::sleep(NEWS_WAIT).await;
        let (mut applied, mut contacts) = (publication.applied(), self.contacts.subscribe());
        while let Some(deadline) = publication.with_image(|image| self.unsettled_until(image)) {
            tokio::select! {
                () = tokio::time::sleep_until(deadline.into()) => return,
                _ = applied.changed() => {}
                _ = contacts.changed() => {}
            }
        }
    }

    fn unsettled_until(&self, image: &MetadataImage) -> Option<Instant> {
        let contacts = self.contacts.borrow();
        let alive = contacts.iter().filter(|(id, _)| image.broker(**id).is_some_and(|b| !b.fenced));
        let alive = alive.filter(|(id, _)| !self.evictions.is_under_way(**id));
        let deadlines = alive.filter_map(|(_, contact)| Some(contact.lost_at? + FENCE_WAIT));
        let now = time::now();
        deadlines.filter(|deadline| *deadline > now).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::{apply, image_with_topic};
    use crate::metadata::{BrokerChangeRecord, MetadataRecord};

    #[tokio::test]
    async fn metadata_waits_for_the_fence_of_a_broker_that_was_lost() {
        let (departures, publication) =
            (Arc::<Departures>::default(), Arc::new(Publication::new()));
        let mut image = image_with_topic("t", 1);
        publication.publish(Arc::new(image.clone()));
        publication.set_applied(1);
        departures.settled(&publication).await;

        departures.on_ended(NodeId(2), &departures.on_connected(NodeId(2)));
        assert!(publication.with_image(|image| departures.unsettled_until(image)).is_some());
        let waiting = tokio::spawn({
            let (departures, publication) = (departures.clone(), publication.clone());
            async move { departures.settled(&publication).await }
        });
        let fence = BrokerChangeRecord {
            node_id: NodeId(2),
            broker_epoch: image.broker(NodeId(2)).expect("registered").broker_epoch,
            fenced: Some(true),
            in_controlled_shutdown: None,
        };
        apply(&mut image, vec![MetadataRecord::BrokerChange(fence)]);
        departures.on_fenced(NodeId(2));
        publication.publish(Arc::new(image));
        publication.set_applied(2);
        waiting.await.expect("no panic");
        assert!(publication.with_image(|image| departures.unsettled_until(image)).is_none());
        assert!(departures.is_lingering(NodeId(2)) && !departures.is_lingering(NodeId(3)));
    }

    #[tokio::test]
    async fn a_broker_that_lives_on_delays_metadata_once() {
        let (departures, publication) = (Departures::default(), Publication::new());
        publication.publish(Arc::new(image_with_topic("t", 1)));
        let is_settled =
            || publication.with_image(|image| departures.unsettled_until(image)).is_none();
        departures.on_ended(NodeId(2), &departures.on_connected(NodeId(2)));
        departures.settled(&publication).await;
        assert!(is_settled());
        let before = departures.on_connected(NodeId(2));
        let [second, after] = [(); 2].map(|()| departures.on_connected(NodeId(2)));
        for (stream, index) in [(&before, 0), (&second, 1), (&after, 0)] {
            departures.on_numbered(NodeId(2), stream, StreamNumber::regular(index));
        }
        before.notified().await;
        assert!(futures_util::FutureExt::now_or_never(second.notified()).is_none());
        departures.on_ended(NodeId(2), &second);
        departures.on_ended(NodeId(2), &departures.on_connected(NodeId(2)));
        departures.on_ended(NodeId(2), &before);
        assert!(is_settled(), "it has another stream");
    }
}
