//! Tests that under `read_committed`, every reader takes the last stable offset as `latest` and as
//! the end.

use std::time::Duration;

use kontiki::client::{ConsumerConfig, StartAt};

use super::{printed, run, start};
use crate::harness::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn readers_neither_skip_an_open_transaction_nor_wait_for_it() {
    let cluster = start().await;
    printed(&cluster, "group config s --set share.auto.offset.reset=earliest");
    printed(&cluster, "group config s --set share.isolation.level=read_committed");
    cluster.create_topic("t", 1).await;
    run(&cluster, "produce t", "before", 0);
    let client = cluster.client().await;
    let mut open = client.transactional("open", Duration::from_secs(600)).await.unwrap();
    open.send("t", 0, &[(None, Some(b"inside"))]).await.unwrap();

    let config = ConsumerConfig { committed_only: true, ..ConsumerConfig::default() };
    let start = client.consumer(config).assign("t", 0, StartAt::Latest).await.unwrap();
    let path = "/v1/topics/t/records?from=latest&read_committed=true";
    let page = cluster.get(1, path).unwrap().json();
    let cursor = page["cursor"].as_str().unwrap();
    assert_eq!((start, cursor.rsplit('.').next()), (1, Some("0-1")));

    let group = "consume t --until-end --isolation-level read_committed --from latest --group g";
    assert_eq!(printed(&cluster, group), "");
    let shared = run(&cluster, "consume t --until-end --share-group s", "", 0);
    assert_eq!(shared, ("before\n".to_owned(), String::new()));

    open.commit().await.unwrap();
    eventually("the marker is written", || async {
        let all = printed(&cluster, "consume t --until-end --isolation-level read_committed");
        if all.contains("inside") { Ok(()) } else { Err(all) }
    })
    .await;
    assert_eq!(printed(&cluster, group), "inside\n");
    cluster.finish();
}
