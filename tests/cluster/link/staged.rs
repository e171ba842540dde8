//! Tests migrations in which applications move one at a time: which cluster owns each ACL, including those that block
//! writes at the source, and which topics a suggested remedy affects.

use serde_json::json;

use super::site::{assert_names, becomes};
use super::way_back::linked;

pub(super) const FREEZE: &str = "--deny --user * --operation write --topic";

#[tokio::test(flavor = "multi_thread")]
async fn the_acls_of_what_has_moved_belong_to_this_cluster() {
    let (source, target) = linked(&["orders", "later", "rest"]).await;
    let acls = [
        "--user shop --operation write --topic orders",
        "--user shop --operation read --group carts",
        "--user audit --operation read --topic-prefix ord",
        "--user mail --operation read --topic later",
        "--user mail --operation read --group mails",
    ];
    let (intern, rest) = (
        "--user intern --operation read --topic orders",
        "--user rest --operation read --topic rest",
    );
    acls.iter().chain([&intern, &rest]).for_each(|it| _ = source.ok(&format!("acl add {it}")));
    target.ok("link promote l --producers-stopped --topic orders");
    target.ok("link alter l --topic later");
    target.ok(&format!("acl remove {intern} --yes"));
    source.ok("acl add --deny --user shop --operation write --topic orders");
    acls.iter().for_each(|it| _ = source.ok(&format!("acl remove {it} --yes")));

    let report = target.ok("link promote l --producers-stopped --topic later --dry-run");
    assert_eq!(
        target.acls(),
        ["Allow audit orders", "Allow rest rest", "Allow shop carts", "Allow shop orders"]
    );
    assert_names(&report["warnings"], &["belong to this cluster", "User:intern"]);
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_lifts_only_the_fences_that_it_has_set() {
    let (source, target) = linked(&["frozen", "t"]).await;
    source.ok(&format!("acl add {FREEZE} frozen"));
    target.ok("link promote l --fence-source");
    let report = target.ok("link rollback l");
    assert_eq!(source.acls(), ["Deny * frozen"]);
    assert_names(&report["warnings"], &["topic frozen", "did not set it"]);
    target.ok("link failover l");
    target.ok("link reverse l");
    assert_eq!(source.acls(), ["Deny * frozen"]);
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_promotion_is_undone_for_its_own_topics() {
    let (source, target) = linked(&["orders", "later"]).await;
    target.ok("link promote l --topic orders --fence-source");
    let _open = source.begin("open", "later", "c").await;
    target.refused(
        "link promote l --topic later --fence-source --timeout 5",
        &["`kontiki link unfence l --topic later`"],
    );
    target.reports("l", "warnings", &["topic later is fenced"]).await;
    assert_eq!(target.ok("link unfence l --dry-run")["topics"], json!(["later"]));
    assert_eq!(source.acls().len(), 2);
    target.ok("link unfence l");
    assert_eq!(source.acls(), ["Deny * orders"]);
    target.write("orders", "c").await;
    target.ok("link pause l --topic lat*");
    target.refused(
        "link promote l --producers-stopped --topic lat*",
        &["`kontiki link resume l --topic later`"],
    );
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_with_members_gets_the_offsets_of_topics_that_it_does_not_read() {
    let (source, target) = linked(&["moved", "later"]).await;
    target.ok("link promote l --producers-stopped --topic moved");
    let client = target.client().await;
    let member = client.member("g", "moved", crate::harness::DEADLINE).await.unwrap();
    source.commit("g", "later", 2).await;
    target.ok("link promote l --producers-stopped --topic later");
    assert_eq!(target.committed("g", "later").await, Some(2));
    member.leave().await.unwrap();
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_follows_its_deletion_and_can_take_the_sources_offsets_again() {
    let (source, target) = linked(&["t"]).await;
    target.commit("own", "t", 2).await;
    for group in ["own", "gone"] {
        source.commit(group, "t", 1).await;
    }
    becomes("the offset", Some(1), async || target.committed("gone", "t").await).await;
    source.ok("group delete gone");
    let report = target.ok("link promote l --producers-stopped --dry-run");
    assert_eq!(target.committed("gone", "t").await, None);
    assert_names(&report["warnings"], &["keeps its own offsets", "resync-group"]);
    target.refused("link resync-group l onw", &["no group"]);
    target.ok("link resync-group l own --dry-run");
    assert_eq!(target.committed("own", "t").await, Some(2));
    target.ok("link resync-group l own");
    assert_eq!(target.committed("own", "t").await, Some(1));
    target.finish();
}
