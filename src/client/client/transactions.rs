//! Writes to any partitions, and commits of a group's offsets, that count together or not at all.
//!
//! In the protocol of KIP-890: the first write to a partition makes it a part of the transaction, and each transaction has
//! an epoch of its own, so nothing late can become part of the next one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::exchange::{Exchange, Whom, first_error, no_row};
use super::member::Member;
use super::{Admin, Client, Error, Record};
use crate::metadata::InternalTopic;
use crate::protocol::kafka::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, DescribedTransaction, EndTxnRequest,
    InitProducerIdRequest, InitProducerIdResponse, ListTransactionsRequest, ListedTransaction,
    ProduceRequest, ProduceResponse, TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use crate::record::{BatchBuilder, Compression};
use crate::types::{NodeId, Offset, ProducerId, time};

/// How long a leader waits for its followers.
const ACKNOWLEDGE_MAX_MS: i32 = 5000;

/// Either may be null.
type KeyValue<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// The owner of a transactional id: whoever takes the id later fences it.
///
/// After an error only [`abort`](Self::abort) helps, or [`Client::transactional`] again. A commit that ended with an error
/// may have happened; once somebody owns the id again, it has or it never will.
#[derive(Debug)]
pub struct TransactionalProducer {
    exchange: Exchange,
    id: Arc<str>,
    producer_id: ProducerId,
    epoch: i16,
    /// The next one, by partition.
    sequences: BTreeMap<(String, i32), i32>,
    is_open: bool,
}

impl Client {
    /// Takes over a transactional id. What its last owner left open is aborted first, as are transactions of this one
    /// that last for longer than `timeout`.
    pub async fn transactional(
        &self,
        id: &str,
        timeout: Duration,
    ) -> Result<TransactionalProducer, Error> {
        let mut exchange = Exchange::new(self.cluster.clone());
        let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        let owner = take_over(&mut exchange, id, timeout_ms).await?;
        Ok(TransactionalProducer {
            exchange,
            id: id.into(),
            producer_id: owner.producer_id,
            epoch: owner.producer_epoch,
            sequences: BTreeMap::new(),
            is_open: false,
        })
    }
}

async fn take_over(
    exchange: &mut Exchange,
    id: &str,
    transaction_timeout_ms: i32,
) -> Result<InitProducerIdResponse, Error> {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.to_owned().into()),
        transaction_timeout_ms,
        ..Default::default()
    };
    exchange.ask(&Whom::Transactions(id.into()), 5, &request, |it| it.error_code).await
}

impl TransactionalProducer {
    /// Appends keys and values as one batch, and as a part of the transaction. Returns the offset of the first.
    pub async fn send(
        &mut self,
        topic: &str,
        partition: i32,
        records: &[KeyValue<'_>],
    ) -> Result<Offset, Error> {
        let key = (topic.to_owned(), partition);
        let sequence = self.sequences.get(&key).copied().unwrap_or_default();
        let batch = self.encode(Compression::None, sequence, records.iter().copied());
        // Sequences count modulo 2^31.
        self.sequences.insert(key, sequence.wrapping_add(batch.record_count()) & i32::MAX);
        let request = produce_request(&self.id, topic, &[(partition, batch.build())]);
        self.is_open = true;
        let row = |it: &ProduceResponse| {
            Some((it.responses.first()?).partition_responses.first()?.clone())
        };
        let refused = |it: &ProduceResponse| row(it).map_or(0, |row| row.error_code);
        let whom = Whom::Leader(topic.into(), partition);
        let produced = self.exchange.ask(&whom, 12, &request, refused).await?;
        row(&produced).map(|row| row.base_offset).ok_or_else(no_row)
    }

    fn encode<'a>(
        &self,
        compression: Compression,
        sequence: i32,
        records: impl Iterator<Item = KeyValue<'a>>,
    ) -> BatchBuilder {
        let mut batch = BatchBuilder::new(compression);
        batch.set_producer(self.producer_id, self.epoch, sequence);
        batch.set_transactional(false);
        let now_ms = time::wall_ms();
        for (key, value) in records {
            batch.push(now_ms, key, value, &[]);
        }
        batch
    }

    /// Commits where `member` goes on reading, as a part of the transaction.
    pub async fn commit_offsets(
        &mut self,
        member: &Member,
        offsets: &BTreeMap<i32, Offset>,
    ) -> Result<(), Error> {
        let partitions = offsets.iter().map(|(&partition_index, &committed_offset)| {
            TxnOffsetCommitRequestPartition {
                partition_index,
                committed_offset,
                ..Default::default()
            }
        });
        let request = TxnOffsetCommitRequest {
            transactional_id: self.id.to_string().into(),
            group_id: member.group().to_owned().into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            generation_id: member.generation(),
            member_id: member.id().to_owned().into(),
            group_instance_id: None,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: member.topic().to_owned().into(),
                partitions: partitions.collect(),
                ..Default::default()
            }],
        };
        self.is_open = true;
        let refused = |it: &TxnOffsetCommitResponse| {
            first_error(it.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code))
        };
        let whom = Whom::Group(member.group().into());
        self.exchange.ask(&whom, 5, &request, refused).await.map(drop)
    }

    /// Everything since the last end counts, or, with an error, perhaps.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.end(true).await
    }

    /// Nothing since the last end counts.
    pub async fn abort(&mut self) -> Result<(), Error> {
        self.end(false).await
    }

    async fn end(&mut self, committed: bool) -> Result<(), Error> {
        if !self.is_open {
            return Ok(());
        }
        let request = EndTxnRequest {
            transactional_id: self.id.to_string().into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed,
        };
        let whom = Whom::Transactions(self.id.clone());
        let ended = self.exchange.ask(&whom, 5, &request, |it| it.error_code).await?;
        (self.producer_id, self.epoch) = (ended.producer_id, ended.producer_epoch);
        self.sequences.clear();
        self.is_open = false;
        Ok(())
    }
}

/// Writes whole transactions to one topic as Kafka's clients do: one request per leader, all leaders at once.
#[derive(Debug)]
pub struct MultiPartitionTransactions {
    owner: TransactionalProducer,
    topic: Arc<str>,
    compression: Compression,
    by_leader: BTreeMap<NodeId, Exchange>,
    client: Client,
}

impl MultiPartitionTransactions {
    /// `owner` has no open transaction.
    pub fn new(
        client: &Client,
        owner: TransactionalProducer,
        topic: &str,
        compression: Compression,
    ) -> Self {
        Self {
            owner,
            topic: topic.into(),
            compression,
            by_leader: BTreeMap::new(),
            client: client.clone(),
        }
    }

    /// Commits the keys and values of the records, as one batch per partition. Aborts if a write is refused.
    pub async fn write_and_commit(
        &mut self,
        batches: &BTreeMap<i32, Vec<Record>>,
    ) -> Result<(), Error> {
        let written = Box::pin(self.write(batches)).await;
        match &written {
            Ok(()) => self.owner.commit().await?,
            Err(error) if error.is_unreachable() => {}
            // If the abort fails too, the coordinator aborts at the transaction's time-out.
            Err(_) => drop(self.owner.abort().await),
        }
        written
    }

    async fn write(&mut self, batches: &BTreeMap<i32, Vec<Record>>) -> Result<(), Error> {
        let cluster = self.client.cluster.clone();
        let view = cluster.topic(&self.topic).await?;
        let mut encoded: BTreeMap<NodeId, Vec<(i32, Vec<u8>)>> = BTreeMap::new();
        for (&partition, records) in batches {
            let found = usize::try_from(partition).ok().and_then(|it| view.partitions.get(it));
            let leader = found.map_or(NodeId::NONE, |it| it.leader);
            let records = records.iter().map(|it| (it.key.as_deref(), it.value.as_deref()));
            // Each transaction has a new producer epoch, so its sequences begin at 0.
            let batch = self.owner.encode(self.compression, 0, records).build();
            encoded.entry(leader).or_default().push((partition, batch));
            self.by_leader.entry(leader).or_insert_with(|| Exchange::new(cluster.clone()));
        }
        self.owner.is_open = true;
        let mut writes = FuturesUnordered::new();
        for (leader, exchange) in &mut self.by_leader {
            if let Some(batches) = encoded.get(leader) {
                writes.push(write_to_leader(exchange, &self.owner.id, &self.topic, batches));
            }
        }
        let mut outcome = Ok(());
        while let Some(written) = writes.next().await {
            outcome = outcome.and(written);
        }
        outcome
    }
}

/// Sends encoded batches, each with its partition, in one request.
async fn write_to_leader(
    exchange: &mut Exchange,
    id: &str,
    topic: &str,
    batches: &[(i32, Vec<u8>)],
) -> Result<(), Error> {
    let Some((first, _)) = batches.first() else { return Ok(()) };
    let refused = |it: &ProduceResponse| {
        let rows = it.responses.iter().flat_map(|topic| &topic.partition_responses);
        first_error(rows.map(|row| row.error_code))
    };
    let (whom, request) = (Whom::Leader(topic.into(), *first), produce_request(id, topic, batches));
    if exchange.attempt(&whom, 12, &request, refused).await.is_ok() {
        return Ok(());
    }
    // The partitions may have different leaders by now. A leader recognises a batch that it already has.
    for batch in batches {
        let request = produce_request(id, topic, std::slice::from_ref(batch));
        exchange.ask(&Whom::Leader(topic.into(), batch.0), 12, &request, refused).await?;
    }
    Ok(())
}

fn produce_request(id: &str, topic: &str, batches: &[(i32, Vec<u8>)]) -> ProduceRequest {
    let batches = batches.iter().map(|(index, batch)| (*index, batch.as_slice()));
    crate::net::requests::produce_request(Some(id), topic, batches, ACKNOWLEDGE_MAX_MS)
}

impl Admin {
    /// Of all coordinators. Fails if one is missing.
    pub async fn list_transactions(&self) -> Result<Vec<ListedTransaction>, Error> {
        let (topic, request) =
            (InternalTopic::TransactionState, ListTransactionsRequest::default());
        let listed = self.ask_coordinators(topic, 1, &request, |it| it.error_code).await?;
        let mut transactions: Vec<_> =
            listed.into_iter().flat_map(|it| it.transaction_states).collect();
        transactions.sort_by(|a, b| a.transactional_id.as_str().cmp(b.transactional_id.as_str()));
        Ok(transactions)
    }

    pub async fn describe_transaction(&self, id: &str) -> Result<DescribedTransaction, Error> {
        let transactional_ids = vec![id.to_owned().into()];
        let request = DescribeTransactionsRequest { transactional_ids };
        let refused = |it: &DescribeTransactionsResponse| {
            first_error(it.transaction_states.iter().map(|it| it.error_code))
        };
        let mut exchange = Exchange::new(self.cluster.clone());
        let whom = Whom::Transactions(id.into());
        let described = exchange.ask(&whom, 0, &request, refused).await?;
        described.transaction_states.into_iter().next().ok_or_else(no_row)
    }

    /// Aborts what the owner of the id has open, and fences the owner. False when nothing was open: then the owner goes on.
    pub async fn abort_transaction(&self, id: &str) -> Result<bool, Error> {
        let found = self.describe_transaction(id).await?;
        let is_open = found.transaction_state.as_str() == "Ongoing";
        if is_open {
            // No transaction is begun, so any time-out does that the coordinator allows.
            take_over(&mut Exchange::new(self.cluster.clone()), id, 1).await?;
        }
        Ok(is_open)
    }
}
