//! Tests replacing key stores and trust stores through dynamic configs.

use std::fs;

use kontiki::client::{Client, Protocol};
use kontiki_control::controller::ConfigOperation;
use kontiki_protocol::types::{ConfigResource, NodeId};

use super::authority::Authority;
use super::site::{COMBINED, Port, Site, produce, verify};
use crate::harness::eventually;

/// Changes a listener's dynamic TLS configs: `key=value` sets one and `key` deletes it. Keys omit the
/// prefix `listener.name.LISTENER.ssl.`.
async fn alter(client: &Client, id: usize, listener: &str, changes: &[&str]) -> Result<(), String> {
    let key = |name: &str| format!("listener.name.{listener}.ssl.{name}");
    let operations = changes.iter().map(|change| match change.split_once('=') {
        Some((name, value)) => (key(name), ConfigOperation::Set(value.to_owned())),
        None => (key(change), ConfigOperation::Delete),
    });
    let broker = ConfigResource::Broker(NodeId(id.try_into().expect("small")));
    let altered = client.admin().alter_configs(broker, operations.collect(), false).await;
    altered.map_err(|error| error.to_string())
}

/// Returns the names of the dynamic configs that are set on broker 0.
async fn stored(client: &Client) -> Vec<String> {
    let configs = client.admin().describe_configs(ConfigResource::Broker(NodeId(0))).await;
    let configs = configs.expect("described").into_iter();
    configs.filter(|it| it.source == "broker").map(|it| it.name).collect()
}

fn presented(site: &Site) -> Vec<u8> {
    let mut stream = site.dial(Port::External, 2100);
    stream.conn.complete_io(&mut stream.sock).expect("a handshake");
    stream.conn.peer_certificates().expect("a chain")[0].to_vec()
}

async fn presents(site: &Site, certificate: &[u8]) {
    let check = || (presented(site) == certificate).then_some(()).ok_or_else(String::new);
    eventually("the certificate is in use", || async { check() }).await;
}

async fn has_reloaded(site: &mut Site, id: usize, listener: &str, count: usize) {
    let line = format!("tls_reloads_total{{listener=\"{}\"}} {count}", listener.to_uppercase());
    site.serves(id, "/metrics", &line).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_store_applies_is_watched_survives_a_restart_and_reverts() {
    let mut site = Site::prepare(&[COMBINED], "SSL", "SSL");
    site.nodes[0].set("ssl.keystore.password", "changeit");
    let client = site.start().await;
    let original = presented(&site);
    let [next, renewed] = [2101, 2102].map(|year| site.ca.issue("external", year));
    let location = format!("keystore.location={}", site.write("next.pem", &next.pem()));
    let changes = [location.as_str(), "keystore.password=changeit", "key.password=changeit"];
    alter(&client, 0, "external", &changes).await.expect("accepted");
    assert_eq!(stored(&client).await, ["listener.name.external.ssl.keystore.location"]);
    presents(&site, next.certificate.der()).await;
    site.write("next.pem", &renewed.pem());
    presents(&site, renewed.certificate.der()).await;

    site.nodes[0].kill();
    fs::rename(site.path("external.pem"), site.path("retired.pem")).expect("moved");
    site.nodes[0].start();
    site.serves(0, "/readyz", "").await;
    assert_eq!(presented(&site), renewed.certificate.der().to_vec());

    let client = site.client(Protocol::Native).await;
    let refused = alter(&client, 0, "external", &["keystore.location"]).await;
    assert!(refused.expect_err("the static store is gone").contains("cannot read"));
    fs::rename(site.path("retired.pem"), site.path("external.pem")).expect("moved");
    alter(&client, 0, "external", &["keystore.location"]).await.expect("accepted");
    presents(&site, &original).await;
    assert!(!site.path("0/meta/dynamic-settings.json").exists());
    assert!(!site.nodes[0].log().contains("changeit"));
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_stores_and_new_secrets_are_refused_and_change_nothing() {
    let mut site = Site::prepare(&[COMBINED], "SSL", "SSL");
    site.nodes[0].set("ssl.keystore.password", "changeit");
    let client = site.start().await;
    let original = presented(&site);
    let keys = |file, name, year| {
        format!("keystore.location={}", site.write(file, &site.ca.issue(name, year).pem()))
    };
    let at = |key: &str, file| format!("{key}.location={}", site.path(file).display());
    let refuses = async |listener: &str, changes: &[&str], reason: &str| {
        let error = alter(&client, 0, listener, changes).await.expect_err(reason);
        assert!(error.contains(reason) && !error.contains("changei"), "{reason}: {error}");
    };
    let good = keys("good", "external", 2100);
    refuses("external", &[&at("keystore", "missing")], "cannot read").await;
    refuses("external", &[&at("keystore", "0")], "not a regular file").await;
    refuses("external", &[&at("truststore", "client.properties")], "not a PEM").await;
    refuses("external", &[&keys("expired", "external", 2001)], "expired").await;
    refuses("external", &[&keys("renamed", "other", 2100)], "another subject").await;
    refuses("external", &[&good, "keystore.type=JKS"], "the file is PEM").await;
    refuses("external", &[&good, "keystore.password=changei"], "secrets").await;
    refuses("external", &["keystore.password=changeit"], "secrets").await;
    refuses("extrenal", &[&good], "no SSL listener").await;
    let with_key = format!("truststore.certificates={}", site.ca.issue("x", 2100).pem());
    refuses("external", &[&with_key], "private key").await;
    let (foreign, trust) = (keys("foreign", "internal", 2100), at("truststore", "external-ca.pem"));
    refuses("internal", &[&foreign, &trust], "all trust stores first").await;
    assert_eq!(stored(&client).await, [""; 0]);
    assert_eq!(presented(&site), original);
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_change_their_ca_and_reconnect_with_the_new_stores() {
    let mut site = Site::prepare(&[COMBINED; 3], "SSL", "SSL");
    let client = site.start().await;
    let next = Authority::new("next");
    let both = fs::read_to_string(site.path("controller-ca.pem")).expect("read") + &next.0.pem();
    let trust_both = format!("truststore.location={}", site.write("both.pem", &both));
    let keys = site.write("next.pem", &next.issue("controller", 2100).pem());
    let keys = format!("keystore.location={keys}");
    let trust_next = format!("truststore.certificates={}", next.0.pem());
    let steps: [&[&str]; 3] = [&[&trust_both], &[&keys], &[&trust_next, "truststore.location="]];
    for (step, changes) in steps.into_iter().enumerate() {
        for id in 0..3 {
            eventually("the change is accepted", || alter(&client, id, "controller", changes))
                .await;
            has_reloaded(&mut site, id, "controller", step + 1).await;
        }
    }
    // The restarted node accepts only the new CA, and the others dial it without a restart.
    let leader = site.in_sync(&client).await;
    site.nodes[leader].kill();
    produce(&client, 0..3).await;
    site.nodes[leader].start();
    site.serves(leader, "/readyz", "").await;
    site.in_sync(&client).await;
    verify(&client, 3).await;
}
