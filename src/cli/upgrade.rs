//! `kontiki cluster upgrade`: shows the state of a rolling upgrade, and finalizes it.

use clap::{Subcommand, value_parser};

use super::connect::Connect;
use super::error::Failure;
use super::output::{columns, warn};
use super::session::Session;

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
        /// Validate without finalizing
        #[arg(long)]
        dry_run: bool,
        /// Accepted for scripts; the command asks no question
        #[arg(long)]
        yes: bool,
    },
}

pub(super) async fn run(connect: &Connect, command: UpgradeCommand) -> Result<(), Failure> {
    let session = Session::open(connect).await?;
    match command {
        UpgradeCommand::Status => status(&session).await,
        UpgradeCommand::Finalize { level, dry_run, yes: _ } => {
            finalize(&session, level, dry_run).await
        }
    }
}

async fn status(session: &Session) -> Result<(), Failure> {
    let status = session.service.upgrade_status(&session.context).await?;
    warn(&status.warning);
    session.output.print(&status, || {
        let (level, newest) = (status.level, status.newest_level);
        let next_step = match &status.blocked_by {
            Some(reason) => reason.as_str(),
            None if !status.can_finalize => "nothing to finalize",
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
        let nodes = columns(&status.nodes, fields);
        format!("format level {level} (newest: {newest})\n{next_step}\n\n{nodes}")
    })
}

async fn finalize(session: &Session, level: Option<i16>, dry_run: bool) -> Result<(), Failure> {
    let finalized = session.service.finalize_upgrade(&session.context, level, dry_run).await?;
    session.output.print(&finalized, || {
        let (level, previous) = (finalized.level, finalized.previous_level);
        if level == previous {
            format!("format level {level} is already finalized")
        } else if dry_run {
            format!("would finalize format level {level} (now {previous}); nothing was changed")
        } else {
            format!("finalized format level {level} (was {previous})")
        }
    })
}
