//! `kontiki operation`: follows, throttles and cancels long-running operations, such as a balance or a decommission.

use std::num::NonZeroU64;
use std::time::Duration;

use clap::{Args, Subcommand};
use tokio::time::sleep;

use super::bench::units::parse_throttle;
use super::connect::Connect;
use super::error::Failure;
use super::output::{Progress, escape, say, table};
use super::session::Session;
use super::utc::utc;
use crate::cluster::operations::OperationView;
use crate::protocol::ErrorCode;
use crate::types::units::Size;

const POLL: Duration = Duration::from_millis(500);
/// The number of polls after which an operation's unchanged reason for waiting is printed. Also the number of polls for
/// which "not found" is tolerated, because a broker may not yet know a new operation.
const POLLS_OF_PATIENCE: u32 = 6;

/// Follow, throttle and cancel a balance, decommission or other long-running operation
#[derive(Debug, Args)]
pub(super) struct OperationArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: OperationCommand,
}

#[derive(Debug, Subcommand)]
enum OperationCommand {
    /// List the running operation and the last 50 that ended
    #[command(after_help = "Example:\n  kontiki operation list --output json")]
    List,
    /// Show the progress of an operation
    #[command(
        after_help = "Examples:\n  kontiki operation status\n  kontiki operation status 7 --wait"
    )]
    Status {
        /// Operation id [default: the newest]
        id: Option<u64>,
        /// Wait until it ends; exit code 1 if it fails or is cancelled
        #[arg(long)]
        wait: bool,
    },
    /// Change the throttle of the running operation
    #[command(
        after_help = "Examples:\n  kontiki operation throttle 7 100000000\n  kontiki operation throttle 7 --off"
    )]
    Throttle {
        /// Operation id
        id: u64,
        /// Bytes per second and broker
        #[arg(required_unless_present = "off", value_parser = parse_throttle)]
        bytes: Option<NonZeroU64>,
        /// Remove the limit
        #[arg(long, conflicts_with = "bytes")]
        off: bool,
        /// Validate without applying
        #[arg(long)]
        dry_run: bool,
    },
    /// Cancel the running operation; moves in progress are reverted, and finished ones stay
    #[command(after_help = "Example:\n  kontiki operation cancel 7")]
    Cancel {
        /// Operation id
        id: u64,
        /// Validate without cancelling
        #[arg(long)]
        dry_run: bool,
    },
}

pub(super) async fn run(args: OperationArgs) -> Result<(), Failure> {
    let session = &Session::open(&args.connect).await?;
    let Session { service, context, output } = session;
    let operation = match args.command {
        OperationCommand::List => {
            session.warn_if_stale().await;
            let operations = service.list_operations(context).await?;
            let heading = ["id", "state", "started", "by", "moves", "description"];
            return output.print(&operations, || table(heading, operations.iter().map(to_row)));
        }
        OperationCommand::Status { id, wait } => {
            session.warn_if_stale().await;
            let operation = service.describe_operation(context, id).await?;
            if wait {
                let ended = follow(session, operation.id).await?;
                output.print(&ended, || to_text(&ended))?;
                return outcome(&ended);
            }
            operation
        }
        OperationCommand::Throttle { id, bytes, dry_run, .. } => {
            service.throttle_operation(context, id, bytes, dry_run).await?
        }
        OperationCommand::Cancel { id, dry_run } => {
            service.cancel_operation(context, id, dry_run).await?
        }
    };
    output.print(&operation, || to_text(&operation))
}

/// Polls an operation and shows its progress until it ends. Returns its final state.
pub(super) async fn follow(session: &Session, id: u64) -> Result<OperationView, Failure> {
    let (mut bar, mut shown) = (None, 0);
    let (mut detail, mut polls) = (None, 0);
    loop {
        polls += 1;
        let operation = match session.service.describe_operation(&session.context, Some(id)).await {
            Ok(operation) if operation.ended_ms.is_some() => return Ok(operation),
            Err(error)
                if error.code() == Some(ErrorCode::ResourceNotFound)
                    && polls < POLLS_OF_PATIENCE =>
            {
                None
            }
            described => Some(described?),
        };
        if let Some(operation) = operation {
            let copied = operation.bytes_total.saturating_sub(operation.bytes_left).max(shown);
            bar.get_or_insert_with(|| Progress::start(Some(operation.bytes_total), "bytes"))
                .advance(copied - shown);
            shown = copied;
            if operation.detail != detail {
                (detail, polls) = (operation.detail, 0);
            } else if let Some(detail) = detail.as_ref().filter(|_| polls == POLLS_OF_PATIENCE) {
                say(escape(detail));
            }
        }
        sleep(POLL).await;
    }
}

pub(super) fn outcome(ended: &OperationView) -> Result<(), Failure> {
    let OperationView { id, state, detail, .. } = ended;
    match (*state, detail) {
        ("done", _) => Ok(()),
        (_, Some(reason)) => {
            Err(Failure::refused(escape(&format!("operation {id} {state}: {reason}"))))
        }
        _ => Err(Failure::refused(format!("operation {id} was {state}"))),
    }
}

fn to_row(it: &OperationView) -> [String; 6] {
    let moves = format!("{}/{}", it.moves_done, it.moves_total);
    [
        it.id.to_string(),
        it.state.to_owned(),
        utc(it.started_ms),
        it.principal.clone(),
        moves,
        it.description.clone(),
    ]
}

pub(super) fn to_text(it: &OperationView) -> String {
    let mut lines = vec![
        format!("operation {} {}: {}", it.id, it.state, it.description),
        format!(
            "moves     {} of {} done, {} in progress, {} skipped",
            it.moves_done, it.moves_total, it.moves_active, it.moves_skipped
        ),
        format!(
            "copied    {} of {}",
            Size(it.bytes_total.saturating_sub(it.bytes_left)),
            Size(it.bytes_total)
        ),
    ];
    lines.extend(it.throttle.map(|rate| format!("throttle  {rate} bytes per second and broker")));
    lines.extend(it.detail.clone());
    lines.iter().map(|line| escape(line) + "\n").collect()
}
