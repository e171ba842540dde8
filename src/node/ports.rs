//! Binds the ports of a node.

use std::io;
use std::net::{TcpListener, ToSocketAddrs};

use socket2::{Domain, SockRef, Socket, Type};

use super::Error;
use crate::config::{Config, Listener};
use crate::types::{Endpoints, HostPort};

/// Bound before anything else, so that a port where somebody listens is reported before anything is touched. Whoever else
/// has only bound the clients port as well, as a node that starts does, is met when this one listens there.
pub(super) struct Listeners {
    /// Refuses connections until clients are served, so that they ask another broker meanwhile.
    pub(super) client: Port,
    pub(super) peer: TcpListener,
    pub(super) admin: TcpListener,
}

impl Listeners {
    pub(super) fn bind(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            client: Port::bind("listeners", &config.client)?,
            peer: Port::bind("peer.listener", &config.peer)?.listen()?,
            admin: Port::bind("admin.listener", &config.admin)?.listen()?,
        })
    }

    /// What others are told: as configured, with the real port where the configured one is 0.
    pub(super) fn endpoints(&self, config: &Config) -> Endpoints {
        let with_port = |listener: &Listener, socket: SockRef<'_>| {
            let mut address = listener.advertised.clone();
            if address.port == 0 {
                let bound = socket.local_addr().ok().and_then(|bound| bound.as_socket());
                address.port = bound.map_or(0, |bound| bound.port());
            }
            address
        };
        Endpoints {
            client: with_port(&config.client, SockRef::from(&self.client.socket)),
            peer: with_port(&config.peer, SockRef::from(&self.peer)),
            admin: with_port(&config.admin, SockRef::from(&self.admin)),
        }
    }
}

/// A port where nobody listens yet: whoever connects is refused. Others may bind it too; the first that listens has it.
#[derive(Debug)]
pub(super) struct Port {
    key: &'static str,
    address: HostPort,
    socket: Socket,
}

impl Port {
    /// Fails where another process listens.
    pub(super) fn bind(key: &'static str, listener: &Listener) -> Result<Self, Error> {
        let address = listener.bind.clone();
        match bind(&address) {
            Ok(socket) => Ok(Self { key, address, socket }),
            Err(source) => Err(Error::Listen { key, address, source }),
        }
    }

    /// From now on connections wait to be accepted.
    pub(super) fn listen(self) -> Result<TcpListener, Error> {
        /// Connections that may wait: after a failure, everybody comes at once.
        const BACKLOG: i32 = 1024;
        let Self { key, address, socket } = self;
        match socket.listen(BACKLOG) {
            Ok(()) => Ok(socket.into()),
            Err(source) => Err(Error::Listen { key, address, source }),
        }
    }
}

fn bind(address: &HostPort) -> io::Result<Socket> {
    let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in (address.host.as_str(), address.port).to_socket_addrs()? {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        // The kernel gives a free port to two that allow this, as long as neither listens.
        socket.set_reuse_address(address.port() != 0)?;
        socket.set_nonblocking(true)?;
        bound = socket.bind(&address.into()).map(|()| socket);
        if bound.is_ok() {
            break;
        }
    }
    bound
}
