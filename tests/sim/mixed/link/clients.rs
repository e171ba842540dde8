//! Simulated clients that write to a cluster link's mirror topic. Their producer ids deliberately collide with ids that
//! the source cluster has assigned.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_broker::broker::Broker;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::types::simulation::mark;
use kontiki_protocol::types::{Offset, ProducerId, TopicIdPartition, TopicPartition};
use kontiki_verify::model::{
    Anomaly, Ending, Outcome, Partition, Producer, Record, Seen, Served, Transaction, Write,
};

use super::super::driver::Driver;
use super::super::groups::commit_request;
use super::super::reads::served;
use super::super::requests::{Failed, retry};
use super::source_log::Writer;
use super::truth::{LOCAL_IDS, Objection};
use super::{GROUPS, IDEMPOTENT, Link, find_mirror, tell};
use crate::nemesis::pick;

/// The transaction that clients use on the mirror topic. Its producer is distinct from those of the randomly generated
/// workload.
pub(super) const TRANSACTION: Transaction = Transaction { producer: 99, number: 0 };
/// The offset that clients of the mirror commit. The source never commits this value.
pub(super) const LOCAL_COMMIT: Offset = 1_000_000;

#[derive(Default)]
pub(super) struct Clients {
    writers: BTreeMap<(Partition, ProducerId), Writer>,
    /// The records that clients have sent, in the order of their ids, which start at [`LOCAL_IDS`].
    written: Vec<Written>,
    /// True if the transactional producer may have left a transaction open.
    pub(super) is_unended: bool,
    /// For each partition for which the mirror's clients have sent an offset commit, whether one was acknowledged.
    pub(super) commits: BTreeMap<TopicIdPartition, bool>,
}

struct Written {
    id: TopicIdPartition,
    record: Record,
    /// The record's offset, once the record is acknowledged and committed.
    offset: Option<Offset>,
    /// True if the record must not be visible: no commit was sent for its transaction, or a truncation removed it.
    is_aborted: bool,
}

pub(super) async fn transactional_id(driver: &mut Driver<'_>) -> ProducerId {
    let (id, _) = driver.within(TRANSACTION);
    let session = driver.init(&id).await;
    session.expect("a healthy cluster hands out a producer id").producer.id
}

impl Clients {
    /// Creates a record with a unique key, so that compaction never removes it.
    fn new_record(&mut self, id: TopicIdPartition, is_aborted: bool) -> Record {
        let number = LOCAL_IDS + self.written.len() as u64;
        let record = Record { id: number, key: number.try_into().expect("a few"), size: Some(5) };
        self.written.push(Written { id, record, offset: None, is_aborted });
        record
    }

    /// Notes that the partition was truncated: no client record may reappear, and its producers restart with a new epoch.
    pub(super) fn forget(&mut self, topic: &str, id: TopicIdPartition) {
        for it in self.written.iter_mut().filter(|it| it.id == id) {
            (it.offset, it.is_aborted) = (None, true);
        }
        for (_, it) in self.writers.iter_mut().filter(|(key, _)| key.0.topic == topic) {
            (it.epoch, it.sequence) = (it.epoch + 1, 0);
        }
    }

    fn last(&mut self) -> &mut Written {
        self.written.last_mut().expect("a record was made")
    }

    /// Checks the records that the mirror's own clients wrote against what the partition serves (`served`). These
    /// clients may write only from `own_from` on, the offset at which the mirror became writable.
    pub(super) fn judge(
        &self,
        id: TopicIdPartition,
        served: &Served,
        own_from: Offset,
    ) -> Result<(), Objection> {
        let is_early =
            |it: &&Seen| it.offset < own_from && it.record.is_some_and(|it| it.id >= LOCAL_IDS);
        if let Some(seen) = served.uncommitted.iter().find(is_early) {
            return Err((Anomaly::Phantom, format!("a client wrote {seen:?} before the cut-over")));
        }
        for Written { record, offset, is_aborted, .. } in
            self.written.iter().filter(|it| it.id == id)
        {
            let mut found = served.committed.iter().filter(|it| it.record == Some(*record));
            if *is_aborted && found.next().is_some() {
                let text = format!(
                    "#{} of an aborted local transaction or of a drill is served",
                    record.id
                );
                return Err((Anomaly::AbortedRead, text));
            }
            if let Some(offset) = offset.filter(|offset| !found.any(|it| it.offset == *offset)) {
                let text = format!("#{} was acknowledged at {offset}, and is not there", record.id);
                return Err((Anomaly::Lost, text));
            }
        }
        Ok(())
    }
}

impl Link {
    pub(super) async fn consume(&self, driver: &mut Driver<'_>, partition: &Partition) {
        let cluster = driver.cluster;
        let Some((id, _)) = find_mirror(cluster, partition) else { return };
        let Ok(leader) = cluster.leader(id) else { return };
        let read = move |broker: Arc<Broker>| async move { served(&broker, id).await };
        let Ok(served) = cluster.at(leader, read).await else { return };
        if let Err((anomaly, text)) = self.source.state().logs[partition].judge_delivery(&served) {
            driver.report(anomaly, Some(partition), format!("a consumer of {leader}: {text}"));
        }
    }

    pub(super) async fn commit_locally(&mut self, driver: &mut Driver<'_>, partition: &Partition) {
        let Some((id, _)) = find_mirror(driver.cluster, partition) else { return };
        let result =
            driver.cluster.commit(&commit_request(GROUPS[1], id, LOCAL_COMMIT), None).await;
        *self.clients.commits.entry(id).or_default() |= result.is_ok();
        tell(driver, Some(partition), &format!("local commit: {result:?}"));
    }

    /// Tries to write a record to the mirror as a client. Returns true if it was written.
    pub(super) async fn write_locally(
        &mut self,
        driver: &mut Driver<'_>,
        partition: &Partition,
    ) -> bool {
        let Some((id, _)) = find_mirror(driver.cluster, partition) else { return false };
        let result = match pick(&[true, true, false]) {
            true => self.produce(driver, partition, id).await,
            false => self.transact(driver, partition, id).await,
        };
        tell(driver, Some(partition), &format!("local write: {result:?}"));
        let is_mirror = !self.stopping.contains(&partition.topic);
        match result {
            Ok(offset) if is_mirror => {
                let text = format!("a mirror takes a client's record at {offset}");
                driver.report(Anomaly::Phantom, Some(partition), text);
            }
            Err(Failed { code: ErrorCode::PolicyViolation, .. }) if is_mirror => {
                mark("link: a client is refused by a mirror");
            }
            _ => {}
        }
        result.is_ok()
    }

    async fn produce(
        &mut self,
        driver: &mut Driver<'_>,
        partition: &Partition,
        id: TopicIdPartition,
    ) -> Result<Offset, Failed> {
        let (cluster, record) = (driver.cluster, self.clients.new_record(id, false));
        let first =
            Writer { id: pick(&IDEMPOTENT), epoch: 0, sequence: 0, is_transactional: false };
        let writer = self.clients.writers.entry((partition.clone(), first.id)).or_insert(first);
        let batch = writer.batch(&[record]);
        let result =
            retry(async || cluster.produce(cluster.leader(id)?, id, &batch, None).await).await;
        match result {
            Ok(_) => writer.sequence += 1,
            Err(Failed { code: ErrorCode::PolicyViolation, outcome: Outcome::Refused }) => {}
            Err(Failed { code, .. }) => {
                let codes = [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::InvalidProducerEpoch];
                if writer.sequence == 0 && codes.contains(&code) {
                    let text = format!("the first batch of producer {} gets {code:?}", writer.id);
                    driver.report(Anomaly::Blocked, Some(partition), text);
                }
                (writer.epoch, writer.sequence) = (writer.epoch + 1, 0);
            }
        }
        // Some duplicates are answered without their offset.
        self.clients.last().offset = Some(result?).filter(|offset| *offset >= 0);
        mark("link: a local producer reuses a mirrored id");
        result
    }

    pub(super) async fn transact(
        &mut self,
        driver: &mut Driver<'_>,
        partition: &Partition,
        id: TopicIdPartition,
    ) -> Result<Offset, Failed> {
        let cluster = driver.cluster;
        let write = Write {
            partition: partition.clone(),
            producer: Producer::Transactional(TRANSACTION),
            records: vec![self.clients.new_record(id, true)],
            is_old: false,
            is_in_flight: false,
        };
        self.clients.is_unended = true;
        let name =
            TopicPartition { topic: partition.topic.as_str().into(), partition: id.partition };
        let (mut session, within) = driver.enter(TRANSACTION, name).await?;
        let (batch, within) = (session.batch(id, &write, None), Some(within));
        let send = async || cluster.produce(cluster.leader(id)?, id, &batch, within.clone()).await;
        let offset = retry(send).await?;
        driver.keep_session(TRANSACTION, session);
        let ending = pick(&[Ending::Commit, Ending::Commit, Ending::Abort]);
        self.clients.last().is_aborted = ending == Ending::Abort;
        driver.end_transaction(TRANSACTION, ending).await?;
        self.clients.last().offset = Some(offset).filter(|it| *it >= 0 && ending == Ending::Commit);
        self.clients.is_unended = false;
        mark("link: a local transaction reuses a mirrored id");
        Ok(offset)
    }
}
