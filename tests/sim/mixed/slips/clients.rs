//! The producers of the slips, and what they were told.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::broker::{Broker, TransactionProtocol};
use kontiki_control::coordinator::Producer;
use kontiki_protocol::record::{BatchBuilder, Compression, batches};
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{NodeId, Offset, TopicIdPartition, TopicPartition, time};
use kontiki_verify::model::OLD_AGE_MS;

use super::super::driver::LOOK_EVERY;
use super::super::elapsed;
use super::super::producers::Within;
use super::super::reads::served;
use crate::nemesis::pick;
use crate::world::Cluster;

/// The time within which a request succeeds beside one faulty node.
const SERVED_WITHIN: Duration = Duration::from_secs(20);
/// No transaction times out in a run.
const TRANSACTION_TIMEOUT_MS: i32 = 900_000;

/// Repeats `attempt` until it succeeds, for at most [`SERVED_WITHIN`].
pub(super) async fn persist<T, E: Debug>(
    what: &str,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, String> {
    let due = elapsed() + SERVED_WITHIN;
    loop {
        match attempt().await {
            Ok(answer) => return Ok(answer),
            Err(error) if elapsed() > due => return Err(format!("{what} ends with {error:?}")),
            Err(_) => sleep(LOOK_EVERY).await,
        }
    }
}

/// An old record of the one key, so that any retention and any compaction would remove some.
fn batch(sender: Option<(Producer, i32)>, is_transactional: bool) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::None);
    if let Some((producer, sequence)) = sender {
        batch.set_producer(producer.id, producer.epoch, sequence);
    }
    if is_transactional {
        batch.set_transactional(false);
    }
    // A producer's state expires by the timestamps of its batches.
    let age_ms = if sender.is_some() { 0 } else { OLD_AGE_MS };
    batch.push(time::wall_ms() - age_ms, Some(b"key"), Some(b"value"), &[]);
    batch.build()
}

type Record = (TopicIdPartition, Offset);

pub(super) struct Clients<'a> {
    cluster: &'a Cluster,
    within: Within,
    /// The transactional producer, and its next sequence in each partition.
    session: Option<(Producer, BTreeMap<TopicIdPartition, i32>)>,
    open: Vec<Record>,
    /// The acknowledged records, each with whether a `read_committed` consumer gets it.
    ended: BTreeMap<Record, bool>,
}

impl<'a> Clients<'a> {
    pub(super) fn new(cluster: &'a Cluster) -> Self {
        let protocol = pick(&[TransactionProtocol::Abortable, TransactionProtocol::Implicit]);
        let within = ("slips".into(), protocol);
        Self { cluster, within, session: None, open: Vec::new(), ended: BTreeMap::new() }
    }

    async fn send(
        &self,
        id: TopicIdPartition,
        sender: Option<(Producer, i32)>,
        within: Option<Within>,
    ) -> Result<Record, String> {
        let (cluster, batch) = (self.cluster, batch(sender, within.is_some()));
        let attempt =
            async || cluster.produce(cluster.leader(id)?, id, &batch, within.clone()).await;
        Ok((id, persist("a write", attempt).await?))
    }

    pub(super) async fn write(&mut self, id: TopicIdPartition) -> Result<(), String> {
        for _ in 0..3 {
            self.ended.insert(self.send(id, None, None).await?, true);
        }
        Ok(())
    }

    pub(super) async fn write_as_new_producer(
        &mut self,
        id: TopicIdPartition,
    ) -> Result<(), String> {
        let cluster = self.cluster;
        let init = |broker: Arc<Broker>| async move {
            broker.init_producer_id().await.map_err(|refusal| refusal.code)
        };
        let attempt = async || cluster.at(cluster.any_broker()?, init).await;
        let (producer_id, epoch) = persist("InitProducerId", attempt).await?;
        let sender = (Producer { id: producer_id, epoch }, 0);
        self.ended.insert(self.send(id, Some(sender), None).await?, true);
        Ok(())
    }

    /// Writes to partition `id`, whose topic has the name `topic`, in the open transaction or a new one.
    pub(super) async fn transact(
        &mut self,
        topic: &str,
        id: TopicIdPartition,
    ) -> Result<(), String> {
        self.transact_at(None, topic, id).await
    }

    /// As [`Self::transact`]. With a `leader`, the record is sent there once, and may be refused.
    pub(super) async fn transact_at(
        &mut self,
        leader: Option<NodeId>,
        topic: &str,
        id: TopicIdPartition,
    ) -> Result<(), String> {
        let (cluster, (name, protocol)) = (self.cluster, self.within.clone());
        let (producer, mut sequences) = match self.session.take() {
            Some(session) => session,
            None => {
                let init = |broker: Arc<Broker>, id| async move {
                    broker.init_transactional_producer(id, TRANSACTION_TIMEOUT_MS, None).await
                };
                let attempt = async || cluster.ask_coordinator(&name, init).await;
                (persist("InitProducerId", attempt).await?, BTreeMap::new())
            }
        };
        if protocol != TransactionProtocol::Implicit {
            let added = vec![TopicPartition { topic: topic.into(), partition: id.partition }];
            let add = move |broker: Arc<Broker>, id| async move {
                broker.add_to_transaction(id, producer, added, 0).await
            };
            let attempt = async || cluster.ask_coordinator(&name, add.clone()).await;
            persist("AddPartitionsToTxn", attempt).await?;
        }
        let sequence = sequences.entry(id).or_default();
        let (sender, within) = (Some((producer, *sequence)), Some((name, protocol)));
        let written = match leader {
            Some(node) => cluster
                .produce(node, id, &batch(sender, true), within)
                .await
                .ok()
                .map(|it| (id, it)),
            None => Some(self.send(id, sender, within).await?),
        };
        *sequence += i32::from(written.is_some());
        self.open.extend(written);
        self.session = Some((producer, sequences));
        Ok(())
    }

    /// Ends the open transaction, if there is one.
    pub(super) async fn end(&mut self, commit: bool) -> Result<(), String> {
        let (cluster, (name, protocol)) = (self.cluster, &self.within);
        let Some((producer, sequences)) = self.session.as_mut().filter(|_| !self.open.is_empty())
        else {
            return Ok(());
        };
        let (ending, bumps_epoch) = (*producer, *protocol == TransactionProtocol::Implicit);
        let end = move |broker: Arc<Broker>, id| async move {
            broker.end_transaction(id, ending, commit, if bumps_epoch { 2 } else { 1 }).await
        };
        *producer = persist("EndTxn", async || cluster.ask_coordinator(name, end).await).await?;
        if bumps_epoch {
            sequences.clear();
        }
        self.ended.extend(self.open.drain(..).map(|record| (record, commit)));
        Ok(())
    }

    fn ended_in(&self, id: TopicIdPartition) -> impl Iterator<Item = (Offset, bool)> {
        self.ended.range((id, 0)..=(id, Offset::MAX)).map(|(record, it)| (record.1, *it))
    }

    /// Checks that the replica on `node` lacks no committed record below its end.
    pub(super) fn judge_replica(&self, id: TopicIdPartition, node: NodeId) -> Result<(), String> {
        let Some(replica) = self.cluster.broker(node).and_then(|it| it.partition(id)) else {
            return Ok(());
        };
        let (log, end) = (replica.log(), replica.log().end_offset());
        let has = |offset: Offset| {
            let (mut bytes, slice) = (Vec::new(), log.read(offset, end, 1, true).ok()?);
            slice.read_into(&mut bytes).ok()?;
            let header = batches(&bytes).next()?.ok()?.header;
            (header.last_offset() == offset && header.record_count == 1).then_some(())
        };
        let mut due = self.ended_in(id).filter(|(offset, is_visible)| *is_visible && *offset < end);
        due.find(|(offset, _)| has(*offset).is_none()).map_or(Ok(()), |(offset, _)| {
            Err(format!("broker {node} is in sync, but lacks the record at {offset}"))
        })
    }

    /// Checks that no transaction stays open in the partition, and that a `read_committed` consumer gets just the
    /// committed records.
    pub(super) async fn judge_committed(&self, id: TopicIdPartition) -> Result<(), String> {
        let cluster = self.cluster;
        let read = move |broker: Arc<Broker>| async move { served(&broker, id).await };
        let attempt = async || {
            let answer = async { cluster.at(cluster.leader(id)?, read).await };
            let served = answer.await.map_err(|code| code.name())?;
            let is_stable = served.last_stable_offset == served.high_watermark;
            is_stable.then_some(served.committed).ok_or("an open transaction")
        };
        let seen =
            BTreeSet::from_iter(persist("a read", attempt).await?.iter().map(|it| it.offset));
        let wrong = self.ended_in(id).find(|(offset, is_due)| seen.contains(offset) != *is_due);
        wrong.map_or(Ok(()), |(offset, is_due)| {
            let verdict = if is_due { "committed, but not served" } else { "aborted, but served" };
            Err(format!("the record at {offset} of {} is {verdict}", id.topic_id))
        })
    }
}
