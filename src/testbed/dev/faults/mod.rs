//! `kontiki dev fault`: faults that clients see (`docs/testing-applications.md`).

mod chaos;
mod rule;
mod table;

use std::path::Path;

use clap::{Args, Subcommand};
use serde_json::Value;
use tokio::net::UnixStream;

pub(super) use self::chaos::Chaos;
use self::rule::{Fault, Rule};
pub(super) use self::table::{Faults, Order, socket_beside};
use super::control::{self, Connection};
use crate::cli::error::Failure;
use crate::cli::output::{Output, table};

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:\n  kontiki dev fault lose-ack --topic orders --times 1\n  kontiki dev fault error --api OffsetCommit --code REBALANCE_IN_PROGRESS --probability 0.1\n  kontiki dev fault delay --delay 2s --client-id checkout\n  kontiki dev fault rebalance --group billing"
)]
pub(super) struct FaultArgs {
    #[command(subcommand)]
    command: Option<FaultCommand>,
    #[command(flatten)]
    fault: Fault,
}

#[derive(Debug, Subcommand)]
enum FaultCommand {
    /// Show the faults, and how often each has hit
    #[command(after_help = "Example:\n  kontiki dev fault list --output json")]
    List,
    /// Remove one fault, or all but those of --chaos
    #[command(after_help = "Example:\n  kontiki dev fault clear")]
    Clear {
        /// As in the list
        id: Option<u64>,
    },
}

pub(super) async fn run(
    args: FaultArgs,
    data: Option<&Path>,
    output: Output,
) -> Result<(), Failure> {
    let order = match args.command {
        Some(FaultCommand::List) => Order::List,
        Some(FaultCommand::Clear { id }) => Order::Clear(id),
        None => Order::Add(Box::new(Rule::new(args.fault).map_err(Failure::usage)?.fault)),
    };
    let supervisor = control::find(data).await?;
    let asked = async {
        let mut table =
            Connection::new(UnixStream::connect(socket_beside(&supervisor.socket()?)).await?);
        table.send(&order).await?;
        table.receive::<Result<Value, String>>().await
    };
    let list = asked
        .await
        .map_err(|error| Failure::unreachable(format!("cannot reach `kontiki dev`: {error}")))?
        .map_err(Failure::refused)?;
    output.print(&list, || list_text(&list["faults"]))
}

fn list_text(faults: &Value) -> String {
    let row = |it: &Value| {
        let text = |key: &str| it[key].as_str().map_or_else(|| it[key].to_string(), str::to_owned);
        let options = ["code", "delay", "topic", "group", "client_id", "times", "probability"]
            .into_iter()
            .filter(|key| !it[key].is_null());
        [
            text("id"),
            text("kind"),
            text("hits"),
            Vec::from_iter(options.map(|key| format!("{key}={}", text(key)))).join(" "),
            text("apis"),
        ]
    };
    table(
        ["id", "fault", "hits", "options", "requests"],
        faults.as_array().into_iter().flatten().map(row),
    )
}
