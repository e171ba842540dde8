//! Transactional load for the backup tests: two producers that write each value to every partition of a topic, and a
//! consumer group that copies the values exactly once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use kontiki::client::{Client, ConsumerConfig, Error, Member, StartAt};
use kontiki_protocol::protocol::kafka::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, NamedPartitions,
    ProducePartition, ProduceRequest, ProduceTopic, Records, Request,
};
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time;
use kontiki_verify::checker::{Outcome, Send};
use parking_lot::Mutex;

use crate::harness::kafka::call;
use crate::harness::{DEADLINE, eventually};

pub(super) const SOURCE: &str = "ledger";
pub(super) const COPY: &str = "copy";
pub(super) const PARTITIONS: i32 = 3;
/// The values that writer process N produces begin at N times this number.
pub(super) const STRIDE: u64 = 1_000_000;
/// A timeout that is longer than any test, so that it never expires.
const NEVER: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Shared {
    pub(super) stop: AtomicBool,
    /// All writes of the test's producers, in the order in which their outcomes became known.
    pub(super) sends: Mutex<Vec<Send>>,
}

impl Shared {
    pub(super) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn values(&self, process: u32) -> impl Iterator<Item = (u64, bool)> {
        let values = (u64::from(process) * STRIDE..).take_while(|_| !self.is_stopped());
        values.map(|value| (value, value % 5 != 4))
    }

    fn record(&self, process: u32, value: u64, outcome: Outcome, offsets: &[i64]) {
        self.sends.lock().extend((0..PARTITIONS.unsigned_abs()).map(|key| Send {
            process,
            key,
            value,
            begin_us: 0,
            end_us: 0,
            outcome,
            offset: offsets.get(key as usize).copied(),
            error: None,
        }));
    }
}

fn outcome(commits: bool) -> Outcome {
    if commits { Outcome::Ok } else { Outcome::Failed }
}

/// Writes transactions that each bump the producer epoch, as Kafka's Java client does from 4.0.
pub(super) async fn write_bumping(client: Client, process: u32, shared: Arc<Shared>) {
    let open =
        || async { client.transactional("bumping", NEVER).await.map_err(|it| it.to_string()) };
    let mut producer = eventually("the id is taken", open).await;
    for (value, commits) in shared.values(process) {
        let (text, mut offsets) = (value.to_string(), Vec::new());
        let transaction = async {
            for partition in 0..PARTITIONS {
                offsets.push(
                    producer.send(SOURCE, partition, &[(None, Some(text.as_bytes()))]).await?,
                );
            }
            if commits { producer.commit().await } else { producer.abort().await }
        };
        let ended = transaction.await;
        shared.record(
            process,
            value,
            if ended.is_ok() { outcome(commits) } else { Outcome::Unknown },
            &offsets,
        );
        if ended.is_err() {
            producer = eventually("the id is taken again", open).await;
        }
    }
}

/// Sends the request to the brokers in turn until one returns no error.
fn ask<Q: Request>(
    brokers: &[String],
    version: i16,
    request: &Q,
    code: impl Fn(&Q::Response) -> i16,
) -> Q::Response {
    let started = time::now();
    for broker in brokers.iter().cycle() {
        let response = call(broker, version, request);
        match code(&response) {
            0 => return response,
            code => assert!(started.elapsed() < DEADLINE, "error {code}"),
        }
    }
    panic!("no broker");
}

/// Writes transactions that all share one producer epoch, as librdkafka and older Java clients do.
pub(super) fn write_keeping(brokers: &[String], process: u32, shared: &Shared) {
    const ID: &str = "keeping";
    let init = InitProducerIdRequest {
        transactional_id: Some(ID.into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let owner = ask(brokers, 4, &init, |it| it.error_code);
    let (producer_id, producer_epoch) = (owner.producer_id, owner.producer_epoch);
    for (sequence, (value, committed)) in (0..).zip(shared.values(process)) {
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: ID.into(),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![NamedPartitions {
                name: SOURCE.into(),
                partitions: (0..PARTITIONS).collect(),
            }],
            ..Default::default()
        };
        ask(brokers, 3, &add, |it| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
        let produce = |index| {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.set_producer(producer_id, producer_epoch, sequence);
            batch.set_transactional(false);
            batch.push(time::wall_ms(), None, Some(value.to_string().as_bytes()), &[]);
            let records = Records::Bytes(BytesMut::from(&batch.build()[..]));
            let partition_data = vec![ProducePartition { index, records }];
            let request = ProduceRequest {
                transactional_id: Some(ID.into()),
                acks: -1,
                timeout_ms: 5000,
                topic_data: vec![ProduceTopic {
                    name: SOURCE.into(),
                    partition_data,
                    ..Default::default()
                }],
            };
            let produced =
                ask(brokers, 9, &request, |it| it.responses[0].partition_responses[0].error_code);
            produced.responses[0].partition_responses[0].base_offset
        };
        let offsets: Vec<_> = (0..PARTITIONS).map(produce).collect();
        let end =
            EndTxnRequest { transactional_id: ID.into(), producer_id, producer_epoch, committed };
        ask(brokers, 3, &end, |it| it.error_code);
        shared.record(process, value, outcome(committed), &offsets);
    }
}

/// Runs an exactly-once copy of the committed records of topic `SOURCE`. Starts at the consumer group's offsets, and
/// ends when `is_done` returns true for the position in each partition.
pub(super) async fn copy(client: &Client, is_done: impl Fn(&BTreeMap<i32, i64>) -> bool) {
    let join = || async { client.member(COPY, SOURCE, NEVER).await.map_err(|it| it.to_string()) };
    let mut member = eventually("the group is joined", join).await;
    let started = time::now();
    while let Err(error) = copy_as(client, &mut member, &is_done).await {
        assert!(started.elapsed() < DEADLINE, "{error}");
    }
}

async fn copy_as(
    client: &Client,
    member: &mut Member,
    is_done: &impl Fn(&BTreeMap<i32, i64>) -> bool,
) -> Result<(), Error> {
    let mut producer = client.transactional(COPY, NEVER).await?;
    let mut positions = member.committed().await?;
    let mut consumer =
        client.consumer(ConsumerConfig { committed_only: true, ..Default::default() });
    for partition in 0..PARTITIONS {
        let start = StartAt::Offset(*positions.entry(partition).or_default());
        consumer.assign(SOURCE, partition, start).await?;
    }
    while !is_done(&positions) {
        let chunk = tokio::time::timeout(DEADLINE, consumer.next()).await.expect("more records")?;
        let records: Vec<_> = chunk.records.iter().map(|it| (None, it.value.as_deref())).collect();
        if !records.is_empty() {
            producer.send(COPY, chunk.partition, &records).await?;
        }
        producer.commit_offsets(member, &[(chunk.partition, chunk.next_offset)].into()).await?;
        producer.commit().await?;
        positions.insert(chunk.partition, chunk.next_offset);
    }
    Ok(())
}
