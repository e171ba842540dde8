//! Opens every outgoing connection of nodes and clients: name resolution, time-outs, socket options and TLS.

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::Stream;
use super::login::Credentials;
use super::on_behalf::OnBehalf;
use super::resolver::Resolver;
use super::timeouts::Timeouts;
use super::tls::{self, Presented, Tls};
use crate::protocol::native::Purpose;
use crate::types::HostPort;

/// The time limit for resolving this node's own advertised name, which may resolve only from other hosts.
const OWN_LOOKUP_MAX: Duration = Duration::from_millis(500);

/// Opens outgoing connections, in plaintext unless it is given TLS settings or routes. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Connector {
    source: Option<IpAddr>,
    resolver: Arc<Resolver>,
    timeouts: Arc<Mutex<Timeouts>>,
    routes: Arc<dyn Routes>,
    /// True for a node's connector, which runs TLS handshakes on another thread because its callers
    /// may share a thread with Raft.
    is_node: bool,
    preamble: Option<Arc<[u8]>>,
    /// The software name that a native client tells the broker.
    pub(crate) program: &'static str,
    /// The advertised and the bound address of each listener of this process.
    own_listeners: Arc<[(HostPort, HostPort)]>,
}

/// Chooses the address, TLS context and SASL credentials for an outgoing connection. The listeners of one cluster may
/// differ in security protocol and in key and trust stores.
pub trait Routes: Debug + Send + Sync {
    fn route(&self, to: &HostPort, purpose: Purpose) -> io::Result<Route>;

    /// Checks the server's certificate after the TLS handshake, before any data is sent.
    fn check_server(&self, _route: &Route, _presented: &Presented) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Debug)]
pub struct Route {
    pub address: HostPort,
    pub dial: Dial,
}

/// The TLS context and SASL credentials with which to connect. The default is plaintext.
#[derive(Debug, Clone, Default)]
pub struct Dial {
    pub tls: Option<Arc<Tls>>,
    pub login: Option<Arc<dyn Credentials>>,
}

/// Uses the same security protocol for every address.
impl Routes for Dial {
    fn route(&self, to: &HostPort, _: Purpose) -> io::Result<Route> {
        Ok(Route { address: to.clone(), dial: self.clone() })
    }
}

impl Connector {
    pub fn of_client() -> Self {
        Self {
            source: None,
            resolver: Arc::default(),
            timeouts: Arc::new(Mutex::new(Timeouts::CLIENT)),
            routes: Arc::new(Dial::default()),
            is_node: false,
            preamble: None,
            program: "kontiki",
            own_listeners: Arc::default(),
        }
    }

    /// Creates a connector for connections between nodes. `source` is the local address to connect from.
    pub fn of_node(source: Option<IpAddr>) -> Self {
        let timeouts = Arc::new(Mutex::new(Timeouts::of_node(Duration::ZERO)));
        Self { source, timeouts, is_node: true, ..Self::of_client() }
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn with_tls(self, tls: Option<Arc<Tls>>) -> Self {
        self.with_routes(Arc::new(Dial { tls, login: None }))
    }

    pub fn with_routes(self, routes: Arc<dyn Routes>) -> Self {
        Self { routes, ..self }
    }

    /// Sets the (advertised, bound) address pairs of this process's own listeners. The bound address is dialled instead
    /// of the advertised one, which may be reachable only from outside, as with a mapped port. Certificates are still
    /// checked against the advertised address.
    pub fn with_own_listeners(self, own_listeners: Arc<[(HostPort, HostPort)]>) -> Self {
        Self { own_listeners, ..self }
    }

    /// Makes brokers list the native connections under this software name.
    pub fn as_program(self, program: &'static str) -> Self {
        Self { program, ..self }
    }

    /// Makes each TLS or SASL connection start with a preamble that names `caller` as the user on
    /// whose behalf the node acts.
    pub fn on_behalf_of(self, caller: Option<&OnBehalf>) -> Self {
        Self { preamble: caller.map(|it| it.encode().into()), ..self }
    }

    pub(super) fn scale_timeouts(&self, election_timeout: Duration) {
        *self.timeouts.lock() = Timeouts::of_node(election_timeout);
    }

    pub(super) fn timeouts(&self) -> Timeouts {
        *self.timeouts.lock()
    }

    pub(super) fn resolve_ahead(&self, address: &HostPort) {
        self.resolver.resolve_ahead(&address.host);
    }

    /// Connects on the caller's runtime, without a SASL login. Cancel safe.
    pub async fn connect(&self, to: &HostPort, purpose: Purpose) -> io::Result<Stream> {
        Ok(self.open(to, purpose).await?.0)
    }

    /// Connects and returns the stream with its route. The caller must perform the route's SASL
    /// login, if any, in its own protocol.
    pub async fn open(&self, to: &HostPort, purpose: Purpose) -> io::Result<(Stream, Route)> {
        let (mut stream, route) = self.establish(to, purpose).await?;
        let authenticates = route.dial.tls.is_some() || route.dial.login.is_some();
        if let Some(preamble) = self.preamble.as_ref().filter(|_| authenticates) {
            stream.send(preamble).await?;
        }
        Ok((stream, route))
    }

    /// Checks liveness as far as possible for a listener that this node lacks the TLS stores or credentials for. In
    /// that case it tries a plain TCP connection, and returns the TCP error or else the routing error. Succeeds at
    /// once, without connecting, if there is a route to `to`.
    pub(super) async fn check_listening(&self, to: &HostPort) -> io::Result<()> {
        let Err(no_route) = self.routes.route(to, Purpose::Probe) else { return Ok(()) };
        self.open_socket(to).await.and(Err(no_route))
    }

    async fn establish(&self, to: &HostPort, purpose: Purpose) -> io::Result<(Stream, Route)> {
        let route = self.routes.route(to, purpose)?;
        let own = self.own_listeners.iter().find(|(advertised, _)| *advertised == route.address);
        let address = match own {
            Some((advertised, bound)) => Box::pin(self.local_address(advertised, bound)).await,
            None => route.address.clone(),
        };
        let socket = self.open_socket(&address).await?;
        socket.set_nodelay(true)?;
        let Some(tls) = route.dial.tls.clone() else { return Ok((socket.into(), route)) };
        let host = route.address.host.clone();
        let handshake = Box::pin(async move { tls.connect(socket, host).await });
        let session =
            if self.is_node { tls::off_thread(handshake).await } else { handshake.await }?;
        let presented = session.presented().ok_or(io::ErrorKind::InvalidData)?;
        self.routes.check_server(&route, &presented)?;
        Ok((Stream::Tls(session), route))
    }

    /// Returns the address at which to dial one of this process's own listeners. A wildcard listener is dialled at its
    /// advertised IP if that IP is local, because ACLs may name it, and otherwise on loopback.
    async fn local_address(&self, advertised: &HostPort, bound: &HostPort) -> HostPort {
        let port = if bound.port == 0 { advertised.port } else { bound.port };
        let loopback = match bound.host.as_str() {
            "" | "0.0.0.0" => "127.0.0.1",
            "::" => "::1",
            host => return HostPort { host: host.to_owned(), port },
        };
        let resolved = timeout(OWN_LOOKUP_MAX, self.resolver.resolve(advertised)).await;
        let mut ips = resolved.into_iter().flatten().flatten().map(|address| address.ip());
        let local = ips.find(|ip| {
            (ip.is_ipv4() || bound.host != "0.0.0.0") && UdpSocket::bind((*ip, 0)).is_ok()
        });
        HostPort { host: local.map_or_else(|| loopback.to_owned(), |ip| ip.to_string()), port }
    }

    /// Opens a TCP connection, trying the host's addresses in order. If a source address is set, only addresses of the
    /// same IP family are tried.
    async fn open_socket(&self, to: &HostPort) -> io::Result<TcpStream> {
        let timeouts = self.timeouts();
        let resolved = self.resolver.resolve(to).await?;
        let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
        for address in resolved {
            if self.source.is_some_and(|source| source.is_ipv4() != address.is_ipv4()) {
                continue;
            }
            match timeout(timeouts.connect, self.open_socket_to(address)).await {
                Ok(Ok(stream)) => return timeouts.apply(&stream).map(|()| stream),
                Ok(Err(error)) => last = error,
                Err(_) => last = io::ErrorKind::TimedOut.into(),
            }
        }
        Err(last)
    }

    async fn open_socket_to(&self, address: SocketAddr) -> io::Result<TcpStream> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if let Some(source) = self.source {
            socket.bind(SocketAddr::new(source, 0))?;
        }
        socket.connect(address).await
    }
}
