//! Tests that a cluster link's failures appear as conditions in the cluster's status.

use serde_json::json;

use super::site::{Server, assert_names, becomes, log};
use crate::observability::conditions::condition;

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_mirror_and_a_lost_source_are_named_until_the_failover() {
    let (source, target) = Server::pair(&[]).await;
    source.ok("topic create t");
    source.write("t", "a").await;
    target.link("l", &source.address);
    target.mirrors("l", "t", log(0..1, "0:a")).await;

    target.ok("link pause l");
    let is_paused = async || condition(&target.ok("cluster status"), "mirror-paused").is_object();
    becomes("the pause is named", true, is_paused).await;
    target.ok("link resume l");

    source.ok("topic delete --yes t");
    target.mirror_has("l", "t", json!({ "state": "FAILED" })).await;
    let named = ["mirror-failed", "was deleted at the source"];
    assert_names(&target.ok("cluster status"), &named);
    assert_names(&target.ok("doctor --only cluster"), &named);
    assert_names(&target.json("explain partition t 0", 10), &named);
    assert_names(&target.ok("link failover l --dry-run")["warnings"], &["the mirror had failed"]);
    assert_names(&target.text("topic list"), &["mirror of link l"]);
    assert_names(&target.text("topic describe t"), &["mirror   of link l"]);

    source.finish();
    let is_down = async || condition(&target.ok("cluster status"), "link-source-down").is_object();
    becomes("the source is down", true, is_down).await;
    target.ok("link failover l");
    becomes("no condition", json!([]), async || target.ok("cluster status")["conditions"].take())
        .await;
    assert!(!target.text("topic list").contains("mirror"));
    assert!(!target.text("topic describe t").contains("of link"));
    target.finish();
}
