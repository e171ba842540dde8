//! `kontiki restore`: restores a backup into a cluster, with every record at its original offset.

use clap::Args;

use super::backup::{Bars, LocationArgs, SelectionArgs, Signals, describe};
use super::connect::Connect;
use super::error::Failure;
use super::output::{say, table, warn};
use super::pairs::parse_config;
use super::session::Session;
use crate::backup::{RestoreReport, RestoreRequest};
use crate::types::units::Size;

/// Restore a backup into a new cluster, or single topics into any, with every record at its offset
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  kontiki restore /backups/prod --bootstrap new1:9092 --dry-run\n  kontiki restore /backups/prod --bootstrap new1:9092\n  kontiki restore /backups/prod --generation 12 --topic orders\n  kontiki restore /backups/prod --topic orders --as orders-restored\n  kontiki restore s3://logs/prod --bucket-credentials environment   # remote.storage.url, with scheduled backups\n\nWith --topic, only topics and their group offsets are restored."
)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    location: LocationArgs,
    /// The generation to restore [default: the newest]
    #[arg(long, value_name = "NUMBER")]
    generation: Option<u32>,
    #[command(flatten)]
    selection: SelectionArgs,
    /// Restore the topic of --topic under this name, beside its original, without group offsets or ACLs
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Replicas of every topic that is created [default: as in the backup]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Set this config on every restored topic; may be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = parse_config)]
    configs: Vec<(String, String)>,
    /// Continue into topics that exist, if they are empty or hold only the beginning of this backup
    #[arg(long)]
    resume: bool,
    /// Restore what is readable of an incomplete or damaged generation, and name the rest
    #[arg(long)]
    partial: bool,
    /// Restore records although the retention of their topic will delete them
    #[arg(long)]
    accept_loss: bool,
    /// Verify the backup, check the cluster and show the plan, but write nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
}

pub(super) async fn run(args: RestoreArgs) -> Result<(), Failure> {
    let RestoreArgs {
        location,
        generation,
        selection,
        new_name,
        replication_factor,
        configs,
        resume,
        partial,
        accept_loss,
        ..
    } = args;
    let (location, selection) = (location.read()?, selection.into());
    let request = RestoreRequest {
        location,
        generation,
        selection,
        new_name,
        replication_factor,
        configs,
        resume,
        partial,
        accepts_loss: accept_loss,
    };
    let Session { service, context, output } = &Session::open(&args.connect).await?;
    let signals = Signals::of(&request.location)?;
    let plan =
        signals.run(Box::pin(service.plan_restore(context, &request, &Bars::default()))).await?;
    warn(&plan.report.warnings);
    let warned = plan.report.warnings.len();
    let report = if args.dry_run {
        plan.report
    } else {
        let generation = plan.report.summary.generation;
        let bars = Bars::default();
        let restored =
            signals.watching()?.run(Box::pin(service.restore(context, plan, &bars))).await;
        drop(bars);
        restored.inspect_err(|_| {
            say(format_args!(
                "The restore is incomplete. To continue it, repeat the command with --resume --generation {generation}."
            ));
        })?
    };
    warn(&report.warnings[warned..]);
    output.print(&report, || to_text(&report))
}

fn to_text(report: &RestoreReport) -> String {
    let rows = report.topic_details.iter().map(|topic| {
        [
            match &topic.original {
                Some(original) => format!("{} (copy of {original})", topic.name),
                None => topic.name.clone(),
            },
            topic.partitions.to_string(),
            topic.replication_factor.to_string(),
            Size(topic.size).to_string(),
            if topic.existed { "resume" } else { "create" }.to_owned(),
        ]
    });
    format!(
        "{}\n\n{} {}{}",
        table(["topic", "partitions", "replicas", "size", "action"], rows),
        if report.restored { "restored" } else { "would restore" },
        if report.summary.left_out.is_empty() { "" } else { "a part of " },
        describe(&report.summary)
    )
}
