//! Idempotent and transactional producers. For each transactional id, the seed decides whether the producer adds
//! partitions to its transactions explicitly, or implicitly by writing to them (KIP-890).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::OptionFuture;
use kontiki_broker::broker::{Broker, ProduceQuery, TransactionProtocol};
use kontiki_control::coordinator::Producer;
use kontiki_control::metadata::InternalTopic;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::simulation::{mark, with_world};
use kontiki_protocol::types::tasks::timeout;
use kontiki_protocol::types::{NodeId, Offset, TopicIdPartition, TopicPartition, time};
use kontiki_verify::model::{
    self, Anomaly, Ending, ID_HEADER, OLD_AGE_MS, Partition, Transaction, Write,
};

use super::driver::{Driver, HEALED_WITHIN};
use super::requests::{Failed, NO_ANSWER, REQUEST_TIMEOUT, retry};
use super::validation::{SCHEMA_HEADER, WAITS, schema_header};
use super::{elapsed, note, usage};
use crate::nemesis::pick;
use crate::world::Cluster;

/// The possible times to wait for a write that is meant to stay in flight.
const IN_FLIGHT_MICROS: [u64; 4] = [1000, 3000, 10_000, 30_000];

/// The transactional id and the protocol of a transactional write.
pub(super) type Within = (Arc<str>, TransactionProtocol);

#[derive(Default)]
pub(super) struct Producers {
    idempotent: BTreeMap<u32, Session>,
    transactional: BTreeMap<u32, Session>,
    protocols: BTreeMap<u32, TransactionProtocol>,
    /// The last acknowledged batch of each long-lived producer in each partition.
    pub(super) last_batches: BTreeMap<(Partition, u32), Sent>,
}

/// A batch that was acknowledged.
#[derive(Clone)]
pub(super) struct Sent {
    pub(super) id: TopicIdPartition,
    pub(super) batch: Vec<u8>,
    pub(super) base_offset: Offset,
}

/// A producer id and epoch whose sequence numbers are known.
pub(super) struct Session {
    pub(super) producer: Producer,
    sequences: BTreeMap<TopicIdPartition, i32>,
    /// The partitions that were added to the open transaction.
    added: BTreeSet<TopicPartition>,
}

impl Session {
    fn new(producer: Producer) -> Self {
        Self { producer, sequences: BTreeMap::new(), added: BTreeSet::new() }
    }

    pub(super) fn batch(
        &mut self,
        id: TopicIdPartition,
        write: &Write,
        schema: Option<i32>,
    ) -> Vec<u8> {
        let sequence = self.sequences.entry(id).or_default();
        let mut batch = BatchBuilder::new(Compression::None);
        batch.set_producer(self.producer.id, self.producer.epoch, *sequence);
        if write.transaction().is_some() {
            batch.set_transactional(false);
        }
        let timestamp_ms = time::wall_ms() - if write.is_old { OLD_AGE_MS } else { 0 };
        let schema = schema.map(schema_header);
        for record in &write.records {
            let (key, value, id) =
                (record.key_bytes(), record.value_bytes(), record.id.to_string());
            let mut headers = vec![(ID_HEADER, Some(id.as_bytes()))];
            headers.extend(schema.as_deref().map(|it| (SCHEMA_HEADER, Some(it))));
            batch.push(timestamp_ms, Some(&key), value.as_deref(), &headers);
        }
        *sequence += batch.record_count();
        batch.build()
    }
}

impl Cluster {
    /// Makes one attempt to produce `batch` with `acks=all`.
    pub(super) async fn produce(
        &self,
        leader: NodeId,
        id: TopicIdPartition,
        batch: &[u8],
        within: Option<Within>,
    ) -> Result<Offset, ErrorCode> {
        let entries = vec![(id, BytesMut::from(batch))];
        let produce = move |broker: Arc<Broker>| async move {
            let asking = within.and_then(|(id, protocol)| broker.enlist(id, &entries, protocol));
            let enlisted = OptionFuture::from(asking).await;
            let (client, size) =
                (usage::connect(&broker, &entries[0].1), entries[0].1.len() as u64);
            let before = usage::bytes_in(&broker);
            let query = ProduceQuery::new(entries, -1, REQUEST_TIMEOUT);
            let query = ProduceQuery { client: Some(&client), enlisting: enlisted, ..query };
            let written = broker.produce(query);
            let counted = usage::bytes_in(&broker) - before;
            let result = written.await.remove(0);
            assert!(
                counted == size || counted == 0 && result.is_err(),
                "{counted} of {size} bytes were counted: {result:?}"
            );
            if result.as_ref().is_err_and(|it| it.message.starts_with("cannot validate")) {
                mark(WAITS);
            }
            result.map(|produced| produced.base_offset).map_err(|error| error.code)
        };
        self.at(leader, produce).await
    }

    /// Makes a broker abort, in the background, every transaction that it considers hanging. The model detects the
    /// abort of a live transaction.
    pub(super) fn abort_hanging_transactions(&self) {
        let Ok(node) = self.any_broker() else { return };
        let abort = |broker: Arc<Broker>| async move {
            for hanging in broker.hanging_transactions().await.found {
                let outcome = broker.abort_hanging(&hanging).await;
                note(format!("abort of {hanging:?}: {outcome:?}"));
            }
            Ok(())
        };
        let cluster = self.clone();
        with_world(|world| world.spawn_in(0, async move { _ = cluster.at(node, abort).await }));
    }

    /// As [`Cluster::at_coordinator`] for a transactional id, with retries.
    pub(super) async fn ask_coordinator<R, F>(
        &self,
        id: &Arc<str>,
        work: impl FnOnce(Arc<Broker>, Arc<str>) -> F + Clone + Send + 'static,
    ) -> Result<R, Failed>
    where
        R: Send + 'static,
        F: Future<Output = Result<R, ErrorCode>> + Send + 'static,
    {
        retry(async || {
            let (work, owned) = (work.clone(), id.clone());
            let work = move |broker| work(broker, owned);
            self.at_coordinator(InternalTopic::TransactionState, id, work).await
        })
        .await
    }
}

/// Marks the failure of a preparatory request as a definite refusal of the test operation, whose own request was never
/// sent.
fn unsent(failed: Failed) -> Failed {
    Failed { outcome: model::Outcome::Refused, ..failed }
}

impl Driver<'_> {
    /// Produces a batch. The producer keeps its session only if the write succeeds.
    pub(super) async fn write(&mut self, write: &Write) -> Result<(), Failed> {
        let id = self.id(&write.partition)?;
        match write.producer {
            model::Producer::ShortLived => {
                let mut session = self.new_session().await?;
                self.send(write, id, &mut session, None).await?;
            }
            model::Producer::Idempotent(slot) => {
                let mut session = match self.producers.idempotent.remove(&slot) {
                    Some(session) => session,
                    None => self.new_session().await?,
                };
                let key = (write.partition.clone(), slot);
                self.producers.last_batches.remove(&key);
                let sent = self.send(write, id, &mut session, None).await?;
                self.producers.last_batches.extend((!write.is_old).then_some((key, sent)));
                self.producers.idempotent.insert(slot, session);
            }
            model::Producer::Transactional(transaction) => {
                let (topic, partition) = (write.partition.topic.as_str().into(), id.partition);
                let (mut session, within) =
                    self.enter(transaction, TopicPartition { topic, partition }).await?;
                self.send(write, id, &mut session, Some(within)).await?;
                self.keep_session(transaction, session);
            }
        }
        Ok(())
    }

    async fn new_session(&self) -> Result<Session, Failed> {
        let init = |broker: Arc<Broker>| async move {
            broker.init_producer_id().await.map_err(|refusal| refusal.code)
        };
        let cluster = self.cluster;
        let answer = retry(async || cluster.at(cluster.any_broker()?, init).await).await;
        answer.map(|(id, epoch)| Session::new(Producer { id, epoch })).map_err(unsent)
    }

    async fn send(
        &mut self,
        write: &Write,
        id: TopicIdPartition,
        session: &mut Session,
        within: Option<Within>,
    ) -> Result<Sent, Failed> {
        let batch = session.batch(id, write, self.model.schema_of_producers());
        let (cluster, first_sent) = (self.cluster, elapsed());
        let (mut attempts, mut asked) = (0, NodeId::NONE);
        let answer = retry(async || {
            attempts += 1;
            asked = cluster.leader(id)?;
            cluster.produce(asked, id, &batch, within.clone()).await
        });
        let patience = match write.is_in_flight {
            true => Duration::from_micros(pick(&IN_FLIGHT_MICROS)),
            false => HEALED_WITHIN,
        };
        let given_up = Err(Failed { code: NO_ANSWER, outcome: model::Outcome::Unknown });
        let answer = timeout(patience, answer).await.unwrap_or(given_up);
        if attempts > 1 && elapsed() - first_sent >= self.producer_expiry() {
            self.model.allow_duplicates(write);
        }
        if answer.is_err_and(|it| it.code == ErrorCode::InvalidRecord) {
            let text = format!("broker {asked} refuses a valid batch as invalid");
            self.report(Anomaly::Blocked, Some(&write.partition), text);
        }
        // A deposed leader lacks the producer's latest batches. Real clients never go back to one (KIP-320).
        let leader = cluster.image().and_then(|image| Some(image.partition(id)?.leader));
        if let (Err(failed), true) = (&answer, leader == Some(asked)) {
            self.judge_refusal(write, failed.code);
        }
        let base_offset = answer?;
        self.model.acknowledge(write, base_offset);
        Ok(Sent { id, batch, base_offset })
    }

    fn producer_expiry(&self) -> Duration {
        Duration::from_millis(self.setup.producer_expiry_ms)
    }

    /// Returns true if the test may expect every replica of the partition to know each producer's last batches, and so
    /// to recognise a retry.
    pub(super) fn remembers_producers(&self, partition: &Partition) -> bool {
        self.producer_expiry() > elapsed()
            && self.model.spec(&partition.topic).is_some_and(|spec| !spec.is_page_cache)
            && !self.model.is_rolled_back()
    }

    fn judge_refusal(&mut self, write: &Write, code: ErrorCode) {
        if code == ErrorCode::PolicyViolation {
            self.findings.extend(self.model.judge_producer_refusal(&write.partition));
        } else if code == ErrorCode::OutOfOrderSequenceNumber
            && self.remembers_producers(&write.partition)
        {
            let text = "the next sequence of a producer is refused".to_owned();
            self.report(Anomaly::Blocked, Some(&write.partition), text);
        }
    }

    pub(super) fn within(&mut self, transaction: Transaction) -> Within {
        let protocols = [TransactionProtocol::Abortable, TransactionProtocol::Implicit];
        let slot = transaction.producer;
        let protocol = *self.producers.protocols.entry(slot).or_insert_with(|| pick(&protocols));
        (format!("producer-{slot}").into(), protocol)
    }

    /// Sends InitProducerId, which aborts the open transaction of the transactional id, and returns a new session.
    pub(super) async fn init(&self, id: &Arc<str>) -> Result<Session, Failed> {
        let timeout_ms = self.setup.transaction_timeout_ms;
        let init = move |broker: Arc<Broker>, id| async move {
            broker.init_transactional_producer(id, timeout_ms, None).await
        };
        self.cluster.ask_coordinator(id, init).await.map(Session::new)
    }

    /// Takes the producer's session, or starts one, and adds `partition` to the transaction if its protocol requires that.
    pub(super) async fn enter(
        &mut self,
        transaction: Transaction,
        partition: TopicPartition,
    ) -> Result<(Session, Within), Failed> {
        let (id, protocol) = self.within(transaction);
        let mut session = match self.producers.transactional.remove(&transaction.producer) {
            Some(session) => session,
            None => self.init(&id).await.map_err(unsent)?,
        };
        if protocol != TransactionProtocol::Implicit && session.added.insert(partition.clone()) {
            let producer = session.producer;
            let add = move |broker: Arc<Broker>, id| async move {
                broker.add_to_transaction(id, producer, vec![partition], 0).await
            };
            self.cluster.ask_coordinator(&id, add).await.map_err(unsent)?;
        }
        Ok((session, (id, protocol)))
    }

    /// Puts back the session that [`Driver::enter`] took, after a step that succeeded.
    pub(super) fn keep_session(&mut self, transaction: Transaction, session: Session) {
        self.producers.transactional.insert(transaction.producer, session);
    }

    pub(super) async fn end_transaction(
        &mut self,
        transaction: Transaction,
        ending: Ending,
    ) -> Result<(), Failed> {
        let (id, protocol) = self.within(transaction);
        let session = self.producers.transactional.remove(&transaction.producer);
        let mut session = match (ending, session) {
            (Ending::Abandon, _) => return Ok(()),
            (Ending::Fence, _) => return self.init(&id).await.map(drop),
            (_, session) => session.expect("a transaction whose steps succeeded has a session"),
        };
        let (producer, commit) = (session.producer, ending == Ending::Commit);
        let version = if protocol == TransactionProtocol::Implicit { 2 } else { 1 };
        let end = move |broker: Arc<Broker>, id| async move {
            broker.end_transaction(id, producer, commit, version).await
        };
        let next = self.cluster.ask_coordinator(&id, end).await?;
        session.added.clear();
        let bumps_epochs = protocol == TransactionProtocol::Implicit;
        self.keep_session(transaction, if bumps_epochs { Session::new(next) } else { session });
        Ok(())
    }
}
