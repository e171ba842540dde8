//! `kontiki doctor`: checks this host and a cluster, and says what to change.

mod cluster;
mod host;
mod security;

use clap::{Args, ValueEnum};
use serde::Serialize;

use super::connect::Connect;
use super::error::Failure;
use super::output::{count, escape};
use super::server::SettingsArgs;

const HELP: &str = "Examples:
  kontiki doctor
  kontiki doctor /etc/kontiki/server.properties --bootstrap node1:9092
  kontiki doctor /etc/kontiki/server.properties --only host --output json

Give a node's settings as for `kontiki server` to check them and the node's disks, and run it as the node's user.
It changes nothing: the sync test writes to an unnamed temporary file.
The exit code is 10 if there is a problem, and 0 if there are only warnings.";

/// Check this host and a cluster, and say what to change
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(super) struct DoctorArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Run only one group of checks
    #[arg(long, value_enum, value_name = "SCOPE")]
    only: Option<Scope>,
    #[command(flatten)]
    connect: Connect,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Scope {
    /// Kernel, limits, and the settings and disks of a node
    Host,
    /// Health, replication, racks, balance and addresses
    Cluster,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    Ok,
    Skipped,
    Warning,
    Problem,
}

#[derive(Debug, Serialize)]
struct Finding {
    /// The name of the check, which is stable so that scripts can use it.
    check: &'static str,
    /// The code of the cluster condition, if this finding reports one.
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    status: Status,
    found: String,
    /// What the user should change; `None` if nothing, or if `found` already says so.
    advice: Option<String>,
}

impl Finding {
    fn new(check: &'static str, status: Status, found: impl Into<String>) -> Self {
        Self { check, code: None, status, found: found.into(), advice: None }
    }

    fn ok(check: &'static str, found: impl Into<String>) -> Self {
        Self::new(check, Status::Ok, found)
    }

    fn advising(self, status: Status, advice: impl Into<String>) -> Self {
        Self { status, advice: Some(advice.into()), ..self }
    }

    fn warn_if(self, is_bad: bool, advice: impl Into<String>) -> Self {
        if is_bad { self.advising(Status::Warning, advice) } else { self }
    }
}

#[derive(Debug, Serialize)]
struct Report {
    problems: usize,
    warnings: usize,
    findings: Vec<Finding>,
}

pub(super) async fn run(args: DoctorArgs) -> Result<(), Failure> {
    if args.only == Some(Scope::Cluster) && !args.settings.is_empty() {
        return Err(Failure::usage("a node's settings are not checked with --only cluster"));
    }
    let (mut findings, mut topology) = (Vec::new(), None);
    if args.only != Some(Scope::Cluster) {
        (findings, topology) = host::check(&args.settings)?;
    }
    if args.only != Some(Scope::Host) {
        findings.extend(Box::pin(cluster::check(&args.connect, topology.as_ref())).await?);
    }
    let with = |status| findings.iter().filter(|it| it.status == status).count();
    let (problems, warnings) = (with(Status::Problem), with(Status::Warning));
    let report = Report { problems, warnings, findings };
    args.connect.output.print(&report, || to_text(&report))?;
    if problems == 0 { Ok(()) } else { Err(Failure::unhealthy()) }
}

fn to_text(report: &Report) -> String {
    let mut text = String::new();
    for Finding { check, code, status, found, advice } in &report.findings {
        let status = match status {
            Status::Ok => "ok",
            Status::Skipped => "skipped",
            Status::Warning => "WARNING",
            Status::Problem => "PROBLEM",
        };
        let code = code.as_ref().map(|it| format!(" [{}]", escape(it))).unwrap_or_default();
        text += &format!("{status:<9}{check:<13}{}{code}\n", escape(found));
        if let Some(advice) = advice {
            text += &format!("{:22}-> {}\n", "", escape(advice));
        }
    }
    format!("{text}\n{}, {}", count(report.problems, "problem"), count(report.warnings, "warning"))
}
