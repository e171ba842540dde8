//! `kontiki fsck`: the whole data directory of a stopped node.
//!
//! Locks the directory, checks everything in it, says what is wrong and what can be done, and does it when told to. What
//! cannot be mended without another replica is left as it is.

mod journal;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};

use super::error::Failure;
use super::log::refuse_many_nodes;
use super::output::{Output, Progress, count, table};
use crate::broker::membership::previous_life::kept_page_cache;
use crate::quorum::{check, directory, peek};
use crate::storage::inspect::{Fault, Finding, Verified, is_partition, read};
use crate::storage::repair::{self, Repair, leftovers, repair_of};
use crate::storage::survey::{self, Restore, Survey};
use crate::storage::{Owner, origin};
use crate::telemetry;
use crate::types::random;

/// Check, and optionally repair, the data directory of a stopped node
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  kontiki fsck kontiki-data/node-1\n  kontiki fsck /var/kontiki --log-dir /disk1/logs --log-dir /disk2/logs --repair --dry-run\n\nExit codes: 0 clean or fully repaired, 10 problems remain, 1 the node is running.\n--repair replays the journal, rebuilds indexes and checkpoints, truncates a torn write beyond the recovery point,\nand removes leftover temporary files. It never removes a readable record."
)]
pub(super) struct FsckArgs {
    /// The directory that contains the node's `meta`: `data.dir`, `metadata.log.dir` or one of `log.dirs`
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// A directory of the node's `log.dirs`; may be repeated [default: DIR if it is a log directory, else DIR/logs]
    #[arg(long = "log-dir", value_name = "DIR")]
    log_dirs: Vec<PathBuf>,
    /// Apply the proposed repairs
    #[arg(long)]
    repair: bool,
    /// With --repair: list the repairs without applying them
    #[arg(long, requires = "repair")]
    dry_run: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
}

impl FsckArgs {
    /// Those that were named are there.
    fn log_dirs(&self) -> Result<Vec<PathBuf>, Failure> {
        if self.log_dirs.is_empty() {
            return Ok(default_log_dirs(&self.dir));
        }
        match self.log_dirs.iter().find(|dir| !dir.is_dir()) {
            Some(missing) => {
                Err(Failure::refused(format!("{} is not a directory", missing.display())))
            }
            None => Ok(self.log_dirs.clone()),
        }
    }
}

/// The log directory of the node whose metadata is in `home`. A dedicated controller has none.
pub(super) fn default_log_dirs(home: &Path) -> Vec<PathBuf> {
    let dir = origin::default_log_dir(home);
    let is_expected = dir.exists() || !peek::is_controller_only(&home.join(origin::META));
    Vec::from_iter(is_expected.then_some(dir))
}

pub(super) fn run(args: &FsckArgs) -> Result<(), Failure> {
    // Damage over which the store of the metadata log restarts the process is logged before it does.
    telemetry::init_logging();
    if !args.dir.is_dir() {
        return Err(Failure::refused(format!("{} is not a directory", args.dir.display())));
    }
    refuse_many_nodes(&args.dir)?;
    let log_dirs = args.log_dirs()?;
    let meta = args.dir.join("meta");
    let ours = peek::identity(&meta)
        .and_then(|(node_id, cluster_id)| Some(Owner { node_id, cluster_id: cluster_id? }));
    for dir in log_dirs.iter().filter(|_| args.repair) {
        origin::refuse_kafka(dir, ours).map_err(Failure::refused)?;
    }
    let refused = |error: String| Failure::refused(format!("{error}; nothing was changed"));
    // Held until the end.
    let _lock = check::lock(&meta).map_err(|error| refused(error.to_string()))?;
    let mut report = Report { kept_page_cache: kept_page_cache(&log_dirs), ..Report::default() };
    for dir in &log_dirs {
        let lock = repair::lock(dir).map_err(|error| refused(error.to_string()))?;
        report.locks.extend(lock.map(|lock| (dir.clone(), lock)));
    }

    report.replays = args.repair && !args.dry_run;
    report.metadata(&meta).map_err(refused)?;
    for dir in &log_dirs {
        report.log_dir(dir)?;
    }
    report.missing_partitions();
    if args.repair && !args.dry_run {
        report.issues.iter_mut().for_each(Issue::repair);
    }
    args.output.print(&report.to_json(), || report.to_text())?;
    // What waits to be deleted is there after any clean stop.
    let is_fine = report
        .issues
        .iter()
        .all(|issue| issue.what == LEFTOVER || matches!(issue.outcome, Outcome::Repaired));
    if is_fine { Ok(()) } else { Err(Failure::unhealthy()) }
}

#[derive(Default)]
struct Report {
    metadata: Option<check::Checked>,
    partitions: BTreeSet<String>,
    records: u64,
    size: u64,
    issues: Vec<Issue>,
    /// The lock file of each log directory.
    locks: BTreeMap<PathBuf, File>,
    kept_page_cache: bool,
    /// Partition directories that had records and are gone.
    missing: Vec<PathBuf>,
    /// Journals are replayed before their partitions are checked.
    replays: bool,
    journals: Vec<journal::Seen>,
}

/// One thing that is wrong.
struct Issue {
    what: &'static str,
    path: PathBuf,
    position: Option<u64>,
    reason: String,
    plan: Plan,
    outcome: Outcome,
}

enum Plan {
    /// In the directory of a partition, or in a log directory.
    Repair(PathBuf, Repair),
    Restore(Restore),
    /// Of a journal; done before the other checks.
    Replay(&'static str),
    /// Only people can.
    Advice(&'static str),
}

enum Outcome {
    Open,
    Repaired,
    Failed(String),
}

const LEFTOVER: &str = "leftover";
/// Whether there is another replica, only the cluster knows.
const FROM_REPLICA: &str = "start the node: when it detects the damage, it repairs the partition from another replica in sync; if there is none, restore the file, or accept the loss with `kontiki partition recover`";
const IDENTITY: &str = "write a new file with the two lines `version: 0` and `topic_id: ID`, using the ID from `kontiki topic describe`; or start the node, which restores it or repairs the partition";
const AT_START: &str = "start the node: it corrects this";
const LOG_DIRS: &str = "pass each directory of log.dirs with --log-dir, or mount the disk";
const RESTORE: &str = "mount or restore the metadata directory; or, while the other voters run, start the node with the \
    same node id, after `kontiki quorum reset` if it asks for that";

impl Issue {
    fn new(what: &'static str, path: &Path, reason: impl Into<String>, plan: Plan) -> Self {
        let (path, reason) = (path.to_path_buf(), reason.into());
        Self { what, path, position: None, reason, plan, outcome: Outcome::Open }
    }

    fn of(dir: &Path, finding: &Finding) -> Self {
        let plan = match repair_of(finding) {
            Some(repair) => Plan::Repair(dir.to_path_buf(), repair),
            None if finding.fault == Fault::Index => {
                Plan::Advice("remove it: the next start recreates it")
            }
            None if finding.fault == Fault::Identity => Plan::Advice(IDENTITY),
            None => Plan::Advice(FROM_REPLICA),
        };
        let what = finding.fault.name();
        let issue = Self::new(what, &finding.path, finding.reason.clone(), plan);
        Self { position: finding.position, ..issue }
    }

    fn repair(&mut self) {
        let done = match &self.plan {
            Plan::Repair(dir, repair) => repair::repair(dir, repair),
            Plan::Restore(restore) => restore.execute(),
            Plan::Advice(_) | Plan::Replay(_) => return,
        };
        self.outcome = match done {
            Ok(()) => Outcome::Repaired,
            Err(error) => Outcome::Failed(error.to_string()),
        };
    }

    fn plan(&self) -> String {
        match &self.plan {
            Plan::Advice(advice) | Plan::Replay(advice) => (*advice).to_owned(),
            Plan::Restore(restore) => restore.describe().to_owned(),
            Plan::Repair(_, Repair::Reindex(_)) => "rebuild the indexes".to_owned(),
            Plan::Repair(_, Repair::CutTail(_)) => "truncate it".to_owned(),
            Plan::Repair(_, Repair::RewriteEpochs) => "rebuild it from the batches".to_owned(),
            Plan::Repair(_, Repair::Remove(_)) => "remove it".to_owned(),
            Plan::Repair(_, Repair::RemoveLeftovers) => "remove them".to_owned(),
        }
    }
}

impl Report {
    fn metadata(&mut self, meta: &Path) -> Result<(), String> {
        if !meta.exists() {
            let reason = "there is no metadata directory";
            self.issues.push(Issue::new("metadata", meta, reason, Plan::Advice(RESTORE)));
            return Ok(());
        }
        let scratch = std::env::temp_dir().join(format!("kontiki-fsck-{}", random::uuid()));
        #[cfg(not(feature = "simulation"))]
        crate::quorum::allow_restart_with_copy(&scratch);
        let checked = check::check(meta, &scratch);
        let _ = fs::remove_dir_all(&scratch);
        match checked {
            Ok(checked) => self.metadata = Some(checked),
            Err(directory::Error::Io { path, source }) if path.starts_with(&scratch) => {
                return Err(format!(
                    "cannot copy the metadata to {}: {source}; set TMPDIR to a writable directory with free space",
                    scratch.display()
                ));
            }
            Err(error) => {
                let reason = error.to_string();
                self.issues.push(Issue::new("metadata", meta, reason, Plan::Advice(RESTORE)));
            }
        }
        Ok(())
    }

    fn log_dir(&mut self, dir: &Path) -> Result<(), Failure> {
        let entries = match fs::read_dir(dir) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                // A node that never was in a cluster has none.
                if self.metadata.as_ref().is_some_and(|metadata| metadata.cluster_id.is_some()) {
                    let reason = "there is no such log directory";
                    self.issues.push(Issue::new("log.dirs", dir, reason, Plan::Advice(LOG_DIRS)));
                }
                return Ok(());
            }
            Err(error) => {
                let problem = format!("cannot list {}: {error}", dir.display());
                return Err(Failure::refused(problem));
            }
        };
        let mut survey = Survey::read(dir, self.locks.get(dir), self.kept_page_cache)?;
        if let Some(check::Checked { node_id, cluster_id: Some(cluster_id), .. }) = self.metadata
            && let Some(reason) = survey.find_ownership_problem(Owner { cluster_id, node_id })?
        {
            self.issues.push(Issue::new("log.dirs", dir, reason, Plan::Advice(LOG_DIRS)));
        } else {
            self.journal(dir, &survey)?;
        }
        // A replay may have created partition directories.
        let entries = fs::read_dir(dir).unwrap_or(entries);
        let mut paths: Vec<PathBuf> =
            entries.filter_map(|entry| entry.ok().map(|entry| entry.path())).collect();
        paths.sort_unstable();
        let progress = Progress::start(Some(paths.len() as u64), "entries");
        for path in paths {
            if path.is_dir() && is_partition(&path) {
                if let Some(seen) = survey.verify(&path)? {
                    self.partition(&path, &seen);
                }
            } else if path.is_file() && !survey.mismatches.iter().any(|it| it.path == path) {
                self.file(dir, &path);
            }
            progress.advance(1);
        }
        self.missing.extend(survey.missing()?);
        self.issues.extend(survey.mismatches.into_iter().map(|found| {
            let plan = found.restore.map_or(Plan::Advice(AT_START), Plan::Restore);
            Issue::new(found.kind, &found.path, found.reason, plan)
        }));
        Ok(())
    }

    /// After all log directories, because a partition may have been moved between them.
    fn missing_partitions(&mut self) {
        for path in &self.missing {
            if !self.partitions.contains(&*path.file_name().unwrap_or_default().to_string_lossy()) {
                let (what, reason) = (Fault::Records.name(), "the partition directory is missing");
                self.issues.push(Issue::new(what, path, reason, Plan::Advice(FROM_REPLICA)));
            }
        }
    }

    fn partition(&mut self, path: &Path, seen: &Verified) {
        self.records += seen.records;
        self.size += seen.size;
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if !self.partitions.insert(name) {
            let reason = "the partition is in another log directory, too";
            let advice = "start the node: it keeps the newer copy and sets the other one aside";
            self.issues.push(Issue::new("identity", path, reason, Plan::Advice(advice)));
        }
        self.issues.extend(seen.findings.iter().map(|finding| Issue::of(path, finding)));
        // What makes files anew must be able to read what they tell of.
        let lost: Vec<&Finding> =
            seen.findings.iter().filter(|finding| finding.fault == Fault::Records).collect();
        for issue in self.issues.iter_mut().filter(|issue| issue.path.starts_with(path)) {
            let needs_lost = match issue.plan {
                Plan::Repair(_, Repair::RewriteEpochs | Repair::CutTail(_) | Repair::Remove(_)) => {
                    !lost.is_empty()
                }
                Plan::Repair(_, Repair::Reindex(_)) => {
                    lost.iter().any(|lost| lost.path.file_stem() == issue.path.file_stem())
                }
                _ => false,
            };
            if needs_lost {
                issue.plan = Plan::Advice(FROM_REPLICA);
            }
        }
        let left = leftovers(&seen.files).len();
        // They may be all that is left of a missing segment.
        if left > 0 && lost.is_empty() {
            let plan = Plan::Repair(path.to_path_buf(), Repair::RemoveLeftovers);
            let reason = format!("{} no longer needed", count(left, "file"));
            self.issues.push(Issue::new(LEFTOVER, path, reason, plan));
        }
    }

    /// A checkpoint of a log directory. A node goes without one that is damaged: it reads more at start.
    fn file(&mut self, dir: &Path, path: &Path) {
        let remove = || Plan::Repair(dir.to_path_buf(), Repair::Remove(path.to_path_buf()));
        if survey::is_temporary(path) {
            self.issues.push(Issue::new(
                LEFTOVER,
                path,
                "left by an interrupted operation",
                remove(),
            ));
        } else if survey::is_checkpoint(path)
            && let Err(error) = read(path)
        {
            self.issues.push(Issue::new("checkpoint", path, error.to_string(), remove()));
        }
    }

    fn to_json(&self) -> Value {
        let issues = self.issues.iter().map(|issue| {
            let (repaired, error) = match &issue.outcome {
                Outcome::Open => (false, None),
                Outcome::Repaired => (true, None),
                Outcome::Failed(error) => (false, Some(error)),
            };
            json!({
                "what": issue.what,
                "path": issue.path,
                "position": issue.position,
                "reason": issue.reason,
                "plan": issue.plan(),
                "repairable": !matches!(issue.plan, Plan::Advice(_)),
                "repaired": repaired,
                "error": error,
            })
        });
        json!({
            "node_id": self.metadata.as_ref().map(|metadata| metadata.node_id),
            "cluster_id": self.metadata.as_ref().and_then(|m| m.cluster_id).map(|id| id.to_string()),
            "last_metadata_index": self.metadata.as_ref().and_then(|m| m.last_index),
            "partitions": self.partitions.len(),
            "records": self.records,
            "size": self.size,
            "journals": self.journals.iter().map(journal::Seen::to_json).collect::<Value>(),
            "issues": issues.collect::<Value>(),
        })
    }

    fn to_text(&self) -> String {
        let whose = match &self.metadata {
            Some(metadata) => format!("node {}", metadata.node_id),
            None => "unknown node".to_owned(),
        };
        let partitions = count(self.partitions.len(), "partition");
        let (records, size) = (self.records, self.size);
        let mut text: String = self.journals.iter().map(journal::Seen::to_line).collect();
        text += &format!("{whose}: {partitions}, {records} records, {size} bytes: ");
        if self.issues.is_empty() {
            return text + "clean";
        }
        text += &count(self.issues.len(), "finding");
        text.push('\n');
        let rows = self.issues.iter().map(|issue| {
            let at =
                issue.position.map_or(String::new(), |position| format!(" at byte {position}"));
            let done = match &issue.outcome {
                Outcome::Open => issue.plan(),
                Outcome::Repaired => "done: ".to_owned() + &issue.plan(),
                Outcome::Failed(error) => format!("FAILED: {error}"),
            };
            [
                issue.what.to_owned(),
                format!("{}{at}", issue.path.display()),
                issue.reason.clone(),
                done,
            ]
        });
        text + &table(["what", "where", "why", "plan"], rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{NodeId, Uuid};

    fn args(dir: &Path, log_dirs: Vec<PathBuf>) -> FsckArgs {
        let dir = dir.to_path_buf();
        FsckArgs { dir, log_dirs, repair: false, dry_run: false, output: Output::Table }
    }

    #[test]
    fn a_log_directory_that_is_missing_is_not_clean() {
        let dir = tempfile::tempdir().unwrap();
        let (there, missing) = (dir.path().to_path_buf(), dir.path().join("logs"));
        assert!(args(dir.path(), vec![there.clone(), missing.clone()]).log_dirs().is_err());
        assert_eq!(args(dir.path(), vec![there.clone()]).log_dirs().unwrap(), [there]);
        assert_eq!(args(dir.path(), Vec::new()).log_dirs().unwrap()[0], missing);

        for (cluster_id, expected) in [(None, 0), (Some(Uuid([1; 16])), 1)] {
            let node_id = NodeId(1);
            let metadata =
                check::Checked { node_id, cluster_id, snapshot_index: None, last_index: None, member_count: 0 };
            let mut report = Report { metadata: Some(metadata), ..Report::default() };
            report.log_dir(&missing).unwrap();
            assert_eq!(report.issues.len(), expected);
        }
    }

    /// It may be the last replica.
    #[test]
    fn nobody_is_told_to_remove_records() {
        let dir = tempfile::tempdir().unwrap();
        let partition = dir.path().join("codecs-0");
        fs::create_dir(&partition).unwrap();
        let kafka = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/kafka-4.4/codecs-0");
        for file in fs::read_dir(kafka).unwrap().map(|file| file.unwrap()) {
            fs::copy(file.path(), partition.join(file.file_name())).unwrap();
        }
        let log = partition.join("00000000000000000000.log");
        let mut bytes = fs::read(&log).unwrap();
        bytes[100] ^= 1;
        fs::write(&log, bytes).unwrap();
        fs::remove_file(partition.join("partition.metadata")).unwrap();
        let mut report = Report::default();
        report.log_dir(dir.path()).unwrap();
        let mut plans: Vec<String> = report.issues.iter().map(Issue::plan).collect();
        plans.sort_unstable();
        assert_eq!(plans, [FROM_REPLICA, IDENTITY]);
        assert!(!plans.iter().any(|plan| plan.contains("remove")), "{plans:?}");
    }
}
