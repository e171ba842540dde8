//! The schema registry of a development cluster: whether there is one, and its ports.
//!
//! Clients get one address, that of the gateway, which relays to a private port of any node.
//!
//! Invariant: a busy port stops the start only if the user has named it.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::Command;

use tokio::net::{TcpListener, TcpSocket};

use super::gateway;
use super::layout::{BASE_PORT_DEFAULT, Layout, local};
use crate::cli::error::Failure;
use crate::cli::output::say;
use crate::types::settings::keys::{REGISTRY_LISTENERS, REGISTRY_URL};

const USUAL_PORT: u16 = 8081;
const VARIABLE: &str = "SCHEMA_REGISTRY_URL";
/// Tells a nested `kontiki dev` that [`VARIABLE`] was set by the outer `kontiki dev`, not by the user.
const OWN_VARIABLE: &str = "KONTIKI_DEV_REGISTRY";

/// Binds the gateway's schema registry listener; `None` if the registry is off. Updates [`Layout::has_registry`].
pub(super) async fn listen(
    layout: &mut Layout,
    host: Ipv4Addr,
) -> Result<Option<TcpListener>, Failure> {
    let given = layout.take_setting(REGISTRY_LISTENERS);
    layout.has_registry = given.as_ref().map_or(layout.has_registry, |it| !it.is_empty());
    let listener = match given {
        _ if !layout.has_registry => return Ok(None),
        Some(given) => TcpListener::bind(given_address(&given, host)?).await,
        None => listen_on_free_port(host, usual_port(layout), layout.peer(0)).await,
    };
    listener.map(Some).map_err(|error| {
        Failure::refused(format!(
            "cannot listen for the schema registry: {error}; choose another port with --set {REGISTRY_LISTENERS}"
        ))
    })
}

/// Returns port 8081 for a cluster on the default ports, unless an external registry is configured, which starts
/// later and may need that port.
fn usual_port(layout: &Layout) -> Option<u16> {
    (layout.base_port == BASE_PORT_DEFAULT && !layout.is_set(REGISTRY_URL)).then_some(USUAL_PORT)
}

fn given_address(given: &str, host: Ipv4Addr) -> Result<SocketAddr, Failure> {
    let text = given.trim_end_matches('/').replace("//localhost:", "//127.0.0.1:");
    let address = text.strip_prefix("http://").and_then(|it| it.parse::<SocketAddr>().ok());
    address.filter(|it| it.ip() == Ipv4Addr::LOCALHOST || it.ip() == host).ok_or_else(|| {
        Failure::usage(format!(
            "--set {REGISTRY_LISTENERS}: `kontiki dev` takes http://{host}:PORT, or nothing for no registry"
        ))
    })
}

async fn listen_on_free_port(
    host: Ipv4Addr,
    usual: Option<u16>,
    other: u16,
) -> io::Result<TcpListener> {
    let port = usual.filter(|it| !is_busy(*it)).unwrap_or(other);
    let listener = gateway::listen(host, port).await?;
    let port = listener.local_addr()?.port();
    if let Some(usual) = usual.filter(|it| *it != port) {
        say(format_args!("port {usual} is in use, so the schema registry is on port {port}"));
    }
    Ok(listener)
}

/// Returns true if the port is in use on any loopback or wildcard address. Binding just one address could succeed
/// beside another server and take over its `localhost` clients.
pub(super) fn is_busy(port: u16) -> bool {
    let hosts: [IpAddr; 4] = [
        Ipv4Addr::LOCALHOST.into(),
        Ipv4Addr::UNSPECIFIED.into(),
        Ipv6Addr::LOCALHOST.into(),
        Ipv6Addr::UNSPECIFIED.into(),
    ];
    hosts
        .into_iter()
        .any(|host| bind(host, port).is_err_and(|it| it.kind() == ErrorKind::AddrInUse))
}

/// Binds a socket with `SO_REUSEADDR`, without listening on it.
fn bind(host: IpAddr, port: u16) -> io::Result<TcpSocket> {
    let socket = if host.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind((host, port).into()).map(|()| socket)
}

/// A free port for a node's schema registry listener, reserved for one start of that node.
#[derive(Debug)]
pub(super) struct NodePort {
    pub(super) port: u16,
    /// A bound socket that keeps the port reserved. Held only on systems such as Linux, where the node can still
    /// bind the port.
    _held: Option<TcpSocket>,
}

impl NodePort {
    pub(super) fn reserve() -> io::Result<Self> {
        let socket = bind(Ipv4Addr::LOCALHOST.into(), 0)?;
        let address = socket.local_addr()?;
        let is_shared = std::net::TcpListener::bind(address).is_ok();
        Ok(Self { port: address.port(), _held: is_shared.then_some(socket) })
    }

    pub(super) fn setting(&self, layout: &Layout) -> (String, String) {
        let scheme = if layout.is_secure { "https" } else { "http" };
        (REGISTRY_LISTENERS.to_owned(), format!("{scheme}://{}", local(self.port)))
    }
}

/// Sets `SCHEMA_REGISTRY_URL` to `url` in the command's environment, unless the user has named another registry.
pub(super) fn tell(command: &mut Command, layout: &Layout, url: Option<&str>) {
    let inherited = std::env::var_os(VARIABLE);
    if inherited.is_none() || inherited == std::env::var_os(OWN_VARIABLE) {
        let url = url.filter(|_| !layout.is_set(REGISTRY_URL));
        for name in [VARIABLE, OWN_VARIABLE] {
            command.env_remove(name).envs(url.map(|it| (name, it)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_cluster_without_an_outside_registry_wants_the_usual_port() {
        let data = tempfile::tempdir().unwrap();
        let wanted = |base_port, url: &str| {
            let set = vec![(REGISTRY_URL.to_owned(), url.to_owned())];
            usual_port(&Layout::durable(Some(data.path().into()), None, base_port, set).unwrap())
        };
        assert_eq!(wanted(None, ""), Some(8081));
        assert_eq!(wanted(Some(19_091), ""), None);
        assert_eq!(wanted(None, "http://localhost:8081"), None);
    }

    #[tokio::test]
    async fn busy_ports_are_left_to_their_owners() {
        // A host may lack IPv6.
        for owner in ["127.0.0.1:0", "[::1]:0"].into_iter().flat_map(std::net::TcpListener::bind) {
            let second = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
            let [usual, other] = [&owner, &second].map(|it| it.local_addr().unwrap().port());
            assert!(is_busy(usual), "{owner:?}");
            listen_on_free_port(Ipv4Addr::LOCALHOST, Some(usual), other).await.unwrap();
        }
    }
}
