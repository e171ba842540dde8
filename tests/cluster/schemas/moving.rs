//! Tests moving `_schemas` through backups and links, with the schema registry enabled in both
//! clusters.

#![allow(clippy::unwrap_used, reason = "a helper that fails ends its test")]

use std::fs;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::avro;
use crate::harness::request_with;
use crate::link::secured::{PASSWORD, run, secured};
use crate::link::site::{OFTEN, Server, assert_names, becomes};

const CREATE: &str =
    "topic create t --partitions 1 --config confluent.value.schema.validation=true";
const REGISTER: &str = "POST /subjects/t-value/versions";

async fn launch(mut server: Server) -> Server {
    let url = format!("http://127.0.0.1:{}", server.spare_port());
    server.node.set("schema.registry.listeners", &url);
    server.launch().await;
    server
}

async fn pair() -> (Server, Server) {
    tokio::join!(launch(Server::prepare(&[])), launch(Server::prepare(&[])))
}

/// Sends a registry request, as the super user if the server requires a login. If `field` is given,
/// the body is the Avro schema with that field.
async fn call(server: &Server, line: &str, field: Option<&str>) -> Value {
    let (method, path) = line.split_once(' ').unwrap();
    let login = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode("admin:secret"));
    let login = if server.directory.join("admin").exists() { &*login } else { "" };
    let (body, mut answer) = (field.map(|it| json!({ "schema": avro(it) })), Value::Null);
    becomes(line, None::<String>, async || {
        let it = request_with(server.spare_port(), method, path, login, body.as_ref()).unwrap();
        answer = it.json();
        (it.status >= 500).then_some(it.body)
    })
    .await;
    answer
}

async fn register(server: &Server, field: &str) -> u32 {
    let answer = call(server, REGISTER, Some(field)).await;
    answer["id"].as_u64().unwrap_or_else(|| panic!("{answer}")).try_into().unwrap()
}

async fn is_read_only(server: &Server, reason: &str) {
    assert_names(&call(server, REGISTER, Some("refused")).await, &["42205", reason]);
}

/// Waits until the registry has exactly these ids and schemas.
async fn serves(server: &Server, expected: &[(u32, &str)]) {
    let expected = Vec::from_iter(expected.iter().map(|(id, field)| json!([id, avro(field)])));
    becomes("the list of schemas", expected, async || {
        let all = call(server, "GET /schemas?deleted=true", None).await;
        Vec::from_iter(all.as_array().unwrap().iter().map(|it| json!([it["id"], it["schema"]])))
    })
    .await;
}

/// Writes a file with one record that carries this schema id, and returns the command line that
/// produces it.
fn produce(server: &Server, id: u32) -> &'static str {
    let value = BASE64_STANDARD.encode([&[0][..], &id.to_be_bytes(), &[2]].concat());
    fs::write(server.directory.join("record"), json!({ "value_base64": value }).to_string())
        .unwrap();
    "produce t --file record --input json"
}

/// Backs up the server, and returns the command line that restores the backup.
fn back_up(server: &Server) -> String {
    server.ok("backup create saved");
    format!("restore {}", server.directory.join("saved").display())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_ids_and_validation_and_gives_no_id_again() {
    let (source, target) = pair().await;
    source.ok(CREATE);
    let (a, b) = (register(&source, "a").await, register(&source, "b").await);
    source.ok(produce(&source, a));
    call(&source, "DELETE /subjects/t-value/versions/1", None).await;
    let restore = back_up(&source);
    let lost = register(&source, "lost").await;

    assert_names(&source.ok("backup create part --topic t"), &["_schemas is left out"]);
    assert_names(&target.ok(&format!("{restore} --topic t --dry-run")), &["_schemas is left out"]);
    target.refused(&format!("{restore} --config cleanup.policy=delete"), &["delete schemas"]);
    target.ok(&restore);
    target.ok(&format!("{restore} --resume"));
    serves(&target, &[(a, "a"), (b, "b")]).await;
    assert_eq!(target.read("t").await, source.read("t").await);
    assert!(register(&target, "new").await > lost);
    target.ok(produce(&target, b));
    target.refused(produce(&target, lost), &["is not registered"]);
    target.refused(&restore, &["registry already uses _schemas", "--exclude-topic _schemas"]);

    let without = Server::start().await;
    let remedy = "--config confluent.value.schema.validation=false";
    without.refused(&restore, &["topic t", "schema.registry.listeners", remedy]);
    assert!(without.topics().await.is_empty());
    without.ok(&format!("{restore} {remedy}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_restore_stops_registrations_until_it_is_resumed_or_given_up() {
    let (source, target) = pair().await;
    let a = register(&source, "a").await;
    let resume = back_up(&source) + " --resume";
    let first_step = "topic create _schemas --partitions 1 --config cleanup.policy=delete \
        --config retention.ms=-1 --config retention.bytes=-1";
    target.ok(first_step);
    is_read_only(&target, "unfinished restore").await;
    target.ok("topic delete --yes _schemas");
    target.ok(first_step);
    target.ok(&resume);
    let b = register(&target, "b").await;
    serves(&target, &[(a, "a"), (b, "b")]).await;
    target.refused("topic delete --yes _schemas", &["registry is on"]);

    // Its registry could write at any moment.
    let other = launch(Server::prepare(&[])).await;
    other.ok("topic create _schemas --partitions 1 --config cleanup.policy=compact");
    other.refused(&format!("{resume} --dry-run"), &["registry already uses _schemas"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fence_stops_registrations_and_a_rollback_returns_schemas_and_their_records() {
    let link_user = format!(r#"user_link="{PASSWORD}""#);
    let (source, target) = tokio::join!(launch(secured(&link_user)), launch(secured("")));
    let admin = |server: &Server, line: &str| run(server, "admin", line, 0);
    let grant = |rest: &str| admin(&source, &format!("acl add --user link --operation {rest}"));
    admin(&source, CREATE);
    grant("read --operation write --operation describe-configs --topic *");
    grant("alter --cluster");
    let a = register(&source, "a").await;
    admin(
        &target,
        &format!("link create l --source {} --source-config link {OFTEN}", source.address),
    );
    serves(&target, &[(a, "a")]).await;
    is_read_only(&target, "mirror").await;
    assert_names(&run(&target, "admin", "schema delete t-value --dry-run", 1), &["is a mirror"]);

    admin(&target, "link promote l --fence-source");
    is_read_only(&source, "kontiki link unfence").await;
    assert_eq!(register(&source, "a").await, a);
    let b = register(&target, "b").await;
    admin(&target, produce(&target, b));
    // Validation at the source would now refuse the record.
    call(&target, "DELETE /subjects/t-value/versions/2", None).await;

    for topic in ["_schemas", "t"] {
        let refusal = run(&target, "admin", "link rollback l --dry-run", 1);
        assert_names(&refusal, &[&format!("of {topic}-0"), "Write and Alter"]);
        grant(&format!("alter --topic {topic}"));
    }
    assert_names(
        &admin(&target, "link rollback l --topic t --dry-run"),
        &["_schemas does not go back"],
    );
    admin(&target, "link rollback l");
    is_read_only(&target, "rolled back").await;
    let c = register(&source, "c").await;
    serves(&source, &[(a, "a"), (b, "b"), (c, "c")]).await;
    assert!(c > b);
    assert_names(
        &admin(&source, "consume t --from earliest --until-end --output json"),
        &[r#""offset":0"#],
    );
    assert_names(&run(&source, "link", produce(&source, b), 1), &["is not registered"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_and_a_fail_back_give_no_id_twice() {
    let (primary, standby) = pair().await;
    let a = register(&primary, "a").await;
    standby.link("l", &primary.address);
    serves(&standby, &[(a, "a")]).await;
    standby.ok("link failover l");
    let (uncopied, b) = (register(&primary, "uncopied").await, register(&standby, "b").await);
    assert!(b > uncopied);

    standby.refused("link rollback l", &["_schemas-0", "kontiki schema import"]);
    standby.refused("link reverse l", &["no longer be served", "--truncate"]);
    assert_names(&standby.ok("link reverse l --truncate"), &["no longer be served"]);
    serves(&primary, &[(a, "a"), (b, "b")]).await;
    is_read_only(&primary, "mirror").await;

    primary.ok("link promote l --producers-stopped");
    let c = register(&primary, "c").await;
    assert!(c > b);
    assert_eq!(primary.ok("link reverse l")["topics"][0]["action"], "continue");
    serves(&standby, &[(a, "a"), (b, "b"), (c, "c")]).await;
    standby.ok("link failover l");
    assert!(register(&standby, "d").await > register(&primary, "late").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_adopts_an_empty_topic_and_does_not_merge_two_registries() {
    let (source, target) = pair().await;
    source.ok(CREATE);
    let a = register(&source, "a").await;
    let create = format!("link create l --source {}", source.address);
    assert_names(
        &target.ok(&format!("{create} --topic t --dry-run")),
        &["_schemas is not selected"],
    );
    target.ok("topic create _schemas --partitions 1 --config cleanup.policy=compact");
    target.ok(&create);
    serves(&target, &[(a, "a")]).await;

    let used = launch(Server::prepare(&[])).await;
    register(&used, "other").await;
    used.refused(&create, &["two registries", "--exclude-topic _schemas"]);
}
