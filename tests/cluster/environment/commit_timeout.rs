//! Tests `offsets.commit.timeout.ms` with both followers paused. They stay in the ISR, because the
//! quorum has no majority to remove them.

use std::time::Duration;

use kontiki_protocol::protocol::kafka::{
    FindCoordinatorRequest, OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic,
};
use kontiki_protocol::types::time;

use crate::harness::kafka::Connection;
use crate::harness::{Cluster, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_does_not_time_out_before_the_configured_time() {
    let mut cluster = Cluster::start_with(&[
        ("offsets.commit.timeout.ms", "6500"),
        ("offsets.topic.num.partitions", "1"),
        ("broker.session.timeout.ms", "600000"),
        ("replica.lag.time.max.ms", "600000"),
    ])
    .await;
    cluster.create_topic("t", 1).await;
    let connect = |id| Connection::to(&format!("127.0.0.1:{}", cluster.client_port(id)));
    let partitions = vec![OffsetCommitPartition::default()];
    let topics = vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    let commit =
        |kafka: &mut Connection| kafka.call(7, &request).topics[0].partitions[0].error_code;
    let coordinator = eventually("a commit succeeds", || async {
        let found =
            connect(1).call(2, &FindCoordinatorRequest { key: "g".into(), ..Default::default() });
        let is_done = found.error_code == 0 && commit(&mut connect(found.node_id)) == 0;
        if is_done { Ok(found.node_id) } else { Err(format!("{found:?}")) }
    })
    .await;
    let mut kafka = connect(coordinator);
    cluster.in_sync().await;
    (1..=3).filter(|id| *id != coordinator).for_each(|id| cluster.pause(id));

    let waited = eventually("a commit times out", || {
        let started = time::now();
        let waited = (commit(&mut kafka) != 0).then(|| started.elapsed());
        std::future::ready(waited.ok_or_else(String::new))
    });
    assert!(waited.await > Duration::from_secs(6));
}
