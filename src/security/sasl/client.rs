//! The credentials with which a client, or a node that dials another, logs in.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::plain::PlainClient;
use super::scram::ScramClient;
use super::{
    ClientExchange, ClientMechanism, JAAS_CONFIG, Mechanism, Settings, Workers, mechanisms,
};

const MECHANISM: &str = "sasl.mechanism";
/// librdkafka's name for the mechanism setting. The two constants below are also librdkafka
/// settings.
const MECHANISMS: &str = "sasl.mechanisms";
const USERNAME: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";

/// A client's SASL mechanism and credentials. Cheap to clone; clones share cached keys and tokens.
#[derive(Clone)]
pub struct ClientLogin {
    mechanism: Mechanism,
    client: Arc<dyn ClientMechanism>,
    pub(super) password: Option<Password>,
    workers: Workers,
}

/// A user name and password for PLAIN or SCRAM. The type does not implement `Debug`, because it
/// holds a secret.
#[derive(Clone)]
pub(super) struct Password {
    pub(super) user: Arc<str>,
    pub(super) secret: Arc<str>,
    /// True if `user` is the id of a delegation token and `secret` is the token's HMAC.
    pub(super) is_token: bool,
}

impl ClientLogin {
    pub fn new(settings: &Settings) -> Result<Self, String> {
        mechanisms::client(settings)
    }

    /// Reads the `sasl.*` properties of a Java or librdkafka client.
    pub fn from_properties(properties: &BTreeMap<String, String>) -> Result<Self, String> {
        let default = Settings::of_client(properties, Mechanism::Gssapi);
        let Some(key) = [MECHANISM, MECHANISMS].into_iter().find(|it| default.get(it).is_some())
        else {
            return Self::new(&default).map_err(|problem| {
                format!("{MECHANISM} is not set and defaults to GSSAPI; {problem}")
            });
        };
        Self::new(&Settings::of_client(properties, default.parsed(key, Mechanism::Gssapi)?))
    }

    pub fn with_password(mechanism: Mechanism, user: &str, password: &str) -> Result<Self, String> {
        Self::of_password(
            mechanism,
            Password { user: user.into(), secret: password.into(), is_token: false },
        )
    }

    pub(super) fn of_password(mechanism: Mechanism, password: Password) -> Result<Self, String> {
        if [&password.user, &password.secret].iter().any(|it| it.is_empty() || it.contains('\0')) {
            return Err("the user name and password must not be empty or contain NUL".to_owned());
        }
        let client: Arc<dyn ClientMechanism> = match mechanism {
            _ if mechanism.is_scram() => Arc::new(ScramClient::new(mechanism, password.clone())),
            Mechanism::Plain => Arc::new(PlainClient(password.clone())),
            _ => return Err(format!("{mechanism} takes no password")),
        };
        Ok(Self { password: Some(password), ..Self::of_mechanism(mechanism, client) })
    }

    pub(super) fn of_mechanism(mechanism: Mechanism, client: Arc<dyn ClientMechanism>) -> Self {
        Self { mechanism, client, password: None, workers: Workers::new() }
    }

    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Returns the user name for PLAIN or SCRAM, and `None` for other mechanisms.
    pub fn user(&self) -> Option<&str> {
        self.password.as_ref().map(|password| &*password.user)
    }

    pub fn start(&self, host: &str) -> Box<dyn ClientExchange> {
        self.client.clone().start(host, self.workers.clone())
    }
}

impl fmt::Debug for ClientLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut login = f.debug_struct("ClientLogin");
        login
            .field("mechanism", &self.mechanism)
            .field("user", &self.user())
            .finish_non_exhaustive()
    }
}

impl Password {
    pub(super) fn from_settings(settings: &Settings) -> Result<Self, String> {
        if settings.get(JAAS_CONFIG).is_none()
            && settings.get(USERNAME).or(settings.get(PASSWORD)).is_some()
        {
            let get = |key| {
                settings.get(key).map(Arc::from).ok_or_else(|| settings.problem(key, "not set"))
            };
            return Ok(Self { user: get(USERNAME)?, secret: get(PASSWORD)?, is_token: false });
        }
        let entry = settings.required_jaas()?;
        let get = |option| {
            let value = entry.get(option).filter(|value| !value.is_empty()).map(Arc::from);
            value.ok_or_else(|| entry.problem(format!("the option {option} is missing or empty")))
        };
        let is_token = entry.is_true("tokenauth");
        if is_token && !settings.mechanism().is_scram() {
            return Err(entry.problem("tokenauth needs SCRAM-SHA-256 or SCRAM-SHA-512"));
        }
        Ok(Self { user: get("username")?, secret: get("password")?, is_token })
    }
}
