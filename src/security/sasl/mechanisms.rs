//! Builds the server or client side of a mechanism from its settings.

use std::sync::Arc;

use super::client::Password;
use super::plain::PlainServer;
use super::scram::ScramServer;
use super::{
    ClientLogin, Mechanism, ServerMechanism, Settings, Shared, client_keys, gssapi, oauth,
};

/// The server side of a mechanism. PLAIN and SCRAM keep their concrete types, because they also
/// check the passwords of HTTP requests.
pub(super) enum Server {
    Plain(Arc<PlainServer>),
    Scram(Arc<ScramServer>),
    External(Arc<dyn ServerMechanism>),
}

impl Server {
    pub(super) fn as_dyn(&self) -> Arc<dyn ServerMechanism> {
        match self {
            Self::Plain(server) => server.clone(),
            Self::Scram(server) => server.clone(),
            Self::External(server) => server.clone(),
        }
    }
}

pub(super) fn server(settings: &Settings, shared: &Shared) -> Result<Server, String> {
    match settings.mechanism() {
        Mechanism::Plain => {
            check_password_classes(settings)?;
            Ok(Server::Plain(Arc::new(PlainServer::new(&settings.required_jaas()?)?)))
        }
        mechanism @ (Mechanism::ScramSha256 | Mechanism::ScramSha512) => {
            check_password_classes(settings)?;
            // An entry is optional, but it must be valid.
            settings.jaas()?;
            Ok(Server::Scram(Arc::new(ScramServer::new(mechanism, shared.clone()))))
        }
        Mechanism::OAuthBearer => oauth::server(settings).map(Server::External),
        Mechanism::Gssapi => gssapi::server(settings).map(Server::External),
    }
}

pub(super) fn client(settings: &Settings) -> Result<ClientLogin, String> {
    client_keys::check(settings)?;
    let external = |client| ClientLogin::of_mechanism(settings.mechanism(), client);
    match settings.mechanism() {
        mechanism @ (Mechanism::Plain | Mechanism::ScramSha256 | Mechanism::ScramSha512) => {
            check_password_classes(settings)?;
            ClientLogin::of_password(mechanism, Password::from_settings(settings)?)
        }
        Mechanism::OAuthBearer => oauth::client(settings).map(external),
        Mechanism::Gssapi => gssapi::client(settings).map(external),
    }
}

fn check_password_classes(settings: &Settings) -> Result<(), String> {
    let server = match settings.mechanism() {
        Mechanism::Plain => "plain.internals.PlainServerCallbackHandler",
        _ => "scram.internals.ScramServerCallbackHandler",
    };
    for (key, class) in [
        ("sasl.server.callback.handler.class", server),
        ("sasl.client.callback.handler.class", "authenticator.SaslClientCallbackHandler"),
        (
            "sasl.login.callback.handler.class",
            "authenticator.AbstractLogin$DefaultLoginCallbackHandler",
        ),
        ("sasl.login.class", "authenticator.DefaultLogin"),
    ] {
        // A handler without a mechanism prefix may be meant for OAUTHBEARER, which then checks it.
        let is_for_oauth = settings.get(key).is_some_and(|it| it.contains(".oauthbearer."))
            && !settings.is_for_mechanism(key)
            && settings.list(super::ENABLED_MECHANISMS).contains(&Mechanism::OAuthBearer.name());
        if !is_for_oauth {
            settings.check_class(key, &[&format!("org.apache.kafka.common.security.{class}")])?;
        }
    }
    Ok(())
}
