//! The SASL login of a connection in Kafka's protocol.

use std::io;
use std::time::Duration;

use bytes::Bytes;

use super::translate::Versions;
use super::{framed, invalid, read_frame};
use crate::net::login::{LoginChannel, NO_SASL, login_refused, sasl_required};
use crate::net::{BoxFuture, Route, Stream};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    Api, Request, SaslAuthenticateRequest, SaslHandshakeRequest, decode_response, encode_request,
};

/// The version used for SaslHandshake and SaslAuthenticate. Before Kafka 2.2, SaslAuthenticate has
/// only version 0.
const VERSION: i16 = 1;

/// Logs in if the route has credentials. Returns the session's lifetime, if it has one.
pub(super) async fn log_in(
    stream: &mut Stream,
    route: &Route,
    versions: &Versions,
) -> io::Result<Option<Duration>> {
    let Some(credentials) = &route.dial.login else { return Ok(None) };
    let mechanism = credentials.mechanism();
    match propose(stream, mechanism).await? {
        (ErrorCode::None, _) => {}
        (ErrorCode::UnsupportedSaslMechanism, enabled) => {
            return Err(login_refused(&format!(
                "the listener does not offer {mechanism}; set sasl.mechanism to one of: {enabled}"
            )));
        }
        _ => return Err(login_refused(NO_SASL)),
    }
    let version = versions.highest(Api::SaslAuthenticate).map_or(VERSION, |it| it.min(VERSION));
    let mut channel = Requests { stream, version, lifetime: None };
    credentials.log_in(&route.address.host, &mut channel).await?;
    Ok(channel.lifetime)
}

/// Fails if the listener requires SASL. Such a listener would otherwise close the unauthenticated
/// connection without giving a reason.
pub(super) async fn check_not_required(stream: &mut Stream) -> io::Result<()> {
    match propose(stream, "").await? {
        (ErrorCode::UnsupportedSaslMechanism, enabled) => {
            Err(login_refused(&sasl_required(&enabled)))
        }
        _ => Ok(()),
    }
}

/// Sends a SaslHandshake for `mechanism`. Returns the error code and the broker's enabled
/// mechanisms, comma-separated.
async fn propose(stream: &mut Stream, mechanism: &str) -> io::Result<(ErrorCode, String)> {
    let response =
        ask(stream, VERSION, SaslHandshakeRequest { mechanism: mechanism.to_owned().into() })
            .await?;
    let enabled: Vec<_> = response.mechanisms.iter().map(ToString::to_string).collect();
    Ok((ErrorCode::from_code(response.error_code), enabled.join(", ")))
}

async fn ask<Q: Request>(stream: &mut Stream, version: i16, request: Q) -> io::Result<Q::Response> {
    let frame = framed(&encode_request(version, 0, None, &request).map_err(invalid)?);
    stream.send(&frame).await?;
    Ok(decode_response::<Q>(version, read_frame(stream).await?).map_err(invalid)?.1)
}

struct Requests<'a> {
    stream: &'a mut Stream,
    version: i16,
    lifetime: Option<Duration>,
}

impl LoginChannel for Requests<'_> {
    fn exchange(&mut self, auth_bytes: Bytes) -> BoxFuture<'_, io::Result<Bytes>> {
        Box::pin(async move {
            let response =
                ask(self.stream, self.version, SaslAuthenticateRequest { auth_bytes }).await?;
            if response.error_code != 0 {
                let message = response.error_message.map(|it| it.to_string());
                return Err(login_refused(message.as_deref().unwrap_or("authentication failed")));
            }
            let lifetime_ms = u64::try_from(response.session_lifetime_ms).ok();
            self.lifetime = lifetime_ms.filter(|it| *it > 0).map(Duration::from_millis);
            Ok(response.auth_bytes)
        })
    }
}
