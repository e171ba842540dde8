//! Both sides of the TLS handshake, with a deadline.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::certificate::{distinguished_name, parse};
use super::failure::explain_handshake;
use super::read_ahead::ReadAhead;
use super::refusal::with_sentence;
use super::settings::MAPPING_RULES;
use super::{Session, Tls};
use crate::mismatch::{explain_close, is_close};
use crate::types::log::warn;
use crate::types::tasks::boxed;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a refused client has to read the alert.
const LINGER: Duration = Duration::from_secs(1);

impl Tls {
    /// Runs the server side of the TLS handshake. Returns the session, and the user name if the client sent a
    /// certificate. Failures are logged and counted.
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
        from: SocketAddr,
    ) -> io::Result<(Session, Option<Arc<str>>)> {
        let context = self.context.load_full();
        let config = context.server.clone().ok_or_else(|| io::Error::other("no key store"))?;
        let handshake = TlsAcceptor::from(config).accept(ReadAhead::new(socket)).into_fallible();
        let (result, refusal) = with_sentence(timeout(HANDSHAKE_TIMEOUT, handshake)).await;
        let stream = match result {
            Ok(Ok(stream)) => stream,
            // Health checks connect and leave.
            Ok(Err((error, _))) if is_close(&error) => return Err(error),
            Ok(Err((error, ReadAhead { socket, .. }))) => {
                let error = self.report_failure(explain_handshake(error, refusal), from);
                let _ = timeout(LINGER, drain(socket)).await;
                return Err(error);
            }
            Err(_) => return Err(self.report_failure(timed_out(), from)),
        };
        let Some([leaf, ..]) = stream.get_ref().1.peer_certificates() else {
            return Ok((Session::new(stream.into()), None));
        };
        let subject = distinguished_name(&parse(leaf).map_err(io::Error::other)?);
        let user = context.rules.apply(&subject).map_err(|reason| {
            let problem = self.settings.problem(MAPPING_RULES, reason);
            self.report_failure(io::Error::other(problem), from)
        })?;
        Ok((Session::new(stream.into()), Some(user.into())))
    }

    /// Runs the client side of the TLS handshake. With TLS 1.3, a rejection of the client's certificate surfaces
    /// only on the first read.
    pub(crate) async fn connect(&self, socket: TcpStream, host: String) -> io::Result<Session> {
        let config = self.context.load().client.clone();
        let config = config.ok_or_else(|| {
            let reason = format!("listener {} needs ssl.truststore.location", self.settings.name);
            io::Error::new(io::ErrorKind::InvalidData, reason)
        })?;
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let socket = ReadAhead::new(socket);
        let handshake = TlsConnector::from(config).connect(name, socket);
        let (result, refusal) = with_sentence(timeout(HANDSHAKE_TIMEOUT, handshake)).await;
        match result {
            Ok(Ok(stream)) => Ok(Session::new(stream.into())),
            Ok(Err(error)) => {
                let causes = "the listener does not use TLS, or is at a connection limit";
                Err(explain_close(explain_handshake(error, refusal), causes))
            }
            Err(_) => Err(timed_out()),
        }
    }

    fn report_failure(&self, error: io::Error, peer: SocketAddr) -> io::Error {
        self.metric(|all| &all.failed_handshakes).inc();
        if self.warnings.is_due() {
            warn!(listener = %self.settings.name, %peer, %error, "TLS handshake failed");
        }
        error
    }
}

fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "TLS handshake timed out")
}

/// Shuts down writing and discards input until the peer closes. Closing a socket with unread bytes would reset the
/// connection and discard the TLS alert.
async fn drain(mut socket: TcpStream) -> io::Result<()> {
    socket.shutdown().await?;
    while socket.read(&mut [0; 512]).await? > 0 {}
    Ok(())
}

/// Runs a handshake on the process's handshake thread, because a signature can take milliseconds. The socket stays
/// registered with the caller's runtime. Dropping the future cancels the handshake.
pub(crate) async fn off_thread<T: Send + 'static>(
    handshake: impl Future<Output = io::Result<T>> + Send + 'static,
) -> io::Result<T> {
    static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
        Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("tls-handshake")
            .enable_time()
            .build()
    });
    let runtime = RUNTIME.as_ref().map_err(|error| io::Error::other(error.to_string()))?;
    let mut task = JoinSet::new();
    task.spawn_on(boxed(handshake), runtime.handle());
    task.join_next().await.expect("one task was spawned")?
}
