//! Checks what brokers report about clients, backlogs and the last use of topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::FutureExt;
use kontiki_broker::broker::usage::backlog::{Backlogs, LossCause};
use kontiki_broker::broker::usage::entry::Count;
use kontiki_broker::broker::usage::{Caller, Client};
use kontiki_broker::broker::{Broker, FetchLimits};
use kontiki_control::coordinator::group::positions::Positions;
use kontiki_control::metadata::topic_use::TopicUse;
use kontiki_protocol::record::{BatchHeader, batches};
use kontiki_protocol::types::simulation::mark;
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{LeaderEpoch, Offset, TopicIdPartition};
use kontiki_verify::model::Anomaly;

use super::driver::{Driver, HEALED_WITHIN, LOOK_EVERY};
use super::elapsed;

/// Connects as one of so many clients that the broker's table overflows.
pub(super) fn connect(broker: &Broker, batch: &[u8]) -> Client {
    let id = BatchHeader::parse(batch).map_or(0, |it| it.producer_id);
    let (principal, client_id) = (&format!("User:{}", id % 20), &format!("{id}-producer"));
    broker.clients().open(&Caller {
        principal,
        client_id,
        address: [10, 0, 0, 1].into(),
        listener: "SIM",
        software: None,
    })
}

/// The produced bytes, summed over all clients of the broker.
pub(super) fn bytes_in(broker: &Broker) -> u64 {
    broker
        .clients()
        .page(None)
        .clients
        .iter()
        .map(|it| it.measures[Count::BytesIn as usize].total)
        .sum()
}

/// Compares the backlog at offset `from` with `first`, the offset of the next record that a `read_committed` consumer gets now.
///
/// The model checks that retention deletes no record before its timestamp plus `retention.ms`. So a time to loss that is not
/// later than that is never too late.
pub(super) fn check_backlog(
    broker: &Broker,
    id: TopicIdPartition,
    from: Offset,
    first: Option<Offset>,
) {
    let Some(partition) = broker.partition(id) else { return };
    let (log, name) = (partition.log(), partition.name());
    let positions = [Positions {
        group: "g".into(),
        topic: name.topic.clone(),
        topic_id: id.topic_id,
        offsets: vec![(id.partition, from)],
        unstarted: Vec::new(),
    }];
    let mut backlogs = Backlogs::default();
    // If it waits for another broker or for the bucket, the log can change meanwhile.
    let measured = broker.measure_backlogs(&positions, &mut backlogs).now_or_never();
    let Some(backlog) =
        measured.and(backlogs.of(&positions[0])).filter(|it| !it.is_age_approximate)
    else {
        return;
    };
    let age_ms = first.map_or(0, |offset| {
        let limits = FetchLimits {
            bytes_max: 0,
            at_least_one: true,
            committed_only: false,
            from_followers: false,
        };
        let (fetched, mut bytes) = (
            partition.fetch_read(offset, LeaderEpoch::NONE, LeaderEpoch::NONE, limits),
            Vec::new(),
        );
        fetched.expect("it was just read").slice.read_into(&mut bytes).expect("it was just read");
        let batch = batches(&bytes).next().expect("a batch").expect("a sound batch");
        (log.with_clock(|it| it.now_ms()) - batch.header.max_timestamp_ms).max(0)
    });
    assert_eq!(
        backlog.age_ms,
        Some(age_ms),
        "the age of {name} at {from}, whose next record is {first:?}"
    );
    let config = log.config();
    if first.is_some() && config.cleanup_policy.delete && config.retention_ms >= 0 {
        let is_in_time =
            backlog.loss_in_ms.is_some_and(|it| it <= (config.retention_ms - age_ms).max(0));
        assert!(
            is_in_time && backlog.loss_cause != Some(LossCause::Tombstones),
            "{name} at {from} has {backlog:?}"
        );
    }
    mark("the age of a backlog is compared");
}

impl Driver<'_> {
    /// Waits until every topic is observed, and every use that a broker knows is stored. No used topic may count as unused, and no
    /// purged topic may keep its row.
    pub(super) async fn judge_uses(&mut self) {
        let deadline = elapsed() + HEALED_WITHIN;
        while !self.has_failed() {
            self.look();
            let Some(text) = self.find_wrong_use() else { return };
            if elapsed() > deadline {
                self.report(Anomaly::Blocked, None, text);
            }
            sleep(LOOK_EVERY).await;
        }
    }

    fn find_wrong_use(&self) -> Option<String> {
        let rows = self.image.rows::<TopicUse>();
        let ids = BTreeSet::from_iter(self.image.topics.keys().copied());
        assert!(rows.keys().all(|it| ids.contains(&it)), "a purged topic keeps the row of its use");
        let brokers: Vec<Arc<Broker>> = self
            .cluster
            .running_brokers()
            .into_iter()
            .filter_map(|it| self.cluster.broker(it))
            .collect();
        self.image.live_topics().find_map(|topic| {
            let Some(row) = rows.get(&topic.topic_id) else {
                return Some(format!("topic {} is not observed", topic.name));
            };
            let reports = brokers.iter().map(|it| it.use_of(&self.image, topic.topic_id));
            let mut used = reports.filter(|it| it.uses.last.write_ms.is_some());
            used.find(|it| row.uses.last.write_ms.is_none() || it.unused_for_ms != Some(0)).map(
                |it| {
                    format!("topic {} has the row {row:?}, and a broker reports {it:?}", topic.name)
                },
            )
        })
    }
}
