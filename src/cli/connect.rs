//! Options of every command that talks to a cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;

use super::error::Failure;
use super::output::{Output, say};
use crate::client::{Client, ClientConfig, Security};
use crate::config::read_properties;

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";

#[derive(Debug, Clone, Args)]
pub(super) struct Connect {
    /// Client listener of any broker, or a comma-separated list
    /// [env: KONTIKI_BOOTSTRAP] [default: 127.0.0.1:9092]
    // With clap's `env`, every complaint about another argument would show this one as if it were missing.
    #[arg(long, global = true, value_name = "HOST:PORT", help_heading = "Connection")]
    bootstrap: Option<String>,

    /// Kafka client properties file with security.protocol, ssl.* and sasl.* settings
    /// [env: KONTIKI_COMMAND_CONFIG]
    #[arg(long, global = true, value_name = "FILE", help_heading = "Connection")]
    command_config: Option<PathBuf>,

    /// Seconds to try before giving up
    #[arg(
        long,
        global = true,
        value_name = "SECONDS",
        default_value_t = 30,
        help_heading = "Connection"
    )]
    timeout: u64,

    /// Output format
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    pub(super) output: Output,
}

impl Connect {
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }

    pub(super) async fn client(&self) -> Result<Client, Failure> {
        Ok(self.client_and_security().await?.0)
    }

    pub(super) async fn client_and_security(&self) -> Result<(Client, Security), Failure> {
        let (config, security) = self.settings()?;
        Ok((Client::connect_secured(config, &security).await?, security))
    }

    /// Reads `--command-config` and the environment, without connecting.
    pub(super) fn settings(&self) -> Result<(ClientConfig, Security), Failure> {
        let from_variable = std::env::var_os("KONTIKI_COMMAND_CONFIG").filter(|it| !it.is_empty());
        let (security, servers) =
            match self.command_config.clone().or(from_variable.map(Into::into)) {
                Some(path) => read_command_config(&path)
                    .map_err(|problem| Failure::usage(format!("--command-config: {problem}")))?,
                None => (Security::default(), None),
            };
        let bootstrap = self.bootstrap.clone().or_else(|| std::env::var("KONTIKI_BOOTSTRAP").ok());
        let bootstrap = bootstrap.as_deref().or(servers.as_deref()).unwrap_or("127.0.0.1:9092");
        let mut config = ClientConfig::new(&[bootstrap])?;
        config.deadline = self.timeout();
        Ok((config, security))
    }
}

/// Returns the file's security settings and its `bootstrap.servers`.
pub(super) fn read_command_config(path: &Path) -> Result<(Security, Option<String>), String> {
    let mut properties = read_properties(path).map_err(|problems| problems.to_string())?;
    let security = Security::from_properties(&properties).map_err(|error| error.to_string())?;
    let servers = properties.remove(BOOTSTRAP_SERVERS);
    // A key with other characters may be a stray line of a private key.
    let is_name = |key: &str| key.bytes().all(|it| matches!(it, b'a'..=b'z' | b'.' | b'_' | b'-'));
    let unused: Vec<_> = (properties.keys())
        .filter(|key| !security.uses(key) && !key.starts_with("config.providers"))
        .map(|key| if is_name(key) { key.as_str() } else { "(malformed key)" })
        .collect();
    if !unused.is_empty() {
        say(format_args!(
            "warning: settings in {} with no effect: {}",
            path.display(),
            unused.join(", ")
        ));
    }
    // Kafka's clients ignore a scheme.
    let schemes = ["SASL_SSL://", "SASL_PLAINTEXT://", "SSL://", "PLAINTEXT://"];
    let bare = |list| schemes.iter().fold(list, |list: String, scheme| list.replace(scheme, ""));
    Ok((security, servers.map(bare)))
}
