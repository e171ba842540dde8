//! Tests of `kontiki link promote`, `failover` and `verify`.

use kontiki_protocol::protocol::ErrorCode;
use serde_json::json;

use super::batches::plain;
use super::scripted::Source;
use super::site::{AUTHORIZER, Server, assert_names, becomes, log};
use crate::harness::DEADLINE;

#[tokio::test(flavor = "multi_thread")]
async fn some_topics_and_then_all_are_promoted_with_their_last_records_and_offsets() {
    let (source, target) = Server::pair(&AUTHORIZER).await;
    for topic in ["first", "second"] {
        source.ok(&format!("topic create {topic}"));
        source.write(topic, "a").await;
    }
    // Only the promotion copies offsets in time.
    let rarely = "--config consumer.offset.sync.ms=3600000";
    target.ok(&format!("link create l --source {} {rarely}", source.address));
    target.ok("link describe l --wait");

    assert_names(&target.text("link failover l --dry-run"), &["Would fail over 2 topics"]);
    assert_names(
        &target.text("link promote l --fence-source --dry-run"),
        &["Would promote 2 topics"],
    );
    assert_eq!((&target.view("l")["state"], source.ok("acl list")), (&json!("ACTIVE"), json!([])));

    source.write("first", "b").await;
    source.commit("g", "first", 2).await;
    let _member = source.client().await.member("g", "first", DEADLINE).await.unwrap();
    let report = target.ok("link promote l --topic first --fence-source");
    assert_eq!(target.produce("first", &plain("c")), Ok(2));
    assert_eq!(
        json!([report["topics"], report["partitions"][0]["cut_over_offset"]]),
        json!([["first"], 2])
    );
    assert_names(&report["warnings"][0], &["group", "still has members at the source"]);
    assert_eq!(target.committed("g", "first").await, Some(2));
    let fence = source.ok("acl list");
    assert_eq!(
        json!([fence[0]["resource_name"], fence[0]["permission"], fence[1]]),
        json!(["first", "Deny", null])
    );
    assert_eq!(target.produce("second", &plain("x")).unwrap_err().0, ErrorCode::PolicyViolation);

    source.write("second", "b c").await;
    assert_names(
        &target.text("link promote l --producers-stopped"),
        &["Promoted 2 topics", "Clients can write here now"],
    );
    assert_eq!(target.produce("second", &plain("d")), Ok(3));
    assert_eq!(target.ok("acl list"), json!([]), "the fence is not copied");
    assert_eq!(
        target.ok("link promote l --producers-stopped")["partitions"][1]["cut_over_offset"],
        3
    );
    assert_eq!(target.ok("link verify l")["equal"], true);
    assert_eq!(target.read("first").await, log(0..3, "0:a 1:b 2:c"));

    // A producer that was forgotten at the source is reported, and not copied.
    source.write("second", "late").await;
    target.reports("l", "problems", &["second-0", "records beyond the cut-over"]).await;
    assert_eq!(target.metric(r#"kontiki_link_unmirrored_offsets{link="l"}"#), Some(1.0));
    target.refused("link promote l --producers-stopped", &["second-0 from offset 3 to 4"]);

    target.ok("link delete l --dry-run");
    target.ok("link delete l");
    assert_eq!(target.ok("link list"), json!([]));
    assert_eq!(target.read("second").await, log(0..4, "0:a 1:b 2:c 3:d"));
    for line in [
        "alter second --partitions 2",
        "trim first --to 1",
        "config first --set retention.ms=9000000",
        "delete first --yes",
    ] {
        target.ok(&format!("topic {line}"));
    }
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_holds_up_a_promotion_and_a_failover_aborts_it() {
    let (mut source, mut target) = Server::pair(&[]).await;
    source.ok("topic create t");
    source.write("t", "a").await;
    let _open = source.begin("open", "t", "never").await;
    source.write("t", "b").await;
    let producer_id =
        source.client().await.admin().describe_transaction("open").await.unwrap().producer_id;
    target.link("l", &source.address);
    target.ok("link describe l --wait");
    assert_eq!(target.read("t").await, log(0..1, "0:a"));

    for line in ["link promote l", "link promote l --dry-run", "link promote l --fence-source"] {
        let (out, said) = target.run(line, 1);
        assert_names(&(out + &said), &["no authorizer", "--producers-stopped"]);
    }
    assert_names(
        &target.json("link promote l --producers-stopped --dry-run", 1)["problems"],
        &["t-0: a transaction is open at offset 1"],
    );
    assert_names(
        &target.ok("link failover l --dry-run")["warnings"],
        &["from offset 1 would be aborted"],
    );
    target.ok("link pause l");
    source.write("t", "lost").await;
    target.mirror_has("l", "t", json!({ "lag": 1 })).await;

    source.node.kill();
    let report = target.ok("link failover l");
    assert_eq!(target.produce("t", &plain("c")), Ok(4));
    let aborted = json!([{ "producer_id": producer_id, "first_offset": 1 }]);
    assert_eq!(report["partitions"][0]["aborted_transactions"], aborted);
    assert_eq!(report["partitions"][0]["cut_over_offset"], 3);
    assert_names(
        &report["warnings"],
        &[&format!("aborted the open transaction of producer {producer_id}")],
    );
    target.crash().await;
    assert_eq!(target.ok("link failover l")["partitions"][0]["aborted_transactions"], aborted);
    assert_eq!(target.read("t").await, log(0..5, "0:a 2:b 4:c"));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_finds_a_changed_a_missing_and_an_uncopied_record() {
    const TOPICS: [&str; 4] = ["behind", "changed", "equal", "missing"];
    let source =
        Source::start(|it| TOPICS.iter().for_each(|name| _ = it.topic(name).write("a b c")));
    let target = Server::start().await;
    target.link("l", &source.address);
    assert_names(&target.text("link verify l"), &["Compared 4 partitions", "no difference"]);

    target.ok("link pause l --topic behind");
    source.edit(|it| {
        it.topic("behind").write("d");
        it.topic("changed").skip_to(1).write("x").skip_to(3);
        it.topic("missing").stored.remove(&1);
    });
    let found = target.json("link verify l", 10);
    let differences: Vec<_> =
        found["partitions"].as_array().unwrap().iter().map(|it| &it["difference"]).collect();
    let expected = json!([
        "it lacks the source's offsets from 3 to 4",
        "the records at offset 1 differ",
        null,
        "the batch at offset 1 is missing at the source",
    ]);
    assert_eq!((json!(differences), &found["equal"]), (expected, &json!(false)));
    assert_names(&target.run("link verify l --topic changed", 10).0, &["NOT EQUAL", "changed-0"]);
    target.ok("link verify l --topic equal");

    target.ok("mirror resync changed --dry-run");
    assert_eq!(target.read("changed").await, log(0..3, "0:a 1:b 2:c"));
    assert_names(&target.text("mirror resync changed"), &["-stray"]);
    becomes("the log", log(0..3, "0:a 1:x 2:c"), async || target.read("changed").await).await;
    assert_eq!(target.set_aside("changed").await, "a b c");
    target.ok("link verify l --topic changed");
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_not_unused_because_it_was_a_mirror() {
    let (source, target) = Server::pair(&[("usage.sample.interval.ms", "200")]).await;
    source.ok("topic create t");
    target.ok(&format!("link create l --source {}", source.address));
    let observed_since = |least_ms: i64| {
        let target = &target;
        crate::harness::eventually("an observation", move || async move {
            let used = target.ok("topic describe t")[0]["last_use"].clone();
            used["observed_since_ms"].as_i64().filter(|it| *it >= least_ms).ok_or(used.to_string())
        })
    };
    let first_ms = observed_since(0).await;
    target.ok("link promote l --producers-stopped");
    observed_since(first_ms + 1).await;
    target.finish();
}
