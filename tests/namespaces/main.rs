//! Tests three controllers and three brokers whose inside and outside clients live in separate network namespaces.
//!
//! Each side has a route to its own listeners only, so a response that names the wrong listener stops its clients.
//! Needs root and iproute2: `make test-namespaces`.

#![allow(dead_code, unused_imports, reason = "the harness has more than this scenario needs")]

#[path = "../cluster/listeners/deployment.rs"]
mod deployment;
#[path = "../support/harness/mod.rs"]
mod harness;
mod namespace;
#[path = "../cluster/listeners/two_sides.rs"]
mod two_sides;

use std::io::ErrorKind;

use deployment::{Deployment, Listener};
use namespace::Namespace;
use tokio::net::TcpStream;

#[test]
fn groups_and_transactions_work_from_both_networks_through_kills() {
    let [servers, inside, outside] = ["servers", "inside", "outside"].map(Namespace::create);
    let hosts = ["192.0.2.1", "198.51.100.1"];
    servers.link("inside", hosts[0], &inside, "192.0.2.2");
    servers.link("outside", hosts[1], &outside, "198.51.100.2");
    let runtimes = [inside.runtime(), outside.runtime()];
    let sides = runtimes.each_ref().map(|runtime| runtime.handle().clone());

    servers.enter();
    servers.runtime().block_on(async {
        let mut nodes = Deployment::new(Some(hosts));
        two_sides::run(&mut nodes, sides.clone(), &two_sides::BROKERS).await;
        for (side, other) in sides.iter().zip([Listener::Outside, Listener::Inside]) {
            let crossing = side.spawn(TcpStream::connect(nodes.address(4, other))).await.unwrap();
            assert_eq!(crossing.unwrap_err().kind(), ErrorKind::NetworkUnreachable);
        }
    });
}
