//! `kontiki txn`.

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Failure;
use super::output::{columns, count, escape, table, warn};
use super::session::Session;
use crate::cluster::transactions::TransactionDescription;

/// List, describe and abort transactions
#[derive(Debug, Args)]
pub(super) struct TxnArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: TxnCommand,
}

#[derive(Debug, Subcommand)]
enum TxnCommand {
    /// List transactional ids and their state
    #[command(after_help = "Example:\n  kontiki txn list --output json")]
    List,
    /// Show the producer, age and partitions of a transaction
    #[command(after_help = "Example:\n  kontiki txn describe billing-1")]
    Describe {
        /// Transactional id
        id: String,
    },
    /// Abort an open transaction and fence its producer, unblocking read_committed consumers
    #[command(after_help = "Example:\n  kontiki txn abort billing-1")]
    Abort {
        /// Transactional id
        id: String,
    },
}

pub(super) async fn run(args: TxnArgs) -> Result<(), Failure> {
    let Session { service, context, output } = &Session::open(&args.connect).await?;
    match args.command {
        TxnCommand::List => {
            let listed = service.list_transactions(context).await?;
            let shown = [("id", "id"), ("state", "state"), ("producer", "producer_id")];
            output.print(&listed, || {
                if listed.iter().all(|it| it.hanging_partitions.is_empty()) {
                    return columns(&listed, shown);
                }
                let rows = listed.iter().map(|it| {
                    let hanging = it.hanging_partitions.join(",");
                    [it.id.clone(), it.state.clone(), it.producer_id.to_string(), hanging]
                });
                table(["id", "state", "producer", "hanging"], rows)
            })
        }
        TxnCommand::Describe { id } => {
            let transaction = service.describe_transaction(context, &id).await?;
            warn((transaction.omitted_partitions > 0).then(|| {
                let partitions = count(transaction.omitted_partitions, "partition");
                format!("this leaves out {partitions} of topics that this user may not describe")
            }));
            output.print(&transaction, || to_text(&transaction))
        }
        TxnCommand::Abort { id } => {
            let abort = service.abort_transaction(context, &id).await?;
            warn(&abort.warnings);
            output.print(&abort, || match abort.aborted {
                true if !abort.hanging_partitions.is_empty() => format!(
                    "aborted the transaction of {} that was hanging in {}",
                    escape(&id),
                    escape(&abort.hanging_partitions.join(", "))
                ),
                true => format!("aborted the open transaction of {}", escape(&id)),
                false => format!("{} has no open transaction", escape(&id)),
            })
        }
    }
}

fn to_text(transaction: &TransactionDescription) -> String {
    let rows = [
        ("state", transaction.state.clone()),
        ("producer", format!("{} epoch {}", transaction.producer_id, transaction.producer_epoch)),
        ("timeout", format!("{} ms", transaction.timeout_ms)),
        ("open for", transaction.open_ms.map_or("-".to_owned(), |ms| format!("{ms} ms"))),
        ("partitions", transaction.partitions.join(", ")),
    ];
    let hanging = Some(transaction.hanging_partitions.join(", ")).filter(|it| !it.is_empty());
    let rows = rows.into_iter().chain(hanging.map(|it| ("hanging in", it)));
    table(["field", "value"], rows.map(|(field, value)| [field.to_owned(), value]))
}
