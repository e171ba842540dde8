//! Tests of `kontiki link rollback` and `kontiki link reverse`.

use std::process::Stdio;

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time::wall_ms;
use serde_json::json;

use super::batches::plain;
use super::site::{AUTHORIZER, Server, assert_names, becomes, log};
use crate::harness::DEADLINE;

/// Starts a source and a target cluster with the link `l`, and waits until each topic has the
/// records `a` and `b` in both.
pub(super) async fn linked(topics: &[&str]) -> (Server, Server) {
    let (source, target) = Server::pair(&AUTHORIZER).await;
    for topic in topics {
        source.ok(&format!("topic create {topic}"));
        source.write(topic, "a b").await;
    }
    target.link("l", &source.address);
    target.ok("link describe l --wait");
    (source, target)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_returns_committed_records_and_groups_and_lifts_the_fence() {
    let (source, target) = linked(&["plain", "transactional"]).await;
    target.ok("link promote l --fence-source");
    target.write("plain", "c d").await;
    target.begin("aborts", "transactional", "aborted").await.abort().await.unwrap();
    becomes("the end", 4, async || target.read("transactional").await.end).await;
    target.begin("commits", "transactional", "c").await.commit().await.unwrap();
    becomes("the end", 6, async || target.read("transactional").await.end).await;
    target.write("transactional", "d").await;
    target.commit("g", "plain", 3).await;
    target.commit("g", "transactional", 6).await;

    assert_names(
        &target.text("link rollback l --dry-run"),
        &["Would take 4 records and 1 group back"],
    );
    assert_eq!(
        (source.read("plain").await.end, &target.view("l")["state"]),
        (2, &json!("STOPPED"))
    );
    assert_names(&source.ok("acl list"), &["Deny"]);

    for _ in 0..2 {
        let report = target.ok("link rollback l");
        let same = [0, 1].map(|index| &report["partitions"][index]["same_offsets"]);
        assert_eq!(json!([same, report["groups"]]), json!([[true, false], ["g"]]));
        for topic in ["plain", "transactional"] {
            assert_eq!(source.read(topic).await, log(0..4, "0:a 1:b 2:c 3:d"));
            assert_eq!(source.committed("g", topic).await, Some(3));
        }
    }
    assert_eq!(
        (source.ok("acl list"), &target.view("l")["state"]),
        (json!([]), &json!("ROLLED_BACK"))
    );
    let (code, message) = target.produce("plain", &plain("x")).unwrap_err();
    assert_eq!(code, ErrorCode::PolicyViolation);
    assert_names(&message, &["rolled back"]);

    // A second attempt at the migration.
    target.refused(
        "link promote l --producers-stopped",
        &["was rolled back", "`kontiki mirror resync plain`"],
    );
    source.write("transactional", "e").await;
    target.ok("mirror resync transactional");
    target.mirrors("l", "transactional", log(0..5, "0:a 1:b 2:c 3:d 4:e")).await;
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_has_grown_refuses_a_rollback_and_is_reversed_only_if_set_aside() {
    let (source, target) = linked(&["grown", "still"]).await;
    target.ok("link failover l");
    source.write("grown", "there").await;
    target.write("grown", "here").await;

    target.refused("link rollback l", &["grown-0 was cut over at offset 2", "cannot be merged"]);
    assert_eq!(target.produce("still", &plain("c")), Ok(2));
    target.refused("link reverse l", &["topic grown does not end at its cut-over", "--set-aside"]);
    assert_eq!(source.ok("link list"), json!([]));
    assert_eq!(source.read("grown").await, log(0..3, "0:a 1:b 2:there"));

    let plan = target.ok("link reverse l --set-aside");
    assert_eq!([0, 1].map(|index| &plan["topics"][index]["action"]), ["replace", "continue"]);
    source.mirrors("l", "grown", log(0..3, "0:a 1:b 2:here")).await;
    source.mirrors("l", "still", log(0..3, "0:a 1:b 2:c")).await;
    assert_eq!(source.set_aside("grown").await, "a b there");
    source.finish();
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reversed_link_continues_the_old_source_and_can_be_promoted_back() {
    let (mut source, target) = linked(&["t"]).await;
    // This commit is outdated after the reversal, whatever its time says.
    source.node.shift_clock(1_800_000);
    target.refused("link reverse l", &["first run `kontiki link promote l`"]);
    source.commit("g", "t", 1).await;
    source.node.shift_clock(0);
    target.ok("link promote l --fence-source");
    target.write("t", "c").await;
    target.ok("topic create new");
    target.write("new", "a").await;
    target.commit("g", "t", 3).await;
    let topic_id =
        async || source.client().await.admin().describe_topic("t").await.unwrap().topic_id;
    let before = topic_id().await;

    assert_names(&target.text("link reverse l --dry-run"), &["Would create link l at"]);
    assert_eq!(
        (source.ok("link list"), &target.view("l")["state"]),
        (json!([]), &json!("STOPPED"))
    );
    target.ok("link reverse l");
    assert_eq!((target.ok("link list"), source.ok("acl list")), (json!([]), json!([])));
    assert_eq!(source.produce("t", &plain("x")).unwrap_err().0, ErrorCode::PolicyViolation);
    source.mirrors("l", "t", log(0..3, "0:a 1:b 2:c")).await;
    source.mirrors("l", "new", log(0..1, "0:a")).await;
    assert_eq!(topic_id().await, before);
    becomes("the offset", Some(3), async || source.committed("g", "t").await).await;
    assert_eq!(source.ok("link verify l")["equal"], true);

    source.ok("link promote l --producers-stopped");
    assert_eq!(source.produce("t", &plain("d")), Ok(3));
    source.ok("link reverse l");
    target.mirrors("l", "t", log(0..4, "0:a 1:b 2:c 3:d")).await;
    source.finish();
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_revives_no_trimmed_record_and_rewinds_no_group() {
    let (source, target) = linked(&["t"]).await;
    source.commit("stays", "t", 1).await;
    target.ok("link promote l --producers-stopped");
    source.commit("stays", "t", 2).await;
    assert_eq!(target.produce("t", &plain("c d e")), Ok(2));
    target.ok("topic trim t --to 4");

    target.ok("link rollback l");
    assert_eq!(source.read("t").await, log(0..3, "0:a 1:b 2:e"));
    assert_eq!(source.committed("stays", "t").await, Some(2));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn tombstones_are_kept_for_a_rollback_until_the_link_is_deleted() {
    let (source, target) = Server::pair(&[("log.cleaner.backoff.ms", "50")]).await;
    let create = |topic| {
        format!(
            "topic create {topic} --config cleanup.policy=compact --config delete.retention.ms=1 \
             --config segment.ms=1 --config min.cleanable.dirty.ratio=0"
        )
    };
    source.ok(&create("t"));
    target.link("l", &source.address);
    target.ok("link failover l");
    target.ok(&create("unlinked"));
    let mut tombstone = BatchBuilder::new(Compression::None);
    tombstone.push(wall_ms(), Some(b"gone"), None, &[]);
    let tombstone = tombstone.build();
    let has_tombstone = async |topic| {
        target.write(topic, "filler").await;
        let bytes = target.batches(topic);
        bytes.windows(4).any(|it| it == b"gone")
    };
    for topic in ["t", "unlinked"] {
        assert_eq!(target.produce(topic, &tombstone), Ok(0));
    }
    let both = async || (has_tombstone("t").await, has_tombstone("unlinked").await);
    becomes("the tombstones", (true, false), &both).await;

    target.ok("link delete l");
    becomes("the tombstones", (false, false), &both).await;
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn rollbacks_at_the_same_time_write_no_record_twice() {
    let (source, target) = linked(&["t"]).await;
    target.ok("link promote l --producers-stopped");
    (0..200).for_each(|_| _ = target.produce("t", &plain("x")).unwrap());

    let rollbacks = [0, 1]
        .map(|_| target.command("link rollback l"))
        .map(|mut command| command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    for mut rollback in rollbacks {
        rollback.wait().unwrap();
    }
    target.ok("link rollback l");
    assert_eq!(source.read("t").await.end, 202);
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reversal_refuses_open_transactions_and_new_topics() {
    let (source, target) = linked(&["t", "again"]).await;
    let mut open = source.begin("open", "t", "c").await;
    target.mirror_has("l", "t", json!({"end_offset": 3})).await;
    target.ok("link failover l");
    source.ok("topic delete --yes again");
    source.ok("topic create again");
    source.write("again", "x y").await;

    let reasons = ["topic t has an open transaction", "topic again does not end at its cut-over"];
    target.refused("link reverse l", &reasons);
    open.abort().await.unwrap();
    becomes("the end", 4, async || source.read("t").await.end).await;
    target.ok("link reverse l --set-aside");
    source.mirrors("l", "again", log(0..2, "0:a 1:b")).await;
    source.finish();
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reversal_names_the_topics_that_it_leaves_behind() {
    let (source, target) = linked(&["t"]).await;
    target.ok("link alter l --topic t* --exclude-topic t-local");
    target.ok("link failover l");
    for topic in ["other", "t-local", "t-new"] {
        target.ok(&format!("topic create {topic}"));
    }
    for command in ["link reverse l --dry-run", "link reverse l"] {
        assert_names(&target.ok(command)["warnings"], &["will not go back: other, t-local;"]);
    }
    source.mirrors("l", "t-new", log(0..0, "")).await;
    source.finish();
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reversal_revives_no_revoked_acl() {
    let (source, target) = linked(&["t"]).await;
    let acl = |verb, user| format!("acl {verb} --user {user} --operation read --topic t");
    let users = |server: &Server| {
        let acls = server.ok("acl list");
        let names = acls.as_array().unwrap().iter().map(|it| it["principal"].as_str().unwrap());
        Vec::from_iter(names).join(" ").replace("User:", "")
    };
    for user in ["early", "kept", "late"] {
        source.ok(&acl("add", user));
    }
    target.ok("link promote l --producers-stopped");
    source.ok(&acl("add", "own"));
    target.ok(&(acl("remove", "early") + " --yes"));

    let warnings = &target.ok("link reverse l --dry-run")["warnings"];
    assert_eq!(users(&source), "early kept late own");
    target.ok("link reverse l");
    assert_eq!(users(&source), "kept late own");
    assert_names(&warnings[0], &["User:early", "was revoked here"]);
    assert_names(&warnings[1], &["User:own", "stays at the old source"]);
    target.ok(&(acl("remove", "late") + " --yes"));
    becomes("the users", "kept own", async || users(&source)).await;
    source.finish();
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_leaves_a_group_alone_whose_offset_it_cannot_read() {
    let (source, target) = linked(&["t"]).await;
    source.commit("g", "t", 1).await;
    target.ok("link promote l --producers-stopped");
    source.commit("g", "t", 2).await;
    let client = source.client().await;
    let member = client.member("g", "t", DEADLINE).await.unwrap();
    let mut open = client.transactional("open", 2 * DEADLINE).await.unwrap();
    open.commit_offsets(&member, &[(0, 2)].into()).await.unwrap();
    member.leave().await.unwrap();

    target.refused("link rollback l", &["group \"g\"", "end its open transaction there"]);
    assert_eq!(target.view("l")["state"], "STOPPED");
    open.abort().await.unwrap();
    becomes("the rollback's success", true, async || {
        target.command("link rollback l").output().unwrap().status.success()
    })
    .await;
    assert_eq!(source.committed("g", "t").await, Some(2));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_that_the_source_would_refuse_changes_nothing() {
    let (source, target) = linked(&["t"]).await;
    target.ok("link promote l --producers-stopped");
    assert_eq!(target.produce("t", &plain(&"x".repeat(2000))), Ok(2));
    target.commit("g", "t", 3).await;
    let is_refused = |reasons: &[&str]| {
        target.refused("link rollback l --dry-run", reasons);
        target.refused("link rollback l", reasons);
        assert_eq!(target.view("l")["state"], "STOPPED");
    };

    source.ok("topic config t --set max.message.bytes=1000");
    is_refused(&["offset 2 of t-0", "raise max.message.bytes=1000"]);
    source.ok("topic config t --set max.message.bytes=5000");
    let member = source.client().await.member("g", "t", DEADLINE).await.unwrap();
    is_refused(&["group \"g\" has members at the source"]);
    member.leave().await.unwrap();
    target.ok("link rollback l");
    assert_eq!((source.read("t").await.end, source.committed("g", "t").await), (3, Some(3)));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_the_source_has_deleted_count_as_returned_only_in_a_repeated_rollback() {
    let (source, target) = linked(&["foreign", "returned"]).await;
    target.ok("link failover l");
    source.write("foreign", "x").await;
    target.write("foreign", "c").await;
    target.write("returned", "c d").await;
    target.ok("link rollback l --topic returned");
    source.ok("topic trim foreign --to 3");
    source.ok("topic trim returned --to 3");

    target.refused("link rollback l --topic foreign", &["cannot be merged"]);
    target.ok("link rollback l --topic returned");
    assert_eq!(source.read("returned").await, log(3..4, "3:d"));
    target.finish();
}
