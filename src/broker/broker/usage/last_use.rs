//! The last use of topics by this broker's clients, and its reports to the controller.
//!
//! The broker remembers no report. It compares what it has seen with the stored rows, so a lost report is repeated.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::client::LIVE_PRECISION_MS;
use crate::broker::Broker;
use crate::controller::ControllerCall;
use crate::controller::envelope::Request;
use crate::controller::topic_use::ReportUses;
use crate::metadata::MetadataImage;
use crate::metadata::deleted::SoftDeletion;
use crate::metadata::topic_use::{LastUse, STORED_PRECISION_MS, TopicUse, Uses};
use crate::types::cluster_clock::ClusterClock;
use crate::types::log::debug;
use crate::types::tasks::{sleep, timeout};
use crate::types::{TimestampMs, TopicId, time};

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the last report may delay a shutdown.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_millis(500);
/// A broker that stops also reports the uses that are this much later than the stored ones.
const LAST_REPORT_PRECISION_MS: i64 = 60_000;
/// The most topics in one request.
const TOPICS_MAX: usize = 200;

#[derive(Debug)]
pub(super) struct LastUses {
    pub(super) clock: Arc<ClusterClock>,
    topics: Mutex<BTreeMap<TopicId, Uses>>,
}

impl LastUses {
    pub(super) fn new(clock: Arc<ClusterClock>) -> Self {
        Self { clock, topics: Mutex::default() }
    }

    /// Adds the use that `at` makes of the current time.
    pub(super) fn note(
        &self,
        topic: TopicId,
        principal: &Arc<str>,
        at: impl FnOnce(TimestampMs) -> LastUse,
    ) {
        self.topics.lock().entry(topic).or_default().add(principal, at(self.clock.now_ms()));
    }

    pub(super) fn of(&self, topic: TopicId) -> Uses {
        self.topics.lock().get(&topic).cloned().unwrap_or_default()
    }
}

/// What one broker knows about the use of a topic: the stored row, and its own clients.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct UseReport {
    /// When the observation began. `None` until the first report is stored.
    pub since_ms: Option<TimestampMs>,
    pub uses: Uses,
    /// For how long the topic has certainly not been used. `None` if it is not observed yet.
    pub unused_for_ms: Option<i64>,
}

impl UseReport {
    fn new(stored: Option<TopicUse>, live: Uses, now_ms: TimestampMs) -> Self {
        let Some(TopicUse { since_ms, mut uses }) = stored else {
            return Self { since_ms: None, uses: live, unused_for_ms: None };
        };
        let until = |uses: &Uses, precision_ms| {
            uses.last.latest_ms().map_or(since_ms, |it| it + precision_ms)
        };
        let until_ms =
            since_ms.max(until(&uses, STORED_PRECISION_MS)).max(until(&live, LIVE_PRECISION_MS));
        uses.merge(&live);
        Self { since_ms: Some(since_ms), uses, unused_for_ms: Some((now_ms - until_ms).max(0)) }
    }

    /// Adds the report of another broker.
    pub fn merge(&mut self, other: &Self) {
        self.since_ms = self.since_ms.max(other.since_ms);
        self.uses.merge(&other.uses);
        self.unused_for_ms = self.unused_for_ms.min(other.unused_for_ms);
    }
}

/// Reports uses, and forgets gone clients, until the broker is gone.
pub(in crate::broker) async fn keep_reported(broker: Weak<Broker>) {
    while let Some(interval) = broker.upgrade().map(|it| it.config.usage_interval) {
        sleep(interval).await;
        let Some(broker) = broker.upgrade() else { return };
        // The topic can be newer than any image that was taken before.
        broker.clients.expire(time::steady_ms(), |id| {
            broker.control.images().borrow().topic_by_id(id).is_some()
        });
        let image = broker.image();
        let mut due = broker.due_uses(&image, STORED_PRECISION_MS);
        if image.brokers.keys().find(|id| image.is_active(**id)) == Some(&broker.node_id()) {
            let rows = image.rows::<TopicUse>();
            for topic in image.live_topics().filter(|it| rows.get(&it.topic_id).is_none()) {
                due.entry(topic.topic_id).or_default();
            }
        }
        let report = broker.report_uses(due);
        drop((broker, image));
        report.await;
    }
}

/// Reports the first write to a topic as soon as that topic is deleted, until the broker is gone. The controller purges
/// empty topics first.
pub(in crate::broker) async fn report_deleted(broker: Weak<Broker>) {
    let Some(mut images) = broker.upgrade().map(|it| it.control.images()) else { return };
    let mut known = images.borrow().rows::<SoftDeletion>();
    while images.changed().await.is_ok() {
        let image = images.borrow_and_update().clone();
        let before = std::mem::replace(&mut known, image.rows());
        if known.is_same(&before) {
            continue;
        }
        let Some(broker) = broker.upgrade() else { return };
        let is_unwritten = |id: &TopicId| {
            image.rows::<TopicUse>().get(id).is_none_or(|it| it.uses.last.write_ms.is_none())
        };
        let deleted = known.changes_since(&before).filter_map(|(id, row)| row.map(|_| id));
        let uses = deleted.filter(is_unwritten).map(|id| (id, broker.clients.uses.of(id)));
        let report =
            broker.report_uses(uses.filter(|(_, it)| it.last.write_ms.is_some()).collect());
        drop((broker, image));
        report.await;
    }
}

impl Broker {
    pub fn use_of(&self, image: &MetadataImage, topic: TopicId) -> UseReport {
        UseReport::new(
            image.rows::<TopicUse>().get(&topic),
            self.clients.uses.of(topic),
            self.clock().now_ms(),
        )
    }

    /// The uses that the stored rows lack. Also forgets the purged topics.
    fn due_uses(&self, image: &MetadataImage, precision_ms: i64) -> BTreeMap<TopicId, Uses> {
        let ids = Vec::from_iter(self.clients.uses.topics.lock().keys().copied());
        let (rows, mut due) = (image.rows::<TopicUse>(), BTreeMap::new());
        for id in ids {
            let uses = self.clients.uses.of(id);
            // The topic can be newer than `image`.
            if self.image().topic_by_id(id).is_none() {
                self.clients.uses.topics.lock().remove(&id);
            } else if rows.get(&id).is_none_or(|row| uses.is_news_to(&row.uses, precision_ms)) {
                due.insert(id, uses);
            }
        }
        due
    }

    fn report_uses(&self, due: BTreeMap<TopicId, Uses>) -> impl Future<Output = ()> + use<> {
        let (control, me) = (self.control.clone(), self.node_id());
        let due = Vec::from_iter(due);
        async move {
            for chunk in due.chunks(TOPICS_MAX) {
                let call = ControllerCall::new(
                    format!("broker-{me}"),
                    ReportUses(chunk.to_vec()).to_request(),
                );
                let answer = control.submit(call, CONTROLLER_TIMEOUT).await;
                if !matches!(answer, Ok(Ok(_))) {
                    return debug!(?answer, "cannot report the use of topics; retrying later");
                }
            }
        }
    }

    /// Reports what a restart would forget.
    pub(in crate::broker) async fn report_last_uses(&self) {
        let due = self.due_uses(&self.image(), LAST_REPORT_PRECISION_MS);
        // Without a quorum this is lost, as it is in a crash.
        let _ = timeout(LAST_REPORT_TIMEOUT, self.report_uses(due)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_unused_only_while_it_was_observed_and_no_report_can_be_missing() {
        const DAY: i64 = 4 * STORED_PRECISION_MS;
        let read = |at_ms: Option<i64>| Uses {
            last: LastUse { read_ms: at_ms, write_ms: None },
            ..Uses::default()
        };
        let unused = |stored, live| {
            let row = TopicUse { since_ms: DAY, uses: read(stored) };
            UseReport::new(Some(row), read(live), 10 * DAY).unused_for_ms
        };
        assert_eq!(unused(None, None), Some(9 * DAY));
        assert_eq!(unused(Some(2 * DAY), None), Some(8 * DAY - STORED_PRECISION_MS));
        assert_eq!(unused(Some(2 * DAY), Some(9 * DAY)), Some(DAY - LIVE_PRECISION_MS));
        assert_eq!(unused(Some(10 * DAY), None), Some(0));
        let mut known = UseReport { unused_for_ms: Some(DAY), ..UseReport::default() };
        known.merge(&UseReport::new(None, read(None), 10 * DAY));
        assert_eq!(known.unused_for_ms, None);
    }
}
