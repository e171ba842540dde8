//! Tests that no port of a node is more open than its client listeners.

use std::future::ready;

use serde_json::json;

use crate::harness::{eventually, kontiki, request, request_with};
use crate::link::secured::{run, secured};
use crate::link::site::{Server, assert_names};

/// `admin:secret`.
const ADMIN: &str = "Authorization: Basic YWRtaW46c2VjcmV0\r\n";

/// A second node without credentials or an authorizer, which tries to join `first`.
fn stranger(first: &Server) -> Server {
    let voters = format!("1@{}", first.node.setting("peer.listener"));
    Server::prepare(&[
        ("node.id", "2"),
        ("controller.quorum.voters", &voters),
        ("allow.unenforced.acls", "true"),
    ])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_with_an_authorizer_admits_no_other_node() {
    let mut server = secured("");
    server.launch().await;
    let mut second = stranger(&server);
    second.node.start();
    let joined = eventually("the second node is refused or joins", || {
        let is_ready =
            request(second.admin_port, "GET", "/readyz", None).is_ok_and(|it| it.status == 200);
        let log = second.node.log();
        ready((is_ready || log.contains("admits no other node")).then_some(is_ready).ok_or(log))
    })
    .await;
    assert!(!joined);
    run(&server, "admin", "topic create t", 0);
    run(&server, "admin", "cluster status", 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_others_does_not_start_with_a_listener_that_bypasses_its_authorizer() {
    let mut server = secured("");
    server.node.set("super.users", "User:admin;User:ANONYMOUS");
    server.launch().await;
    let mut second = stranger(&server);
    second.launch().await;
    second.node.kill();

    // Only its stored metadata tells the first node that it is not alone.
    server.node.set("super.users", "User:admin");
    let mut check = kontiki();
    check.args(["config", "check"]);
    for key in ["node.id", "data.dir", "authorizer.class.name", "super.users"] {
        check.args(["--set", &format!("{key}={}", server.node.setting(key))]);
    }
    let output = check.output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_names(&String::from_utf8(output.stderr).unwrap(), &["has other nodes"]);
    server.node.kill();

    let mut check = kontiki();
    check.args(["config", "check"]).current_dir(&server.directory);
    for setting in [
        "node.id=2",
        "controller.quorum.voters=1@127.0.0.1:1",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:admin",
    ] {
        check.args(["--set", setting]);
    }
    let output = check.output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert_names(
        &String::from_utf8(output.stderr).unwrap(),
        &["bypass every ACL", "securing-a-cluster"],
    );

    server.node.start();
    let exit = server.node.exit().await;
    assert!(!exit.status.success());
    assert_names(&exit.log, &["has other nodes", "securing-a-cluster"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn http_callers_log_in_once_all_clients_must() {
    let mut server = secured("");
    server.node.set("authorizer.class.name", "");
    server.node.set("super.users", "");
    server.launch().await;
    run(&server, "admin", "topic create t", 0);
    let user = json!({"name": "eve", "credential": {"password": "secret"}});
    let routes = [
        ("GET", "/v1/topics/t/records", None),
        ("GET", "/metrics", None),
        ("POST", "/v1/users", Some(&user)),
    ];
    for (method, path, body) in routes {
        assert_eq!(request(server.admin_port, method, path, body).unwrap().status, 401, "{path}");
        let answer = request_with(server.admin_port, method, path, ADMIN, body).unwrap();
        assert!(answer.status < 300, "{path}: {}", answer.body);
    }
    server.node.set("admin.anonymous", "loopback");
    server.crash().await;
    assert_eq!(request(server.admin_port, "GET", "/v1/topics", None).unwrap().status, 200);
}
