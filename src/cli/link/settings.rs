//! The flags with which a link is created or altered.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::cli::error::Failure;
use crate::cluster::links::create::LinkSettings;
use crate::config::read_properties;
use crate::metadata::link::LinkOptions;
use crate::net::tls::inline_stores;

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct SettingsArgs {
    /// Any broker of the source cluster, or a comma-separated list
    #[arg(long, value_name = "HOST:PORT")]
    source: Option<String>,
    /// Kafka client properties file for the source, with security.protocol, ssl.* and sasl.* settings
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Mirror this topic, or those with a prefix that is followed by *; may be repeated [default: all]
    #[arg(long = "topic", value_name = "PATTERN")]
    topics: Vec<String>,
    /// Leave out these topics; may be repeated; '' clears the list
    #[arg(long = "exclude-topic", value_name = "PATTERN")]
    excluded_topics: Vec<String>,
    /// Copy the offsets of these groups; may be repeated [default: all]
    #[arg(long = "group", value_name = "PATTERN")]
    groups: Vec<String>,
    /// Leave out these groups; may be repeated; '' clears the list
    #[arg(long = "exclude-group", value_name = "PATTERN")]
    excluded_groups: Vec<String>,
    /// Bytes per second for the whole link, such as 50MB, or none
    #[arg(long, value_name = "BYTES")]
    throttle: Option<String>,
    /// A link setting, such as acl.sync.enable=false or mirror.retention=own; may be repeated
    #[arg(long = "config", value_name = "KEY=VALUE")]
    configs: Vec<String>,
}

impl SettingsArgs {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn read(self) -> Result<LinkSettings, Failure> {
        let mut configs =
            BTreeMap::from_iter(self.throttle.map(|rate| (LinkOptions::RATE.to_owned(), rate)));
        for config in &self.configs {
            let (key, value) =
                config.split_once('=').ok_or_else(|| Failure::usage("--config takes KEY=VALUE"))?;
            configs.insert(key.trim().to_owned(), value.to_owned());
        }
        configs
            .iter()
            .try_for_each(|(key, value)| LinkOptions::default().set(key, value))
            .map_err(Failure::usage)?;
        let given = |patterns: Vec<String>| (!patterns.is_empty()).then_some(patterns);
        let excluded = |patterns| {
            given(patterns).map(|it| it.into_iter().filter(|it| !it.is_empty()).collect())
        };
        Ok(LinkSettings {
            source: self.source,
            source_config: self
                .source_config
                .map(|path| read_source_config(&path, "--source-config"))
                .transpose()?,
            topics: given(self.topics),
            exclude_topics: excluded(self.excluded_topics),
            exclude_groups: excluded(self.excluded_groups),
            accept_loss: false,
            groups: given(self.groups),
            configs,
        })
    }
}

/// Reads the client properties for a link's source. Resolves config providers and inlines the key and trust
/// stores, because the brokers do not have these files.
pub(super) fn read_source_config(
    path: &Path,
    flag: &str,
) -> Result<BTreeMap<String, String>, Failure> {
    let invalid = |problem: String| Failure::usage(format!("{flag}: {problem}"));
    let mut properties = read_properties(path).map_err(invalid)?;
    properties.retain(|key, _| !key.starts_with("config.providers"));
    let protocol = properties.get("security.protocol").map(|it| it.to_uppercase());
    match protocol {
        Some(protocol) if protocol.ends_with("SSL") => {
            inline_stores(&mut properties).map_err(invalid)?
        }
        // As in Kafka's clients, they have no effect.
        Some(_) => properties.retain(|key, _| !key.starts_with("ssl.")),
        None => {
            _ = crate::client::Security::from_properties(&properties)
                .map_err(|it| invalid(it.to_string()))?
        }
    }
    Ok(properties)
}
