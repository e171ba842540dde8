//! Opens the connections of the HTTP client: TCP, a proxy's tunnel, and TLS.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::connection::Connection;
use super::{Proxy, connect_to_host, is_https, parse_http};
use crate::tls::Tls;
use crate::{BoxFuture, Stream};

/// The TLS configuration for `https` URLs.
#[derive(Clone)]
pub enum Encryption {
    Stores(Arc<Tls>),
    Connector(TlsConnector),
    /// TLS could not be set up. Connections to `https` URLs fail with this reason.
    Unavailable(String),
}

#[derive(Clone)]
pub struct Dialer {
    pub encryption: Option<Encryption>,
    pub proxy: Option<Proxy>,
    /// The time limit for connecting, including name resolution, the proxy tunnel and the TLS handshake.
    pub timeout: Duration,
}

impl Dialer {
    async fn dial(&self, uri: &Uri) -> io::Result<Connection> {
        let (_, to) =
            parse_http(&uri.to_string()).ok_or_else(|| io::Error::other("invalid URL"))?;
        let socket = match &self.proxy {
            Some(proxy) => proxy.connect(is_https(uri).then_some(&to)).await?,
            None => connect_to_host(&to).await?,
        };
        tune(&socket)?;
        match &self.encryption {
            _ if !is_https(uri) => Ok(Connection::new(socket, self.proxy.is_some())),
            Some(Encryption::Stores(tls)) => {
                let stream: Stream = Stream::Tls(tls.connect(socket, to.host).await?);
                Ok(Connection::new(stream, false))
            }
            Some(Encryption::Connector(tls)) => {
                let name = to.host.try_into().map_err(io::Error::other)?;
                Ok(Connection::new(tls.connect(name, socket).await?, false))
            }
            Some(Encryption::Unavailable(reason)) => Err(io::Error::other(reason.clone())),
            None => Err(io::Error::other("TLS is not configured")),
        }
    }
}

fn tune(socket: &TcpStream) -> io::Result<()> {
    // Some sandboxes lack these options, and requests work without them.
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    {
        let socket = socket2::SockRef::from(socket);
        // The kernel takes bytes only as fast as it sends them, so writes show the progress of an upload.
        let _ = socket.set_tcp_notsent_lowat(128 << 10);
        // Frees an abandoned upload that the server never reads.
        let _ = socket.set_tcp_user_timeout(Some(Duration::from_mins(15)));
    }
    socket.set_nodelay(true)
}

impl tower_service::Service<Uri> for Dialer {
    type Response = TokioIo<Connection>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let dialer = self.clone();
        Box::pin(async move {
            match (timeout(dialer.timeout, Box::pin(dialer.dial(&uri))).await, &dialer.proxy) {
                (Ok(connection), _) => connection.map(TokioIo::new),
                (Err(_), Some(proxy)) => Err(proxy.failure("timed out")),
                (Err(elapsed), None) => Err(elapsed.into()),
            }
        })
    }
}
