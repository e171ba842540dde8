//! Tests a producer that starts its next transaction while the coordinator is still completing the previous one.

use std::sync::Arc;

use super::Markers;
use super::completions::{Addition, Attempt};
use super::transactions_test::{Client, LONG, cluster, coordinator};
use crate::broker::coordinator::DueEffect;
use crate::coordinator::InternalTopic;
use crate::coordinator::transaction::EPOCH_BUMP_FROM;
use crate::protocol::ErrorCode;
use crate::record::BatchHeader;
use crate::types::{TopicIdPartition, TopicPartition};

#[tokio::test]
async fn additions_that_still_wait_share_one_append_with_the_completion() {
    let (nodes, topic_id) = cluster().await;
    let version = EPOCH_BUMP_FROM;
    let mut client = Client::begin(&nodes, topic_id, "id", version).await;
    client.write(&nodes, "first").await.unwrap();
    let broker = nodes.broker(coordinator(&nodes, "id").await.unwrap());
    let (shards, last) = (&broker.coordinators.transactions, client.producer);
    let partition = shards.partition_of("id").unwrap();
    // Holds the markers back.
    let ended = shards.run("id", move |shard, context| {
        let (mut changes, next) = shard.end("id", last, true, version, &|| None, context);
        let (what, leader_epoch) = (changes.effects.remove(0), context.leader_epoch);
        (changes, (next.unwrap(), DueEffect { partition, leader_epoch, what }))
    });
    let (producer, due) = ended.await.unwrap();
    let only = |partition| vec![TopicPartition { topic: "t".into(), partition }];
    let mut parked = Vec::new();
    for number in 0..2 {
        let addition = Addition {
            id: "id".into(),
            producer,
            partitions: only(number),
            topic_ids: [("t".into(), topic_id)].into(),
            version,
        };
        let attempt = broker.completions.attempt(shards, addition).await;
        let Ok(Attempt::Parked(resumed)) = attempt else { panic!("not parked") };
        parked.push(resumed);
    }
    let abandoned = broker.add_to_transaction("id".into(), producer, only(2), version).await;
    assert_eq!(abandoned, Err(ErrorCode::ConcurrentTransactions));

    let (topic_id, _) = InternalTopic::TransactionState.find(&broker.image()).unwrap();
    let replica = broker.partition(TopicIdPartition { topic_id, partition }).unwrap();
    let (log, markers) = (replica.log(), Arc::new(Markers::default()));
    let start = log.end_offset();
    markers.add(due);
    tokio::spawn(markers.run(Arc::downgrade(broker)));
    for resumed in parked {
        let attempt = tokio::time::timeout(LONG, resumed).await.unwrap().unwrap().await;
        assert!(matches!(attempt, Ok(Attempt::Decided(Ok(())))), "{attempt:?}");
    }
    let mut bytes = Vec::new();
    log.read(start, log.end_offset(), 1 << 20, true).unwrap().read_into(&mut bytes).unwrap();
    assert_eq!(BatchHeader::parse(&bytes).unwrap().record_count, 3);
    assert_eq!(log.end_offset(), start + 3);
}
