//! Configs of topics and brokers: seeing and changing them.

use clap::Args;
use serde_json::Value;

use super::error::Failure;
use super::output::{columns, count, escape, to_json};
use super::session::Session;
use crate::controller::ConfigOperation;
use crate::types::ConfigResource;

#[derive(Debug, Args)]
pub(super) struct ConfigChanges {
    /// Set a config; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    set: Vec<(String, String)>,
    /// Reset a config to its default; may be repeated
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// Validate without applying
    #[arg(long)]
    pub(super) dry_run: bool,
}

impl ConfigChanges {
    pub(super) fn operations(&self) -> Vec<(String, ConfigOperation)> {
        let set = self.set.iter().cloned().map(|(key, value)| (key, ConfigOperation::Set(value)));
        let unset = self.unset.iter().map(|key| (key.clone(), ConfigOperation::Delete));
        set.chain(unset).collect()
    }
}

pub(super) fn parse_pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err(format!("{text:?} is not KEY=VALUE")),
    }
}

/// Makes the changes; shows the configs when there are none to make.
pub(super) async fn run(
    session: &Session,
    resource: ConfigResource,
    changes: ConfigChanges,
) -> Result<(), Failure> {
    let Session { service, context, output } = session;
    let operations = changes.operations();
    if operations.is_empty() {
        session.warn_if_stale().await;
        let configs = service.describe_configs(context, resource).await?;
        return output.print(&configs, || to_text(to_json(&configs)));
    }
    let configs = count(operations.len(), "config");
    let update = service.alter_configs(context, resource, operations, changes.dry_run).await?;
    let verb = if changes.dry_run { "would change" } else { "changed" };
    output.print(&update, || format!("{verb} {configs} of {}", escape(&update.name)))
}

fn to_text(mut configs: Value) -> String {
    // Programs want a number; but unless it is set, it goes by the replicas of each partition.
    for config in configs.as_array_mut().into_iter().flatten() {
        if config["name"] == "min.insync.replicas" && config["source"] == "default" {
            config["value"] = "2 of 3 replicas or more, else 1".into();
        }
    }
    columns(&configs, ["name", "value", "source"].map(|field| (field, field)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_default_that_goes_by_the_replicas_is_said_in_words() {
        let shown = |source| {
            to_text(json!([{ "name": "min.insync.replicas", "value": "1", "source": source }]))
        };
        assert!(shown("default").contains("2 of 3 replicas or more, else 1"));
        assert!(shown("topic").contains("  1  "), "{}", shown("topic"));
    }
}
