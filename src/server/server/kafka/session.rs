//! The SASL session of a connection: its requests, its expiry and re-authentication (KIP-368).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use bytes::BytesMut;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::Front;
use super::connection::{Answer, Service, Started};
use super::dispatch::encode;
use super::output::Response;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    Api, Encoded, Reader, Request, RequestHeader, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use crate::security::sasl::{Authenticated, Authenticator, Login, Mechanism, Step};
use crate::types::time;

const FAILED: &str = "the SASL login failed";

pub(super) struct Session {
    front: Arc<Front>,
    pub(super) authenticator: Arc<Authenticator>,
    pub(super) from: SocketAddr,
    state: State,
    /// The identity established by the last successful login.
    pub(super) identity: Option<Authenticated>,
    expires_at: Option<Instant>,
    /// True from a re-authentication until the next request.
    is_renewed: bool,
}

enum State {
    /// No login is in progress: before the first handshake, or after a successful login.
    Idle,
    /// A login is in progress. `is_raw` is set after SaslHandshake v0, when the mechanism's messages come without
    /// Kafka request headers.
    Exchanging {
        login: Login,
        is_raw: bool,
    },
    Failed,
}

impl Session {
    pub(super) fn new(
        front: Arc<Front>,
        authenticator: Arc<Authenticator>,
        from: SocketAddr,
    ) -> Self {
        let (state, is_renewed) = (State::Idle, false);
        Self { front, authenticator, from, state, identity: None, expires_at: None, is_renewed }
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    /// Serves the next frame of a login. Any other frame ends the connection.
    pub(super) async fn answer(&mut self, frame: BytesMut) -> Answer {
        let answer = match std::mem::replace(&mut self.state, State::Failed) {
            State::Idle => self.handshake(frame).await,
            State::Exchanging { login, is_raw: true } => Ok(self.raw_step(login, &frame).await),
            State::Exchanging { login, .. } => self.step(login, frame).await,
            State::Failed => Ok(Answer::Close(FAILED.to_owned())),
        };
        match answer {
            Ok(Answer::Response(last)) if matches!(self.state, State::Failed) => {
                Answer::Last(last, FAILED)
            }
            Ok(answer) => answer,
            Err(reason) => {
                self.authenticator.record_abort(self.from, &reason);
                sleep(self.authenticator.limits().failure_delay).await;
                Answer::Close(reason)
            }
        }
    }

    async fn handshake(&mut self, frame: BytesMut) -> Result<Answer, String> {
        let (header, request) = self.decode::<SaslHandshakeRequest>(frame)?;
        let code = match self.authenticator.begin(&request.mechanism, self.from) {
            Ok(mut login) => {
                if let Some(previous) = &self.identity {
                    login = login.renewing(previous);
                }
                self.state = State::Exchanging { login, is_raw: header.api_version == 0 };
                ErrorCode::None
            }
            Err(_) => {
                sleep(self.authenticator.limits().failure_delay).await;
                ErrorCode::UnsupportedSaslMechanism
            }
        };
        let mechanisms =
            self.authenticator.mechanisms().iter().map(|it| it.name().into()).collect();
        let response = SaslHandshakeResponse { error_code: code.code(), mechanisms };
        Ok(encode::<SaslHandshakeRequest>(header.api_version, header.correlation_id, response))
    }

    async fn step(&mut self, mut login: Login, frame: BytesMut) -> Result<Answer, String> {
        let (header, request) = self.decode::<SaslAuthenticateRequest>(frame)?;
        let mut response = SaslAuthenticateResponse::default();
        match login.step(&request.auth_bytes).await {
            Ok(Step::Challenge(challenge)) => {
                response.auth_bytes = challenge.into();
                self.state = State::Exchanging { login, is_raw: false };
            }
            Ok(Step::Done(last, identity)) => {
                response.auth_bytes = last.into();
                response.session_lifetime_ms = self.open(identity);
            }
            Err(failure) if failure.is_temporary => return Ok(Answer::Close(FAILED.to_owned())),
            Err(failure) => {
                response.error_code = ErrorCode::SaslAuthenticationFailed.code();
                response.error_message = failure.message.map(Into::into);
            }
        }
        Ok(encode::<SaslAuthenticateRequest>(header.api_version, header.correlation_id, response))
    }

    async fn raw_step(&mut self, mut login: Login, message: &[u8]) -> Answer {
        let bytes = match login.step(message).await {
            Ok(Step::Challenge(challenge)) => {
                self.state = State::Exchanging { login, is_raw: true };
                challenge
            }
            Ok(Step::Done(last, identity)) => {
                // GSSAPI clients expect no answer to their last message. The others expect one, even if it is empty.
                let is_silent = identity.mechanism == Mechanism::Gssapi;
                self.open(identity);
                if is_silent {
                    return Answer::Silence;
                }
                last
            }
            Err(_) => return Answer::Close(FAILED.to_owned()),
        };
        Answer::Response(Response {
            encoded: Encoded { bytes, gaps: Vec::new() },
            slices: Vec::new(),
        })
    }

    /// Starts the authenticated session for `identity`. Returns the response's `session_lifetime_ms`, which is 0 if
    /// the session never expires.
    fn open(&mut self, identity: Authenticated) -> i64 {
        let lifetime = self.authenticator.session_lifetime(&identity);
        self.expires_at = lifetime.map(|lifetime| time::now() + lifetime);
        self.is_renewed = self.identity.is_some();
        (self.state, self.identity) = (State::Idle, Some(identity));
        i64::try_from(lifetime.unwrap_or_default().as_millis()).unwrap_or(i64::MAX)
    }

    /// Decodes `frame` as a request of type `Q`. A request of any other API is rejected without parsing its body.
    fn decode<Q: Request>(&self, frame: BytesMut) -> Result<(RequestHeader, Q), String> {
        let (expected, size) = (Q::API.name(), frame.len());
        if api_of(&frame) != Some(Q::API) {
            let sent = api_of(&frame).map_or("an unknown request", Api::name);
            return Err(format!(
                "the client sent {sent} instead of {expected}; check its security.protocol"
            ));
        }
        let mut reader = Reader::new(frame);
        let malformed = |error| format!("malformed {expected}: {error}");
        let header = RequestHeader::read(&mut reader).map_err(malformed)?;
        if !Q::API.served().contains(&header.api_version) {
            return Err(format!("unsupported {expected} version {}", header.api_version));
        }
        self.front.config.metrics.count_request(Q::API, size);
        Ok((header, Q::read(&mut reader).map_err(malformed)?))
    }
}

pub(super) fn api_of(frame: &[u8]) -> Option<Api> {
    Api::from_key(i16::from_be_bytes(*frame.first_chunk()?))
}

/// Wraps a connection's request service: passes requests on while the SASL session is valid, and handles
/// re-authentication and expiry.
pub(super) struct Guarded<S> {
    service: S,
    /// The SASL session. `None` without SASL, or if the session never expires. It is locked while a
    /// re-authentication request is served.
    session: Option<Arc<Mutex<Session>>>,
}

impl<S> Guarded<S> {
    pub(super) fn new(service: S, session: Option<Session>) -> Self {
        let expiring = session.filter(|session| session.expires_at.is_some());
        Self { service, session: expiring.map(|session| Arc::new(Mutex::new(session))) }
    }
}

impl<S: Service> Service for Guarded<S> {
    fn stuck_at(&self) -> Option<Instant> {
        self.service.stuck_at()
    }

    fn on_held(&self, held: std::time::Duration) {
        self.service.on_held(held);
    }

    fn start(&mut self, frame: BytesMut) -> Started {
        if let Some(session) = &self.session {
            let Ok(mut session) = session.clone().try_lock_owned() else {
                return Started::Close("a request arrived during re-authentication".to_owned());
            };
            if !session.is_idle() || api_of(&frame) == Some(Api::SaslHandshake) {
                return Started::Alone(Box::pin(async move { session.answer(frame).await }));
            }
            if session.expires_at.is_some_and(|at| time::now() >= at) {
                session.authenticator.record_expiry();
                return Started::Close(
                    "its SASL session expired without re-authentication".to_owned(),
                );
            }
            if std::mem::take(&mut session.is_renewed)
                && let Some(login) = &session.identity
            {
                self.service.on_renewal(login.groups.clone());
            }
        }
        self.service.start(frame)
    }
}
