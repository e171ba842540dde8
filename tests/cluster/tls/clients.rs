//! Tests one node with TLS clients: the Rust client, the CLI, Kafka's protocol and HTTPS.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::BytesMut;
use kontiki::client::Protocol;
use kontiki_protocol::protocol::kafka::{FetchPartition, FetchRequest, FetchTopic, Records};

use super::authority::Authority;
use super::site::{COMBINED, Port, Site, TOPIC, produce, value, verify};
use crate::harness::kafka::{decode, frame};
use crate::harness::{DEADLINE, eventually, kontiki};

fn single() -> Site {
    Site::prepare(&[COMBINED], "PLAINTEXT", "PLAINTEXT")
}

fn send_fetch(stream: &mut impl Write, fetch_offset: i64) {
    let max_bytes = 32 << 20;
    let partitions =
        vec![FetchPartition { fetch_offset, partition_max_bytes: max_bytes, ..Default::default() }];
    let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
    let request = FetchRequest { max_bytes, topics, ..Default::default() };
    stream.write_all(&frame(12, 1, &request)).expect("sent");
}

/// Reads a fetch response in pieces of 500 bytes, and returns its records.
fn receive_records(stream: &mut impl Read) -> BytesMut {
    let mut size = [0; 4];
    stream.read_exact(&mut size).expect("a response");
    let mut response = BytesMut::zeroed(u32::from_be_bytes(size) as usize);
    response.chunks_mut(500).for_each(|piece| stream.read_exact(piece).expect("more"));
    let mut response = decode::<FetchRequest>(12, 1, response);
    match response.responses.remove(0).partitions.remove(0).records {
        Records::Bytes(bytes) => bytes,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_reader_gets_the_same_bytes_as_from_sendfile_and_delays_no_other_client() {
    let mut site = single();
    let native = site.start().await;
    let kafka = site.client(Protocol::Kafka).await;
    produce(&native, 0..30).await;
    produce(&kafka, 30..60).await;
    let mut slow = site.dial(Port::External, 2100);
    let mut plain = TcpStream::connect(site.address(0, Port::Internal)).expect("it listens");
    for offset in [0, 59, 20] {
        send_fetch(&mut slow, offset);
        send_fetch(&mut plain, offset);
    }
    verify(&native, 60).await;
    verify(&kafka, 60).await;
    for count in [60, 1, 40] {
        let records = receive_records(&mut slow);
        assert_eq!(records.len() / value(0).len(), count);
        assert!(records == receive_records(&mut plain));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_keeps_connections_and_a_bad_file_keeps_the_certificate() {
    let metric =
        |name: &str, value: u32| format!("kontiki_tls_{name}{{listener=\"EXTERNAL\"}} {value}\n");
    let expiry = "certificate_expiry_timestamp_seconds";
    let mut site = single();
    produce(&site.start().await, 0..1).await;
    site.serves(0, "/metrics", &metric(expiry, 4_102_444_800)).await;

    let renewed = site.ca.issue("external", 2101);
    site.write("external.pem", &renewed.pem()[..400]);
    site.serves(0, "/metrics", &metric("reload_failing", 1)).await;
    assert!(site.nodes[0].log().contains("keeping the previous ones"));
    let mut before = site.dial(Port::External, 2100);
    send_fetch(&mut before, 0);
    let records = receive_records(&mut before);

    site.write("external.pem", &renewed.pem());
    site.serves(0, "/metrics", &metric(expiry, 4_133_980_800)).await;
    site.serves(0, "/metrics", &metric("reload_failing", 0)).await;
    for (mut stream, is_renewed) in [(before, false), (site.dial(Port::External, 2100), true)] {
        send_fetch(&mut stream, 0);
        assert!(receive_records(&mut stream) == records);
        let presented = &stream.conn.peer_certificates().expect("a chain")[0];
        assert_eq!(presented == renewed.certificate.der(), is_renewed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_explains_a_wrong_port_protocol_or_certificate() {
    let mut site = single();
    site.start().await;
    let [keys, trust] = site.stores("client", &site.ca);
    let [other_keys, other_trust] = site.stores("other", &Authority::new("other"));
    let ssl = |keys: &str, trust: &str| format!("security.protocol=SSL\n{keys}\n{trust}");
    for (port, properties, code, expected) in [
        (Port::External, ssl(&keys, &trust) + "\nacks=1", 0, "no effect: acks"),
        (Port::External, String::new(), 3, "expects TLS"),
        (Port::External, ssl("", &trust), 3, "requires a client certificate"),
        (Port::External, ssl(&other_keys, &trust), 3, "refused our certificate"),
        (Port::External, ssl(&keys, &other_trust), 3, "not signed by a CA"),
        (Port::External, trust.clone(), 2, "security.protocol is not"),
        (Port::Internal, ssl(&keys, &trust), 3, "does not use TLS"),
        (Port::Admin, String::new(), 3, "admin listener"),
        (Port::Controller, String::new(), 3, "controller listener"),
    ] {
        let bootstrap = format!("\nbootstrap.servers={}", site.address(0, port));
        let file = site.write("cli.properties", &(properties + &bootstrap));
        // A short time-out can pass before the node answers.
        eventually(expected, || async {
            let arguments = ["group", "list", "--timeout", "1", "--command-config", &file];
            let output = kontiki().args(arguments).output().expect("it runs");
            let error = String::from_utf8_lossy(&output.stderr).into_owned();
            (output.status.code() == Some(code)
                && error.contains(expected)
                && !error.contains("kontiki dev"))
            .then_some(())
            .ok_or(error)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_listener_serves_https_to_valid_certificates_only() {
    let mut site = single();
    let address = format!("https://{}", site.address(0, Port::Admin));
    site.nodes[0].set("admin.listener", &address);
    site.nodes[0].start();
    site.client(Protocol::Native).await;
    let get = |year| {
        let (mut stream, mut response) = (site.dial(Port::Admin, year), String::new());
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut response).map(|_| response)
    };
    assert!(get(2001).unwrap_err().to_string().contains("CertificateExpired"));
    eventually("the failure is counted", || async {
        let metrics = get(2100).expect("a response");
        let line = "kontiki_tls_handshake_failures_total{listener=\"ADMIN\"} 1";
        metrics.contains(line).then_some(()).ok_or(metrics)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_handshake_is_closed_at_its_deadline() {
    let mut site = Site::prepare(&[COMBINED], "SSL", "SSL");
    let client = site.start().await;
    let stalled = [Port::Controller, Port::External].map(|port| {
        let mut stream = TcpStream::connect(site.address(0, port)).expect("it listens");
        stream.write_all(&[22, 3, 1]).expect("sent");
        stream.set_read_timeout(Some(DEADLINE)).expect("above zero");
        stream
    });
    produce(&client, 0..1).await;
    for mut stream in stalled {
        assert_eq!(stream.read(&mut [0]).expect("closed"), 0);
    }
}
