//! The share sessions of one member: it acquires records, accepts most, releases some, and sometimes disconnects.
//!
//! Invariant: an acknowledgement is `ok` only if the response has a result without an error for its partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use super::progress::Progress;
use super::{CALL_MAX, DELIVERIES_MAX, RETRY};
use crate::chaos::load::value::decode;
use crate::chaos::load::{FIRST_SHARE_KEY, Tools, Workload};
use crate::checker::{Outcome, ShareCall, ShareEvent};
use crate::client::share::{
    Acknowledgements, FetchLimits, Identity, ShareSession, acknowledged, omitted, succeeded,
};
use crate::client::{ClusterView, Error, KafkaConnection, decode_records};
use crate::protocol::kafka::{
    ACKNOWLEDGE_ACCEPT, ACKNOWLEDGE_RELEASE, Records, ShareFetchPartitionResponse,
};
use crate::types::random::{self, Seeded};
use crate::types::{HostPort, TopicId};

const LIMITS: FetchLimits = FetchLimits { wait_ms: 100, records_max: 500, is_strict: false };
/// The pause between two rounds over a member's share sessions.
const PAUSE: Duration = Duration::from_millis(20);
/// The short request timeout of half of the sessions, which move to a new leader while the others still wait for the
/// old one.
const IMPATIENT_CALL_MAX: Duration = Duration::from_secs(3);

/// Probabilities in percent: of a metadata refresh per round, of a release per record, and of a disconnect or a
/// separate acknowledgement per non-empty fetch.
const REFRESH_PERCENT: usize = 3;
const RELEASE_PERCENT: usize = 3;
const DISCONNECT_PERCENT: usize = 1;
const SEPARATE_ACKNOWLEDGE_PERCENT: usize = 30;

/// A record acquired by a share fetch: its offset, value and delivery count.
type Acquired = (i64, Option<u64>, i16);

struct Consumer {
    tools: Tools,
    identity: Identity,
    progress: Arc<Mutex<Progress>>,
    dice: Seeded,
    /// True if the partition leaders must be looked up again before the next round.
    is_stale: bool,
}

/// A share session with one broker. Dropping it closes the connection, which releases the acquired records.
struct Session {
    share: ShareSession,
    call_max: Duration,
    unsent: Acknowledgements,
}

/// Consumes the member's assigned partitions until the future is dropped.
pub(super) async fn run(
    tools: Tools,
    identity: Identity,
    assigned: watch::Receiver<BTreeSet<i32>>,
    progress: Arc<Mutex<Progress>>,
) {
    let topic = tools.plan.topic(Workload::Share);
    let dice = Seeded(random::seed());
    let mut consumer = Consumer { tools, identity, progress, dice, is_stale: true };
    let (mut view, mut sessions) = (ClusterView::default(), BTreeMap::<HostPort, Session>::new());
    loop {
        sleep(if consumer.is_stale { RETRY } else { PAUSE }).await;
        if consumer.is_stale || consumer.draws(REFRESH_PERCENT) {
            let admin = consumer.tools.client.admin();
            view = admin.describe_cluster().await.unwrap_or(view);
        }
        let Some(topic_id) = view.topics.get(&topic).map(|it| it.topic_id) else {
            consumer.is_stale = true;
            continue;
        };
        consumer.is_stale = false;
        let mut leaders = BTreeMap::<HostPort, BTreeSet<i32>>::new();
        let partitions = assigned.borrow().clone();
        for partition in partitions {
            match view.partition(&topic, partition).and_then(|it| view.brokers.get(&it.leader)) {
                Some(it) => {
                    _ = leaders.entry(it.endpoints.client.clone()).or_default().insert(partition)
                }
                None => consumer.on_error(partition, "the partition has no leader".to_owned()),
            }
        }
        sessions.retain(|address, session| leaders.get(address) == Some(&session.share.partitions));
        for (address, partitions) in leaders {
            let session = match sessions.remove(&address) {
                Some(session) => Some(session),
                None => consumer.open(&address, topic_id, partitions).await,
            };
            if let Some(mut session) = session
                && consumer.step(&mut session).await
            {
                sessions.insert(address, session);
            }
        }
    }
}

impl Consumer {
    async fn open(
        &mut self,
        address: &HostPort,
        topic_id: TopicId,
        partitions: BTreeSet<i32>,
    ) -> Option<Session> {
        let call_max = if self.draws(50) { IMPATIENT_CALL_MAX } else { CALL_MAX };
        let opened = KafkaConnection::open(address, &self.tools.plan.security, call_max).await;
        match opened {
            Ok(connection) => {
                let share =
                    ShareSession::new(connection, self.identity.clone(), topic_id, partitions);
                Some(Session { share, call_max, unsent: Acknowledgements::new() })
            }
            Err(error) => {
                partitions.into_iter().for_each(|it| self.on_error(it, error.to_string()));
                None
            }
        }
    }

    /// Fetches once and accepts or releases each acquired record. Returns false if the session has ended.
    async fn step(&mut self, session: &mut Session) -> bool {
        let Some(acquired) = self.fetch(session).await else { return false };
        if acquired.is_empty() {
            return true;
        }
        let is_draining = *self.tools.stopped.borrow();
        let may_return = |record: &Acquired| !is_draining && record.2 < DELIVERIES_MAX / 2;
        let may_disconnect = acquired.values().flatten().all(may_return);
        for (partition, records) in &acquired {
            let decide = |record: &Acquired| {
                let releases = may_return(record) && self.draws(RELEASE_PERCENT);
                (record.0, if releases { ACKNOWLEDGE_RELEASE } else { ACKNOWLEDGE_ACCEPT })
            };
            session.unsent.insert(*partition, records.iter().map(decide).collect());
        }
        if may_disconnect && self.draws(DISCONNECT_PERCENT) {
            if self.draws(50) {
                // The request leaves, and the connection closes before the answer.
                self.acknowledge(session, Duration::ZERO).await;
            }
            return false;
        }
        let call_max = session.call_max;
        !self.draws(SEPARATE_ACKNOWLEDGE_PERCENT) || self.acknowledge(session, call_max).await
    }

    /// Sends a ShareFetch with the pending acknowledgements and returns the acquired records by partition. `None` if
    /// the session has ended.
    async fn fetch(&mut self, session: &mut Session) -> Option<BTreeMap<i32, Vec<Acquired>>> {
        let sent = std::mem::take(&mut session.unsent);
        let begin_us = self.tools.recorder.now_us();
        let response = session.share.fetch(&sent, LIMITS, session.call_max).await;
        let times = (begin_us, self.tools.recorder.now_us());
        let rows = response.map(|response| {
            self.progress.lock().on_lock_duration(response.acquisition_lock_timeout_ms);
            let rows = response.responses.into_iter().flat_map(|topic| topic.partitions);
            rows.map(|row| (row.partition_index, row)).collect::<BTreeMap<_, _>>()
        });
        self.record_acknowledgements(&sent, times, |partition| {
            let rows = rows.as_ref().map_err(Error::clone)?;
            let row = rows.get(&partition).ok_or_else(|| omitted("the partition"))?;
            succeeded(row.acknowledge_error_code, row.acknowledge_error_message.as_ref())
        });
        let mut acquired = BTreeMap::new();
        for &partition in &session.share.partitions {
            let result = match rows.as_ref().map(|rows| rows.get(&partition)) {
                Ok(Some(row)) => {
                    succeeded(row.error_code, row.error_message.as_ref()).map(|()| records_of(row))
                }
                Ok(None) => Ok(Vec::new()),
                Err(error) => Err(error.clone()),
            };
            let records = self.record_fetch(partition, times, result);
            if !records.is_empty() {
                acquired.insert(partition, records);
            }
        }
        rows.is_ok().then_some(acquired)
    }

    /// Sends the pending acknowledgements. Returns false if the session has ended.
    async fn acknowledge(&mut self, session: &mut Session, within: Duration) -> bool {
        let sent = std::mem::take(&mut session.unsent);
        let begin_us = self.tools.recorder.now_us();
        let response = session.share.acknowledge(&sent, within).await;
        let times = (begin_us, self.tools.recorder.now_us());
        self.record_acknowledgements(&sent, times, |partition| {
            acknowledged(response.as_ref().map_err(Error::clone)?, partition)
        });
        response.is_ok()
    }

    /// Records a fetch in the history, unless it succeeded without records. Returns the acquired records.
    fn record_fetch(
        &mut self,
        partition: i32,
        times: (u64, u64),
        result: Result<Vec<Acquired>, Error>,
    ) -> Vec<Acquired> {
        let mut call = self.call(partition, times, result.as_ref().err());
        match &result {
            Ok(records) => {
                let offsets: Vec<i64> = records.iter().map(|record| record.0).collect();
                self.progress.lock().on_fetch(call.key, &offsets, call.end_us);
            }
            Err(error) => {
                if error.code().is_some() {
                    call.outcome = Outcome::Failed;
                }
                self.on_error(partition, error.to_string());
            }
        }
        let records = result.unwrap_or_default();
        if call.error.is_some() || !records.is_empty() {
            self.tools.recorder.record_share(&ShareEvent::Fetch { call, records: records.clone() });
        }
        records
    }

    fn record_acknowledgements(
        &self,
        sent: &Acknowledgements,
        times: (u64, u64),
        result_of: impl Fn(i32) -> Result<(), Error>,
    ) {
        for (&partition, offsets) in sent {
            let call = self.call(partition, times, result_of(partition).err().as_ref());
            let of = |kind: i8| -> Vec<i64> {
                offsets.iter().filter(|it| it.1 == kind).map(|it| it.0).collect()
            };
            let (accepted, released) = (of(ACKNOWLEDGE_ACCEPT), of(ACKNOWLEDGE_RELEASE));
            self.tools.recorder.record_share(&ShareEvent::Acknowledge { call, accepted, released });
        }
    }

    fn call(&self, partition: i32, times: (u64, u64), error: Option<&Error>) -> ShareCall {
        ShareCall {
            process: self.tools.process,
            key: key_of(partition),
            begin_us: times.0,
            end_us: times.1,
            outcome: if error.is_some() { Outcome::Unknown } else { Outcome::Ok },
            error: error.map(Error::to_string),
        }
    }

    fn on_error(&mut self, partition: i32, error: String) {
        self.is_stale = true;
        self.progress.lock().on_error(key_of(partition), format!("partition {partition}: {error}"));
    }

    fn draws(&mut self, percent: usize) -> bool {
        self.dice.below(100) < percent
    }
}

fn key_of(partition: i32) -> u32 {
    FIRST_SHARE_KEY + partition.unsigned_abs()
}

/// Returns one entry per acquired offset; other records in the response do not count as delivered. The topic has a
/// record at every offset, so an acquired offset without a readable record gets the value `None`.
fn records_of(row: &ShareFetchPartitionResponse) -> Vec<Acquired> {
    let records = match &row.records {
        Records::Bytes(bytes) => decode_records(bytes).unwrap_or_default(),
        Records::Null | Records::Gap(_) => Vec::new(),
    };
    let values: BTreeMap<i64, Option<u64>> =
        records.iter().map(|it| (it.offset, it.value.as_deref().and_then(decode))).collect();
    let mut acquired = Vec::new();
    for range in &row.acquired_records {
        // The bound keeps a nonsensical range from filling the memory.
        for offset in (range.first_offset..=range.last_offset).take(values.len() + 1) {
            acquired.push((offset, values.get(&offset).copied().flatten(), range.delivery_count));
        }
    }
    acquired.sort_unstable();
    acquired
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::load::value::encode;
    use crate::protocol::kafka::AcquiredRecords;
    use crate::record::{BatchBuilder, Compression};

    #[test]
    fn only_acquired_offsets_are_delivered() {
        let mut builder = BatchBuilder::new(Compression::None);
        for value in 10..14 {
            builder.push(0, None, Some(&encode(value, 20)[..]), &[]);
        }
        let range = |first_offset, last_offset, delivery_count| AcquiredRecords {
            first_offset,
            last_offset,
            delivery_count,
        };
        let row = ShareFetchPartitionResponse {
            records: Records::Bytes(builder.build()[..].into()),
            acquired_records: vec![range(1, 1, 2), range(3, 4, 1)],
            ..Default::default()
        };
        assert_eq!(records_of(&row), [(1, Some(11), 2), (3, Some(13), 1), (4, None, 1)]);
    }
}
