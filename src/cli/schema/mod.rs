//! `kontiki schema`: the built-in schema registry, over the connection to the cluster.

mod change;
mod import;
pub(super) mod rehearsal;
pub(super) mod remote;
mod show;
pub(super) mod version;

use clap::{Args, Subcommand};
use kontiki_schemas::registry::LEVELS;
use kontiki_server::schema::Selector;

use self::change::{Candidate, DeleteArgs, Scope, Setting};
use self::remote::Remote;
use self::version::parse_subject;
use super::connect::Connect;
use super::error::Failure;

/// Manage the schemas of the built-in registry
#[derive(Debug, Args)]
pub(super) struct SchemaArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: SchemaCommand,
}

#[derive(Debug, Subcommand)]
enum SchemaCommand {
    /// List the subjects with their latest versions, or the versions of one subject
    #[command(
        after_help = "Examples:\n  kontiki schema list\n  kontiki schema list orders-value --deleted"
    )]
    List {
        /// List the versions of this subject
        #[arg(value_parser = parse_subject)]
        subject: Option<String>,
        /// Include what is soft-deleted
        #[arg(long)]
        deleted: bool,
    },
    /// Print a schema
    #[command(
        after_help = "Examples:\n  kontiki schema get orders-value > order.avsc\n  kontiki schema get orders-value:2\n  kontiki schema get 17 --output json"
    )]
    Get {
        /// SUBJECT for its latest version, SUBJECT:VERSION or ID
        schema: Selector,
        /// Also find a soft-deleted version, as an ID always does
        #[arg(long)]
        deleted: bool,
    },
    /// Add a file as the next version of a subject, unless the subject has it
    #[command(
        after_help = "Examples:\n  kontiki schema register orders-value order.avsc\n  kontiki schema register orders-value order.proto --reference money.proto=money:1"
    )]
    Register {
        #[command(flatten)]
        candidate: Candidate,
        /// Show what would happen, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Check that a file is valid and compatible with a subject, and change nothing
    #[command(
        after_help = "Example:\n  kontiki schema check orders-value order.avsc\n\nExits with 1 if it is not, and names each field and rule."
    )]
    Check(Candidate),
    /// Delete a subject or one version; its records stay readable until --permanent
    #[command(
        after_help = "Examples:\n  kontiki schema delete orders-value 2\n  kontiki schema delete orders-value --dry-run"
    )]
    Delete(DeleteArgs),
    /// Show or set the compatibility level of the registry or a subject
    #[command(
        after_help = "Examples:\n  kontiki schema compatibility\n  kontiki schema compatibility orders-value --set FULL"
    )]
    Compatibility {
        /// The new level
        #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true, group = "change")]
        set: Option<String>,
        #[command(flatten)]
        scope: Scope,
    },
    /// Show or set whether the registry or a subject accepts changes
    #[command(
        after_help = "Examples:\n  kontiki schema mode\n  kontiki schema mode orders-value --set READONLY"
    )]
    Mode {
        /// The new mode
        #[arg(long, value_name = "MODE", ignore_case = true, group = "change")]
        #[arg(value_parser = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"])]
        set: Option<String>,
        #[command(flatten)]
        scope: Scope,
    },
    /// Copy another registry, with its ids and version numbers
    #[command(
        after_help = "Examples:\n  kontiki schema import http://localhost:8085 --dry-run\n  kontiki schema import https://registry.example.com --command-config login.properties\n\nRun it again to continue after an interruption, or to copy newer versions."
    )]
    Import(import::ImportArgs),
}

pub(super) async fn run(SchemaArgs { connect, command }: SchemaArgs) -> Result<(), Failure> {
    let (client, properties) = connect.client_and_properties().await?;
    let (remote, output) = (&Remote::new(&client.admin()), connect.output);
    match command {
        SchemaCommand::List { subject, deleted } => {
            show::list(remote, output, subject.as_deref(), deleted).await
        }
        SchemaCommand::Get { schema, deleted } => show::get(remote, output, schema, deleted).await,
        SchemaCommand::Register { candidate, dry_run } => {
            candidate.register(remote, output, dry_run).await
        }
        SchemaCommand::Check(candidate) => candidate.check(remote, output).await,
        SchemaCommand::Delete(args) => args.run(remote, output).await,
        SchemaCommand::Compatibility { set, scope } => {
            scope.run(remote, output, Setting::Level, set).await
        }
        SchemaCommand::Mode { set, scope } => scope.run(remote, output, Setting::Mode, set).await,
        SchemaCommand::Import(args) => Box::pin(args.run(remote, output, &properties)).await,
    }
}
