//! Free ports for a cluster, and the addresses of its nodes from outside a container.

use std::net::Ipv4Addr;

use tokio::net::TcpListener;

use crate::cli::error::Failure;
use crate::types::HostPort;
use crate::types::random::{self, Seeded};

/// Below the ports that systems give to outgoing connections.
const FIRST: u16 = 10_000;
const SLOTS: u16 = 250;

/// A base port, and its listener, which keeps other clusters away. No two slots have a port in common.
pub(super) async fn reserve(host: Ipv4Addr) -> Result<(u16, TcpListener), Failure> {
    let is_free = |port: u16| std::net::TcpListener::bind((host, port)).is_ok();
    for slot in
        (0..SLOTS).cycle().skip(Seeded(random::seed()).below(SLOTS.into())).take(SLOTS.into())
    {
        let base = FIRST + slot / 10 * 400 + slot % 10 * 10;
        if let Ok(listener) = TcpListener::bind((host, base)).await
            && (0..4).all(|kind| (1..10).all(|id| is_free(base + 100 * kind + id)))
        {
            return Ok((base, listener));
        }
    }
    Err(Failure::refused(format!(
        "found no free ports from {FIRST} on; choose them with --base-port"
    )))
}

/// One address for each node. `given` is that list, or a host at which the nodes have their own ports.
pub(super) fn advertised(given: &str, ports: &[u16]) -> Result<Vec<HostPort>, Failure> {
    let listed: Result<Vec<HostPort>, _> = given.split(',').map(|it| it.trim().parse()).collect();
    let at_host = || {
        ports
            .iter()
            .map(|port| format!("{given}:{port}").parse().ok())
            .collect::<Option<_>>()
            .filter(|_| !given.contains(','))
    };
    listed.ok().or_else(at_host).filter(|it| it.len() == ports.len()).ok_or_else(|| {
        Failure::usage(format!(
            "--advertise takes a HOST, or a HOST:PORT for each node; there are {}",
            ports.len()
        ))
    })
}
