//! Tests `kontiki role` beside `explain access`, `cluster status`, backups, and a cluster without an authorizer.

use serde_json::json;

use super::AUTHORIZER;
use crate::link::site::{Server, assert_names};

const SETTINGS: [(&str, &str); 2] = [AUTHORIZER, ("super.users", "User:ANONYMOUS")];

#[tokio::test(flavor = "multi_thread")]
async fn a_role_is_explained_reported_and_restored() {
    let (source, target) = Server::pair(&SETTINGS).await;
    let acls =
        source.ok("role create team --template viewer --prefix a. --dry-run")["added_acls"].take();
    assert!(!acls.to_string().contains("Read") && source.ok("role list") == json!([]), "{acls}");
    source.ok("role create team --template owner --prefix a. --member User:u");
    source.ok("role create own --member User:u");
    assert!(!source.text("cluster status").contains("acls-dormant"));

    source.ok("role add-member team Group:g");
    source.ok("acl add --principal Group:interns --deny --operation write --topic a.pay");
    source.ok("acl add --principal Role:absent --operation read --topic t");
    let dormant = ["acls-dormant", "match nobody: Group:g, Group:interns, Role:absent"];
    assert_names(&source.ok("cluster status"), &dormant);
    let explain = |rest: &str, code| source.json(&format!("explain access {rest}"), code);
    assert_eq!(explain("u write topic:a.pay", 0)["chains"], json!([["User:u", "Role:team"]]));
    let chains = explain("v write topic:a.pay --member-of g", 0)["chains"].take();
    assert_eq!(chains, json!([["User:v", "Group:g", "Role:team"]]));
    let denied = explain("u write topic:a.pay --member-of interns", 10);
    assert_names(&denied["commands"], &["acl remove --deny --principal Group:interns"]);
    assert_names(&explain("v write topic:a.in", 10)["notes"], &["applies only to members"]);

    let backup = source.directory.join("backup").display().to_string();
    source.ok("topic create a.t");
    source.ok(&format!("backup create {backup}"));
    target.ok("role create own --member User:local");
    let report = target.ok(&format!("restore {backup}"));
    assert_names(
        &report["warnings"],
        &["exist with other members, who stay and get the backup's ACLs: own"],
    );
    assert_eq!(target.ok("role describe team"), source.ok("role describe team"));
    assert_eq!(target.ok("role describe own")["members"], json!(["User:local"]));
    source.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_an_authorizer_takes_no_role() {
    let server = Server::start().await;
    server.refused("role create team --template admin", &["broker 1 has no authorizer"]);
    assert_eq!(server.ok("role list"), json!([]));
    server.finish();
}
