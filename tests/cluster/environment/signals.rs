//! Tests stop signals at every stage of a node's life. Exit code 0 shows that a signal handler ran, which a node
//! needs as PID 1.

use std::fs;
use std::time::Duration;

use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

use super::server::Server;
use super::wire::batch;
use crate::harness::eventually;

/// Installs a SIGHUP handler, so that nodes do not inherit an ignored SIGHUP if the tests run under `nohup`.
fn stop_ignoring_hangup() {
    drop(signal(SignalKind::hangup()).expect("a handler"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_waits_for_voters_stops_on_each_signal() {
    stop_ignoring_hangup();
    let mut servers = Server::three("");
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        servers[0].launch("");
        eventually("the admin port answers", || async { servers[0].get("/healthz") }).await;
        servers[0].stop(signal).await;
        assert!(servers[0].log().contains("stopping during start-up"));
    }
    servers.iter_mut().for_each(|server| server.launch(""));
    servers[0].ready().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sighup_is_a_controlled_shutdown_unless_it_is_ignored() {
    stop_ignoring_hangup();
    let mut server = Server::start("", "").await;
    server.stop(Signal::HUP).await;
    assert!(server.log().contains("signal=SIGHUP") && server.log().contains("logs closed"));

    server.launch("trap '' HUP");
    server.ready().await;
    server.signal(Signal::HUP);
    server.create_topic("t", 1).await;
    server.stop(Signal::TERM).await;
    assert!(server.log().contains("signal=SIGTERM"));
}

#[tokio::test(flavor = "multi_thread")]
async fn stops_throughout_the_start_lose_nothing() {
    let mut server = Server::new("");
    for offset in 0..2 {
        // The delays only spread the signal over the start, first of a new node and then of one with data.
        for delay_ms in [0, 5, 20, 50, 100, 200] {
            server.launch("");
            server.logs("starting").await;
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
            server.stop(Signal::TERM).await;
        }
        server.launch("");
        server.ready().await;
        if offset == 0 {
            server.create_topic("t", 1).await;
        }
        let write = || server.kafka().produce("t", 0, &batch(None)).offset();
        let written = eventually("it leads", || async { write().map_err(|it| it.name().into()) });
        assert_eq!(written.await, offset);
        server.stop(Signal::TERM).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_before_registration_keeps_the_last_shutdown_clean() {
    let mut servers = Server::three("");
    servers.iter_mut().for_each(|server| server.launch(""));
    for server in &servers {
        server.ready().await;
    }
    let [mut first, others @ ..] = servers;
    first.stop(Signal::TERM).await;
    drop(others);
    let marker = first.path("data/logs/.kafka_cleanshutdown");
    let clean = fs::read_to_string(&marker).expect("written");
    first.launch("");
    eventually("the logs are opened", || async {
        (!marker.exists()).then_some(()).ok_or_else(String::new)
    })
    .await;
    first.stop(Signal::TERM).await;
    assert_eq!(fs::read_to_string(&marker).expect("written again"), clean);
}
