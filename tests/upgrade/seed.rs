//! State that the old release writes and the new one must keep: a compacted topic, group offsets, and committed,
//! aborted and open transactions.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki::client::{
    Client, ConsumerConfig, Error, NewTopic, OffsetQuery, ProducerConfig, Record, StartAt,
    TransactionalProducer,
};
use tokio::time::timeout;

use crate::harness::{DEADLINE, eventually};

pub(crate) const COMPACTED: &str = "settings";
pub(crate) const TRANSACTIONAL: &str = "payments";
pub(crate) const GROUP: &str = "auditors";
pub(crate) const OPEN_TRANSACTION: &str = "cashier";
/// The longest transaction timeout that brokers allow by default.
pub(crate) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(900);

pub(crate) async fn create_topics(client: &Client) -> Result<(), Error> {
    let compacted = NewTopic::new(COMPACTED)
        .config("cleanup.policy", "compact")
        .config("segment.ms", "500")
        .config("min.cleanable.dirty.ratio", "0");
    client.admin().create_topic(compacted).await?;
    client.admin().create_topic(NewTopic::new(TRANSACTIONAL).config("retention.ms", "-1")).await?;
    Ok(())
}

/// Writes the compacted records, the group offset and the three transactions. Returns the producer of the open
/// transaction.
pub(crate) async fn write(client: &Client) -> Result<TransactionalProducer, Error> {
    overwrite_and_compact(client, 1).await?;
    let mut producer = client.transactional(OPEN_TRANSACTION, TRANSACTION_TIMEOUT).await?;
    let member = client.member(GROUP, COMPACTED, DEADLINE).await?;
    send(&mut producer, TRANSACTIONAL, "committed").await?;
    producer.commit_offsets(&member, &BTreeMap::from([(0, 4)])).await?;
    producer.commit().await?;
    member.leave().await?;
    send(&mut producer, TRANSACTIONAL, "aborted").await?;
    producer.abort().await?;
    send(&mut producer, TRANSACTIONAL, "open").await?;
    Ok(producer)
}

/// Checks that the compacted records, group offset and transactions that [`write`] stored are intact. The transaction
/// that it left open must not have been committed.
pub(crate) async fn check(client: &Client) -> Result<(), Error> {
    let topic = client.admin().describe_topic(COMPACTED).await?;
    assert_eq!(topic.configs["cleanup.policy"], "compact");
    wait_for_compacted(client, 1).await;
    assert_eq!(read(client, TRANSACTIONAL, false).await?, ["committed", "aborted", "open"]);
    assert_eq!(read(client, TRANSACTIONAL, true).await?, ["committed"]);
    let offsets = client.admin().group_offsets(GROUP).await?;
    let offsets: Vec<_> = offsets.iter().map(|(id, offset)| format!("{id}@{offset}")).collect();
    assert_eq!(offsets, ["settings-0@4"]);
    Ok(())
}

/// Writes three keys twice, and waits until compaction has left only their last values.
pub(crate) async fn overwrite_and_compact(client: &Client, round: u32) -> Result<(), Error> {
    let producer = client.producer(ProducerConfig::default());
    for value in ["stale".to_owned(), round.to_string()] {
        for key in ["a", "b", "c"] {
            let record = Record::to(COMPACTED).key(key).value(format!("{key}={value}"));
            producer.send(record).await?.await?;
        }
    }
    wait_for_compacted(client, round).await;
    Ok(())
}

pub(crate) async fn wait_for_compacted(client: &Client, round: u32) {
    let producer = client.producer(ProducerConfig::default());
    let expected = ["a", "b", "c"].map(|key| format!("{key}={round}"));
    eventually("only the last value of each key is left", || async {
        let mut values = read(client, COMPACTED, false).await.map_err(|it| it.to_string())?;
        values.retain(|value| value != "filler");
        if values == expected {
            return Ok(());
        }
        // The active segment is compacted only after a write has rolled it.
        let filler = Record::to(COMPACTED).key("filler").value("filler");
        producer.send(filler).await.expect("queued").await.expect("acknowledged");
        Err(format!("{values:?}"))
    })
    .await;
}

pub(crate) async fn send(
    producer: &mut TransactionalProducer,
    topic: &str,
    value: &str,
) -> Result<(), Error> {
    producer.send(topic, 0, &[(None, Some(value.as_bytes()))]).await.map(drop)
}

/// Reads the record values of the topic's partition 0.
pub(crate) async fn read(
    client: &Client,
    topic: &str,
    committed_only: bool,
) -> Result<Vec<String>, Error> {
    let query = if committed_only { OffsetQuery::LastStable } else { OffsetQuery::Latest };
    let end = client.offsets(topic, query).await?[&0].offset;
    let mut consumer = client.consumer(ConsumerConfig { committed_only, ..Default::default() });
    consumer.assign(topic, 0, StartAt::Offset(0)).await?;
    let (mut values, mut next) = (Vec::new(), 0);
    while next < end {
        let chunk = timeout(DEADLINE, consumer.next()).await.expect("records below the end")?;
        let read = chunk.records.iter().filter_map(|record| record.value.as_deref());
        values.extend(read.map(|value| String::from_utf8_lossy(value).into_owned()));
        next = chunk.next_offset;
    }
    Ok(values)
}

/// Waits until a read-committed consumer sees exactly these values: markers are written after a commit returns.
pub(crate) async fn wait_for_committed(client: &Client, topic: &str, expected: &[&str]) {
    eventually(&format!("{topic} holds the committed values"), || async {
        let values = read(client, topic, true).await.map_err(|error| error.to_string())?;
        if values == expected { Ok(()) } else { Err(format!("{values:?}")) }
    })
    .await;
}
