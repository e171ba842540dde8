//! Connects to a host that has several addresses, some of which may drop all packets (RFC 8305).

use std::error::Error;
use std::io;
use std::time::Duration;

use hyper::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::types::HostPort;

/// How long an address may be silent before the next one is tried beside it.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to the first of the host's addresses that answers. The caller sets the deadline.
pub async fn connect_to_host(to: &HostPort) -> io::Result<TcpStream> {
    connect_with(HttpConnector::new(), to).await
}

async fn connect_with<R>(mut connector: HttpConnector<R>, to: &HostPort) -> io::Result<TcpStream>
where
    HttpConnector<R>: Service<Uri, Response = TokioIo<TcpStream>, Error: Error>,
{
    connector.set_connection_attempt_delay(Some(ATTEMPT_DELAY));
    let uri = format!("http://{to}").parse().map_err(io::Error::other)?;
    // The connector's own message names only the step that failed.
    connector.call(uri).await.map(TokioIo::into_inner).map_err(|error| {
        match error.source().and_then(|it| it.downcast_ref::<io::Error>()) {
            Some(cause) => io::Error::new(cause.kind(), cause.to_string()),
            None => io::Error::other(error.to_string()),
        }
    })
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::future::{Ready, ready};
    use std::net::SocketAddr;
    use std::task::{Context, Poll};

    use hyper_util::client::legacy::connect::dns::Name;
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    /// A resolver that gives every name these addresses.
    #[derive(Clone)]
    struct Fixed(Vec<SocketAddr>);

    impl Service<Name> for Fixed {
        type Response = std::vec::IntoIter<SocketAddr>;
        type Error = io::Error;
        type Future = Ready<io::Result<Self::Response>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: Name) -> Self::Future {
            ready(Ok(self.0.clone().into_iter()))
        }
    }

    #[tokio::test]
    async fn an_address_that_is_silent_or_refuses_does_not_hide_the_next() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let working = listener.local_addr().unwrap();
        let [(_unused, refusing), (full, silent)] = [2, 3].map(|last| {
            let address = SocketAddr::from(([127, 0, 0, last], working.port()));
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(address).unwrap();
            (socket, address)
        });
        // Linux drops the packets of further connections while the backlog is full.
        let _full = full.listen(0).unwrap();
        let _queued = TcpStream::connect(silent).await.unwrap();
        let host: HostPort = format!("host:{}", working.port()).parse().unwrap();
        let connect = |all| connect_with(HttpConnector::new_with_resolver(Fixed(all)), &host);

        let socket = connect(vec![silent, refusing, working]).await.unwrap();
        assert_eq!(socket.peer_addr().unwrap(), working);
        let refused = connect(vec![refusing]).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }
}
