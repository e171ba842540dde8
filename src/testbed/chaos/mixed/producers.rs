//! Idempotent and transactional producers, one request at a time, in the transaction protocol of KIP-890.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BytesMut;
use tokio::time::timeout;

use super::trial::{Done, Miss, Trial};
use super::wire::{BROKER_WAIT_MS, Whom, text};
use crate::model::{
    Ending, ID_HEADER, OLD_AGE_MS, Outcome, Partition, Producer, Transaction, Write,
};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    EndTxnRequest, InitProducerIdRequest, ProducePartition, ProducePartitionResponse,
    ProduceRequest, ProduceResponse, ProduceTopic, Records, TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use crate::record::{BatchBuilder, Compression};
use crate::types::{Offset, Uuid, time};

/// With a producer id expiration below this, a broker may forget a producer between two attempts, so retries
/// may cause duplicates.
const LASTING_EXPIRY_MS: u64 = 3_600_000;

#[derive(Debug, Default)]
pub(super) struct Producers {
    idempotent: BTreeMap<u32, Session>,
    transactional: BTreeMap<u32, Session>,
}

/// How long to wait for the response to a write that is meant to stay in flight.
const IN_FLIGHT_MAX: Duration = Duration::from_millis(5);

/// The state of one producer id in one producer epoch.
#[derive(Debug, Clone)]
struct Session {
    id: i64,
    epoch: i16,
    /// The next sequence number, by topic id and partition.
    sequences: BTreeMap<(Uuid, i32), i32>,
    open: Option<Transaction>,
}

fn transactional_id(transaction: Transaction) -> String {
    format!("producer-{}", transaction.producer)
}

pub(super) fn producer_of(transactional_id: &str) -> Option<u32> {
    transactional_id.strip_prefix("producer-")?.parse().ok()
}

fn row(response: &ProduceResponse) -> Option<&ProducePartitionResponse> {
    response.responses.first()?.partition_responses.first()
}

fn batch(write: &Write, session: &Session, sequence: i32) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.set_producer(session.id, session.epoch, sequence);
    if write.transaction().is_some() {
        batch.set_transactional(false);
    }
    let timestamp_ms = time::wall_ms() - if write.is_old { OLD_AGE_MS } else { 0 };
    for record in &write.records {
        let id = record.id.to_string();
        let headers = [(ID_HEADER, Some(id.as_bytes()))];
        batch.push(
            timestamp_ms,
            Some(&record.key_bytes()),
            record.value_bytes().as_deref(),
            &headers,
        );
    }
    batch.build()
}

impl Trial {
    pub(super) async fn write(&mut self, write: &Write) -> Done {
        let Partition { topic, index } = &write.partition;
        let topic_id = self.topic_id(topic)?;
        let mut session = match write.producer {
            Producer::Transactional(transaction) => self.session_of(transaction).await?,
            Producer::Idempotent(slot) => match self.producers.idempotent.remove(&slot) {
                Some(session) => session,
                None => self.init(None).await?,
            },
            Producer::ShortLived => self.init(None).await?,
        };
        let sequence = session.sequences.get(&(topic_id, *index)).copied().unwrap_or(0);
        let batch = batch(write, &session, sequence);
        self.count_written(&write.partition, batch.len());
        let records = Records::Bytes(BytesMut::from(&batch[..]));
        let partition_data = vec![ProducePartition { index: *index, records }];
        let request = ProduceRequest {
            transactional_id: write.transaction().map(|it| transactional_id(it).into()),
            acks: -1,
            timeout_ms: BROKER_WAIT_MS,
            topic_data: vec![ProduceTopic { name: text(topic), topic_id, partition_data }],
        };
        let patience = if write.is_in_flight { IN_FLIGHT_MAX } else { Duration::MAX };
        let sent = timeout(patience, self.send(write, &request)).await;
        let base_offset = sent.map_err(|_| Miss::unknown("no answer yet"))??;
        self.model.acknowledge(write, base_offset);
        session
            .sequences
            .insert((topic_id, *index), sequence + i32::try_from(write.records.len()).unwrap_or(0));
        match write.producer {
            Producer::Transactional(it) => {
                self.producers.transactional.insert(it.producer, session)
            }
            Producer::Idempotent(slot) => self.producers.idempotent.insert(slot, session),
            Producer::ShortLived => None,
        };
        Ok(())
    }

    /// Sends a produce request, with retries, and returns the base offset of the batch.
    async fn send(&mut self, write: &Write, request: &ProduceRequest) -> Done<Offset> {
        // Most batches are given up after one attempt, so that a deposed leader keeps records that no other has.
        let gives_up = write.records.first().is_some_and(|it| !it.id.is_multiple_of(3));
        let code_of = |it: &ProduceResponse| row(it).map_or(-1, |row| row.error_code);
        let mut outcome = Outcome::Refused;
        loop {
            let miss = match self.ask_once(Whom::Leader(&write.partition), request, code_of).await {
                Ok(response) => return Ok(row(&response).map_or(-1, |row| row.base_offset)),
                Err(miss) => miss,
            };
            if miss.code == Some(ErrorCode::PolicyViolation) && !self.expects_read_only {
                self.findings.extend(self.model.judge_producer_refusal(&write.partition));
            }
            if miss.outcome == Outcome::Unknown {
                outcome = Outcome::Unknown;
                if self.setup.producer_expiry_ms < LASTING_EXPIRY_MS {
                    self.model.allow_duplicates(write);
                }
            }
            let has_timed_out = outcome == Outcome::Unknown
                && matches!(miss.code, None | Some(ErrorCode::RequestTimedOut));
            if (gives_up && has_timed_out) || !self.may_pass(&miss).await {
                return Err(Miss { outcome, ..miss });
            }
        }
    }

    pub(super) async fn commit_within(
        &mut self,
        transaction: Transaction,
        group: &str,
        partition: &Partition,
        offset: Offset,
    ) -> Done {
        let topic_id = self.topic_id(&partition.topic)?;
        let session = self.session_of(transaction).await?;
        let row = TxnOffsetCommitRequestPartition {
            partition_index: partition.index,
            committed_offset: offset,
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: transactional_id(transaction).into(),
            group_id: text(group),
            producer_id: session.id,
            producer_epoch: session.epoch,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: text(&partition.topic),
                topic_id,
                partitions: vec![row],
            }],
            ..Default::default()
        };
        self.ask(Whom::Group(group), &request, |it| {
            it.topics.first().and_then(|it| it.partitions.first()).map_or(-1, |it| it.error_code)
        })
        .await
        .map(drop)
    }

    pub(super) async fn end_transaction(
        &mut self,
        transaction: Transaction,
        ending: Ending,
    ) -> Done {
        let session = self.producers.transactional.remove(&transaction.producer);
        let next = match ending {
            Ending::Abandon => return Ok(()),
            Ending::Fence => self.init(Some(transaction)).await?,
            Ending::Commit | Ending::Abort => {
                let session = session.ok_or_else(|| Miss::refused("it never began"))?;
                let id = transactional_id(transaction);
                let request = EndTxnRequest {
                    transactional_id: text(&id),
                    producer_id: session.id,
                    producer_epoch: session.epoch,
                    committed: ending == Ending::Commit,
                };
                let ended = self.ask(Whom::Transactions(&id), &request, |it| it.error_code).await?;
                Session {
                    id: ended.producer_id,
                    epoch: ended.producer_epoch,
                    sequences: BTreeMap::new(),
                    open: None,
                }
            }
        };
        self.producers.transactional.insert(transaction.producer, next);
        Ok(())
    }

    /// Returns the producer session of a transaction, and begins the transaction if this is its first step.
    async fn session_of(&mut self, transaction: Transaction) -> Done<Session> {
        let kept = self.producers.transactional.remove(&transaction.producer);
        let mut session = match kept.filter(|it| it.open.is_none_or(|open| open == transaction)) {
            Some(session) => session,
            None => self.init(Some(transaction)).await?,
        };
        session.open = Some(transaction);
        self.producers.transactional.insert(transaction.producer, session.clone());
        Ok(session)
    }

    /// Sends InitProducerId. A failure counts as a refusal of the step that needed the producer id.
    async fn init(&mut self, transaction: Option<Transaction>) -> Done<Session> {
        let id = transaction.map(transactional_id);
        let request = InitProducerIdRequest {
            transactional_id: id.as_deref().map(text),
            transaction_timeout_ms: self.setup.transaction_timeout_ms,
            ..Default::default()
        };
        let whom = id.as_deref().map_or(Whom::Any, Whom::Transactions);
        let given = self.ask(whom, &request, |it| it.error_code).await;
        let given =
            given.map_err(|miss| Miss::refused(format!("InitProducerId: {}", miss.text)))?;
        Ok(Session {
            id: given.producer_id,
            epoch: given.producer_epoch,
            sequences: BTreeMap::new(),
            open: None,
        })
    }
}
