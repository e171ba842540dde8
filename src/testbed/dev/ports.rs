//! Finds free ports for a development cluster, and parses the addresses that its nodes advertise
//! outside a container.

use std::net::Ipv4Addr;

use tokio::net::TcpListener;

use super::registry::is_busy;
use crate::cli::error::Failure;
use crate::types::HostPort;
use crate::types::random::{self, Seeded};

/// The lowest base port to try. The whole range lies below the operating system's ephemeral ports.
const FIRST: u16 = 10_000;
const SLOTS: u16 = 250;

/// Finds a base port with a free port range, and returns it with a listener that reserves it against
/// other clusters. Ranges never overlap.
pub(super) async fn reserve(host: Ipv4Addr) -> Result<(u16, TcpListener), Failure> {
    let is_free = |port: u16| !is_busy(port);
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

/// Parses `--advertise` into one address per node. `given` is a list of addresses, or one host to
/// combine with each of `ports`.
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
