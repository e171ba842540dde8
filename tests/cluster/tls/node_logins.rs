//! Tests that nodes authenticate each other, and that a client's valid credentials are not accepted as a
//! node's.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use kontiki::client::Client;
use kontiki_protocol::protocol::native::{
    FRAME_HEADER_SIZE, Frame, FrameHeader, Hello, Kind, Purpose, WireError,
};

use super::site::{COMBINED, Port, Site, TOPIC, produce, verify};
use crate::harness::{DEADLINE, eventually, kontiki};

pub(super) const SEPARATE: [&str; 4] = ["controller", "broker", "broker", "broker"];
pub(super) const SCRAM: &str = "SCRAM-SHA-512";
const NODE: &str = r#"username="node" password="node-secret" user_node="node-secret""#;

pub(super) fn jaas(mechanism: &str, options: &str) -> String {
    let module = if mechanism == "PLAIN" { "plain.Plain" } else { "scram.Scram" };
    format!("org.apache.kafka.common.security.{module}LoginModule required {options};")
}

fn set_login(site: &mut Site, id: usize, mechanism: &str, options: &str) {
    let node = &mut site.nodes[id];
    for key in
        ["enabled.mechanisms", "mechanism.controller.protocol", "mechanism.inter.broker.protocol"]
    {
        node.set(&format!("sasl.{key}"), mechanism);
    }
    for listener in ["controller", "internal"] {
        let key = format!("listener.name.{listener}.{}.sasl.jaas.config", mechanism.to_lowercase());
        node.set(&key, &jaas(mechanism, options));
    }
}

/// Configures a cluster whose controller and inter-broker listeners use the two `protocols` with SASL.
/// Both listeners also accept the user alice.
pub(super) fn with_sasl(roles: &[&str], protocols: [&str; 2], mechanism: &str) -> Site {
    let mut site = Site::prepare(roles, protocols[0], protocols[1]);
    for id in 0..roles.len() {
        set_login(&mut site, id, mechanism, &format!(r#"{NODE} user_alice="alice-secret""#));
    }
    site
}

/// Configures a cluster in which each node has its own certificate, issued by the same CA as the
/// clients' certificates.
fn with_own_certificates(roles: &[&str]) -> Site {
    let mut site = Site::prepare(roles, "PLAINTEXT", "PLAINTEXT");
    for id in 0..roles.len() {
        site.nodes[id]
            .set("listener.security.protocol.map", "CONTROLLER:SSL,INTERNAL:SSL,EXTERNAL:SSL");
        set_certificate(&mut site, id, &format!("node-{id}"));
    }
    site
}

fn set_certificate(site: &mut Site, id: usize, name: &str) {
    let path = site.write(&format!("{name}.pem"), &site.ca.issue(name, 2100).pem());
    site.nodes[id].set("ssl.keystore.location", &path);
}

fn call(stream: &mut (impl Read + Write), frame: &Frame) -> Result<(), String> {
    stream.write_all(&[&frame.encode_head()[..], &frame.payload].concat()).expect("sent");
    let mut head = [0; FRAME_HEADER_SIZE];
    stream.read_exact(&mut head).expect("an answer");
    let header = FrameHeader::decode(&head, 1 << 20).expect("a frame");
    let mut body = vec![0; header.body_size + header.payload_size];
    stream.read_exact(&mut body).expect("its body");
    if header.kind != Kind::Error {
        return Ok(());
    }
    assert!(!matches!(stream.read(&mut [0]), Ok(1)), "the connection ends");
    Err(Frame { body: body.into(), ..frame.clone() }
        .body::<WireError>()
        .expect("an error")
        .to_string())
}

pub(super) fn assert_no_node<S: Read + Write>(connect: impl Fn() -> S, reason: &str) {
    for purpose in [Purpose::Control, Purpose::Probe, Purpose::Replica, Purpose::Client] {
        let hello = Hello { cluster_id: None, node: None, purpose, software: "test".to_owned() };
        let error = call(&mut connect(), &Frame::new(Kind::Hello, 0, &hello)).expect_err(reason);
        assert!(error.contains(reason), "{purpose:?}: {error}");
    }
}

pub(super) fn connect(address: &str) -> TcpStream {
    let socket = TcpStream::connect(address).expect("it listens");
    socket.set_read_timeout(Some(DEADLINE)).expect("above zero");
    socket
}

fn holds(path: &Path, text: &[u8]) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| holds(&entry.path(), text)),
        Err(_) => fs::read(path).is_ok_and(|bytes| bytes.windows(text.len()).any(|it| it == text)),
    }
}

async fn logs(site: &Site, id: usize, text: &str) {
    eventually(text, || async {
        site.nodes[id].log().contains(text).then_some(()).ok_or_else(String::new)
    })
    .await;
}

async fn restart_all(site: &mut Site) {
    site.nodes.iter_mut().for_each(|node| node.kill());
    site.nodes.iter_mut().for_each(|node| node.start());
    for id in 0..site.nodes.len() {
        site.serves(id, "/readyz", "").await;
    }
}

async fn fail_over(site: &mut Site, client: &Client) {
    produce(client, 0..1).await;
    let leader = site.in_sync(client).await;
    site.nodes[leader].kill();
    produce(client, 1..2).await;
    restart_all(site).await;
    site.in_sync(client).await;
    verify(client, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controller_records_the_clients_principal_for_a_forwarded_request() {
    let mut site = with_sasl(&SEPARATE[..2], ["SASL_PLAINTEXT"; 2], "PLAIN");
    site.start().await;
    assert!(holds(&site.path("0/meta"), b"User:CN=client,O=test"));
}

#[tokio::test(flavor = "multi_thread")]
async fn scram_nodes_form_fail_over_and_start_cold() {
    for (roles, protocols) in
        [(&[COMBINED; 3][..], ["SASL_PLAINTEXT", "SASL_SSL"]), (&SEPARATE, ["SASL_SSL"; 2])]
    {
        let mut site = with_sasl(roles, protocols, SCRAM);
        let client = site.start().await;
        fail_over(&mut site, &client).await;
        client.admin().reset_group_offsets("readers", TOPIC, &[(0, 1)].into()).await.unwrap();
        // For this, the node is a client of the inter-broker listener.
        site.serves(0, "/v1/groups/readers", TOPIC).await;
        site.serves(1, "/metrics", "kontiki_peer_listener_unauthenticated 0").await;
        assert!(site.nodes.iter().all(|node| !node.log().contains("-secret")));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn controllers_without_host_name_verification_need_no_list_of_principals() {
    let mut site = with_own_certificates(&[COMBINED; 3]);
    let external = site.path("external.pem").display().to_string();
    for id in 0..3 {
        let request = super::authority::request(&format!("node-{id}"), &["localhost"]);
        site.write(&format!("node-{id}.pem"), &site.ca.sign(&request).pem());
        site.nodes[id].set("ssl.endpoint.identification.algorithm", "");
        site.nodes[id].set("listener.name.external.ssl.keystore.location", &external);
    }
    let client = site.start().await;
    fail_over(&mut site, &client).await;
    assert_no_node(|| site.dial(Port::Controller, 2100), "is not a node principal");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_in_the_same_jaas_entry_is_no_node() {
    let mut site = with_sasl(&SEPARATE[..2], ["SASL_PLAINTEXT"; 2], "PLAIN");
    site.start().await;
    for (id, port) in [(0, Port::Controller), (1, Port::Internal)] {
        let address = site.address(id, port);
        assert_no_node(|| connect(&address), "requires SASL_PLAINTEXT");
        let log_in = |token: &'static str| {
            let mut socket = connect(&address);
            call(&mut socket, &Frame::with_payload(Kind::Sasl, 0, &"PLAIN", token.into()))
                .map(|()| socket)
        };
        assert_no_node(|| log_in("\0alice\0alice-secret").unwrap(), "User:alice is not a node");
        assert!(log_in("\0node\0alice-secret").is_err());
        site.serves(id, "/metrics", "kontiki_peer_refusals_total 8").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_user_with_the_nodes_name_neither_makes_nor_breaks_a_node() {
    let mut site = with_sasl(&SEPARATE[..2], ["SASL_PLAINTEXT"; 2], SCRAM);
    site.start().await;
    let mut command = kontiki();
    command.args([
        "user",
        "create",
        "node",
        "--password-file",
        &site.write("password", "stored-password"),
    ]);
    command.args(["--bootstrap", &site.address(1, Port::External), "--command-config"]);
    let output = command.arg(site.path("client.properties")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    site.nodes[1].kill();
    set_login(&mut site, 1, SCRAM, r#"username="node" password="stored-password""#);
    site.nodes[1].start();
    logs(&site, 1, "handshake with another node failed").await;
    set_login(&mut site, 1, SCRAM, NODE);
    restart_all(&mut site).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_nodes_password_changes_in_three_rolls() {
    let mut site = with_sasl(&[COMBINED; 3], ["SASL_PLAINTEXT"; 2], SCRAM);
    let (client, mut written) = (site.start().await, 0);
    let new = r#"username="new" password="B" user_new="B""#;
    for (options, principals) in [
        (format!(r#"{NODE} user_new="B""#), "User:node;User:new"),
        (format!(r#"{new} user_node="node-secret""#), "User:node;User:new"),
        (new.to_owned(), "User:new"),
    ] {
        for id in 0..3 {
            site.nodes[id].stop().await;
            set_login(&mut site, id, SCRAM, &options);
            site.nodes[id].set("peer.principals", principals);
            site.nodes[id].start();
            site.serves(id, "/readyz", "").await;
            produce(&client, written..written + 1).await;
            written += 1;
            site.in_sync(&client).await;
        }
    }
    assert!(site.nodes.iter().all(|it| !it.log().contains("handshake with another node failed")));
}

#[tokio::test(flavor = "multi_thread")]
async fn voters_recognise_their_certificates_but_not_a_clients_for_the_same_host() {
    let mut site = with_own_certificates(&[COMBINED; 3]);
    let client = site.start().await;
    assert_no_node(|| site.dial(Port::Controller, 2100), "User:CN=client,O=test is not a node");
    fail_over(&mut site, &client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_brokers_own_certificate_must_be_listed_and_the_dialler_checks_too() {
    let mut site = with_own_certificates(&["broker", "controller"]);
    site.nodes.iter_mut().for_each(|node| node.start());
    for id in 0..2 {
        logs(&site, id, "User:CN=node-0,O=test is not a node principal").await;
        site.nodes[id].set("peer.principals", "User:CN=node-*,O=test");
    }
    restart_all(&mut site).await;
    assert_no_node(|| site.dial(Port::Internal, 2100), "peer.principals");

    site.nodes[1].kill();
    set_certificate(&mut site, 1, "client");
    site.nodes[1].start();
    logs(&site, 0, "its certificate was refused: User:CN=client,O=test").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_and_unfinished_logins_do_not_hold_up_a_failover() {
    let mut site = with_sasl(&[COMBINED; 3], ["SASL_PLAINTEXT"; 2], SCRAM);
    let client = site.start().await;
    let mut idle: Vec<_> =
        (0..300).map(|n| connect(&site.address(n % 3, Port::Controller))).collect();
    for socket in idle.iter_mut().step_by(10) {
        call(socket, &Frame::with_payload(Kind::Sasl, 0, &SCRAM, "n,,n=node,r=nonce".into()))
            .unwrap();
    }
    let leader = site.in_sync(&client).await;
    site.nodes[leader].kill();
    produce(&client, 0..1).await;
    for mut socket in idle {
        let closed = socket.read(&mut [0]).map_err(|error| error.kind());
        assert!(matches!(closed, Ok(0) | Err(std::io::ErrorKind::ConnectionReset)), "{closed:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_dials_in_plaintext_is_told_which_settings_to_compare() {
    let mut site = with_sasl(&SEPARATE[..2], ["SASL_SSL"; 2], SCRAM);
    site.nodes[1].set("controller.listener.plaintext", "use");
    site.nodes.iter_mut().for_each(|node| node.start());
    logs(&site, 1, "listener.security.protocol.map and controller.listener.plaintext").await;
    assert!(!site.nodes[1].log().contains("--command-config"));
}
