//! The two sides of a SASL exchange. Mechanisms implement these traits and never see a socket.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use super::Workers;
use super::oauth::KeyMetrics;
use crate::net::BoxFuture;
use crate::types::TimestampMs;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mechanism {
    Plain,
    ScramSha256,
    ScramSha512,
    OAuthBearer,
    Gssapi,
}

impl Mechanism {
    pub(crate) const ALL: [Self; 5] =
        [Self::Plain, Self::ScramSha256, Self::ScramSha512, Self::OAuthBearer, Self::Gssapi];

    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }

    /// The JAAS login module, without its Java package.
    pub fn login_module(self) -> &'static str {
        match self {
            Self::Plain => "PlainLoginModule",
            Self::ScramSha256 | Self::ScramSha512 => "ScramLoginModule",
            Self::OAuthBearer => "OAuthBearerLoginModule",
            Self::Gssapi => "Krb5LoginModule",
        }
    }

    pub fn is_scram(self) -> bool {
        matches!(self, Self::ScramSha256 | Self::ScramSha512)
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Mechanism {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(text)).ok_or_else(|| {
            format!("{text:?} is not one of {}", Self::ALL.map(Self::name).join(", "))
        })
    }
}

/// The result of a successful login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authenticated {
    /// The principal's name, without `User:`. For a delegation token, this is the token's owner.
    pub user: Arc<str>,
    pub mechanism: Mechanism,
    /// The id of the delegation token, if one was used.
    pub token_id: Option<Arc<str>>,
    /// When the credential used for this login expires, by the wall clock.
    pub(crate) expires_ms: Option<TimestampMs>,
    /// True if the password matched only a SCRAM credential stored in the metadata, which clients can change.
    pub is_stored_user: bool,
    /// The groups that an OAuth token names, without `Group:`, sorted and each once.
    pub groups: Arc<[String]>,
}

impl Authenticated {
    pub(crate) fn new(user: &str, mechanism: Mechanism) -> Self {
        Self {
            user: user.into(),
            mechanism,
            token_id: None,
            expires_ms: None,
            is_stored_user: false,
            groups: Arc::default(),
        }
    }
}

/// A failed login. No field may contain a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    /// The cause, for the local log. A server never sends it to the client, because it may reveal
    /// whether a user exists.
    pub reason: String,
    /// The message sent to the client. If `None`, the client gets the generic message about invalid credentials.
    pub message: Option<String>,
    /// The user name with which the client tried to log in. It is not verified.
    pub user: Option<String>,
    /// True if the credentials could not be checked at present. The server then closes the connection without an
    /// authentication error, because Kafka clients give up after such an error but retry after a disconnect.
    pub is_temporary: bool,
}

impl Failure {
    pub fn denied(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), message: None, user: None, is_temporary: false }
    }

    /// Creates a failure whose reason is also sent to the client.
    pub(crate) fn disclosed(reason: &str) -> Self {
        Self::denied(reason).with_message(format!("Authentication failed: {reason}"))
    }

    pub(crate) fn temporary(reason: impl Into<String>) -> Self {
        Self { is_temporary: true, ..Self::denied(reason) }
    }

    pub fn with_message(self, message: impl Into<String>) -> Self {
        Self { message: Some(message.into()), ..self }
    }

    pub(crate) fn with_user(self, user: &str) -> Self {
        const LOGGED_MAX: usize = 256;
        Self { user: Some(user.chars().take(LOGGED_MAX).collect()), ..self }
    }
}

/// The server's answer to one message.
#[derive(Debug)]
pub enum Step {
    Challenge(Vec<u8>),
    /// The login succeeded. Holds the server's final message, which may be empty, and the authenticated identity.
    Done(Vec<u8>, Authenticated),
}

/// The server side of one SASL mechanism on one listener.
pub(crate) trait ServerMechanism: Send + Sync {
    fn start(self: Arc<Self>, workers: Workers) -> Box<dyn ServerExchange>;

    /// Starts the SASL mechanism's background work, such as refreshing OAuth signing keys. Called when the node starts.
    fn activate(&self, _metrics: &KeyMetrics) {}

    /// Checks a bearer token outside an exchange, for HTTP.
    fn verify_bearer(
        self: Arc<Self>,
        _token: String,
        _workers: Workers,
    ) -> BoxFuture<'static, Result<Authenticated, Failure>> {
        Box::pin(async { Err(Failure::denied("the mechanism takes no bearer tokens")) })
    }
}

/// The server side of one SASL exchange. Steps are polled on the control and data threads, so expensive or blocking
/// work must go through [`Workers::run`].
pub(crate) trait ServerExchange: Send {
    /// Processes the client's next message. It is not called again after an error or [`Step::Done`].
    fn step<'a>(&'a mut self, message: &'a [u8]) -> BoxFuture<'a, Result<Step, Failure>>;

    /// Takes the failure, if any, that was sent to the client as a challenge and that the client
    /// has not yet acknowledged.
    fn pending_failure(&mut self) -> Option<Failure> {
        None
    }
}

/// A client's credentials for one mechanism, shared by its connections.
pub(crate) trait ClientMechanism: Send + Sync {
    /// Starts a SASL exchange. `host` is the server name that the client connected to.
    fn start(self: Arc<Self>, host: &str, workers: Workers) -> Box<dyn ClientExchange>;
}

pub trait ClientExchange: Send {
    /// Takes the server's last message, which is empty in the first call, and returns the next
    /// message to send, or `None` once the login is complete. Every server reply must be passed in,
    /// because the last one may prove the server's identity.
    fn step<'a>(
        &'a mut self,
        challenge: &'a [u8],
    ) -> BoxFuture<'a, Result<Option<Vec<u8>>, Failure>>;
}
