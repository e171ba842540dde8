//! The TLS and SASL configuration of a client, read from Kafka client properties.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::{Client, ClientConfig, Error};
use crate::metadata::security::ScramMechanism;
use crate::net::tls::{Metrics, Settings, Tls, asks_for_tls};
use crate::net::{Connector, Dial};
use crate::properties::read_properties;
use crate::security::sasl::ClientLogin;
use crate::types::gather::Gather;
use crate::types::listener::SecurityProtocol;
use crate::types::nearest;

const PROTOCOL: &str = "security.protocol";

/// `security.protocol` and the `ssl.*` and `sasl.*` settings of a client, with their stores loaded. The default is plaintext.
///
/// ```no_run
/// use kontiki_client::{Client, ClientConfig, Security};
///
/// # async fn example() -> Result<(), kontiki_client::Error> {
/// let security = Security::from_file("client.properties").expect("valid settings");
/// let client = Client::connect_secured(ClientConfig::new(&["broker1:9093"])?, &security).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default)]
pub struct Security {
    tls: Option<Arc<Tls>>,
    login: Option<ClientLogin>,
}

/// An error in a client's security settings. The message names the setting that is wrong or missing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSecurity(String);

impl Security {
    /// Builds the security settings from Kafka client properties. Blocks while it reads the key and trust stores.
    pub fn from_properties(
        properties: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<Self, InvalidSecurity> {
        let properties = properties.into_iter().map(|(key, value)| (key.into(), value.into()));
        load(&properties.gather()).map_err(InvalidSecurity)
    }
}

#[doc(hidden)]
impl Security {
    pub fn connector(&self) -> Connector {
        let login = self.login.clone().map(ClientLogin::into_credentials);
        Connector::of_client().with_routes(Arc::new(Dial { tls: self.tls.clone(), login }))
    }

    /// The user and mechanism of a SCRAM login.
    pub fn scram_login(&self) -> Option<(&str, ScramMechanism)> {
        let login = self.login.as_ref()?;
        login.user().zip(ScramMechanism::from_name(&login.mechanism().to_string()))
    }

    /// Returns true if the client property `key` is relevant to the configured security protocol.
    pub fn uses(&self, key: &str) -> bool {
        key == PROTOCOL
            || (self.tls.is_some() && key.starts_with("ssl."))
            || (self.login.is_some()
                && (key.starts_with("sasl.") || key.starts_with("java.security.")))
    }
}

fn load(properties: &BTreeMap<String, String>) -> Result<Security, String> {
    let Some(protocol) = properties.get(PROTOCOL) else {
        let expects_security = |(key, value): &(&String, &String)| {
            asks_for_tls(key, value)
                || key.starts_with("sasl.")
                || nearest(key, [PROTOCOL]).is_some()
        };
        return match properties.iter().find(expects_security) {
            Some((key, _)) => Err(format!(
                "{key} is set, but {PROTOCOL} is not; set it to SASL_SSL, SASL_PLAINTEXT, SSL or PLAINTEXT"
            )),
            None => Ok(Security::default()),
        };
    };
    let protocol: SecurityProtocol =
        protocol.trim().parse().map_err(|reason| format!("{PROTOCOL}: {reason}"))?;
    let login =
        protocol.has_sasl().then(|| ClientLogin::from_properties(properties)).transpose()?;
    let load_tls = || Tls::load(Settings::of_client(properties)?, Metrics::default());
    Ok(Security { tls: protocol.has_tls().then(load_tls).transpose()?, login })
}

impl Client {
    /// As [`Client::connect_with`], with `security` on every connection.
    pub async fn connect_secured(config: ClientConfig, security: &Security) -> Result<Self, Error> {
        let client = Self::over(config, security.connector());
        client.cluster.refresh(&client.cluster.view()).await?;
        Ok(client)
    }
}

impl Security {
    /// Reads a client properties file, as Kafka's tools take with `--command-config`.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, InvalidSecurity> {
        let properties = read_properties(path.as_ref());
        Self::from_properties(properties.map_err(InvalidSecurity)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_settings_never_mean_plaintext() {
        for (text, expected) in [
            ("ssl.truststore.location=ca.pem", "security.protocol is not"),
            ("security.protocl=SSL", "security.protocol is not"),
            ("security.protocol=TLS", "security.protocol: \"TLS\""),
            ("security.protocol=SASL_SSL sasl.mechanism=PLAIN", "sasl.jaas.config"),
            (
                "security.protocol=ssl ssl.trustore.location=x",
                "did you mean ssl.truststore.location",
            ),
        ] {
            let properties = text.split(' ').filter_map(|it| it.split_once('='));
            let error = Security::from_properties(properties).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
        assert!(Security::from_properties([("acks", "all")]).unwrap().tls.is_none());
    }
}
