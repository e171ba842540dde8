//! Tests that a permitted loss leaves a trace until an operator confirms it.

use std::fs;
use std::process::Command;

use serde_json::json;

use crate::harness::{Cluster, request};
use crate::link::site::{Broker, Server, assert_names, becomes};

#[tokio::test(flavor = "multi_thread")]
async fn an_unclean_election_is_named_with_its_offsets_until_it_is_confirmed() {
    let mut cluster = Cluster::start().await;
    // The fourth broker lets the partition go down while the quorum stays.
    cluster.grow().await;
    let node = Broker::of(&cluster, 1);
    node.ok("topic create u --assign 0=4,3 -c min.insync.replicas=1 -c unclean.leader.election.enable=true");
    node.write("u", "a b").await;
    cluster.kill(3);
    node.write("u", "c d e").await;
    cluster.kill(4);
    cluster.restart(3).await;
    node.write("u", "x").await;
    cluster.restart(4).await;

    let status =
        || String::from_utf8(node.command("cluster status").output().unwrap().stdout).unwrap();
    let (election, cut) = ("from offset 2 on are lost", "broker 4 gave up offsets 2 to 4 of u-0");
    becomes("the report of the cut", true, async || status().contains(cut)).await;
    assert_names(&status(), &["[data-lost]", "unclean election of broker 3 for u-0", election]);
    assert_names(&node.text("metadata log"), &[election, cut]);
    assert_names(&node.text("explain partition u 0"), &["since the unclean election"]);
    assert_eq!(node.metric("kontiki_losses_total"), Some(2.0));
    let logs =
        fs::read_dir(cluster.directory().join("node-4/logs")).unwrap().map(|it| it.unwrap().path());
    let stray = Vec::from_iter(logs.filter(|it| it.to_string_lossy().ends_with("-stray")));
    let dump = node.text(&format!("log dump {} --records --output json", stray[0].display()));
    assert_names(&dump, &["\"c\"", "\"d\"", "\"e\""]);

    let preview = request(node.admin_port, "DELETE", "/v1/losses?dry_run=true", None).unwrap();
    assert_eq!(preview.json()["count"], 2);
    assert_names(&status(), &["[data-lost]"]);
    assert_names(&node.text("cluster confirm-losses"), &["confirmed 2 losses", cut]);
    assert!(!status().contains("data-lost"));
    assert_eq!(node.metric("kontiki_losses_total"), Some(2.0));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_voter_with_older_metadata_reports_its_loss_and_reuses_no_schema_id() {
    let mut server = Server::start().await;
    server.node.stop().await;
    let (meta, copy) = (server.directory.join("data/meta"), server.directory.join("copy"));
    assert!(Command::new("cp").arg("-R").args([&meta, &copy]).status().unwrap().success());
    let port = server.spare_port();
    server.node.set("schema.registry.listeners", &format!("http://127.0.0.1:{port}"));
    server.launch().await;
    let register = |schema: &str| {
        let answer =
            request(port, "POST", "/subjects/s/versions", Some(&json!({ "schema": schema })))
                .unwrap();
        answer.json()["id"].as_i64().unwrap_or_else(|| panic!("{}", answer.body))
    };
    assert_eq!(register("\"string\""), 1);
    server.node.stop().await;
    fs::remove_dir_all(&meta).unwrap();
    fs::rename(&copy, &meta).unwrap();
    server.launch().await;
    assert!(register("\"int\"") > 1);
    assert_names(&server.text("cluster status"), &["[data-lost]", "of _schemas-0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_on_replicas_also_bounds_what_would_undo_them() {
    let cluster = Cluster::start().await;
    let node = Broker::of(&cluster, 1);
    node.ok("topic create pay.old -c min.insync.replicas=1");
    node.ok("topic limit --prefix pay. --min-replication-factor 3");
    node.ok("topic create pay.in");
    for config in [
        "min.insync.replicas=1",
        "unclean.leader.election.enable=true",
        "log.durability=page-cache",
    ] {
        node.refused(&format!("topic config pay.in --set {config}"), &[config, "POLICY_VIOLATION"]);
        node.refused(&format!("topic create pay.new -c {config}"), &[config, "POLICY_VIOLATION"]);
    }
    node.ok("topic config pay.in --set min.insync.replicas=3");
    node.ok("topic config pay.old --set retention.ms=30d");
    cluster.finish();
}
