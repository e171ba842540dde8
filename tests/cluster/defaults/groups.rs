//! Tests that offsets can be put back, and that a figure which is not known is not shown as a good one.

use std::process::Command;

use crate::harness::kontiki;
use crate::link::site::{Server, assert_names, becomes};

/// Runs the command that `text` gives for putting offsets back.
fn undo(server: &Server, text: &str) {
    let line = text.lines().find_map(|it| it.split_once("to put the offsets back: ")).unwrap().1;
    let program = format!("| {} ", kontiki().get_program().display());
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &line.replace("| kontiki ", &program)])
        .env("KONTIKI_BOOTSTRAP", &server.address);
    assert!(shell.output().unwrap().status.success(), "{line}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_and_a_deletion_can_be_undone() {
    let (server, group) = (Server::start().await, "it's");
    server.ok("topic create t");
    server.write("t", "a b c").await;
    server.commit(group, "t", 1).await;
    let said = server.run(&format!("group reset-offsets {group} --all-topics --to latest"), 0).1;
    assert_eq!(server.committed(group, "t").await, Some(3));
    undo(&server, &said);
    assert_eq!(server.committed(group, "t").await, Some(1));

    assert_names(&server.run(&format!("group delete {group} --dry-run"), 0).1, &["loses 1 offset"]);
    assert_names(&server.run(&format!("group delete {group}"), 0).1, &["t,0,1"]);
    assert_eq!(server.committed(group, "t").await, None);
    undo(&server, &server.text("metadata log"));
    assert_eq!(server.committed(group, "t").await, Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_beyond_the_end_is_not_caught_up() {
    let server = Server::start().await;
    server.ok("topic create t");
    server.write("t", "a b").await;
    server.commit("g", "t", 100).await;
    assert!(server.ok("group list --lag")[0]["lag"].is_null());
    assert!(server.ok("group describe g")["lag"].is_null());
    assert_names(&server.run("group describe g", 0).1, &["t-0 is beyond its end"]);
    becomes("the warning", true, async || {
        server.text("cluster status").contains("group-beyond-end")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_count_stays_a_bound_after_compaction_is_turned_off() {
    let server = Server::start().await;
    server.ok("topic create t -c cleanup.policy=compact");
    server.write("t", "a a a").await;
    server.ok("topic config t --set cleanup.policy=delete --yes");
    assert_names(&server.text("topic list"), &["<=3"]);
}
