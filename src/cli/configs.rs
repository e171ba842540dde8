//! Configs of topics and brokers: seeing and changing them.

use clap::Args;

use super::error::Failure;
use super::output::{columns, count, escape};
use super::pairs::parse_pair;
use super::review::reviewed;
use super::session::Session;
use crate::controller::ConfigOperation;
use crate::cluster::configs::ShownConfig;
use crate::service::review::Concern;
use crate::types::ConfigResource;

#[derive(Debug, Args)]
pub(super) struct ConfigChanges {
    /// Set a config; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_pair)]
    set: Vec<(String, String)>,
    /// Reset a config to its default; may be repeated
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// Show the old and new values, and the records that would be deleted
    #[arg(long)]
    dry_run: bool,
}

impl ConfigChanges {
    fn operations(&self) -> Vec<(String, ConfigOperation)> {
        let set = self.set.iter().cloned().map(|(key, value)| (key, ConfigOperation::Set(value)));
        let unset = self.unset.iter().map(|key| (key.clone(), ConfigOperation::Delete));
        set.chain(unset).collect()
    }
}

/// Makes the changes; shows the configs when there are none to make.
pub(super) async fn run(
    session: &Session,
    resource: ConfigResource,
    changes: ConfigChanges,
    is_confirmed: bool,
) -> Result<(), Failure> {
    let Session { service, context, output } = session;
    let operations = changes.operations();
    if operations.is_empty() {
        session.warn_if_stale().await;
        let configs = service.describe_configs(context, resource).await?;
        let configs: Vec<_> = configs.into_iter().map(ShownConfig::from).collect();
        let shown =
            [("name", "name"), ("value", "value"), ("source", "source"), ("display", "display")];
        return output.print(&configs, || columns(&configs, shown));
    }
    let given = operations.len();
    let change = async |intent| {
        let mut update = service.alter_configs(context, resource.clone(), operations.clone(), intent).await?;
        let mut review = std::mem::take(&mut update.review);
        // The output of a dry run has the losses.
        review.findings.retain(|it| !(changes.dry_run && it.concern == Concern::Loss));
        Ok((update, review))
    };
    let update = reviewed(changes.dry_run, is_confirmed, change).await?;
    let verb = if changes.dry_run { "would change" } else { "changed" };
    let configs = count(given - update.changes.iter().filter(|it| it.unchanged).count(), "config");
    let lines = update.changes.iter().map(|it| format!("\n  {}", escape(&it.to_string())));
    output.print(&update, || {
        format!("{verb} {configs} of {}{}", escape(&update.name), String::from_iter(lines))
    })
}
