//! `kontiki cluster`.

use clap::{Args, Subcommand};

use super::clone::{self, CloneArgs};
use super::connect::Connect;
use super::error::Failure;
use super::output::{count, escape, table};
use super::plan::{self, BalanceArgs};
use super::session::Session;
use super::upgrade::{self, UpgradeCommand};
use crate::cluster::conditions::{Condition, Severity};
use crate::cluster::health::Health;

/// Check health, balance load, finalize upgrades and clone clusters
#[derive(Debug, Args)]
pub(super) struct ClusterArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Check cluster health and list problems; exit code 10 if unhealthy
    #[command(
        visible_alias = "health",
        after_help = "Example:\n  kontiki cluster status || echo unhealthy"
    )]
    Status,
    /// Even out racks, bytes, replicas and leaders over the brokers, with few moves
    #[command(after_help = "Examples:\n  kontiki cluster balance --dry-run\n  kontiki cluster balance --throttle 50000000 --wait\n  kontiki cluster balance --continuous on --throttle 50000000")]
    Balance(BalanceArgs),
    /// Confirm the recorded losses of records and metadata, which ends the condition data-lost
    #[command(after_help = "Examples:\n  kontiki cluster confirm-losses --dry-run\n  kontiki cluster confirm-losses")]
    ConfirmLosses {
        /// List the losses, and confirm none
        #[arg(long)]
        dry_run: bool,
    },
    /// Follow a rolling upgrade, and finalize it
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Make stopped copies of nodes an independent cluster, with a new id and new addresses
    Clone(CloneArgs),
}

pub(super) async fn run(args: ClusterArgs) -> Result<(), Failure> {
    match args.command {
        ClusterCommand::Upgrade(command) => return upgrade::run(&args.connect, command).await,
        ClusterCommand::Clone(copy) => return clone::run(&args.connect, &copy).await,
        ClusterCommand::Balance(balance) => {
            return plan::balance(&Session::open(&args.connect).await?, balance).await;
        }
        ClusterCommand::ConfirmLosses { dry_run } => {
            let Session { service, context, output } = &Session::open(&args.connect).await?;
            let found = service.confirm_losses(context, dry_run).await?;
            let verb = if dry_run { "would confirm" } else { "confirmed" };
            let lines = String::from_iter(found.losses.iter().map(|it| format!("\n  {}", escape(it))));
            let noun = if found.count == 1 { "loss" } else { "losses" };
            return output.print(&found, || format!("{verb} {} {noun}{lines}", found.count));
        }
        ClusterCommand::Status => {}
    }
    let Session { service, context, output } = &Session::open(&args.connect).await?;
    let health = service.health(context).await?;
    output.print(&health, || to_text(&health))?;
    if health.healthy { Ok(()) } else { Err(Failure::unhealthy()) }
}

/// The messages of each code, and then the code with its remedy.
pub(super) fn condition_lines(conditions: &[Condition]) -> Vec<String> {
    let mut lines = Vec::new();
    for group in conditions.chunk_by(|a, b| a.code == b.code) {
        for it in group {
            let prefix = if it.severity == Severity::Warning { "warning: " } else { "" };
            lines.push(format!("{prefix}{}", escape(&it.message)));
        }
        lines.push(escape(&format!("  [{}] {}", group[0].code, group[0].remedy)));
    }
    lines
}

fn to_text(health: &Health) -> String {
    let brokers = health.brokers.iter().map(|it| (it.id, it.state, &it.kafka, ""));
    let controllers =
        health.dedicated_controllers.iter().map(|it| (it.id, it.state, &it.peer, "controller"));
    let rows = brokers.chain(controllers).map(|(id, state, address, role)| {
        let role = if health.controller == Some(id) { "active controller" } else { role };
        [id.to_string(), state.to_owned(), address.clone(), role.to_owned()]
    });
    let mut verdict = vec![if health.healthy { "healthy" } else { "UNHEALTHY" }.to_owned()];
    verdict.extend(condition_lines(&health.conditions));
    verdict.extend(health.remark.iter().map(|remark| format!("remark: {remark}")));
    format!(
        "{}\n\n{}, {}\n\n{}",
        verdict.join("\n  "),
        count(health.topics, "topic"),
        count(health.partitions, "partition"),
        table(["id", "state", "address", ""], rows),
    )
}
