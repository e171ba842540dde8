//! A consumer that writes down what it is given.

use std::collections::BTreeMap;
use std::ops::Range;

use super::value::decode;
use crate::checker::{Event, Poll};
use crate::chaos::recorder::Recorder;
use crate::client::{Client, Consumer, ConsumerConfig, Error, FetchedChunk, OffsetQuery, StartAt};

/// Gives `each` what is in a topic now, from its start on.
pub(super) async fn read_all(
    client: &Client,
    topic: &str,
    config: ConsumerConfig,
    each: impl FnMut(FetchedChunk),
) -> Result<(), Error> {
    Tail::open(client, topic, config).await?.catch_up(each).await
}

/// Reads a topic from its start to its end, and later what has come since.
#[derive(Debug)]
pub(super) struct Tail {
    client: Client,
    topic: String,
    consumer: Consumer,
    positions: BTreeMap<i32, i64>,
}

impl Tail {
    pub(super) async fn open(
        client: &Client,
        topic: &str,
        config: ConsumerConfig,
    ) -> Result<Self, Error> {
        let mut consumer = client.consumer(config);
        let positions = consumer.assign_topic(topic, StartAt::Earliest).await?;
        Ok(Self { client: client.clone(), topic: topic.to_owned(), consumer, positions })
    }

    /// Gives `each` what is there now and was not before. Readers of committed records do not get past a transaction that
    /// hangs.
    pub(super) async fn catch_up(
        &mut self,
        mut each: impl FnMut(FetchedChunk),
    ) -> Result<(), Error> {
        let ends = self.client.offsets(&self.topic, OffsetQuery::Latest).await?;
        while ends.iter().any(|(id, end)| self.positions.get(id) < Some(&end.offset)) {
            let chunk = self.consumer.next().await?;
            self.positions.insert(chunk.partition, chunk.next_offset);
            each(chunk);
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct Reader {
    consumer: Consumer,
    topic: String,
    first_key: u32,
    process: u32,
    recorder: Recorder,
    positions: BTreeMap<u32, i64>,
    is_assigned: bool,
}

impl Reader {
    /// Of partitions from 0 on, which the history knows by these keys.
    pub(super) fn new(
        client: Client,
        topic: String,
        keys: Range<u32>,
        process: u32,
        recorder: Recorder,
    ) -> Self {
        Self {
            consumer: client.consumer(ConsumerConfig { committed_only: false, ..ConsumerConfig::default() }),
            topic,
            first_key: keys.start,
            process,
            recorder,
            positions: keys.map(|key| (key, 0)).collect(),
            is_assigned: false,
        }
    }

    pub(super) fn position(&self, key: u32) -> i64 {
        self.positions.get(&key).copied().unwrap_or(0)
    }

    /// One poll. After an error it goes on where it was.
    pub(super) async fn step(&mut self) {
        if !self.is_assigned {
            for (&key, &offset) in &self.positions {
                let partition = i32::try_from(key - self.first_key).unwrap_or(i32::MAX);
                let assigned =
                    self.consumer.assign(&self.topic, partition, StartAt::Offset(offset));
                if assigned.await.is_err() {
                    return;
                }
                self.recorder.record(&Event::Seek { process: self.process, key, offset });
            }
            self.is_assigned = true;
        }
        let begin_us = self.recorder.now_us();
        let Ok(chunk) = self.consumer.next().await else {
            self.is_assigned = false;
            return;
        };
        let Ok(partition) = u32::try_from(chunk.partition) else { return };
        let key = self.first_key + partition;
        self.positions.insert(key, chunk.next_offset);
        let records = chunk
            .records
            .iter()
            .map(|record| (record.offset, record.value.as_deref().and_then(decode)));
        self.recorder.record(&Event::Poll(Poll {
            process: self.process,
            key,
            begin_us,
            end_us: self.recorder.now_us(),
            records: records.collect(),
            next_offset: chunk.next_offset,
        }));
    }
}
