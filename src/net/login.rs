//! Both sides of a SASL login over native frames. The mechanisms are behind traits, and are implemented in `security`.
//!
//! Invariant: until a connection has logged in, it is limited to small frames, a few SASL rounds
//! and one overall deadline.

use std::fmt::Debug;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout};

use super::{BoxFuture, FrameReader, FrameWriter};
use crate::protocol::native::{Frame, Kind, SaslReply, SaslRequest, WireError};

/// The maximum frame size before login, large enough for a Kerberos ticket with many group memberships.
pub(crate) const LOGIN_FRAME_SIZE_MAX: usize = 96 << 10;
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
const ROUNDS_MAX: usize = 16;

pub const NO_SASL: &str = "the listener does not use SASL; check the port and security.protocol";
pub const NODES_ONLY: &str = "this is a controller listener, for nodes and Kafka's admin tools only; use a broker's client listener";

pub fn sasl_required(mechanisms: &str) -> String {
    format!(
        "the listener requires SASL ({mechanisms}); set security.protocol, sasl.mechanism and \
         sasl.jaas.config (see --command-config)"
    )
}

/// The server's side of one login.
pub trait LoginServer: Send {
    /// The enabled mechanisms, for error messages.
    fn mechanisms(&self) -> String;

    /// Returns the maximum frame size in bytes during the login, and the time limit for the whole login.
    fn limits(&self) -> (usize, Duration) {
        (LOGIN_FRAME_SIZE_MAX, LOGIN_TIMEOUT)
    }

    /// Processes one SASL token from the client and returns the reply. `mechanism` is the same in every call. An error
    /// is sent to the client.
    fn step<'a>(
        &'a mut self,
        mechanism: &'a str,
        token: Bytes,
    ) -> BoxFuture<'a, Result<(SaslReply, Bytes), WireError>>;
}

/// The SASL credentials with which a client or node logs in.
pub trait Credentials: Debug + Send + Sync {
    fn mechanism(&self) -> &str;

    /// Runs the SASL exchange over `channel`. Fails unless both the client and the server side accept it.
    fn log_in<'a>(
        &'a self,
        host: &'a str,
        channel: &'a mut dyn LoginChannel,
    ) -> BoxFuture<'a, io::Result<()>>;
}

/// The transport for a client's SASL tokens, in the native protocol or Kafka's.
pub trait LoginChannel: Send {
    /// Sends one SASL token and returns the server's reply token.
    fn exchange(&mut self, token: Bytes) -> BoxFuture<'_, io::Result<Bytes>>;
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct LoginRefused(String);

/// Builds the error for a non-retriable login failure. Control characters are replaced, because
/// `reason` may come from the peer.
pub fn login_refused(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, LoginRefused(reason.replace(char::is_control, " ")))
}

pub fn is_login_refused(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<LoginRefused>())
}

/// Returns when a client should stop using a SASL session that starts at this moment: after half of `lifetime`, which
/// leaves the other half for queued requests.
pub fn renewal_time(lifetime: Option<Duration>) -> Option<Instant> {
    Instant::now().checked_add(lifetime? / 2)
}

/// Serves the login at the start of a connection. After an error the connection must be closed.
pub async fn accept_login(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    server: &mut dyn LoginServer,
) -> io::Result<()> {
    let (frame_size_max, within) = server.limits();
    reader.limit_frames(frame_size_max);
    timeout(within, serve_rounds(reader, writer, server)).await?
}

async fn serve_rounds(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    server: &mut dyn LoginServer,
) -> io::Result<()> {
    let mut chosen = None;
    for _ in 0..ROUNDS_MAX {
        let frame = reader.read_frame().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        if frame.kind != Kind::Sasl {
            let reason = sasl_required(&server.mechanisms());
            return Err(refuse(writer, WireError::Failed(reason)).await);
        }
        let request: SaslRequest = frame.body().map_err(io::Error::other)?;
        match server.step(chosen.get_or_insert(request.mechanism), frame.payload).await {
            Ok((reply, token)) => {
                writer.write_frame(&Frame::with_payload(Kind::Sasl, 0, &reply, token)).await?;
                if reply != SaslReply::Challenge {
                    return Ok(());
                }
            }
            Err(error) => return Err(refuse(writer, error).await),
        }
    }
    Err(refuse(writer, WireError::Failed("too many SASL rounds".to_owned())).await)
}

/// Tells the other side why its handshake failed, and returns the same error.
pub async fn refuse(writer: &mut FrameWriter, error: WireError) -> io::Error {
    // The connection is closed next, whether or not this arrives.
    let _ = writer.write_frame(&Frame::new(Kind::Error, 0, &error)).await;
    into_io(error)
}

fn into_io(error: WireError) -> io::Error {
    match error {
        WireError::Failed(reason) => login_refused(&reason),
        other => io::Error::other(other.to_string().replace(char::is_control, " ")),
    }
}

/// Reads the reply to a SASL token or a hello, and converts an error frame into an error.
pub(super) async fn read_answer(reader: &mut FrameReader) -> io::Result<Frame> {
    let frame = reader.read_frame().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
    match frame.kind {
        Kind::Error => Err(frame.body().map_or_else(io::Error::other, into_io)),
        _ => Ok(frame),
    }
}

/// Runs the client side of a SASL login, sending the bytes of `preface` before the first frame. Returns the session's
/// lifetime, if it has one.
pub(super) async fn log_in(
    (reader, writer): (&mut FrameReader, &mut FrameWriter),
    preface: &[u8],
    credentials: &dyn Credentials,
    host: &str,
) -> io::Result<Option<Duration>> {
    let request = SaslRequest { mechanism: credentials.mechanism().to_owned() };
    let mut channel = Frames { reader, writer, preface, request, last: SaslReply::Challenge };
    timeout(LOGIN_TIMEOUT, credentials.log_in(host, &mut channel)).await??;
    match channel.last {
        SaslReply::Accepted { session_lifetime_ms } => {
            Ok(session_lifetime_ms.map(Duration::from_millis))
        }
        SaslReply::Challenge => Err(login_refused("the listener did not accept the SASL login")),
    }
}

struct Frames<'a> {
    reader: &'a mut FrameReader,
    writer: &'a mut FrameWriter,
    preface: &'a [u8],
    request: SaslRequest,
    last: SaslReply,
}

impl LoginChannel for Frames<'_> {
    fn exchange(&mut self, token: Bytes) -> BoxFuture<'_, io::Result<Bytes>> {
        Box::pin(async move {
            let frame = Frame::with_payload(Kind::Sasl, 0, &self.request, token);
            let head = [std::mem::take(&mut self.preface), &frame.encode_head()[..]].concat();
            self.writer.write_parts(&head, &frame.payload).await?;
            let answer = read_answer(self.reader).await?;
            if answer.kind != Kind::Sasl {
                return Err(login_refused(NODES_ONLY));
            }
            self.last = answer.body().map_err(io::Error::other)?;
            Ok(answer.payload)
        })
    }
}
