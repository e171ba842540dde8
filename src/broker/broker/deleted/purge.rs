//! Asks the controller to purge deleted topics: at their deadline, and earlier if a log directory is short of space.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use super::super::Broker;
use crate::controller::ControllerCall;
use crate::controller::deleted::{PurgeCause, PurgeTopics};
use crate::controller::envelope::Request;
use crate::metadata::MetadataImage;
use crate::metadata::deleted::{EarlyPurges, SoftDeletion};
use crate::types::log::{debug, warn};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{TimestampMs, TopicId};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After a purge for space, the broker deletes the replicas and measures the disk again before it asks for more.
const SETTLING_TIME: Duration = Duration::from_secs(2);
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);
/// The most topics in one request for the deadline.
const TOPICS_MAX: usize = 100;

/// Runs until the broker is gone. It has no timer while no topic is deleted.
pub(in crate::broker) async fn keep_purging(broker: Weak<Broker>) {
    let Some(mut images) = broker.upgrade().map(|it| it.control.images()) else { return };
    let has_work = |image: &std::sync::Arc<MetadataImage>| {
        !image.rows::<SoftDeletion>().is_empty() || !image.rows::<EarlyPurges>().is_empty()
    };
    while images.wait_for(has_work).await.is_ok() {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(broker) = broker.upgrade() else { return };
        let (image, me) = (broker.image(), broker.node_id());
        let Some(request) = broker.purge_for_space(&image).or_else(|| broker.purge_due(&image))
        else {
            continue;
        };
        let call = ControllerCall::new(format!("broker-{me}"), request.to_request());
        let answer = broker.control.submit(call, CONTROLLER_TIMEOUT);
        drop((broker, image));
        match answer.await {
            Ok(Ok(_)) if matches!(request.cause, PurgeCause::Space(_)) => {
                warn!(topic_ids = ?request.topics, "deleted topics purged early to free disk space");
                tokio::time::sleep(SETTLING_TIME).await;
            }
            Ok(Ok(_)) => {}
            failed => debug!(?failed, "cannot purge deleted topics; retrying"),
        }
    }
}

impl Broker {
    /// The request for the topics whose deadline has passed. Only the active broker with the lowest id makes it.
    fn purge_due(&self, image: &MetadataImage) -> Option<PurgeTopics> {
        image
            .brokers
            .keys()
            .find(|id| image.is_active(**id))
            .filter(|id| **id == self.node_id())?;
        let now_ms: TimestampMs = self.clock().expiry_ms()?;
        let rows = image.rows::<SoftDeletion>();
        let due = rows.iter().filter(|(_, row)| row.purge_ms <= now_ms);
        let topics: BTreeSet<TopicId> = due.map(|(id, _)| id).take(TOPICS_MAX).collect();
        let is_noted = image.rows::<EarlyPurges>().get(&()).is_some_and(|it| it.until_ms <= now_ms);
        (is_noted || !topics.is_empty())
            .then_some(PurgeTopics { topics, cause: PurgeCause::Deadline })
    }

    /// The request for the oldest deleted topics whose replicas would end the shortage of each log directory.
    fn purge_for_space(&self, image: &MetadataImage) -> Option<PurgeTopics> {
        let mut topics = BTreeSet::new();
        for (mut lacking, is_full, sizes) in self.logs.short_of_space() {
            // While the disk takes writes, a topic that would free almost nothing stays.
            let least = if is_full { 0 } else { lacking / 100 };
            for (topic, _) in image.deleted_topics() {
                if let Some(size) =
                    sizes.get(&topic.topic_id).filter(|it| **it > least && lacking > 0)
                {
                    topics.insert(topic.topic_id);
                    lacking = lacking.saturating_sub(*size);
                }
            }
        }
        let cause = PurgeCause::Space(self.node_id());
        (!topics.is_empty()).then_some(PurgeTopics { topics, cause })
    }
}
