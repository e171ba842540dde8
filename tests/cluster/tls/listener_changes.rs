//! Tests listener changes in a running cluster: a rolling switch to inter-broker TLS, conflicting listeners, and limits
//! that refuse every client.

use std::net::SocketAddr;
use std::ops::Range;

use serde_json::{Value, json};

use super::site::{COMBINED, Port, Site, produce, verify};
use crate::harness::{eventually, kontiki, request};

async fn restart(site: &mut Site, id: usize, key: &str, value: &str) {
    site.nodes[id].stop().await;
    site.nodes[id].set(key, value);
    site.nodes[id].start();
    site.serves(id, "/readyz", "").await;
}

async fn logs(site: &Site, ids: Range<usize>, text: &str) {
    eventually(text, || async {
        let silent = ids.clone().find(|id| !site.nodes[*id].log().contains(text));
        silent.map_or(Ok(()), |id| Err(format!("node {id} has not logged it")))
    })
    .await;
}

/// Waits until `cluster status` exits with `code` and prints `text`.
async fn status(site: &Site, code: i32, text: &str) -> String {
    let bootstrap = site.address(0, Port::Internal);
    eventually(text, || async {
        let arguments = ["cluster", "status", "--timeout", "2", "--bootstrap", &bootstrap];
        let output = kontiki().args(arguments).output().expect("it runs");
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let is_expected = output.status.code() == Some(code) && printed.contains(text);
        is_expected.then_some(printed).ok_or_else(|| format!("{output:?}"))
    })
    .await
}

async fn roll_to_tls_and_back(roles: &[&str]) {
    let mut site = Site::prepare(roles, "PLAINTEXT", "PLAINTEXT");
    site.nodes.iter_mut().for_each(|node| node.set("ssl.client.auth", "none"));
    let client = site.start().await;
    let (all, mut written) = (0..roles.len(), 0);
    let back = all.clone().rev().map(|id| (id, "INTERNAL"));
    for (id, listener) in all.clone().map(|id| (id, "EXTERNAL")).chain(back) {
        restart(&mut site, id, "inter.broker.listener.name", listener).await;
        produce(&client, written..written + 1).await;
        written += 1;
        site.in_sync(&client).await;
        if (id, listener) == (roles.len() - 2, "EXTERNAL") {
            let last = id + 1;
            let text =
                format!("INTERNAL:PLAINTEXT on broker {last}), and replication may be plaintext");
            logs(&site, all.clone(), &text).await;
        }
    }
    verify(&client, written).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn combined_nodes_roll_to_tls_and_back() {
    roll_to_tls_and_back(&[COMBINED; 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn separate_roles_roll_to_tls_and_back() {
    roll_to_tls_and_back(&["controller", "broker", "broker", "broker"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_changes_its_protocol_while_all_nodes_are_down() {
    let mut site = Site::prepare(&["controller", "broker"], "PLAINTEXT", "PLAINTEXT");
    let client = site.start().await;
    for node in &mut site.nodes {
        node.kill();
        node.set(
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,INTERNAL:SSL,EXTERNAL:SSL",
        );
    }
    site.nodes[0].start();
    site.nodes[1].start();
    site.serves(1, "/readyz", "").await;
    produce(&client, 0..1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shared_address_and_a_missing_listener_are_named() {
    let mut site = Site::prepare(&[COMBINED; 3], "PLAINTEXT", "PLAINTEXT");
    site.start().await;
    let external = format!("EXTERNAL://{}", site.address(2, Port::External));
    let taken = site.address(1, Port::Internal);
    restart(&mut site, 2, "advertised.listeners", &format!("{external},INTERNAL://{taken}")).await;
    let text = format!("brokers 1, 2 advertise the same address {taken}");
    logs(&site, 0..3, &text).await;
    status(&site, 10, &text).await;

    let controller = site.address(2, Port::Controller);
    site.nodes[2].set("listeners", &format!("{external},CONTROLLER://{controller}"));
    site.nodes[2].set("inter.broker.listener.name", "EXTERNAL");
    restart(&mut site, 2, "advertised.listeners", &external).await;
    logs(&site, 0..3, "listener INTERNAL is missing on broker 2").await;
    let printed = status(&site, 10, "broker 2 hosts replicas, but lacks the listener").await;
    assert!(!printed.contains(&controller), "{printed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_port_undoes_limits_that_refuse_every_client() {
    let mut site = Site::prepare(&[COMBINED], "PLAINTEXT", "PLAINTEXT");
    site.start().await;
    let port = site.address(0, Port::Admin).parse::<SocketAddr>().unwrap().port();
    let patch = |path: &str, key: &str, value: Value| {
        let body = json!({ "configs": { key: value } });
        request(port, "PATCH", path, Some(&body)).unwrap().status
    };
    let overrides = "max.connections.per.ip.overrides";
    assert_eq!(patch("/v1/brokers/9", overrides, Value::Null), 404);
    assert_eq!(patch("/v1/brokers", overrides, json!("many")), 400);
    assert_eq!(patch("/v1/brokers", overrides, json!("127.0.0.50:5")), 204);
    for (path, key, value) in [
        ("/v1/brokers", "max.connections.per.ip", "0"),
        ("/v1/brokers/0", overrides, "127.0.0.1:0"),
    ] {
        assert_eq!(patch(path, key, json!(value)), 204);
        restart(&mut site, 0, "max.connections.per.ip", "100").await;
        status(&site, 3, "").await;
        assert_eq!(patch(path, key, Value::Null), 204);
        status(&site, 0, "healthy").await;
    }
}
