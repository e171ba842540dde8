//! Tests idempotent producers that run through a deletion and an undelete.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time::wall_ms;

use crate::link::site::{Server, becomes};

/// A batch of one producer, with one record that is `age_ms` old.
fn batch(sequence: i32, value: &str, age_ms: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(7, 0, sequence);
    builder.push(wall_ms() - age_ms, None, Some(value.as_bytes()), &[]);
    builder.build()
}

/// Waits until the topic has its leader, and returns the offset or the error of `batch`.
async fn send(server: &Server, batch: &[u8]) -> Result<i64, ErrorCode> {
    becomes("the topic is served", 0, async || server.fetch("t", Default::default()).error_code)
        .await;
    server.produce("t", batch).map_err(|it| it.0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_that_wrote_to_the_successor_goes_on_after_a_replacement() {
    let mut server = Server::start().await;
    server.ok("topic create t");
    let first = batch(0, "a", 0);
    assert_eq!(send(&server, &first).await, Ok(0));
    server.ok("topic delete t --yes");
    server.ok("topic create t");
    assert_eq!(send(&server, &batch(1, "b", 0)).await, Ok(0));
    server.ok("topic undelete t --replace --yes");
    server.crash().await;
    assert_eq!(send(&server, &first).await, Ok(0), "a retry");
    assert_eq!(send(&server, &batch(2, "c", 0)).await, Ok(1));
    assert_eq!(send(&server, &batch(4, "e", 0)).await, Err(ErrorCode::OutOfOrderSequenceNumber));
    assert_eq!(server.read("t").await.records, "0:a 1:c");
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_that_begins_again_at_sequence_0_loses_nothing() {
    let server = Server::start().await;
    server.ok("topic create t");
    for (sequence, value) in (0..).zip(["a", "b", "c"]) {
        assert_eq!(send(&server, &batch(sequence, value, 1000)).await, Ok(sequence.into()));
    }
    server.ok("topic delete t --yes");
    server.ok("topic undelete t");
    let ahead = send(&server, &batch(4, "e", 0)).await;
    assert_eq!(ahead, Err(ErrorCode::OutOfOrderSequenceNumber), "no other topic has had the name");
    for (sequence, value) in (0..).zip(["w", "x", "y", "z"]) {
        let batch = batch(sequence, value, 0);
        for _ in 0..2 {
            assert_eq!(send(&server, &batch).await, Ok(3 + i64::from(sequence)), "{value}");
        }
    }
    assert_eq!(server.read("t").await.records, "0:a 1:b 2:c 3:w 4:x 5:y 6:z");
    server.finish();
}
