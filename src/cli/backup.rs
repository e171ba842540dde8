//! `kontiki backup`, and the options and output that it shares with `kontiki restore`.

mod location;
mod signals;

use std::cell::RefCell;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};

pub(super) use self::location::{BucketArgs, LocationArgs, Place, place};
pub(super) use self::signals::Signals;
use super::connect::Connect;
use super::error::Failure;
use super::output::{Output, Progress, count, escape, table, warn};
use super::review::confirm_loss;
use super::session::Session;
use super::utc::utc;
use crate::backup::{self, BackupRequest, Location, Observer, Part, Selection, Summary};
use crate::types::units::Size;

/// Back up a running cluster to a directory or a bucket, and inspect backups
#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Add a generation with records, group offsets, configs and access rules; copies only new records
    #[command(
        after_help = "Examples:\n  kontiki backup create /backups/prod --keep 14\n  kontiki backup create /backups/orders --topic 'orders-*' --skip acls,quotas\n  kontiki backup create s3://backups/prod --bucket-credentials environment"
    )]
    Create(CreateArgs),
    /// List the generations of a backup
    #[command(after_help = "Example:\n  kontiki backup list /backups/prod")]
    List {
        #[command(flatten)]
        location: LocationArgs,
        /// Output format
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Read every file and check its checksums; needs no cluster
    #[command(
        after_help = "Example:\n  kontiki backup verify /backups/prod\n\nExit codes: 0 intact, 10 damaged or incomplete."
    )]
    Verify {
        #[command(flatten)]
        location: LocationArgs,
        /// Only this generation [default: all]
        #[arg(long, value_name = "NUMBER")]
        generation: Option<u32>,
        /// Output format
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Remove one generation, and the files that no other needs; needs no cluster
    #[command(
        after_help = "Example:\n  kontiki backup remove /backups/prod --generation 12 --dry-run"
    )]
    Remove(RemoveArgs),
    /// Rebuild a lost or damaged index from the manifests; needs no cluster and removes nothing
    #[command(after_help = "Example:\n  kontiki backup repair /backups/prod --dry-run")]
    Repair {
        #[command(flatten)]
        location: LocationArgs,
        /// Show the generations that are found, but write nothing
        #[arg(long)]
        dry_run: bool,
        /// Output format
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
}

#[derive(Debug, Args)]
struct CreateArgs {
    #[command(flatten)]
    location: LocationArgs,
    #[command(flatten)]
    selection: SelectionArgs,
    /// Copy all records again, and reuse no file of an earlier generation
    #[arg(long)]
    full: bool,
    /// Afterwards, remove all but this many newest generations and the last one of each dropped topic [default: keep all]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// Let --keep remove the last generation of a deleted, re-created or unselected topic
    #[arg(long, requires = "keep")]
    prune_dropped: bool,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Debug, Args)]
struct RemoveArgs {
    #[command(flatten)]
    location: LocationArgs,
    /// Any generation but the newest
    #[arg(long, value_name = "NUMBER")]
    generation: u32,
    /// Show the generation, but remove nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask; a script needs this
    #[arg(long)]
    yes: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
}

#[derive(Debug, Args)]
pub(super) struct SelectionArgs {
    /// Only this topic, or those with a prefix, as in 'orders-*'; may be repeated [default: all]
    #[arg(long = "topic", value_name = "NAME", value_delimiter = ',')]
    topics: Vec<String>,
    /// Leave out this topic or prefix; may be repeated
    #[arg(long = "exclude-topic", value_name = "NAME", value_delimiter = ',')]
    excluded: Vec<String>,
    /// Leave out these parts
    #[arg(long, value_name = "PART,...", value_delimiter = ',', value_parser = part_parser())]
    skip: Vec<Part>,
}

fn part_parser() -> impl TypedValueParser<Value = Part> {
    PossibleValuesParser::new(Part::ALL.map(Part::name))
        .try_map(|name| Part::ALL.into_iter().find(|it| it.name() == name).ok_or("unknown part"))
}

impl From<SelectionArgs> for Selection {
    fn from(args: SelectionArgs) -> Self {
        Self { topics: args.topics, excluded: args.excluded, skipped: args.skip }
    }
}

/// Shows one progress bar for each step of a backup or restore. Dropping this value clears the bar.
#[derive(Debug, Default)]
pub(super) struct Bars(RefCell<Option<Progress>>);

impl Observer for Bars {
    fn begin(&self, step: &'static str, size: Option<u64>) {
        self.0.replace(Some(Progress::start(size, &format!("bytes {step}"))));
    }

    fn advance(&self, bytes: u64) {
        if let Some(progress) = &*self.0.borrow() {
            progress.advance(bytes);
        }
    }
}

pub(super) async fn run(args: BackupArgs) -> Result<(), Failure> {
    super::umask::close_to_others();
    let problems = match args.command {
        BackupCommand::Create(args) => return create(args).await,
        BackupCommand::Remove(args) => return remove(args).await,
        BackupCommand::Repair { location, dry_run, output } => {
            return repair(location, dry_run, output).await;
        }
        BackupCommand::List { location, output } => {
            let listing = at(location, backup::list).await?;
            output.print(&listing, || {
                with_problems(to_table(&listing.generations), &listing.problems)
            })?;
            listing.problems
        }
        BackupCommand::Verify { location, generation, output } => {
            let found = at(location, |it| backup::verify(it, generation, &Bars::default())).await?;
            output.print(&found, || {
                let text = format!(
                    "checked {} ({})\nintact generations: {}\ndamaged generations: {}",
                    count(found.files, "data file"),
                    Size(found.size),
                    numbers(&found.intact),
                    numbers(&found.damaged)
                );
                with_problems(text, &found.problems)
            })?;
            found.problems
        }
    };
    if problems.is_empty() { Ok(()) } else { Err(Failure::unhealthy()) }
}

/// Runs `work` on a backup location, without a cluster connection, and handles stop signals meanwhile.
async fn at<T>(
    location: LocationArgs,
    work: impl FnOnce(&Location) -> Result<T, backup::Error>,
) -> Result<T, Failure> {
    let location = location.read()?;
    Signals::of(&location)?.run(async { work(&location) }).await
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let CreateArgs { location, selection, full, keep, prune_dropped, connect } = args;
    let location = location.read()?;
    let Session { service, context, output } = &Session::open(&connect).await?;
    let request = BackupRequest {
        location,
        selection: selection.into(),
        full,
        keep: keep.map(Into::into),
        prune_dropped,
        scheduler: None,
    };
    let bars = Bars::default();
    let backup = Box::pin(service.back_up(context, &request, &bars));
    let report = Signals::of(&request.location)?.run(backup).await?;
    drop(bars);
    warn(&report.warnings);
    output.print(&report, || {
        let mut text =
            format!("wrote {}\ncopied {}", describe(&report.summary), Size(report.copied));
        if report.recopied_partitions > 0 {
            text += &format!(", {} from the start", count(report.recopied_partitions, "partition"));
        }
        if !report.removed_generations.is_empty() {
            text += &format!("\nremoved generations: {}", numbers(&report.removed_generations));
        }
        text
    })
}

async fn remove(args: RemoveArgs) -> Result<(), Failure> {
    let RemoveArgs { location, generation, dry_run, yes, output } = args;
    if !dry_run && !yes {
        confirm_loss(&format!("this removes generation {generation}"))?;
    }
    let removal = at(location, |it| backup::remove(it, generation, dry_run)).await?;
    let verb = if removal.removed { "removed" } else { "would remove" };
    output.print(&removal, || format!("{verb} {}", describe(&removal.summary)))
}

async fn repair(location: LocationArgs, dry_run: bool, output: Output) -> Result<(), Failure> {
    let repair = at(location, |it| backup::repair(it, dry_run)).await?;
    warn(&repair.warnings);
    output.print(&repair, || {
        let outcome = match (repair.needed, repair.repaired) {
            (false, _) => "the index is intact",
            (true, false) => "would rebuild the index",
            (true, true) => "rebuilt the index; check the data with `kontiki backup verify`",
        };
        format!("{outcome}\ngenerations: {}", numbers(&repair.generations))
    })
}

pub(super) fn describe(summary: &Summary) -> String {
    format!(
        "generation {} of {}: {} ({}), {}, {}, {}, {}",
        summary.generation,
        utc(summary.taken_ms),
        count(summary.topics, "topic"),
        Size(summary.size),
        count(summary.groups, "group"),
        count(summary.broker_configs, "broker config"),
        count(summary.acls, "ACL"),
        count(summary.quotas, "quota"),
    )
}

fn to_table(generations: &[Summary]) -> String {
    let rows = generations.iter().map(|it| {
        [
            it.generation.to_string(),
            utc(it.taken_ms),
            it.cluster_id.clone(),
            it.topics.to_string(),
            it.groups.to_string(),
            Size(it.size).to_string(),
        ]
    });
    let text = table(["generation", "taken", "cluster", "topics", "groups", "size"], rows);
    let kept = generations.last().into_iter().flat_map(|it| &it.forgotten).map(ToString::to_string);
    let notes = generations.iter().filter_map(|it| it.problem.clone()).chain(kept);
    notes.fold(text, |text, note| format!("{text}\n{}", escape(&note)))
}

fn with_problems(text: String, problems: &[String]) -> String {
    problems.iter().fold(text, |text, problem| format!("{text}\nproblem: {}", escape(problem)))
}

fn numbers(generations: &[u32]) -> String {
    let all: Vec<_> = generations.iter().map(ToString::to_string).collect();
    if all.is_empty() { "none".to_owned() } else { all.join(", ") }
}
