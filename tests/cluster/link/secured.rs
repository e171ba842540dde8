//! Tests a link's permissions in both clusters, its audit trail, and that the source's password is
//! never shown.

use std::fs;
use std::future::ready;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::site::{OFTEN, Server, assert_names};
use crate::harness::{eventually, request, request_with};

/// The password of the user `link` at the source. The wrong password contains it too, so one search
/// finds both.
pub(crate) const PASSWORD: &str = "pl4nted";
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

fn login(user: &str, password: &str) -> String {
    format!(r#"{MODULE} username="{user}" password="{password}";"#)
}

/// Configures a node with SASL and ACLs, and writes a client properties file for each user. `admin`
/// is a super user.
pub(crate) fn secured(more_users: &str) -> Server {
    let users = format!(
        r#"{MODULE} username="admin" password="secret" user_admin="secret" user_viewer="secret" {more_users};"#
    );
    let mut server = Server::prepare(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin"),
        ("listener.security.protocol.map", "SASL:SASL_PLAINTEXT"),
        ("inter.broker.listener.name", "SASL"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("listener.name.sasl.plain.sasl.jaas.config", &users),
    ]);
    let (listener, audit) = (format!("SASL://{}", server.address), server.directory.join("audit"));
    server.node.set("listeners", &listener);
    server.node.set("audit.log.file", audit.to_str().unwrap());
    server.node.variables.push(("RUST_LOG", "info,kontiki=debug".to_owned()));
    for (file, user, password) in [
        ("admin", "admin", "secret"),
        ("viewer", "viewer", "secret"),
        ("link", "link", PASSWORD),
        ("wrong", "link", &format!("{PASSWORD}-wrong")),
    ] {
        let jaas = login(user, password);
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={jaas}\n"
        );
        fs::write(server.directory.join(file), text).unwrap();
    }
    server
}

/// Runs a command as `user` and returns its output, asserting that the output does not contain the
/// password.
#[track_caller]
pub(crate) fn run(server: &Server, user: &str, line: &str, code: i32) -> String {
    let (out, said) = server.run(&format!("{line} --command-config {user}"), code);
    assert_secret(line, out + &said)
}

#[track_caller]
fn http(server: &Server, user: &str, route: &str, body: Option<&Value>, status: u16) -> String {
    let (method, path) = route.split_once(' ').unwrap();
    let header =
        format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("{user}:secret")));
    let answer = request_with(server.admin_port, method, path, &header, body).unwrap();
    assert_eq!(answer.status, status, "{route}: {}", answer.body);
    assert_secret(route, answer.body)
}

#[track_caller]
fn assert_secret(what: &str, text: String) -> String {
    let as_numbers = format!("{:?}", PASSWORD.as_bytes()).replace(['[', ']', ' '], "");
    let has_numbers = text.replace([' ', '\n'], "").contains(&as_numbers);
    assert!(!text.contains(PASSWORD) && !has_numbers, "the password is in {what}: {text}");
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_needs_rights_on_both_sides_is_audited_and_never_shows_its_password() {
    let (mut source, mut target) = (secured(&format!(r#"user_link="{PASSWORD}""#)), secured(""));
    tokio::join!(source.launch(), target.launch());
    fs::write(source.directory.join("lines"), "a\nb\n").unwrap();
    for line in ["topic create open", "topic create hidden", "produce open --file lines"] {
        run(&source, "admin", line, 0);
    }
    let create = format!("link create l --source {} {OFTEN}", source.address);

    // The rights of the link's user at the source.
    assert_names(&run(&target, "admin", &create, 1), &[&source.address, "--source-config"]);
    assert_names(
        &run(&target, "admin", &format!("{create} --source-config wrong"), 1),
        &["Invalid username or password"],
    );
    let create = format!("{create} --source-config link");
    run(&source, "admin", "acl add --user link --operation describe --topic * --group *", 0);
    let lacks = [
        "topic open: the link's user lacks Read",
        "lacks DescribeConfigs",
        "Describe on the source cluster",
    ];
    assert_names(&run(&target, "admin", &format!("{create} --dry-run"), 1), &lacks);
    run(&source, "admin", "acl add --user link --operation read,describe-configs --topic *", 0);
    run(&source, "admin", "acl add --user link --operation describe --cluster", 0);

    // The rights of users here.
    assert_names(&run(&target, "viewer", &create, 1), &["User:viewer needs Alter on the cluster"]);
    run(&target, "admin", &create, 0);
    run(&target, "admin", "link describe l --wait", 0);
    assert_names(&run(&target, "viewer", "link list", 1), &["needs Describe on the cluster"]);
    http(&target, "viewer", "GET /v1/links/l", None, 403);
    run(&target, "admin", "acl add --user viewer --operation describe --cluster --topic open", 0);
    for seen in [
        run(&target, "viewer", "link describe l --partitions", 0),
        http(&target, "viewer", "GET /v1/links/l", None, 200),
    ] {
        assert_names(&seen, &["open", "leaves out 1 topic"]);
        assert!(!seen.contains("hidden"), "{seen}");
    }
    for command in ["pause", "resume", "promote", "failover", "rollback"] {
        assert_names(
            &run(&target, "viewer", &format!("link {command} l"), 1),
            &["needs Alter on the cluster"],
        );
        http(&target, "viewer", &format!("POST /v1/links/l/{command}"), None, 403);
    }
    for line in ["link delete l", "link alter l --throttle 1", "mirror resync open"] {
        assert_names(&run(&target, "viewer", line, 1), &["needs Alter on the cluster"]);
    }
    assert_names(
        &run(&target, "viewer", "link verify l --topic open", 1),
        &["AUTHORIZATION_FAILED"],
    );
    assert_names(
        &run(&target, "admin", "link promote l --fence-source", 1),
        &["Alter on the source cluster"],
    );

    // New credentials, by both ways.
    let elsewhere = format!("link alter l --source {}", source.address);
    assert_names(&run(&target, "admin", &elsewhere, 1), &["client properties again"]);
    run(&target, "admin", "link alter l --source-config wrong", 1);
    let properties = |jaas: String| {
        json!({ "source_config": {
            "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas,
        } })
    };
    http(&target, "admin", "PATCH /v1/links/l", Some(&properties(login("link", PASSWORD))), 200);
    http(
        &target,
        "admin",
        "PATCH /v1/links/l",
        Some(&properties(format!("password=\"{PASSWORD}"))),
        400,
    );

    // The stored credentials work after a restart.
    target.crash().await;
    run(&source, "admin", "produce open --file lines", 0);
    eventually("the link is served", || {
        let output = target.command("link verify l --command-config admin").output().unwrap();
        ready(output.status.success().then_some(()).ok_or_else(|| format!("{output:?}")))
    })
    .await;
    for line in [
        "link list",
        "link describe l",
        "mirror list",
        "metadata show",
        "metadata log --limit 1000",
    ] {
        for output in ["table", "json"] {
            run(&target, "admin", &format!("{line} --output {output}"), 0);
        }
    }
    for path in [
        "/v1/links",
        "/v1/links/l",
        "/v1/links/l/verify",
        "/v1/metadata",
        "/v1/metadata/log",
        "/metrics",
    ] {
        http(&target, "admin", &format!("GET {path}"), None, 200);
    }
    run(&target, "admin", "link failover l", 0);

    // The rights for the way back.
    fs::write(target.directory.join("lines"), "c\n").unwrap();
    run(&target, "admin", "produce open --file lines", 0);
    run(&target, "admin", "consume open --group app --count 5", 0);
    for (lack, grant) in
        [("Write on the topic", "write --topic open"), ("Read on the group", "read --group app")]
    {
        assert_names(&run(&target, "admin", "link rollback l --dry-run", 1), &[lack]);
        run(&source, "admin", &format!("acl add --user link --operation {grant}"), 0);
    }
    run(&target, "admin", "link rollback l", 0);
    run(&target, "admin", "link delete l", 0);
    assert_secret("the log", target.node.stop().await.log);

    let audit = assert_secret(
        "the audit trail",
        fs::read_to_string(target.directory.join("audit")).unwrap(),
    );
    let events: Vec<Value> =
        audit.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let success = |summary: String| {
        let details = json!({ "request": summary });
        json!({ "outcome": "success", "principal": "User:admin", "details": details })
    };
    for fields in [
        success(format!("create link l to {}", source.address)),
        success(format!("alter link l, with source {}", source.address)),
        success("cut over link l".to_owned()),
        success("delete link l".to_owned()),
        json!({ "operation": "InspectLinkSource", "principal": "User:admin", "details": { "source": source.address } }),
        json!({ "operation": "FenceLinkSource", "principal": "User:admin" }),
        json!({ "operation": "ChangeLink", "outcome": "denied", "principal": "User:viewer" }),
        json!({ "event": "denial", "listener": "ADMIN", "principal": "User:viewer" }),
    ] {
        let has = |event: &Value| {
            fields.as_object().unwrap().iter().all(|(key, value)| event[key] == *value)
        };
        assert!(events.iter().any(has), "no event has {fields}: {audit}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_request_is_refused_without_its_password() {
    let target = Server::start().await;
    let text = json!(format!("sasl.jaas.config={}", login("link", PASSWORD)));
    for source_config in [text.clone(), json!([text])] {
        let body = json!({ "name": "l", "source": target.address, "source_config": source_config });
        let answer = request(target.admin_port, "POST", "/v1/links", Some(&body)).unwrap();
        assert_eq!(answer.status, 400);
        assert_secret("the answer", answer.body);
    }
}
