//! Tests that access ends with its removal, and that an entry which would match nobody is refused.

use std::fs;
use std::io::Read;
use std::net::Shutdown;

use kontiki::client::{Client, ClientConfig, Security};
use kontiki_control::controller::NewToken;
use kontiki_protocol::protocol::kafka::{SaslAuthenticateRequest, SaslHandshakeRequest};
use serde_json::{Value, json};

use crate::harness::{kafka, request, request_with};
use crate::link::site::{AUTHORIZER, Server, assert_names, becomes};

/// A node whose command line is a super user, with a listener for SCRAM users, and the users `ann` and `bob`.
async fn start() -> Server {
    let mut server = Server::prepare(&AUTHORIZER);
    let listeners = format!(
        "PLAINTEXT://{},SASL_PLAINTEXT://127.0.0.1:{}",
        server.address,
        server.spare_port()
    );
    server.node.set("listeners", &listeners);
    server.node.set("sasl.enabled.mechanisms", "SCRAM-SHA-256");
    server.node.set("delegation.token.secret.key", "key");
    server.node.set("super.users", "User:ANONYMOUS;User:bob");
    server.launch().await;
    fs::write(server.directory.join("password"), "secret").unwrap();
    for user in ["ann", "bob"] {
        server.ok(&format!("user create {user} --password-file password"));
    }
    server
}

/// `bob:secret`.
const BOB: &str = "Authorization: Basic Ym9iOnNlY3JldA==\r\n";

async fn log_in(server: &Server, user: &str, password: &str) -> Option<Client> {
    let path = server.directory.join("client.properties");
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    let jaas = format!("{module} required username=\"{user}\" password=\"{password}\";");
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}"
    );
    fs::write(&path, text).unwrap();
    let config = ClientConfig::new(&[format!("127.0.0.1:{}", server.spare_port())]).unwrap();
    Client::connect_secured(config, &Security::from_file(&path).unwrap()).await.ok()
}

fn members(server: &Server) -> Value {
    server.ok("role list")[0]["members"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_and_roles_go_with_the_last_credential_of_a_user() {
    let server = start().await;
    server.ok("role create pay --member User:ann --member User:bob");
    let ann = log_in(&server, "ann", "secret").await.unwrap();
    ann.admin().create_token(NewToken::default()).await.unwrap();
    let bob = log_in(&server, "bob", "secret").await.unwrap().admin();
    server.ok("user delete ann --mechanism SCRAM-SHA-512");
    assert_eq!(bob.describe_tokens().await.unwrap().len(), 1);
    assert_eq!(members(&server), json!(["User:ann", "User:bob"]));
    server.ok("user delete ann");
    assert_eq!(bob.describe_tokens().await.unwrap().len(), 0);
    assert_eq!(members(&server), json!(["User:bob"]));
    server.ok("user delete bob --keep-roles");
    assert_eq!(members(&server), json!(["User:bob"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_sets_a_password_that_differs() {
    let server = start().await;
    fs::write(
        server.directory.join("users.yaml"),
        "users:\n  - name: ann\n    password_env: PASSWORD\n",
    )
    .unwrap();
    let apply = |password: &str, flags: &str| {
        let output = server
            .command(&format!("apply users.yaml{flags}"))
            .env("PASSWORD", password)
            .output()
            .unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let unchanged = (Some(0), "No changes.\n".to_owned());
    assert_eq!(apply("secret", ""), unchanged);
    assert_eq!(apply("new", " --check").0, Some(10));
    assert_eq!(apply("new", " --keep-passwords"), unchanged);
    assert_names(&apply("new", "").1, &["~ user ann", "password"]);
    assert!(log_in(&server, "ann", "new").await.is_some());
    assert!(log_in(&server, "ann", "secret").await.is_none());
    assert_eq!(apply("new", " --check"), unchanged);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_entry_refuses_the_same_mistakes() {
    let server = start().await;
    server.ok("role create pay");
    let ends = |words: &[&str]| {
        server.command(words[0]).args(&words[1..]).output().unwrap().status.success()
    };
    for name in ["User:ann", "Role:pay", "ann, User:bob", "ann;User:bob", "ann*", "ann "] {
        let principal = format!("User:{name}");
        assert!(!ends(&["role add-member pay", &principal]), "{name}");
        assert!(!ends(&["acl add --operation read --topic t --principal", &principal]), "{name}");
        assert!(!ends(&["quota set producer_byte_rate=1MB --user", name]), "{name}");
        assert!(!ends(&["user create --password-file password", name]), "{name}");
        let file = json!({"roles": [{"name": "pay", "members": [principal]}]});
        fs::write(server.directory.join("roles.json"), file.to_string()).unwrap();
        assert!(!ends(&["apply roles.json"]), "{name}");
        let quota = json!({"entity": {"user": name}, "quotas": {"producer_byte_rate": 1000}});
        let answer =
            request_with(server.admin_port, "PATCH", "/v1/quotas", BOB, Some(&quota)).unwrap();
        assert_eq!(answer.status, 400, "{name}");
        assert_names(&answer.body, &["limits nobody"]);
    }
    assert_eq!(members(&server), json!([]));
    server.ok("role add-member pay Group:CN=Pay,OU=Teams");
    fs::write(server.directory.join("protect.yaml"), "protections:\n  - prefix: pay_\n").unwrap();
    assert_names(&server.run("apply protect.yaml", 0).1, &["no topic has the prefix pay_"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_is_read_by_its_id_only_with_a_right_on_a_subject() {
    let mut server = start().await;
    let ports = crate::harness::Ports::reserve();
    server.node.set("schema.registry.listeners", &format!("http://127.0.0.1:{}", ports.port(0)));
    server.crash().await;
    let schema = json!({"schema": "\"string\""});
    let added =
        request_with(ports.port(0), "POST", "/subjects/t-value/versions", BOB, Some(&schema))
            .unwrap();
    assert_eq!(added.json()["id"], 1, "{}", added.body);
    let ann = "Authorization: Basic YW5uOnNlY3JldA==\r\n";
    let status = |path| request_with(ports.port(0), "GET", path, ann, None).unwrap().status;
    assert_eq!(request(ports.port(0), "GET", "/schemas/ids/1", None).unwrap().status, 401);
    assert_eq!(["/schemas/ids/1", "/schemas/ids/1/schema"].map(status), [403, 403]);
    server.ok("acl add --user ann --operation write --topic own");
    let reference = json!({"name": "t", "subject": "t-value", "version": 1});
    let referring = json!({"schema": "\"int\"", "references": [reference]});
    let added =
        request_with(ports.port(0), "POST", "/subjects/own-value/versions", ann, Some(&referring));
    assert_eq!(added.unwrap().status, 403);
    server.ok("acl add --user ann --operation read --topic own");
    server.ok("topic create own");
    server.write("own", "\0\0\0\0\x01\x02x").await;
    let read = || {
        request_with(
            server.admin_port,
            "GET",
            "/v1/topics/own/records?decode=true&from=earliest",
            ann,
            None,
        )
    };
    let record = read().unwrap().json()["records"][0].take();
    assert!(record["value_decoded"].is_null(), "{record}");
    assert_names(&record["value_error"].to_string(), &["needs Describe"]);
    let body = json!({"records": [{"value": "\"x\""}], "value_schema": {"schema": "1"}});
    let write = || {
        request_with(server.admin_port, "POST", "/v1/topics/own/records", ann, Some(&body)).unwrap()
    };
    assert_eq!(write().status, 403, "{}", write().body);
    server.ok("acl add --user ann --operation describe --topic t");
    assert_eq!(read().unwrap().json()["records"][0]["value_decoded"]["json"], "\"x\"");
    assert!(write().status < 300);
    assert_eq!(["/schemas/ids/1", "/schemas/ids/1/schema"].map(status), [200, 200]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_leaves_during_its_login_has_not_failed() {
    let server = start().await;
    let address = format!("127.0.0.1:{}", server.spare_port());
    let mut connection = kafka::Connection::to(&address);
    let handshake = SaslHandshakeRequest { mechanism: "SCRAM-SHA-256".into() };
    assert_eq!(connection.call(1, &handshake).error_code, 0);
    let first = SaslAuthenticateRequest { auth_bytes: b"n,,n=ann,r=nonce"[..].into() };
    assert_eq!(connection.call(1, &first).error_code, 0);
    connection.stream.shutdown(Shutdown::Write).unwrap();
    connection.stream.read_to_end(&mut Vec::new()).unwrap();
    let has_failed =
        || server.text("client list --sort errors").contains("SASL_AUTHENTICATION_FAILED");
    assert!(!has_failed());
    assert!(log_in(&server, "ann", "wrong").await.is_none());
    becomes("the refused login", true, async || has_failed()).await;
}
