//! How a client secures its connections, in Kafka's client settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Client, ClientConfig, Error};
use crate::net::Connector;
use crate::net::tls::{Metrics, Settings, Tls, asks_for_tls};
use crate::types::listener::SecurityProtocol;
use crate::types::nearest;

const PROTOCOL: &str = "security.protocol";

/// `security.protocol` and the `ssl.*` settings of a client, with their stores loaded. The default is plaintext.
///
/// ```no_run
/// use kontiki::client::{Client, ClientConfig, Security};
///
/// # async fn example() -> Result<(), kontiki::client::Error> {
/// let security = Security::from_file("client.properties").expect("valid settings");
/// let client = Client::connect_secured(ClientConfig::new(&["broker1:9093"])?, &security).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, Default)]
pub struct Security {
    tls: Option<Arc<Tls>>,
}

/// Names the setting that is wrong or missing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSecurity(pub(crate) String);

impl Security {
    /// Takes the security settings from Kafka client properties, and reads the stores that they name. Blocks.
    pub fn from_properties(
        properties: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<Self, InvalidSecurity> {
        let properties = properties.into_iter().map(|(key, value)| (key.into(), value.into()));
        load(&properties.collect()).map(|tls| Self { tls }).map_err(InvalidSecurity)
    }

    pub(crate) fn connector(&self) -> Connector {
        Connector::of_client().with_tls(self.tls.clone())
    }

    /// Whether this key had an effect on these settings.
    pub(crate) fn uses(&self, key: &str) -> bool {
        key == PROTOCOL || (self.tls.is_some() && key.starts_with("ssl."))
    }
}

fn load(properties: &BTreeMap<String, String>) -> Result<Option<Arc<Tls>>, String> {
    let Some(protocol) = properties.get(PROTOCOL) else {
        let expects_security = |(key, value): &(&String, &String)| {
            asks_for_tls(key, value)
                || key.starts_with("sasl.")
                || nearest(key, [PROTOCOL]).is_some()
        };
        return match properties.iter().find(expects_security) {
            Some((key, _)) => {
                Err(format!("{key} is set, but {PROTOCOL} is not; set it to SSL or PLAINTEXT"))
            }
            None => Ok(None),
        };
    };
    match protocol
        .trim()
        .parse::<SecurityProtocol>()
        .map_err(|reason| format!("{PROTOCOL}: {reason}"))?
    {
        SecurityProtocol::Plaintext => Ok(None),
        SecurityProtocol::Ssl => {
            Tls::load(Settings::of_client(properties)?, Metrics::default()).map(Some)
        }
        _ => Err(format!("{PROTOCOL}={protocol}: SASL is not supported; use SSL or PLAINTEXT")),
    }
}

impl Client {
    /// As [`Client::connect_with`], with `security` on every connection.
    pub async fn connect_secured(config: ClientConfig, security: &Security) -> Result<Self, Error> {
        let client = Self::over(config, security.connector());
        client.cluster.refresh(&client.cluster.view()).await?;
        Ok(client)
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
            ("security.protocol=SASL_SSL", "SASL is not supported"),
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
