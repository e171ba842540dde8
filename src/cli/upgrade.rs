//! `kontiki cluster upgrade`: the state of a rolling upgrade, and its last step.

use clap::{Subcommand, value_parser};
use serde_json::{Value, json};

use super::connect::{Connect, OUTDATED, warn_if_outdated};
use super::error::Failure;
use super::output::{Output, columns};
use crate::client::{self, Admin};
use crate::metadata::FORMAT_LEVEL_MAX;

#[derive(Debug, Subcommand)]
pub(super) enum UpgradeCommand {
    /// Show the cluster's format level, the levels that each node supports, and the next step
    #[command(after_help = "Example:\n  kontiki cluster upgrade status --output json")]
    Status,
    /// Raise the format level once every node is upgraded; nodes cannot go back afterwards
    #[command(
        after_help = "Examples:\n  kontiki cluster upgrade finalize --dry-run\n  kontiki cluster upgrade finalize"
    )]
    Finalize {
        /// The level to finalize [default: the newest]
        #[arg(long, value_parser = value_parser!(i16).range(1..))]
        level: Option<i16>,
        /// Check, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
}

pub(super) async fn run(connect: &Connect, command: UpgradeCommand) -> Result<(), Failure> {
    let admin = connect.client().await?.admin();
    match command {
        UpgradeCommand::Status => status(&admin, connect.output).await,
        UpgradeCommand::Finalize { level, dry_run } => {
            finalize(&admin, connect.output, level, dry_run).await
        }
    }
}

async fn status(admin: &Admin, output: Output) -> Result<(), Failure> {
    let is_outdated = warn_if_outdated(admin).await;
    let levels = admin.format_levels().await?;
    let (level, newest) = (levels.finalized, levels.newest().max(FORMAT_LEVEL_MAX));
    let blocked_by = if is_outdated && level < newest {
        Some(OUTDATED.to_owned())
    } else {
        match admin.finalize_format(&levels, newest, true).await {
            Ok(()) => None,
            Err(client::Error::Refused(refusal)) => Some(refusal.message),
            Err(error) => return Err(error.into()),
        }
    };
    let nodes = levels.supported.iter().map(|(node_id, supported)| {
        let state = match supported {
            Some(supported) if supported.contains(&newest) => "up to date",
            Some(_) => "needs upgrade",
            None => "unreachable",
        };
        json!({
            "node_id": node_id,
            "min_level": supported.as_ref().map(|it| *it.start()),
            "max_level": supported.as_ref().map(|it| *it.end()),
            "state": state,
        })
    });
    let json = json!({
        "level": level,
        "newest_level": newest,
        "can_finalize": level < newest && blocked_by.is_none(),
        "blocked_by": blocked_by,
        "nodes": nodes.collect::<Value>(),
    });
    output.print(&json, || {
        let next_step = match &blocked_by {
            Some(reason) => reason.as_str(),
            None if level == newest => "nothing to finalize",
            None => {
                "ready: run `kontiki cluster upgrade finalize`; nodes cannot go back afterwards"
            }
        };
        let fields = [
            ("id", "node_id"),
            ("min level", "min_level"),
            ("max level", "max_level"),
            ("state", "state"),
        ];
        let nodes = columns(&json["nodes"], fields);
        format!("format level {level} (newest: {newest})\n{next_step}\n\n{nodes}")
    })
}

async fn finalize(
    admin: &Admin,
    output: Output,
    level: Option<i16>,
    dry_run: bool,
) -> Result<(), Failure> {
    let levels = admin.format_levels().await?;
    let previous = levels.finalized;
    let level = level.unwrap_or(levels.newest().max(FORMAT_LEVEL_MAX));
    admin.finalize_format(&levels, level, dry_run).await?;
    let json = json!({ "previous_level": previous, "level": level, "dry_run": dry_run });
    output.print(&json, || {
        if level == previous {
            format!("format level {level} is already finalized")
        } else if dry_run {
            format!("would finalize format level {level} (now {previous}); nothing was changed")
        } else {
            format!("finalized format level {level} (was {previous})")
        }
    })
}
