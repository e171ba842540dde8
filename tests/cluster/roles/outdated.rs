//! Tests that access which was taken away cannot be used through a broker that lacks the change.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Stdio;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kontiki_protocol::protocol::kafka::{AclCreation, CreateAclsRequest, DeleteTopicsRequest};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::Site;
use super::revocation::{PASSWORD, assert_closed, scram_connection};
use crate::harness::kafka::{api_versions, frame};
use crate::harness::{eventually, request_with};
use crate::link::site::{assert_names, becomes};

const UNCONFIRMED: &str = "may allow the old access until they have it: 2;";

/// Forwards node 2's peer port until the set is shut down.
async fn open_peer_port(site: &Site) -> JoinSet<()> {
    let listener = TcpListener::bind(("127.0.0.1", site.cluster.peer_port(2))).await.unwrap();
    let (mut proxy, back) = (JoinSet::new(), site.cluster.spare_port(0));
    proxy.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut inbound, _)) = listener.accept().await {
            connections.spawn(async move {
                let mut outbound = tokio::net::TcpStream::connect(("127.0.0.1", back)).await?;
                inbound.set_nodelay(true)?;
                outbound.set_nodelay(true)?;
                tokio::io::copy_bidirectional(&mut inbound, &mut outbound).await
            });
        }
    });
    proxy
}

/// The status and body of a super user's request to node 1.
fn ask_controller(site: &Site, method: &str, path: &str) -> (u16, String) {
    let login = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode("node:secret"));
    let answer = request_with(site.cluster.admin_port(1), method, path, &login, None).unwrap();
    (answer.status, answer.body)
}

/// A cluster whose controller is node 1, with the topic `t` and the administrator `ops`, who is no super user.
async fn site_with_ops(more: &[(&str, &str)]) -> (Site, JoinSet<()>) {
    let mut site = Site::prepare(more).await;
    let clients =
        format!("CLIENT://127.0.0.1:{},SASL://{}", site.cluster.client_port(2), site.address(2));
    for (key, port) in [
        ("listeners", site.cluster.spare_port(0)),
        ("advertised.listeners", site.cluster.peer_port(2)),
    ] {
        site.cluster.node(2).set(key, &format!("{clients},CONTROLLER://127.0.0.1:{port}"));
    }
    let proxy = open_peer_port(&site).await;
    site.launch().await;
    let admin = site.node(1);
    becomes("node 1 is the controller", true, async || {
        admin.command("quorum transfer 1").output().unwrap().status.success()
    })
    .await;
    std::fs::write(admin.directory.join("password"), PASSWORD).unwrap();
    admin.ok("topic create t --assign 0=1,3");
    admin.ok("user create ops --password-file password");
    admin.ok("acl add --user ops --operation All --cluster");
    (site, proxy)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_administrator_deletes_nothing_through_a_broker_without_metadata() {
    // A broker that a busy machine gets fenced would have nothing to confirm.
    let (site, mut proxy) = site_with_ops(&[("broker.session.timeout.ms", "600000")]).await;
    let admin = site.node(1);
    let [mut early, mut late] = [(); 2].map(|()| scram_connection(&site.address(2), "ops"));
    proxy.shutdown().await;
    let mut removal = admin.command("acl remove --user ops --yes");
    let removal = removal.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    becomes("the controller has the removal", true, async || {
        matches!(ask_controller(&site, "GET", "/v1/acls"), (200, acls) if !acls.contains("User:ops"))
    })
    .await;

    // The controller refuses it, unless the broker already knows that it is outdated and closes the connection.
    let request = DeleteTopicsRequest {
        topic_names: vec!["t".into()],
        timeout_ms: 30_000,
        ..Default::default()
    };
    let _ = early.stream.write_all(&frame(3, 9, &request));
    let _ = early.stream.read(&mut [0]);
    assert_eq!(ask_controller(&site, "GET", "/v1/topics/t").0, 200, "the topic is deleted");

    let removal = removal.wait_with_output().unwrap();
    assert_eq!(removal.status.code(), Some(1));
    assert_names(&String::from_utf8_lossy(&removal.stderr), &["the change is stored", UNCONFIRMED]);

    eventually("node 2 knows that it is outdated", || async {
        let log = std::fs::read_to_string(site.cluster.directory().join("node-2.log")).unwrap();
        log.contains("this node's metadata is outdated").then_some(()).ok_or(log)
    })
    .await;
    for connection in [&mut late, &mut scram_connection(&site.address(2), "ops")] {
        let _ = connection.stream.write_all(&frame(3, 9, &api_versions()));
        assert_closed(connection);
    }

    let _proxy = open_peer_port(&site).await;
    becomes("the repeated removal is confirmed", true, async || {
        admin.command("acl remove --user ops --yes --if-exists").output().unwrap().status.success()
    })
    .await;
    let code = eventually("node 2 serves again", || async {
        let mut connection = scram_connection(&site.address(2), "ops");
        let _ = connection.stream.write_all(&frame(3, 9, &api_versions()));
        match connection.stream.read(&mut [0]) {
            Ok(1) => {
                Ok(scram_connection(&site.address(2), "ops").call(3, &request).responses[0]
                    .error_code)
            }
            closed => Err(format!("{closed:?}")),
        }
    });
    assert_eq!(code.await, 29);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_that_takes_access_away_fails_while_a_live_broker_lacks_it() {
    let (site, mut proxy) = site_with_ops(&[]).await;
    let admin = site.node(1);
    admin.ok("role create team --member User:a");
    admin.ok("role create barred --member User:a");
    admin.ok("acl add --principal Role:barred --operation Read --topic t --deny");
    std::fs::write(
        admin.directory.join("acls.yaml"),
        "roles:\n  - name: team\n    members: [User:c]\n",
    )
    .unwrap();
    proxy.shutdown().await;
    // A grant needs no confirmation.
    admin.ok("acl add --user a --operation Read --topic t");
    admin.ok("role add-member team User:b");
    let commands = [
        "acl add --user a --operation Write --topic t --deny",
        "role add-member barred User:b",
        "role remove-member team User:a",
        "role remove-member team User:a",
        "user set-password ops --password-file password",
        "user logout oidc:a",
        "user delete ops",
        "user delete ops",
        "apply acls.yaml",
        "apply acls.yaml",
    ];
    for line in commands {
        admin.refused(line, &[UNCONFIRMED]);
    }
    let (status, body) = ask_controller(&site, "DELETE", "/v1/acls?principal=User:a");
    assert_eq!(status, 504, "{body}");
    assert_names(&body, &[UNCONFIRMED]);
    // No other broker has relayed it: node 2 would have kept the answer back.
    let log = std::fs::read_to_string(site.cluster.directory().join("node-1.log")).unwrap();
    assert!(
        log.lines().any(|it| it.contains("DeleteAcl") && it.contains(r#""listener":"ADMIN""#)),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_administrator_changes_its_own_access_from_many_connections_at_once() {
    let (site, _proxy) = site_with_ops(&[]).await;
    let mut connections = [(); 8].map(|()| scram_connection(&site.address(2), "ops"));
    for (number, connection) in connections.iter_mut().enumerate() {
        // Allows reading a topic, by its literal name.
        let acl = AclCreation {
            resource_type: 2,
            resource_name: format!("own-{number}").into(),
            resource_pattern_type: 3,
            principal: "User:ops".into(),
            host: "*".into(),
            operation: 3,
            permission_type: 3,
        };
        connection.send(3, &CreateAclsRequest { creations: vec![acl] });
    }
    let codes = connections.map(|mut it| it.receive::<CreateAclsRequest>(3).results[0].error_code);
    assert_eq!(codes, [0; 8]);
    assert_eq!(site.node(1).ok("acl list --user ops").as_array().unwrap().len(), 9);
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_http_request_whose_user_is_deleted_before_its_body_arrives_changes_nothing() {
    let (site, _proxy) = site_with_ops(&[]).await;
    let port = site.cluster.admin_port(2);
    let requests = [
        ("/v1/topics", r#"{"name":"late"}"#),
        ("/v1/users", r#"{"name":"late","credential":{"password":"a long password"}}"#),
        ("/v1/topics/t/records", r#"{"records":[{"value":"late"}]}"#),
    ];
    let begun = requests.map(|(path, body)| {
        let mut stream = BufReader::new(TcpStream::connect(("127.0.0.1", port)).unwrap());
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nAuthorization: Basic {}\r\nConnection: close\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\nExpect: 100-continue\r\n\r\n",
            BASE64_STANDARD.encode(format!("ops:{PASSWORD}")),
            body.len()
        );
        stream.get_mut().write_all(head.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_line(&mut answer).unwrap();
        assert_names(&answer, &["100 Continue"]);
        (stream, body)
    });
    site.node(1).ok("user delete ops");
    for (mut stream, body) in begun {
        stream.get_mut().write_all(body.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert_names(&answer, &["403 Forbidden", "the login has ended"]);
    }
    assert_eq!(site.node(1).topics().await, ["t"]);
    assert_eq!(ask_controller(&site, "GET", "/v1/users/late").0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_refuses_a_password_it_has_not_heard_of_confirms_nothing() {
    let (site, mut proxy) = site_with_ops(&[]).await;
    let admin = site.node(1);
    let change_own = |old: &str, new: &str, code| {
        let login =
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.username=ops";
        std::fs::write(admin.directory.join("login"), format!("{login}\nsasl.password={old}\n"))
            .unwrap();
        std::fs::write(admin.directory.join("password"), new).unwrap();
        let line = "user set-password ops --password-file password --command-config login";
        admin.run(&format!("{line} --bootstrap {}", site.address(1)), code).1
    };
    change_own(PASSWORD, "the second password", 0);
    proxy.shutdown().await;
    assert_names(&change_own("the second password", "the third password", 1), &[UNCONFIRMED]);
    assert_names(&change_own("the third password", "the third password", 1), &[UNCONFIRMED]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_acl_of_an_open_topic_needs_confirmation_at_each_attempt() {
    let (site, mut proxy) = site_with_ops(&[("allow.everyone.if.no.acl.found", "true")]).await;
    proxy.shutdown().await;
    for _ in 0..2 {
        site.node(1).refused("acl add --user a --operation Read --topic t", &[UNCONFIRMED]);
    }
}
