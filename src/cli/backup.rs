//! `kontiki backup`, and the options and output that it shares with `kontiki restore`.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Failure;
use super::output::{Output, Progress, count, escape, table, warn};
use super::session::Session;
use super::utc::utc;
use crate::service::cluster::backup::{self, BackupRequest, Observer, Part, Selection, Summary};
use crate::types::units::Size;

/// Back up a running cluster to a directory, and inspect backups
#[derive(Debug, Args)]
pub(super) struct BackupArgs {
    #[command(subcommand)]
    command: BackupCommand,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Add a generation with records, configs, group offsets, ACLs and quotas; copies only new records
    #[command(
        after_help = "Examples:\n  kontiki backup create /backups/prod --keep 14\n  kontiki backup create /backups/orders --topic 'orders-*' --skip acls,quotas"
    )]
    Create(CreateArgs),
    /// List the generations in a directory
    #[command(after_help = "Example:\n  kontiki backup list /backups/prod")]
    List {
        /// The backup directory
        #[arg(value_parser = local_directory())]
        dir: PathBuf,
        /// Output format
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Read every file and check its checksums; needs no cluster
    #[command(
        after_help = "Example:\n  kontiki backup verify /backups/prod\n\nExit codes: 0 intact, 10 damaged or incomplete."
    )]
    Verify {
        /// The backup directory
        #[arg(value_parser = local_directory())]
        dir: PathBuf,
        /// Only this generation [default: all]
        #[arg(long, value_name = "NUMBER")]
        generation: Option<u32>,
        /// Output format
        #[arg(long, value_enum, default_value_t = Output::Table)]
        output: Output,
    },
    /// Rebuild a lost or damaged index from the manifests; needs no cluster and removes nothing
    #[command(after_help = "Example:\n  kontiki backup repair /backups/prod --dry-run")]
    Repair {
        /// The backup directory
        #[arg(value_parser = local_directory())]
        dir: PathBuf,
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
    /// A new or empty directory, or one with backups of this cluster
    #[arg(value_parser = local_directory())]
    dir: PathBuf,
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

/// Refuses `s3://bucket/x`, `host:path` and `~/x`, which would be directories below the current one.
pub(super) fn local_directory() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| {
        let problem = why_not_local(&path.to_string_lossy(), |first| Path::new(first).is_dir());
        match problem {
            Some(why) => Err(format!("{why}; for a directory with this name, begin it with ./")),
            None => Ok(path),
        }
    })
}

/// `exists` is asked about the first component.
fn why_not_local(path: &str, exists: impl Fn(&str) -> bool) -> Option<&'static str> {
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    let is_url = first.ends_with(':') && rest.starts_with('/');
    if !is_url && exists(first) {
        return None;
    }
    if first.starts_with('~') {
        return Some("the shell did not expand ~, so write the full path");
    }
    let names_host = first.split_once(':').is_some_and(|(before, after)| !is_time(before, after));
    (is_url || names_host || first.starts_with(r"\\"))
        .then_some("backups are in a local or mounted directory, not at a URL or on another host")
}

/// Whether a colon between these texts separates hours and minutes.
fn is_time(before: &str, after: &str) -> bool {
    before.ends_with(|it: char| it.is_ascii_digit())
        && after.bytes().take_while(u8::is_ascii_digit).count() == 2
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

impl From<backup::Error> for Failure {
    fn from(error: backup::Error) -> Self {
        match error {
            backup::Error::Cluster(error) => error.into(),
            other => Self::refused(escape(&other.to_string())),
        }
    }
}

/// One progress bar for each step. Dropping it clears the bar.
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
    let problems = match args.command {
        BackupCommand::Create(args) => return create(args).await,
        BackupCommand::Repair { dir, dry_run, output } => return repair(&dir, dry_run, output),
        BackupCommand::List { dir, output } => {
            let listing = backup::list(&dir)?;
            output.print(&listing, || {
                with_problems(to_table(&listing.generations), &listing.problems)
            })?;
            listing.problems
        }
        BackupCommand::Verify { dir, generation, output } => {
            let found = backup::verify(&dir, generation, &Bars::default())?;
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

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let CreateArgs { dir, selection, full, keep, prune_dropped, connect } = args;
    let Session { service, context, output } = &Session::open(&connect).await?;
    let request = BackupRequest {
        dir,
        selection: selection.into(),
        full,
        keep: keep.map(Into::into),
        prune_dropped,
    };
    let report = service.back_up(context, &request, &Bars::default()).await?;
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

fn repair(dir: &Path, dry_run: bool, output: Output) -> Result<(), Failure> {
    let repair = backup::repair(dir, dry_run)?;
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
    table(["generation", "taken", "cluster", "topics", "groups", "size"], rows)
}

fn with_problems(text: String, problems: &[String]) -> String {
    problems.iter().fold(text, |text, problem| format!("{text}\nproblem: {}", escape(problem)))
}

fn numbers(generations: &[u32]) -> String {
    let all: Vec<_> = generations.iter().map(ToString::to_string).collect();
    if all.is_empty() { "none".to_owned() } else { all.join(", ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_means_another_place_is_refused_unless_it_exists() {
        for path in [
            "nas:backups/prod",
            "s3:bucket/x",
            "nas1:2026/x",
            "host:/x",
            "me@host:x",
            "~/bk",
            "~me",
            r"\\nas\share",
            r"C:\bk",
        ] {
            assert!(why_not_local(path, |_| false).is_some(), "{path}");
            assert_eq!(why_not_local(path, |_| true), None, "{path}");
            assert_eq!(why_not_local(&format!("./{path}"), |_| false), None, "{path}");
        }
        for path in ["backup-10:30", "2026-03-14T15:09:26+01:00/x", "/mnt/a:b", "a/b:c", "bk~"] {
            assert_eq!(why_not_local(path, |_| false), None, "{path}");
        }
        assert!(why_not_local("s3://bucket/x", |_| true).is_some());
    }
}
