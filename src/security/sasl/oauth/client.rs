//! The client's side of OAUTHBEARER.

use std::sync::Arc;

use super::endpoint::Endpoint;
use super::message::{FirstMessage, SEPARATOR, is_extension};
use super::token_source::{TOKEN_URL, TokenSource};
use super::{check_class, check_options};
use crate::net::BoxFuture;
use crate::sasl::{ClientExchange, ClientMechanism, Failure, Settings, Workers};

/// librdkafka's setting for SASL extensions, a list of `name=value` pairs.
const EXTENSIONS: &str = "sasl.oauthbearer.extensions";

pub(crate) fn client(settings: &Settings) -> Result<Arc<dyn ClientMechanism>, String> {
    check_class(
        settings,
        "sasl.login.callback.handler.class",
        &["OAuthBearerLoginCallbackHandler"],
    )?;
    let handlers = ["internals.OAuthBearerSaslClientCallbackHandler"];
    check_class(settings, "sasl.client.callback.handler.class", &handlers)?;
    check_class(settings, "sasl.login.class", &["internals.OAuthBearerRefreshingLogin"])?;
    let validators = ["DefaultJwtValidator", "ClientJwtValidator", "BrokerJwtValidator"];
    check_class(settings, "sasl.oauthbearer.jwt.validator.class", &validators)?;
    check_options(settings)?;
    let source = TokenSource::of(settings, Endpoint::of(settings, TOKEN_URL)?)?;
    Ok(Arc::new(Bearer { source, extensions: extensions(settings)? }))
}

fn extensions(settings: &Settings) -> Result<Vec<(String, String)>, String> {
    const RULE: &str = "an extension needs a name of letters, other than auth, and an ASCII value";
    let checked = |(name, value): (&str, &str)| {
        (is_extension(name, value) && !value.is_empty())
            .then(|| (name.to_owned(), value.to_owned()))
    };
    let mut extensions = Vec::new();
    for pair in settings.list(EXTENSIONS) {
        let pair = pair.split_once('=').and_then(checked);
        extensions.push(pair.ok_or_else(|| settings.problem(EXTENSIONS, RULE))?);
    }
    if let Some(entry) = settings.jaas()? {
        for (option, value) in entry.options() {
            let Some(name) = option.strip_prefix("extension_") else { continue };
            let pair = checked((name, value));
            extensions.push(pair.ok_or_else(|| entry.problem(format!("{option}: {RULE}")))?);
        }
    }
    Ok(extensions)
}

struct Bearer {
    source: TokenSource,
    extensions: Vec<(String, String)>,
}

impl ClientMechanism for Bearer {
    fn start(self: Arc<Self>, _host: &str, workers: Workers) -> Box<dyn ClientExchange> {
        Box::new(Exchange { bearer: self, workers, state: State::Initial })
    }
}

struct Exchange {
    bearer: Arc<Bearer>,
    workers: Workers,
    state: State,
}

enum State {
    Initial,
    TokenSent,
    Refused,
}

impl Exchange {
    async fn answer(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, Failure> {
        let Bearer { source, extensions } = &*self.bearer;
        match self.state {
            State::Initial => {
                let token = source.token(&self.workers).await?;
                let extensions =
                    extensions.iter().map(|it| (it.0.as_str(), it.1.as_str())).collect();
                self.state = State::TokenSent;
                Ok(Some(
                    FirstMessage { authorization_id: None, token: &token, extensions }.encode(),
                ))
            }
            State::TokenSent if challenge.is_empty() => Ok(None),
            State::TokenSent => {
                source.on_refused();
                self.state = State::Refused;
                Ok(Some(SEPARATOR.into()))
            }
            State::Refused => Err(Failure::denied("the server refused the access token")),
        }
    }
}

impl ClientExchange for Exchange {
    fn step<'a>(
        &'a mut self,
        challenge: &'a [u8],
    ) -> BoxFuture<'a, Result<Option<Vec<u8>>, Failure>> {
        Box::pin(self.answer(challenge))
    }
}
