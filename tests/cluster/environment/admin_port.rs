//! Tests that the admin port answers while its node is starting and while the data disk hangs.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;

use super::server::{CLIENTS, Server};
use super::wire::batch;
use crate::harness::eventually;

async fn reads_are_answered(server: &Server) {
    for path in [
        "/healthz",
        "/metrics",
        "/v1/cluster",
        "/v1/quorum",
        "/v1/brokers",
        "/v1/topics",
        "/v1/health",
    ] {
        eventually(path, || async { server.get(path) }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_port_answers_before_the_cluster_has_formed() {
    let [mut server, _second, _third] = Server::three("");
    server.launch("");
    reads_are_answered(&server).await;
    assert!(server.get("/v1/health").expect("200").contains(r#""healthy": false"#));
    for path in ["/readyz", "/v1/groups/g"] {
        let problem = server.get(path).expect_err("not available");
        assert!(problem.contains(r#""status":503"#), "{path}: {problem}");
    }
    server.stop(Signal::TERM).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_port_answers_while_every_data_thread_hangs() {
    let mut server = Server::new("num.io.threads=1 log.dirs=bad-disk");
    server.launch_with_hangs();
    server.ready().await;
    server.create_topic("t", 1).await;
    eventually("a first record", || async {
        server.kafka().produce("t", 0, &batch(None)).offset().map_err(|code| format!("{code:?}"))
    })
    .await;

    fs::write(server.path("hang-writes"), "").expect("written");
    let mut writers = Vec::new();
    eventually("the client port is silent", || {
        let mut writer = server.kafka();
        writer.produce("t", 0, &batch(None));
        writers.push(writer);
        let mut probe = TcpStream::connect(server.address(CLIENTS)).expect("connected");
        let api_versions = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0, 0];
        probe.write_all(&api_versions).expect("sent");
        probe.set_read_timeout(Some(Duration::from_secs(1))).expect("above zero");
        std::future::ready(probe.peek(&mut [0]).err().ok_or_else(|| "it answers".to_owned()))
    })
    .await;
    reads_are_answered(&server).await;
    let problem = server.get("/v1/groups/g").expect_err("lag needs the broker");
    assert!(problem.contains(r#""status":503"#), "{problem}");
}
