//! Tests quorum traffic and replication over TLS, with each mix of protocols and roles.

use std::sync::Arc;

use kontiki::client::Protocol;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::authority::Authority;
use super::site::{COMBINED, Port, Site, TOPIC, produce, verify};
use crate::harness::eventually;

/// Kills the leader, restarts it, and checks all records. No handshake may fail on the way.
async fn fail_over(site: &mut Site) {
    let client = site.start().await;
    produce(&client, 0..5).await;
    let leader = site.in_sync(&client).await;
    site.nodes[leader].kill();
    produce(&client, 5..40).await;
    site.nodes[leader].start();
    site.in_sync(&client).await;
    verify(&client, 40).await;
    for node in &site.nodes {
        assert!(!node.log().contains("TLS: ") && !node.log().contains("TLS handshake on"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn combined_nodes_fail_over() {
    let mut site = Site::prepare(&[COMBINED; 3], "SSL", "SSL");
    fail_over(&mut site).await;
    let admin = site.client(Protocol::Native).await.admin();
    admin.reset_group_offsets("readers", TOPIC, &[(0, 7)].into()).await.expect("committed");
    // For this, the node is a client of the inter-broker listener.
    site.serves(0, "/v1/groups/readers", TOPIC).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_only_nodes_are_dialled_as_their_listener_says_whatever_its_limits() {
    for (controller, internal) in [("SSL", "SSL"), ("PLAINTEXT", "SSL"), ("SSL", "PLAINTEXT")] {
        let mut site =
            Site::prepare(&["controller", "broker", "broker", "broker"], controller, internal);
        site.nodes[1].set("listener.name.internal.max.connections", "0");
        fail_over(&mut site).await;
    }
}

/// Forwards connections to `to`, and records what comes back.
async fn relay(listener: TcpListener, to: String, seen: Arc<Mutex<Vec<u8>>>) {
    while let Ok((front, _)) = listener.accept().await {
        let Ok(back) = TcpStream::connect(&to).await else { continue };
        let (mut requests, mut to_front) = front.into_split();
        let (mut answers, mut to_back) = back.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut requests, &mut to_back).await });
        let (seen, mut buffer) = (seen.clone(), vec![0; 64 << 10]);
        tokio::spawn(async move {
            while let size @ 1.. = answers.read(&mut buffer).await? {
                seen.lock().extend_from_slice(&buffer[..size]);
                to_front.write_all(&buffer[..size]).await?;
            }
            std::io::Result::Ok(())
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replication_is_encrypted_although_the_controller_listener_is_not() {
    let mut site = Site::prepare(&[COMBINED; 3], "PLAINTEXT", "SSL");
    let seen = Arc::<Mutex<Vec<u8>>>::default();
    for id in 0..3 {
        let [front, back, external] =
            [Port::Spare, Port::Internal, Port::External].map(|port| site.address(id, port));
        tokio::spawn(relay(TcpListener::bind(&front).await.expect("reserved"), back, seen.clone()));
        site.nodes[id]
            .set("advertised.listeners", &format!("EXTERNAL://{external},INTERNAL://{front}"));
    }
    let client = site.start().await;
    produce(&client, 0..5).await;
    eventually("both followers get the records over the inter-broker listener", || async {
        let size = seen.lock().len();
        if size > 2 * 5 * 200_000 { Ok(()) } else { Err(format!("{size} bytes")) }
    })
    .await;
    assert!(!seen.lock().windows(12).any(|bytes| bytes == b"confidential"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_another_ca_stays_out_until_the_others_have_rotated() {
    let mut site = Site::prepare(&[COMBINED; 3], "SSL", "SSL");
    let client = site.start().await;
    let next = Authority::new("next");
    site.nodes[2].kill();
    for setting in site.stores("early", &next) {
        let (key, path) = setting.split_once('=').expect("a setting");
        site.nodes[2].set(&format!("listener.name.controller.{key}"), path);
    }
    site.nodes[2].start();
    eventually("the node says why it cannot join", || async {
        let log = site.nodes[2].log();
        if log.contains("not signed by a CA in the trust store") { Ok(()) } else { Err(log) }
    })
    .await;
    produce(&client, 0..3).await;

    site.stores("controller", &next);
    site.serves(2, "/readyz", "").await;
    site.in_sync(&client).await;
    verify(&client, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dedicated_voters_beside_a_combined_one_are_not_missing_brokers() {
    let mut site = Site::prepare(&[COMBINED, "controller", "controller"], "SSL", "SSL");
    site.start().await;
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_kontiki"));
    command.args(["topic", "create", "t", "--bootstrap", &site.address(0, Port::External)]);
    command.arg("--command-config").arg(site.path("client.properties"));
    let output = command.output().expect("it runs");
    assert!(output.status.success() && !format!("{output:?}").contains("away"), "{output:?}");
}
