//! Writes and verifies the test data: plain, trimmed, compacted and transactional topics of several segments, and a group's
//! offset.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki::client::{
    Client, ConsumerConfig, Error, NewTopic, OffsetQuery, ProducerConfig, Record, StartAt,
};

use crate::harness::{DEADLINE, eventually};

const PLAIN: &str = "plain";
const TRIMMED: &str = "trimmed";
const COMPACTED: &str = "compacted";
const TRANSACTIONAL: &str = "transactional";
const GROUP: &str = "readers";
/// A value size in bytes, such that three values fill a segment of the topic [`PLAIN`].
const LARGE: usize = 300_000;

/// The key and value of each record, by offset.
type Records = BTreeMap<i64, (String, String)>;

#[derive(Debug, Default)]
pub(super) struct Content {
    topics: BTreeMap<&'static str, Records>,
    rounds: i64,
}

impl Content {
    pub(super) async fn create(client: &Client) -> Self {
        let rolling = |name| NewTopic::new(name).config("segment.ms", "1");
        let compacted = rolling(COMPACTED).config("cleanup.policy", "compact");
        for topic in [
            NewTopic::new(PLAIN).config("segment.bytes", "1048576"),
            rolling(TRIMMED),
            compacted.config("min.cleanable.dirty.ratio", "0.01"),
            rolling(TRANSACTIONAL),
        ] {
            let topic = topic.partitions(1).replication_factor(3);
            client.admin().create_topic(topic).await.expect("created");
        }
        Self::default()
    }

    /// Writes records to every topic, advances the trimmed topic's log start offset, and commits the group's offset.
    pub(super) async fn write(&mut self, client: &Client) {
        self.rounds += 1;
        let round = self.rounds;
        let config = ProducerConfig { delivery_timeout: DEADLINE, ..ProducerConfig::default() };
        let producer = client.producer(config);
        let once = format!("only-in-{round}");
        for (number, key) in ["a", &once, "a", "b"].into_iter().enumerate() {
            for topic in [PLAIN, TRIMMED, COMPACTED] {
                let value = format!("{topic}-{round}-{number}");
                let padding = " ".repeat(if topic == PLAIN { LARGE } else { 0 });
                let record = Record::to(topic).key(key.to_owned()).value(value.clone() + &padding);
                let delivery = producer.send(record.partition(0)).await.expect("queued");
                self.add(topic, delivery.await.expect("acknowledged").offset, key, value);
            }
        }
        let producer = client.transactional("writer", Duration::from_secs(600)).await;
        let mut producer = producer.expect("initialised");
        for (number, commits) in [true, false, true].into_iter().enumerate() {
            let value = format!("transaction-{round}-{number}");
            let records = [(Some(&b"t"[..]), Some(value.as_bytes()))];
            let offset = producer.send(TRANSACTIONAL, 0, &records).await.expect("acknowledged");
            if commits {
                producer.commit().await.expect("committed");
                self.add(TRANSACTIONAL, offset, "t", value);
            } else {
                producer.abort().await.expect("aborted");
            }
        }
        let (admin, offsets) = (client.admin(), BTreeMap::from([(0, round)]));
        admin.delete_records(TRIMMED, &offsets).await.expect("trimmed");
        self.topics.entry(TRIMMED).or_default().retain(|offset, _| *offset >= round);
        admin.reset_group_offsets(GROUP, PLAIN, &offsets).await.expect("committed");
        eventually("compaction has removed a record", || async {
            let found = read(client, COMPACTED, 0).await.map_err(|error| error.to_string())?;
            if found.contains_key(&0) { Err(format!("{found:?}")) } else { Ok(()) }
        })
        .await;
    }

    fn add(&mut self, topic: &'static str, offset: i64, key: &str, value: String) {
        let earlier = self.topics.entry(topic).or_default().insert(offset, (key.to_owned(), value));
        assert_eq!(earlier, None, "offset {offset} of {topic} was acknowledged twice");
    }

    /// Asserts that the current leaders serve exactly the acknowledged records. Errors are retried; wrong records fail at once.
    pub(super) async fn check(&self, client: &Client) {
        for (&topic, expected) in &self.topics {
            let found = eventually(&format!("{topic} can be read"), || async {
                let read = tokio::time::timeout(DEADLINE, read(client, topic, 0)).await;
                read.expect("the consumer reaches the end").map_err(|error| error.to_string())
            })
            .await;
            let mut required = expected.clone();
            if topic == COMPACTED {
                let newest: BTreeMap<_, _> = expected.iter().map(|(at, it)| (&it.0, *at)).collect();
                required.retain(|at, (key, _)| newest[&*key] == *at || found.contains_key(at));
            }
            assert_eq!(found, required, "{topic}");
        }
        let offsets = eventually("the group has a coordinator", || async {
            client.admin().group_offsets(GROUP).await.map_err(|error| error.to_string())
        });
        assert_eq!(offsets.await.into_values().collect::<Vec<_>>(), [self.rounds]);
    }
}

async fn read(client: &Client, topic: &str, partition: i32) -> Result<Records, Error> {
    let end = client.offsets(topic, OffsetQuery::Latest).await?[&partition].offset;
    let config = ConsumerConfig { committed_only: true, ..ConsumerConfig::default() };
    let mut consumer = client.consumer(config);
    let mut next = consumer.assign(topic, partition, StartAt::Earliest).await?;
    let text = |bytes: Option<bytes::Bytes>| {
        let bytes = bytes.unwrap_or_default();
        String::from_utf8_lossy(&bytes[..bytes.len().min(100)]).trim_end().to_owned()
    };
    let mut found = Records::new();
    while next < end {
        let chunk = consumer.next().await?;
        next = chunk.next_offset;
        found.extend(
            chunk.records.into_iter().map(|it| (it.offset, (text(it.key), text(it.value)))),
        );
    }
    Ok(found)
}
