//! Tests that a link's checks follow the operator's selection of topics, and the effective values
//! of configs.

use serde_json::json;

use super::site::{OFTEN, Server, assert_names, becomes, log};
use super::way_back::linked;

#[tokio::test(flavor = "multi_thread")]
async fn a_pattern_that_takes_less_than_it_seems_to_is_named_first() {
    let (source, target) = Server::pair(&[]).await;
    for topic in ["orders", "orders.eu"] {
        source.ok(&format!("topic create {topic}"));
    }
    for group in ["billing", "test"] {
        source.commit(group, "orders.eu", 0).await;
    }
    let create = |flags| format!("link create l --source {} {OFTEN} {flags}", source.address);
    target.refused(&create("--group .*"), &["matches no group", "no regular expression"]);
    target.refused(&create("--group billing,test"), &["looks like a list"]);
    assert_eq!(target.ok("link list"), json!([]));
    let plan = target.ok(&create("--topic orders.* --exclude-group test"));
    assert_names(&plan["warnings"], &["does not match orders;", "not selected"]);
    target.refused("link alter l --topic ordres", &["was not changed", "ordres"]);
    target.refused("link alter l --group biling", &["was not changed", "biling"]);
    assert_names(
        &target.ok("link promote l --producers-stopped")["warnings"],
        &["test", "not selected"],
    );
    assert_eq!(
        (
            target.committed("billing", "orders.eu").await,
            target.committed("test", "orders.eu").await
        ),
        (Some(0), None)
    );

    // The next application's topic exists here, and is empty.
    target.ok("topic create orders");
    source.write("orders", "a").await;
    target.ok("link alter l --topic orders");
    target.mirrors("l", "orders", log(0..1, "0:a")).await;
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_selected_topic_without_a_mirror_is_named_and_can_come_back() {
    let (source, target) = linked(&["t", "u"]).await;
    target.ok("link failover l --topic t");
    target.ok("topic delete --yes t");
    assert_names(&target.json("link verify l", 10)["problems"], &["topic t", "has no mirror"]);
    assert_names(
        &target.json("link promote l --producers-stopped --dry-run", 1)["problems"],
        &["`kontiki mirror resync t --link l`"],
    );
    assert_names(
        &target.ok("link failover l --dry-run")["warnings"],
        &["has no mirror", "skip work", "source is alive"],
    );
    target.ok("mirror resync t --link l");
    target.mirrors("l", "t", log(0..2, "0:a 1:b")).await;
    target.ok("link promote l --producers-stopped");
    source.ok("topic create forgotten");
    target.reports("l", "problems", &["topic forgotten", "after the cut-over"]).await;
    target.ok("topic delete --yes u");
    assert_names(&target.ok("link reverse l --dry-run")["warnings"], &["topic u was deleted here"]);
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_with_its_own_retention_loses_no_record_unannounced() {
    let (mut source, mut target) = (
        Server::prepare(&[("log.retention.ms", "-1")]),
        Server::prepare(&[("log.retention.check.interval.ms", "100")]),
    );
    tokio::join!(source.launch(), target.launch());
    for topic in ["ledger", "trimmed"] {
        source.ok(&format!("topic create {topic}"));
        source.write(topic, "a b").await;
    }
    target.ok("topic create trimmed");
    target.ok(&format!(
        "link create l --source {} {OFTEN} --config mirror.retention=own",
        source.address
    ));
    for topic in ["ledger", "trimmed"] {
        assert_eq!(target.config(topic, "retention.ms").await, "-1");
    }
    target.ok("link describe l --wait");
    source.ok("topic trim trimmed --to 1");
    target.refused(
        "link alter l --config mirror.retention=source",
        &["trimmed-0", "deletes offsets 0 to 1", "--accept-loss"],
    );
    target.ok("topic config --yes ledger --set retention.ms=1");
    target.mirror_has("l", "ledger", json!({"start_offset": 2})).await;
    assert_names(&target.json("link verify l", 10), &["offsets from 0 to 2"]);
    target.refused("link promote l --producers-stopped", &["offsets from 0 to 2", "--accept-loss"]);
    assert_names(
        &target.ok("link promote l --producers-stopped --accept-loss")["warnings"],
        &["offsets from 0 to 2"],
    );
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn effective_configs_move_and_come_back_unpinned() {
    let settings = [
        ("log.message.timestamp.after.max.ms", "99999999999"),
        ("auto.create.topics.enable", "true"),
    ];
    let (mut source, mut target) = (Server::prepare(&settings), Server::prepare(&[]));
    tokio::join!(source.launch(), target.launch());
    source.ok("topic create t");
    source.ok("broker config --yes --set log.retention.ms=700000000");
    let plan = target.link("l", &source.address);
    assert_eq!(target.config("t", "message.timestamp.after.max.ms").await, "99999999999");
    assert_names(
        &plan["warnings"],
        &["creates topics automatically", "dynamic broker configs log.retention.ms"],
    );
    target.ok("link promote l --producers-stopped");
    target.ok("link reverse l");
    source.ok("link promote l --producers-stopped");
    source.ok("broker config --yes --set log.retention.ms=900000000");
    assert_eq!(source.config("t", "retention.ms").await, "900000000");
    source.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_warns_of_skipped_work_and_unknown_lag() {
    let (mut source, mut target) = linked(&["in", "results"]).await;
    target.ok("link pause l --topic results");
    source.write("results", "c").await;
    source.commit("job", "in", 2).await;
    becomes("the offset", Some(2), async || target.committed("job", "in").await).await;
    assert_names(&target.view("l")["warnings"], &["results, may skip work"]);
    source.node.kill();
    target.crash().await;
    assert_names(
        &target.ok("link failover l")["warnings"],
        &["lag is unknown", "results, may skip work"],
    );
}
