//! A node that is stopped while a producer is busy, and started again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use super::testing::{free_address, start};
use crate::client::{Client, NewTopic, ProducerConfig, Record};
use crate::types::time;

const STOPS: i64 = 5;
/// Between two stops.
const RECORDS: i64 = 100;

#[test]
fn what_is_under_way_at_a_clean_stop_is_written_once() {
    let (data, address) = (tempfile::tempdir().unwrap(), free_address());
    let mut node = start(data.path(), &address);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let written = Arc::new(AtomicI64::new(0));
    let (progress, bootstrap) = (written.clone(), [address.clone()]);
    let writing = runtime.spawn(async move {
        let client = Client::connect(&bootstrap).await.unwrap();
        client.admin().create_topic(NewTopic::new("t")).await.unwrap();
        // A batch for each record, and always some that wait for the disk.
        let config =
            ProducerConfig { batch_bytes: 100, linger: Duration::ZERO, ..Default::default() };
        let producer = client.producer(config);
        let mut under_way = VecDeque::new();
        for number in 0..RECORDS * (STOPS + 1) {
            let record = Record::to("t").value(format!("{number:060}"));
            under_way.push_back(producer.send(record).await.unwrap());
            if under_way.len() == 20 {
                let delivered = under_way.pop_front().unwrap().await.unwrap();
                assert_eq!(delivered.offset, progress.fetch_add(1, Ordering::SeqCst));
            }
        }
        for delivery in under_way {
            let delivered = delivery.await.unwrap();
            assert_eq!(delivered.offset, progress.fetch_add(1, Ordering::SeqCst));
        }
    });
    let deadline = time::now() + Duration::from_secs(120);
    for stop in 1..=STOPS {
        while written.load(Ordering::SeqCst) < stop * RECORDS && !writing.is_finished() {
            assert!(time::now() < deadline, "no progress");
            std::thread::sleep(Duration::from_millis(1));
        }
        node.shut_down();
        node = start(data.path(), &address);
    }
    runtime.block_on(writing).unwrap();
    drop(runtime);
    node.shut_down();
}
