//! A compacted topic as a map: each process writes and removes names of its own, one after the other.

use std::collections::BTreeMap;
use std::time::Duration;

use super::reader::read_all;
use super::value::{decode, encode};
use super::{FIRST_MAP, PROCESS_STRIDE, Tools, Workload};
use crate::checker::{Event, Outcome, Put};
use crate::client::{Client, ConsumerConfig, Error, FetchedChunk, ProducerConfig, Record};
use crate::types::random;

/// Segments end and are compacted all the time. Tombstones outlast every fault.
pub(super) const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.ms", "2000"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("delete.retention.ms", "120000"),
];
/// Of each process.
const NAMES: u64 = 40;
/// One of so many removes.
const REMOVALS: u64 = 5;
const PAUSE: Duration = Duration::from_millis(10);

pub(super) async fn put(mut tools: Tools) {
    let topic = tools.plan.topic(Workload::Map);
    let linger = Duration::ZERO;
    let producer = tools.client.producer(ProducerConfig { linger, ..ProducerConfig::default() });
    let process = tools.process;
    for number in 0.. {
        if !tools.pause(PAUSE).await {
            return;
        }
        let draw = random::seed() >> 8;
        let name = u64::from(process - FIRST_MAP) * NAMES + draw % NAMES;
        let value = u64::from(process) * PROCESS_STRIDE + number;
        let value = (!(draw / NAMES).is_multiple_of(REMOVALS)).then_some(value);
        let mut record = Record::to(&*topic).key(name.to_string());
        if let Some(value) = value {
            record = record.value(encode(value, tools.plan.size));
        }
        let begin_us = tools.recorder.now_us();
        let delivered = match producer.send(record).await {
            Ok(delivery) => delivery.await,
            Err(error) => Err(error),
        };
        let outcome = if delivered.is_ok() { Outcome::Ok } else { Outcome::Unknown };
        if delivered.is_ok() {
            tools.count();
        }
        let end_us = tools.recorder.now_us();
        let put = Put { process, name, value, begin_us, end_us, outcome };
        tools.recorder.record(&Event::Put(put));
    }
}

/// What is in it.
pub(super) async fn read(client: &Client, topic: &str) -> Result<Entries, Error> {
    let mut entries = Entries::new();
    let config = ConsumerConfig { committed_only: false, ..ConsumerConfig::default() };
    read_all(client, topic, config, |chunk| apply(&mut entries, chunk)).await?;
    Ok(entries)
}

/// By name; removed ones are `None`.
pub(super) type Entries = BTreeMap<u64, Option<u64>>;

/// A name that nobody would put is there as the largest number, and a value as the largest one.
pub(super) fn apply(entries: &mut Entries, chunk: FetchedChunk) {
    for record in chunk.records {
        let name = record.key.as_deref().and_then(|key| std::str::from_utf8(key).ok());
        let name = name.and_then(|name| name.parse().ok()).unwrap_or(u64::MAX);
        entries.insert(name, record.value.map(|value| decode(&value).unwrap_or(u64::MAX)));
    }
}
