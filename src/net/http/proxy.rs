//! An HTTP proxy: its settings, and tunnels through it.

use std::fmt::Display;
use std::io;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{is_https, parse_http};
use crate::types::HostPort;
use crate::types::settings::check_resolved;

const HEAD_SIZE_MAX: usize = 16 << 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proxy {
    address: HostPort,
    /// The `Proxy-Authorization` header value. It is marked as sensitive, so `Debug` omits it.
    pub(super) login: Option<HeaderValue>,
    prefix: &'static str,
}

impl Proxy {
    pub const KEYS: [&str; 3] = ["proxy.url", "proxy.username", "proxy.password"];

    /// Reads the proxy settings: [`Proxy::KEYS`], each with `prefix` prepended. Returns `None` if
    /// none is set. Errors omit the values.
    pub fn read<'a>(
        prefix: &'static str,
        get: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Option<Self>, String> {
        let [url, user, password] = Self::KEYS.map(|key| format!("{prefix}{key}"));
        let login = match (get(&user), get(&password)) {
            (None, None) => None,
            (Some(name), _) if name.contains(':') => {
                return Err(format!("{user}: expected a name without a colon"));
            }
            (Some(name), Some(secret)) => {
                check_resolved(secret).map_err(|reason| format!("{password} {reason}"))?;
                let text = format!("Basic {}", STANDARD.encode(format!("{name}:{secret}")));
                let mut login = HeaderValue::try_from(text).expect("Base64 is valid in a header");
                login.set_sensitive(true);
                Some(login)
            }
            _ => return Err(format!("set both {user} and {password}")),
        };
        let parse = |text: &str| parse_http(text).filter(|_| !text.contains(['?', '#', '@']));
        match get(&url).map(parse) {
            None if login.is_none() => Ok(None),
            None => Err(format!("{user} has no effect without {url}")),
            Some(Some((uri, address))) if !is_https(&uri) && uri.path() == "/" => {
                Ok(Some(Self { address, login, prefix }))
            }
            Some(_) => Err(format!(
                "{url}: expected http://HOST[:PORT]; a login goes in {user} and {password}"
            )),
        }
    }

    /// Connects to the proxy and, if `target` is given, opens a CONNECT tunnel to it.
    pub(super) async fn connect(&self, target: Option<&HostPort>) -> io::Result<TcpStream> {
        let socket = super::connect_to_host(&self.address).await;
        let mut socket = socket.map_err(|error| self.failure(error))?;
        let Some(target) = target else { return Ok(socket) };
        match self.open_tunnel(&mut socket, target).await {
            Ok(status) if status.is_success() => Ok(socket),
            Ok(status) => Err(io::Error::other(self.refusal(status))),
            Err(error) => Err(self.failure(error)),
        }
    }

    /// Sends a CONNECT request and returns the proxy's status code. hyper-util's tunnel is not used
    /// because it does not report the status of a refusal.
    async fn open_tunnel(&self, socket: &mut TcpStream, to: &HostPort) -> io::Result<StatusCode> {
        let login = self.login.as_ref().and_then(|it| it.to_str().ok());
        let login = login.map(|it| format!("Proxy-Authorization: {it}\r\n")).unwrap_or_default();
        let request = format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n{login}\r\n");
        socket.write_all(request.as_bytes()).await?;
        let invalid = || io::Error::other("invalid HTTP response");
        let mut head = Vec::new();
        while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
            if head.len() == HEAD_SIZE_MAX {
                return Err(invalid());
            }
            head.push(socket.read_u8().await?);
        }
        let status = head.strip_prefix(b"HTTP/1.").and_then(|rest| rest.get(2..5));
        status.and_then(|it| StatusCode::from_bytes(it).ok()).ok_or_else(invalid)
    }

    pub(super) fn failure(&self, reason: impl Display) -> io::Error {
        io::Error::other(format!(
            "proxy {}: {reason}; check {}proxy.url",
            self.address, self.prefix
        ))
    }

    pub(super) fn refusal(&self, status: StatusCode) -> String {
        let Self { address, prefix, .. } = self;
        let subject = match status {
            StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                format!("{prefix}proxy.username and {prefix}proxy.password")
            }
            _ => "that it allows and reaches this host".to_owned(),
        };
        format!("proxy {address} answers {status}; check {subject}")
    }
}
