//! Tests that open connections lose their access when a user is deleted, or when a new token has fewer groups.

use std::io::{Read, Write};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kontiki::client::Protocol;
use kontiki_protocol::protocol::kafka::{
    CreateDelegationTokenRequest, FetchPartition, FetchRequest, FetchTopic, Records,
};
use kontiki_protocol::types::ConfigResource;
use ring::{digest, hmac, pbkdf2};

use super::{Site, begin_login, send_login};
use crate::harness::kafka::{Connection, api_versions, frame};
use crate::link::site::assert_names;

pub(super) const PASSWORD: &str = "a long password";

pub(super) fn scram_connection(address: &str, user: &str) -> Connection {
    let (mut connection, first) = (Connection::to(address), format!("n={user},r=nonce"));
    begin_login(&mut connection, "SCRAM-SHA-256");
    let challenge = send_login(&mut connection, format!("n,,{first}"));
    let fields = Vec::from_iter(challenge.split(',').map(|it| &it[2..]));
    let (salt, mut salted) = (BASE64_STANDARD.decode(fields[1]).unwrap(), [0; 32]);
    let iterations = fields[2].parse().unwrap();
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, &salt, PASSWORD.as_bytes(), &mut salted);
    let sign = |key: &[u8], text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
    };
    let (key, last) = (sign(&salted, "Client Key"), format!("c=biws,r={}", fields[0]));
    let stored_key = digest::digest(&digest::SHA256, &key);
    let signature = sign(stored_key.as_ref(), &format!("{first},{challenge},{last}"));
    let proof = Vec::from_iter(key.iter().zip(signature).map(|(a, b)| a ^ b));
    send_login(&mut connection, format!("{last},p={}", BASE64_STANDARD.encode(proof)));
    connection
}

fn fetch(max_wait_ms: i32) -> FetchRequest {
    let partitions = vec![FetchPartition { partition_max_bytes: 1000, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "a.t".into(), partitions, ..Default::default() }];
    FetchRequest { topics, max_wait_ms, min_bytes: 1, ..Default::default() }
}

#[track_caller]
pub(super) fn assert_closed(connection: &mut Connection) {
    let read = connection.stream.read(&mut [0]).map_err(|it| it.kind());
    assert!(matches!(read, Ok(0) | Err(std::io::ErrorKind::ConnectionReset)), "{read:?}");
}

async fn site_with_users() -> Site {
    let site = Site::start().await;
    let admin = site.node(1);
    std::fs::write(admin.directory.join("password"), PASSWORD).unwrap();
    admin.ok("role create team --template owner --prefix a. --member User:gone --member User:kept");
    for user in ["gone", "kept"] {
        admin.ok(&format!("user create {user} --password-file password"));
    }
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_user_loses_its_connections_on_every_broker() {
    let site = site_with_users().await;
    let admin = site.node(1);
    admin.ok("topic create a.t --partitions 1");
    admin.ok("quota set --user gone producer_byte_rate=1MB");
    let leader = site.address(site.leader("a.t").await);
    let [mut idle, mut waiting, mut kept] =
        ["gone", "gone", "kept"].map(|user| scram_connection(&leader, user));
    let mut busy = [1, 2, 3].map(|id| scram_connection(&site.address(id), "gone"));
    let login = [
        ("sasl.mechanism", "SCRAM-SHA-256"),
        ("sasl.username", "gone"),
        ("sasl.password", PASSWORD),
    ];
    let native = site.client(Protocol::Native, &login).await.admin();
    let topic = || ConfigResource::Topic("a.t".into());
    native.describe_configs(topic()).await.unwrap();
    waiting.send(11, &fetch(60_000));

    admin.ok("user set-password kept --password-file password");
    let warnings = admin.ok("user delete gone")["warnings"].take();
    for connection in &mut busy {
        // The broker may have closed it already.
        let _ = connection.stream.write_all(&frame(3, 9, &api_versions()));
        assert_closed(connection);
    }
    let refusal = native.describe_configs(topic()).await.unwrap_err().to_string();
    assert!(refusal.to_lowercase().contains("authentication failed"), "{refusal}");
    assert_names(&warnings, &["gone leaves these roles", "the quotas of gone stay"]);

    admin.write("a.t", "secret").await;
    let records_of = |mut response: kontiki_protocol::protocol::kafka::FetchResponse| {
        let records = response.responses.remove(0).partitions.remove(0).records;
        matches!(records, Records::Bytes(bytes) if !bytes.is_empty())
    };
    assert!(!records_of(waiting.receive::<FetchRequest>(11)));
    assert!(records_of(kept.call(11, &fetch(60_000))));
    assert_closed(&mut waiting);
    assert_closed(&mut idle);
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_misses_the_time_between_two_users_of_one_name_closes_the_first() {
    let mut site = site_with_users().await;
    let controller = site.controller().await;
    let (admin, late) = (site.node(controller), controller % 3 + 1);
    let mut connection = scram_connection(&site.address(late), "gone");
    site.cluster.pause(late);
    admin.ok("user delete gone");
    admin.ok("user create gone --password-file password");
    site.cluster.resume(late);
    assert_closed(&mut connection);
    site.cluster.ready().await;
    assert_eq!(
        scram_connection(&site.address(late), "gone").call(3, &api_versions()).error_code,
        0
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_broker_that_does_not_confirm_a_revocation_is_named() {
    let mut site = Site::start_with(&[("broker.session.timeout.ms", "600000")]).await;
    let controller = site.controller().await;
    let (admin, late) = (site.node(controller), controller % 3 + 1);
    admin.ok("role create team --member User:a --member User:b");
    admin.ok("role remove-member team User:a");
    site.cluster.pause(late);
    let named = format!("may allow the old access until they have it: {late};");
    admin.refused("role remove-member team User:b", &[&named]);
    site.cluster.resume(late);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_token_replaces_the_groups_of_an_open_connection() {
    let site = Site::start().await;
    site.node(1).ok("topic create a.t --partitions 1");
    site.node(1).ok("role create team --template consumer --prefix a. --member Group:g");
    let mut connection = Connection::to(&site.address(site.leader("a.t").await));
    for (scope, fetch_code, token_code) in [("u g", 0, 64), ("u", 29, 0), ("u h g", 0, 64)] {
        site.log_in(&mut connection, scope);
        let fetched = connection.call(11, &fetch(0));
        let token = connection.call(2, &CreateDelegationTokenRequest::default());
        let codes = (fetched.responses[0].partitions[0].error_code, token.error_code);
        assert_eq!(codes, (fetch_code, token_code), "{scope}");
    }
    site.cluster.finish();
}
