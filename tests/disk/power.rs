//! Power loss of all nodes at once, under load (reliability.md D1, D3). `make power-loss ROUNDS=50` is the long one.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki::client::{
    Client, ConsumerConfig, NewTopic, OffsetQuery, ProducerConfig, Record, StartAt,
};
use kontiki_protocol::types::random::Seeded;
use kontiki_protocol::types::time;

use crate::POSSIBLE;
use crate::disks::Disks;
use crate::harness::{Cluster, DEADLINE, eventually};
use crate::volume::Volume;
use crate::workload::Load;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 100;
const SMALL_JOURNAL: (&str, &str) = ("log.journal.bytes", "4194304");

/// The kernel writes nothing back by itself within a round.
const LAZY: &str = "commit=600";

fn rounds() -> u32 {
    let text = std::env::var("KONTIKI_POWER_ROUNDS").unwrap_or_default();
    if text.is_empty() { 1 } else { text.parse().expect("KONTIKI_POWER_ROUNDS is a number") }
}

#[tokio::test(flavor = "multi_thread")]
async fn power_loss_loses_nothing_that_was_acknowledged() {
    lose_power_under_load(&[], 0).await;
}

/// In each round, another node's syncs are slow, so that it lacks acknowledged records.
#[tokio::test(flavor = "multi_thread")]
async fn power_loss_loses_nothing_that_a_majority_has_synced() {
    lose_power_under_load(&[("log.sync.replicas", "majority")], 300).await;
}

/// Segments end all the time, and each round makes a topic just before the power goes.
async fn lose_power_under_load(settings: &[(&str, &str)], slow_sync_ms: u64) {
    let volume = |_| Volume::new(1024, LAZY, None).expect(POSSIBLE);
    let mut disks = Disks::whole(volume, settings).await;
    let topic = NewTopic::new(TOPIC).partitions(6).replication_factor(3);
    let topic = topic.config("segment.ms", "500");
    let client = disks.cluster.client().await;
    client.admin().create_topic(topic).await.expect("created");
    let load = Load::start(&disks.cluster, TOPIC).await;
    for round in 1..=rounds() {
        let started = time::now();
        let name = format!("round-{round}");
        disks.cluster.create_topic(&name, 1).await;
        disks.cluster.node((round % 3).cast_signed() + 1).delay_syncs(slow_sync_ms);
        let producer = client.producer(ProducerConfig::default());
        let sent = producer.send(Record::to(&name).value("kept")).await.expect("taken");
        sent.await.expect("acknowledged");
        disks.power_cycle().await;
        load.progress().await;
        let ends = eventually("the topic of this round is there", || async {
            client.offsets(&name, OffsetQuery::Latest).await.map_err(|error| error.to_string())
        });
        assert_eq!(ends.await[&0].offset, 1, "{name}");
        disks.cluster.in_sync().await;
        eprintln!("power loss {round}: everything is back after {:?}", started.elapsed());
    }
    let ledger = load.check(&disks.cluster).await;
    eprintln!("{} power losses: {ledger}", rounds());
}

/// Small batches go through the journal and large ones past it, in the same partitions.
#[tokio::test(flavor = "multi_thread")]
async fn power_loss_over_many_partitions_loses_no_small_or_large_batch() {
    // The long run fills a journal of the default size.
    let (disk_mib, settings) =
        if rounds() > 1 { (2304, vec![]) } else { (512, vec![SMALL_JOURNAL]) };
    let volume = |_| Volume::new(disk_mib, LAZY, None).expect(POSSIBLE);
    let mut disks = Disks::whole(volume, &settings).await;
    let client = disks.cluster.client().await;
    let (mut random, mut total) = (Seeded(7), 0);
    for round in 1..=rounds() {
        let topic = format!("mixed-{round}");
        disks.cluster.create_topic(&topic, PARTITIONS).await;
        let producer = client.producer(ProducerConfig::default());
        let mut acknowledged = BTreeMap::new();
        // Every tenth round, and the last, ends when a checkpoint is about to begin, or has begun.
        let fills = round % 10 == 0 || round == rounds();
        let mut bursts = 1 + random.below(10);
        while bursts > 0 || (fills && !is_journal_full(&disks.cluster, rounds() > 1)) {
            let is_last = bursts == 1;
            bursts = bursts.saturating_sub(1);
            // Large batches for all partitions may be synced with one `syncfs`.
            let is_bulk = is_last && round % 2 == 1;
            let mut sent = Vec::new();
            for partition in 0..PARTITIONS {
                let is_large = is_bulk || random.below(50) == 0;
                let size = if is_large { 60_000 } else { 8 + random.below(8_000) };
                let value = random.number().to_be_bytes().repeat(size / 8);
                let key = (partition, crc32c::crc32c(&value));
                let record = Record::to(&topic).partition(partition).value(value);
                sent.push((key, producer.send(record).await.expect("taken")));
            }
            for ((partition, crc), delivery) in sent {
                acknowledged.insert((partition, delivery.await.expect("acknowledged").offset), crc);
            }
        }
        let used = journal_gauge(&disks.cluster, "used");
        let ready_after = disks.power_cycle().await;
        disks.cluster.in_sync().await;
        assert_eq!(read_checksums(&client, &topic, acknowledged.len()).await, acknowledged);
        client.admin().delete_topic(&topic).await.expect("deleted");
        total += acknowledged.len();
        eprintln!("power loss {round}: {used} bytes in the journal; ready after {ready_after:?}");
    }
    eprintln!("{} power losses: all {total} acknowledged records are there", rounds());
}

fn journal_gauge(cluster: &Cluster, name: &str) -> u64 {
    let metrics = cluster.get(1, "/metrics").expect("answered").body;
    let prefix = format!("kontiki_broker_journal_{name}_bytes ");
    let value = metrics.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok());
    value.expect("the gauge is there")
}

fn is_journal_full(cluster: &Cluster, has_default_size: bool) -> bool {
    let size = if has_default_size { 64 << 20 } else { 4 << 20 };
    journal_gauge(cluster, "used") > size / 20 * 11
}

/// The CRC of each value, by partition and offset. The topic must have `count` records.
async fn read_checksums(client: &Client, topic: &str, count: usize) -> BTreeMap<(i32, i64), u32> {
    let ends = eventually("every partition has a leader", || async {
        client.offsets(topic, OffsetQuery::Latest).await.map_err(|error| error.to_string())
    });
    let stored: i64 = ends.await.values().map(|listed| listed.offset).sum();
    assert_eq!(usize::try_from(stored), Ok(count), "records in {topic}");
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic(topic, StartAt::Earliest).await.expect("it exists");
    let mut read = BTreeMap::new();
    while read.len() < count {
        let chunk = tokio::time::timeout(DEADLINE, consumer.next()).await.expect("in time");
        let chunk = chunk.expect("readable");
        for record in chunk.records {
            let crc = crc32c::crc32c(&record.value.expect("it has a value"));
            read.insert((chunk.partition, record.offset), crc);
        }
    }
    read
}

/// The same disks, and the mode that says so: this test can see loss.
#[tokio::test(flavor = "multi_thread")]
async fn power_loss_loses_what_only_the_page_cache_has() {
    let durability = [("log.durability", "page-cache")];
    let mut disks =
        Disks::whole(|_| Volume::new(256, LAZY, None).expect(POSSIBLE), &durability).await;
    disks.cluster.create_topic(TOPIC, 1).await;
    let client = disks.cluster.client().await;
    let producer = client.producer(ProducerConfig::default());
    let mut acknowledged = 0;
    for _ in 0..200 {
        let sent = producer.send(Record::to(TOPIC).partition(0).value(vec![7; 500])).await;
        sent.expect("taken").await.expect("acknowledged");
        acknowledged += 1;
    }
    disks.power_cycle().await;
    let end = eventually("the partition has a leader", || async {
        let ends = client.offsets(TOPIC, OffsetQuery::Latest).await;
        ends.map(|ends| ends[&0].offset).map_err(|error| error.to_string())
    });
    let end = end.await;
    assert!(end < acknowledged, "nothing was lost: {end} of {acknowledged}");
    eprintln!("page-cache: {end} of {acknowledged} acknowledged records are left");
    // What follows is written and read as ever.
    let sent = producer.send(Record::to(TOPIC).partition(0).value("after")).await.expect("taken");
    let delivered = tokio::time::timeout(Duration::from_secs(60), sent).await.expect("in time");
    assert!(delivered.is_ok() || end == 0, "{delivered:?}");
}
