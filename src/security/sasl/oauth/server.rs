//! The server's side of OAUTHBEARER.

use std::sync::Arc;

use super::jwt::{Expected, Jwt};
use super::key_store::{KeyMetrics, KeyStore};
use super::keys::{Keys, Signature};
use super::message::FirstMessage;
use super::{check_class, check_options, quoted};
use crate::net::BoxFuture;
use crate::sasl::{
    Authenticated, Failure, ServerExchange, ServerMechanism, Settings, Step, Workers,
};
use crate::types::time;

const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

pub(crate) fn server(settings: &Settings) -> Result<Arc<dyn ServerMechanism>, String> {
    let handlers = ["OAuthBearerValidatorCallbackHandler"];
    check_class(settings, "sasl.server.callback.handler.class", &handlers)?;
    let validators = ["DefaultJwtValidator", "BrokerJwtValidator"];
    check_class(settings, "sasl.oauthbearer.jwt.validator.class", &validators)?;
    check_options(settings)?;
    Ok(Arc::new(Validator { keys: KeyStore::of(settings)?, expected: Expected::of(settings)? }))
}

struct Validator {
    keys: KeyStore,
    expected: Expected,
}

enum Verdict {
    Accepted(Authenticated),
    UnknownKey(Option<String>),
}

impl Validator {
    fn check(&self, token: &str, keys: &Keys) -> Result<Verdict, Failure> {
        let jwt = Jwt::parse(token).map_err(Failure::denied)?;
        match keys.verify(&jwt) {
            Signature::Valid => self.expected.check(&jwt, time::wall_ms()).map(Verdict::Accepted),
            Signature::Invalid => Err(Failure::denied("the token's signature is invalid")),
            Signature::UnknownKey => Ok(Verdict::UnknownKey(jwt.key_id)),
        }
    }

    async fn verify(
        self: Arc<Self>,
        token: Arc<str>,
        workers: Workers,
    ) -> Result<Authenticated, Failure> {
        let received_at = time::now();
        let check = |keys: Arc<Keys>| {
            let (validator, token) = (self.clone(), token.clone());
            workers.run(move || validator.check(&token, &keys))
        };
        if let Verdict::Accepted(login) = check(self.keys.current().await?).await?? {
            return Ok(login);
        }
        match check(self.keys.newer_than(received_at).await?).await?? {
            Verdict::Accepted(login) => Ok(login),
            Verdict::UnknownKey(None) => {
                Err(Failure::denied("no key of the JWKS signed the token"))
            }
            Verdict::UnknownKey(Some(id)) => {
                Err(Failure::denied(format!("the JWKS has no usable key with id {}", quoted(&id))))
            }
        }
    }
}

impl ServerMechanism for Validator {
    fn start(self: Arc<Self>, workers: Workers) -> Box<dyn ServerExchange> {
        Box::new(Exchange { validator: self, workers, refusal: None })
    }

    fn activate(&self, metrics: &KeyMetrics) {
        self.keys.activate(metrics);
    }

    fn verify_bearer(
        self: Arc<Self>,
        token: String,
        workers: Workers,
    ) -> BoxFuture<'static, Result<Authenticated, Failure>> {
        Box::pin(self.verify(token.into(), workers))
    }
}

struct Exchange {
    validator: Arc<Validator>,
    workers: Workers,
    /// The rejection that was sent to the client as a challenge. The exchange fails with it once
    /// the client has replied.
    refusal: Option<Failure>,
}

impl Exchange {
    async fn answer(&mut self, message: Vec<u8>) -> Result<Step, Failure> {
        if let Some(refusal) = self.refusal.take() {
            return Err(refusal);
        }
        let parse = move || {
            let message = FirstMessage::parse(&message)?;
            Some((Arc::<str>::from(message.token), message.authorization_id))
        };
        let parsed = self.workers.run(parse).await?;
        let (token, id) = parsed.ok_or_else(|| Failure::denied("malformed OAUTHBEARER message"))?;
        match self.validator.clone().verify(token, self.workers.clone()).await {
            Ok(login) if id.is_some_and(|id| !self.validator.expected.is_user(&id, &login)) => {
                let reason = "the authorization id differs from the token's subject";
                let message = format!("Authentication failed: {reason}");
                Err(Failure::denied(reason).with_message(message).with_user(&login.user))
            }
            Ok(login) => Ok(Step::Done(Vec::new(), login)),
            Err(failure) if failure.is_temporary => Err(failure),
            Err(failure) => {
                self.refusal = Some(failure.with_message(INVALID_TOKEN));
                Ok(Step::Challenge(INVALID_TOKEN.into()))
            }
        }
    }
}

impl ServerExchange for Exchange {
    fn step<'a>(&'a mut self, message: &'a [u8]) -> BoxFuture<'a, Result<Step, Failure>> {
        Box::pin(self.answer(message.to_vec()))
    }

    fn pending_failure(&mut self) -> Option<Failure> {
        self.refusal.take()
    }
}
