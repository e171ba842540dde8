//! The leader epochs that clients see around a deletion. librdkafka stops for good if those of a name fall.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    FetchPartition, FetchRequest, FetchTopic, LeaderIdAndEpoch, MetadataRequest,
};

use crate::harness::kafka::{Connection, call};
use crate::link::site::{Server, becomes};

/// Enough that a waiting fetch reserves memory, which a metric shows.
const PARTITIONS: i32 = 40;

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_fetch_is_told_that_its_deleted_topic_is_unknown() {
    let server = Server::start().await;
    let waiting = "kontiki_clients_memory_bytes{pool=\"waiting_fetches\"}";
    let is_waiting = || server.metric(waiting).is_some_and(|bytes| bytes > 0.0);
    for window in ["1d", "0"] {
        server.ok(&format!("broker config --set topic.undelete.window.ms={window}"));
        server.ok(&format!("topic create t --partitions {PARTITIONS}"));
        let topic_id = server.client().await.topic("t").await.unwrap().topic_id;
        let asked = |partition| FetchPartition { partition, ..Default::default() };
        let partitions = (0..PARTITIONS).map(asked).collect();
        let topics = vec![FetchTopic { topic_id, partitions, ..Default::default() }];
        let fetch =
            FetchRequest { topics, max_wait_ms: 60_000, min_bytes: 1, ..Default::default() };
        let mut connection = Connection::to(&server.address);
        becomes("a fetch waits", false, async || is_waiting()).await;
        connection.send(16, &fetch);
        becomes("a fetch waits", true, async || is_waiting()).await;

        server.ok("topic delete t --yes");
        let row = connection.receive::<FetchRequest>(16).responses.remove(0).partitions.remove(0);
        assert_eq!(
            (ErrorCode::from_code(row.error_code), row.current_leader),
            (ErrorCode::UnknownTopicOrPartition, LeaderIdAndEpoch::default()),
            "with a window of {window}"
        );
    }
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_starts_above_the_epochs_of_a_deleted_one() {
    let mut server = Server::start().await;
    let epochs = |server: &Server| {
        let all = MetadataRequest { topics: None, ..Default::default() };
        let topics = call(&server.address, 12, &all).topics;
        let topic = topics.iter().find(|it| it.name.as_deref() == Some("t")).unwrap();
        Vec::from_iter(topic.partitions.iter().map(|it| it.leader_epoch))
    };
    server.ok("topic create t --partitions 1");
    server.write("t", "old").await;
    server.crash().await;
    server.write("t", "older").await;
    let seen = epochs(&server)[0];
    assert!(seen > 0, "a restart raises the epoch");

    server.ok("topic delete --yes t");
    server.ok("topic create t --partitions 2");
    let new = epochs(&server);
    assert!(new.len() == 2 && new.iter().all(|epoch| *epoch > seen), "{new:?} after {seen}");
    server.write("t", "new").await;
    server.crash().await;
    assert_eq!(server.read("t").await.records, "0:new");
    server.finish();
}
