//! Binds the ports of a node.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};

use socket2::{Domain, SockRef, Socket, Type};

use super::Error;
use crate::config::{Listener, NamedListener, Topology};
use crate::types::log::{info, warn};
use crate::types::settings::keys::REGISTRY_LISTENERS;
use crate::types::{Endpoints, HostPort};

const ADMIN_KEY: &str = "admin.listener";

pub(super) type Listening = (NamedListener, TcpListener);

/// The node's bound sockets. They are bound first, so that a port in use is reported before any file is touched.
pub(super) struct Listeners {
    /// The listener topology, in which client and peer listeners configured with port 0 advertise the port that was bound.
    pub(super) topology: Topology,
    /// The client ports. They refuse connections until the broker has started, so that clients try another broker meanwhile.
    pub(super) client: Ports,
    /// The inter-broker listener, if it also serves as this node's peer listener.
    pub(super) shared: Option<Listening>,
    pub(super) peer: Vec<Listening>,
    pub(super) admin: TcpListener,
    pub(super) registry: Option<TcpListener>,
}

impl Listeners {
    pub(super) fn bind(mut topology: Topology) -> Result<Self, Error> {
        let Ports(clients) = Ports::bind(&mut topology.clients)?;
        let (shared, client) = clients.into_iter().partition(|(it, _)| topology.is_shared(it));
        Ok(Self {
            client: Ports(client),
            shared: Ports(shared).listen()?.pop(),
            peer: Ports::bind(&mut topology.peers)?.listen()?,
            registry: topology.registry.as_ref().map(listen_for_registry).transpose()?,
            admin: listen_for_admin(&topology)?,
            topology,
        })
    }

    /// The advertised addresses.
    pub(super) fn endpoints(&self) -> Endpoints {
        let mut admin = self.topology.admin.advertised.clone();
        if admin.port == 0 || self.topology.admin_may_move {
            admin.port = port_of(&SockRef::from(&self.admin));
        }
        Endpoints {
            client: self.topology.client().addresses.advertised.clone(),
            peer: self.topology.peer().addresses.advertised.clone(),
            admin,
        }
    }
}

/// Binds the admin port, or a free port if the default one is taken and may be replaced. Kafka's configuration files have no
/// admin listener, so all nodes on one host would compete for the default.
fn listen_for_admin(topology: &Topology) -> Result<TcpListener, Error> {
    let listen = |listener| Port::bind(ADMIN_KEY, listener)?.listen();
    let Topology { admin, quorum, clients, .. } = topology;
    if !topology.admin_may_move {
        return listen(admin);
    }
    // Another node may start later. Its client port is usually next to its controller port.
    let mut controllers = quorum.voters.iter().map(|(_, at)| at).chain(&quorum.bootstrap_servers);
    let is_reserved = controllers.any(|at| at.port.abs_diff(admin.bind.port) <= 1)
        || clients.iter().any(|it| it.addresses.bind.port == admin.bind.port);
    if !is_reserved && let Ok(listener) = listen(admin) {
        return Ok(listener);
    }
    let any_port = Listener { bind: HostPort { port: 0, ..admin.bind.clone() }, ..admin.clone() };
    let listener = listen(&any_port)?;
    warn!(
        default = %admin.bind,
        address = %listener.local_addr()?,
        "the default admin port is taken; serving admin HTTP on a free port (set {ADMIN_KEY} for a fixed one)"
    );
    Ok(listener)
}

fn listen_for_registry(listener: &Listener) -> Result<TcpListener, Error> {
    let listener = Port::bind(REGISTRY_LISTENERS, listener)?.listen()?;
    info!(address = %listener.local_addr()?, "schema registry listening");
    Ok(listener)
}

pub(super) struct Ports(Vec<(NamedListener, Port)>);

impl Ports {
    /// Binds each of `listeners`, and replaces an advertised port of 0 by the bound port.
    fn bind(listeners: &mut [NamedListener]) -> Result<Self, Error> {
        let mut ports = Vec::new();
        for listener in listeners {
            let port = Port::bind(listener.key, &listener.addresses)?;
            if listener.addresses.advertised.port == 0 {
                listener.addresses.advertised.port =
                    port.socket.as_ref().map_or(port.address.port, port_of);
            }
            ports.push((listener.clone(), port));
        }
        Ok(Self(ports))
    }

    pub(super) fn listen(self) -> Result<Vec<Listening>, Error> {
        self.0.into_iter().map(|(listener, port)| Ok((listener, port.listen()?))).collect()
    }
}

/// A port that is bound but not yet listening, so it refuses connections. Other processes may bind it too; the
/// first to listen gets it.
#[derive(Debug)]
pub(super) struct Port {
    key: &'static str,
    address: HostPort,
    /// The bound socket. `None` if it was closed after checking that the port is free, because on some systems it would
    /// drop connections instead of refusing them. The port is then bound again for listening.
    socket: Option<Socket>,
}

impl Port {
    /// Binds the listener's address without listening. Fails if another process is listening on it.
    pub(super) fn bind(key: &'static str, listener: &Listener) -> Result<Self, Error> {
        let address = listener.bind.clone();
        match bind(&address) {
            Ok(socket) => {
                // On macOS, a bound port that does not listen drops connection attempts instead of refusing them.
                // A port that the system has chosen is kept all the same, because no client knows it yet.
                let refuses = cfg!(all(target_os = "linux", not(feature = "portable")));
                let socket = (refuses || address.port == 0).then_some(socket);
                Ok(Self { key, address, socket })
            }
            Err(source) => Err(Error::Listen { key, address, source }),
        }
    }

    /// Starts listening, so that connections are queued instead of refused.
    fn listen(self) -> Result<TcpListener, Error> {
        /// The length of the accept queue. It is long because after a failure, all clients reconnect at once.
        const BACKLOG: i32 = 1024;
        let Self { key, address, socket } = self;
        let socket = socket.map_or_else(|| bind(&address), Ok);
        let listening = socket.and_then(|socket| socket.listen(BACKLOG).map(|()| socket.into()));
        listening.map_err(|source| Error::Listen { key, address, source })
    }
}

/// Advice for an error message on how to change the address in the setting `key`.
pub(super) fn advice(key: &str) -> &'static str {
    match key {
        ADMIN_KEY => "choose another address with that setting or --admin-listen",
        REGISTRY_LISTENERS => "choose another address with that setting",
        "peer.listener" => "choose another address with that setting, --peer-listen or --peers",
        _ => "choose another address with that setting or --listen",
    }
}

fn port_of(socket: &Socket) -> u16 {
    socket.local_addr().ok().and_then(|bound| bound.as_socket()).map_or(0, |bound| bound.port())
}

/// Binds the first address of the host that is available. An empty host is every interface, with IPv6 if the machine has it.
fn bind(address: &HostPort) -> io::Result<Socket> {
    let HostPort { host, port } = address;
    let candidates: Vec<SocketAddr> = match host.as_str() {
        "" => vec![(Ipv6Addr::UNSPECIFIED, *port).into(), (Ipv4Addr::UNSPECIFIED, *port).into()],
        host => (host, *port).to_socket_addrs()?.collect(),
    };
    let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
    for candidate in candidates {
        bound =
            Socket::new(Domain::for_address(candidate), Type::STREAM, None).and_then(|socket| {
                if host.is_empty() && candidate.is_ipv6() {
                    socket.set_only_v6(false)?;
                }
                // The kernel gives a free port to two that allow this, as long as neither listens.
                socket.set_reuse_address(*port != 0)?;
                socket.set_nonblocking(true)?;
                socket.bind(&candidate.into()).map(|()| socket)
            });
        if bound.is_ok() {
            break;
        }
    }
    bound
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn a_configured_port_refuses_connections_until_it_listens() {
        let host = if cfg!(target_os = "linux") { "127.0.0.4" } else { "127.0.0.1" };
        let free = TcpListener::bind((host, 0)).unwrap().local_addr().unwrap();
        let address: HostPort = free.to_string().parse().unwrap();
        let listener = Listener { bind: address.clone(), advertised: address };
        let port = Port::bind("listeners", &listener).unwrap();
        assert_eq!(
            port.socket.is_some(),
            cfg!(all(target_os = "linux", not(feature = "portable")))
        );
        let connect = || std::net::TcpStream::connect(free);
        assert_eq!(connect().unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        let _listening = port.listen().unwrap();
        connect().unwrap();
    }

    #[test]
    fn a_taken_admin_port_is_replaced_only_if_it_is_the_default() {
        let holder = TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = holder.local_addr().unwrap();
        let config = Config::load(None, &[("broker.id".to_owned(), "1".to_owned())]).unwrap();
        let mut topology = config.listeners.topology;
        topology.admin.bind.port = taken.port();
        let moved = listen_for_admin(&topology).unwrap().local_addr().unwrap();
        assert!(moved.ip().is_loopback() && moved != taken);

        topology.admin_may_move = false;
        assert!(matches!(listen_for_admin(&topology), Err(Error::Listen { key: ADMIN_KEY, .. })));
    }
}
