//! The server side of a SASL login over the native protocol, for clients and nodes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::{Authenticated, Authenticator, Failure, Login, Mechanism, Step};
use crate::net::BoxFuture;
use crate::net::login::LoginServer;
use crate::protocol::native::{SaslReply, WireError};
use crate::types::time;

/// The frame size limit of a native PLAIN or SCRAM login. No memory budget covers login frames, so
/// they are limited to what the mechanisms need.
const PASSWORD_FRAME_MAX: usize = 16 << 10;
const TICKET_FRAME_MAX: usize = 96 << 10;

pub struct NativeLogin {
    authenticator: Arc<Authenticator>,
    from: SocketAddr,
    login: Option<Login>,
    identity: Option<Authenticated>,
    expires_at: Option<Instant>,
    is_refused: bool,
}

impl NativeLogin {
    pub fn new(authenticator: Arc<Authenticator>, from: SocketAddr) -> Self {
        Self {
            authenticator,
            from,
            login: None,
            identity: None,
            expires_at: None,
            is_refused: false,
        }
    }

    pub fn authenticated(&self) -> Option<&Authenticated> {
        self.identity.as_ref()
    }

    /// Whether the server has refused the client, as opposed to the client leaving.
    pub fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Returns true if the SASL session has expired, and counts the expiry in the metrics. The caller
    /// must then close the connection.
    pub fn note_expiry(&self) -> bool {
        let is_expired = self.expires_at.is_some_and(|at| time::now() >= at);
        if is_expired {
            self.authenticator.record_expiry();
        }
        is_expired
    }

    async fn advance(
        &mut self,
        mechanism: &str,
        token: &[u8],
    ) -> Result<(SaslReply, Bytes), Failure> {
        let mut login = match self.login.take() {
            Some(login) => login,
            None => self.authenticator.begin(mechanism, self.from)?,
        };
        match login.step(token).await? {
            Step::Challenge(challenge) => {
                self.login = Some(login);
                Ok((SaslReply::Challenge, challenge.into()))
            }
            Step::Done(last, identity) => {
                let lifetime = self.authenticator.session_lifetime(&identity);
                self.expires_at = lifetime.map(|lifetime| time::now() + lifetime);
                self.identity = Some(identity);
                let session_lifetime_ms = lifetime.and_then(|it| it.as_millis().try_into().ok());
                Ok((SaslReply::Accepted { session_lifetime_ms }, last.into()))
            }
        }
    }
}

impl LoginServer for NativeLogin {
    fn mechanisms(&self) -> String {
        self.authenticator.mechanism_names()
    }

    fn limits(&self) -> (usize, Duration) {
        let (limits, enabled) = (self.authenticator.limits(), self.authenticator.mechanisms());
        let has_tickets =
            [Mechanism::Gssapi, Mechanism::OAuthBearer].iter().any(|it| enabled.contains(it));
        let needed = if has_tickets { TICKET_FRAME_MAX } else { PASSWORD_FRAME_MAX };
        (limits.message_size_max.min(needed), limits.deadline)
    }

    fn step<'a>(
        &'a mut self,
        mechanism: &'a str,
        token: Bytes,
    ) -> BoxFuture<'a, Result<(SaslReply, Bytes), WireError>> {
        Box::pin(async move {
            self.advance(mechanism, &token).await.map_err(|failure| {
                self.is_refused = true;
                let message = failure.message.unwrap_or_default();
                if failure.is_temporary {
                    WireError::NotReady(message)
                } else {
                    WireError::Failed(message)
                }
            })
        })
    }
}
