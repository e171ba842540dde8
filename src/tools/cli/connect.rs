//! Options of every command that talks to a cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use tokio::time::{sleep, timeout};

use super::error::Failure;
use super::output::{Output, say};
use super::schemas::{Properties, is_registry_key};
use crate::client::{Client, ClientConfig, Error, Security};
use crate::config::read_properties;
use crate::types::listener::SecurityProtocol;
use crate::types::time;
use crate::types::units::parse_duration;

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
const CONNECT_RETRY: Duration = Duration::from_millis(250);
/// Bounds the check of the quorum after a failed command. An election takes less.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Args)]
pub struct Connect {
    /// Client listener of any broker, or a comma-separated list
    /// [env: KONTIKI_BOOTSTRAP] [default: 127.0.0.1:9092]
    // With clap's `env`, every complaint about another argument would show this one as if it were missing.
    #[arg(
        long,
        visible_alias = "bootstrap-server",
        global = true,
        value_name = "HOST:PORT",
        help_heading = "Connection"
    )]
    bootstrap: Option<String>,

    /// Kafka client properties file with security.protocol, ssl.* and sasl.* settings
    /// [env: KONTIKI_COMMAND_CONFIG]
    #[arg(long, global = true, value_name = "FILE", help_heading = "Connection")]
    command_config: Option<PathBuf>,

    /// How long to try before giving up, in seconds or with a unit such as 2m. If it is given, a cluster that cannot be reached yet is waited for too [default: 30]
    #[arg(
        long,
        global = true,
        value_name = "SECONDS",
        value_parser = parse_timeout,
        help_heading = "Connection"
    )]
    timeout: Option<Duration>,

    /// Output format
    #[arg(long, global = true, value_enum, default_value_t = Output::Table)]
    pub output: Output,
}

fn parse_timeout(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().map(Duration::from_secs);
    seconds.or_else(|| parse_duration(text)).ok_or("expected seconds, or a duration such as 90s or 2m")
}

impl Connect {
    /// The options of the subcommand that was chosen, if it or a parent has them.
    pub fn find(mut command: &Command, mut matches: &ArgMatches) -> Option<Self> {
        while command.get_groups().all(|group| Some(group.get_id()) != Self::group_id().as_ref()) {
            let (name, inner) = matches.subcommand()?;
            (command, matches) = (command.find_subcommand(name)?, inner);
        }
        Self::from_arg_matches(matches).ok()
    }

    /// True if a broker answers and no active controller does.
    pub async fn finds_no_controller(&self) -> bool {
        // A pipe cannot be read again.
        if self.command_config().is_some_and(|path| !path.is_file()) {
            return false;
        }
        let Ok((mut config, security, _)) = self.settings_with(drop) else { return false };
        config.deadline = config.deadline.min(DIAGNOSIS_TIMEOUT);
        let deadline = config.deadline;
        let Ok(Ok(client)) = timeout(deadline, Client::connect_secured(config, &security)).await else {
            return false;
        };
        match timeout(deadline, client.admin().check_quorum()).await {
            Ok(checked) => checked.is_err_and(|error| error.may_be_outage()),
            Err(_) => true,
        }
    }

    /// Whether an option or a variable says how to reach a cluster.
    pub fn is_given(&self) -> bool {
        self.bootstrap.is_some()
            || std::env::var_os("KONTIKI_BOOTSTRAP").is_some()
            || self.command_config().is_some()
    }

    pub fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT_DEFAULT)
    }

    pub async fn client(&self) -> Result<Client, Failure> {
        Ok(self.client_and_security().await?.0)
    }

    pub async fn client_and_security(&self) -> Result<(Client, Security), Failure> {
        let (config, security) = self.settings()?;
        Ok((self.connect(config, &security).await?, security))
    }

    pub async fn client_and_properties(&self) -> Result<(Client, Properties), Failure> {
        let (config, security, properties) = self.settings_with(say)?;
        Ok((self.connect(config, &security).await?, properties))
    }

    /// Reads `--command-config` and the environment, without connecting.
    pub fn settings(&self) -> Result<(ClientConfig, Security), Failure> {
        self.settings_with(say).map(|(config, security, _)| (config, security))
    }

    /// As [`Connect::settings`]. If no broker is named, `fallback` may name one for the client's security protocol.
    pub fn settings_or(
        &self,
        fallback: &dyn Fn(SecurityProtocol) -> Option<String>,
    ) -> Result<(ClientConfig, Security), Failure> {
        self.read_settings(say, fallback).map(|(config, security, _)| (config, security))
    }

    fn command_config(&self) -> Option<PathBuf> {
        let from_variable = std::env::var_os("KONTIKI_COMMAND_CONFIG").filter(|it| !it.is_empty());
        self.command_config.clone().or(from_variable.map(Into::into))
    }

    fn settings_with(
        &self,
        warn: fn(String),
    ) -> Result<(ClientConfig, Security, Properties), Failure> {
        self.read_settings(warn, &|_| None)
    }

    fn read_settings(
        &self,
        warn: fn(String),
        fallback: &dyn Fn(SecurityProtocol) -> Option<String>,
    ) -> Result<(ClientConfig, Security, Properties), Failure> {
        let (security, servers, properties) = match self.command_config() {
            Some(path) => read_command_config_with(&path, warn)
                .map_err(|problem| Failure::usage(format!("--command-config: {problem}")))?,
            None => Default::default(),
        };
        let protocol = properties.get("security.protocol").and_then(|it| it.trim().parse().ok());
        let servers = servers.or_else(|| fallback(protocol.unwrap_or(SecurityProtocol::Plaintext)));
        let bootstrap = self.bootstrap.clone().or_else(|| std::env::var("KONTIKI_BOOTSTRAP").ok());
        let bootstrap = bootstrap.as_deref().or(servers.as_deref()).unwrap_or("127.0.0.1:9092");
        let mut config = ClientConfig::new(&[without_schemes(bootstrap)])?;
        config.deadline = self.timeout();
        Ok((config, security, properties))
    }

    async fn connect(&self, config: ClientConfig, security: &Security) -> Result<Client, Failure> {
        self.reach(config, security).await.map_err(Failure::of_first_contact)
    }

    /// Makes a command's first connection to a cluster, and waits for one that is unreachable if `--timeout` is given.
    /// Otherwise a wrong address or a stopped cluster is reported after one attempt.
    pub async fn reach(&self, config: ClientConfig, security: &Security) -> Result<Client, Error> {
        let (start, wait) = (time::now(), self.timeout.unwrap_or_default());
        loop {
            match Client::connect_secured(config.clone(), security).await {
                Err(Error::Unreachable { .. }) if time::now() - start + CONNECT_RETRY < wait => sleep(CONNECT_RETRY).await,
                connected => return connected,
            }
        }
    }
}

/// Returns the file's security settings and its `bootstrap.servers`.
pub fn read_command_config(path: &Path) -> Result<(Security, Option<String>), String> {
    read_command_config_with(path, say).map(|(security, servers, _)| (security, servers))
}

fn read_command_config_with(
    path: &Path,
    warn: fn(String),
) -> Result<(Security, Option<String>, Properties), String> {
    let mut properties = read_properties(path)?;
    let security = Security::from_properties(&properties).map_err(|error| error.to_string())?;
    let servers = properties.remove(BOOTSTRAP_SERVERS);
    // A key with other characters may be a stray line of a private key.
    let is_name = |key: &str| key.bytes().all(|it| matches!(it, b'a'..=b'z' | b'.' | b'_' | b'-'));
    let unused: Vec<_> = (properties.keys())
        .filter(|key| !security.uses(key) && !key.starts_with("config.providers"))
        .filter(|key| !is_registry_key(key))
        .map(|key| if is_name(key) { key.as_str() } else { "(malformed key)" })
        .collect();
    if !unused.is_empty() {
        let unused = unused.join(", ");
        warn(format!("warning: settings in {} with no effect: {unused}", path.display()));
    }
    Ok((security, servers.as_deref().map(without_schemes), properties))
}

/// Kafka's clients ignore the name of a protocol or listener before an address. A URL stays, and is refused.
fn without_schemes(list: &str) -> String {
    let is_url = |scheme: &str| scheme.trim().to_lowercase().starts_with("http");
    let bare = list.split(',').map(|address| match address.split_once("://") {
        Some((scheme, bare)) if !is_url(scheme) => bare,
        _ => address,
    });
    Vec::from_iter(bare).join(",")
}
