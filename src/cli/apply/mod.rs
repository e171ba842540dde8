//! `kontiki apply` and `kontiki export`: topics, subjects, ACLs, users and quotas as a file (`docs/apply.md`).
//!
//! `apply` plans the changes, shows them, has the cluster validate them, and then makes them. It keeps no state, so a
//! run can be repeated.

pub(super) mod export;
mod file;
mod manifest;
mod plan;
mod steps;
mod subjects;
mod syntax;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::future::LocalBoxFuture;
use kontiki_testbed::dev;

pub(super) use self::manifest::Manifest;
use self::plan::{Action, Plan};
use super::connect::Connect;
use super::error::Failure;
use super::output::{count, escape, warn};
use crate::client::{Admin, Client};
use crate::cluster::ClusterService;
use crate::service::RequestContext;
use crate::types::time;

/// Make topics, subjects, ACLs, users and quotas match a YAML or JSON file
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  kontiki apply cluster.yaml --dry-run\n  kontiki apply cluster.yaml\n  kontiki apply cluster.yaml --check --prune"
)]
pub(super) struct ApplyArgs {
    #[command(flatten)]
    connect: Connect,
    /// The file, as `kontiki export` prints it
    file: PathBuf,
    /// Show the plan, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// As --dry-run, but exit with 10 if the cluster differs
    #[arg(long, conflicts_with = "update_passwords")]
    check: bool,
    /// First wait, within --timeout, until this many brokers are active, so that new topics get all their replicas
    #[arg(long, value_name = "COUNT")]
    wait_for_brokers: Option<usize>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Clone, Copy, Default, Args)]
struct Options {
    /// Delete what the file's sections do not list, and reset the configs that its topics do not list
    #[arg(long)]
    prune: bool,
    /// Allow changes that delete records, such as a shorter retention or the pruning of a topic
    #[arg(long)]
    accept_loss: bool,
    /// Also set the passwords of users that exist
    #[arg(long)]
    update_passwords: bool,
}

struct Target {
    admin: Admin,
    service: ClusterService,
    context: RequestContext,
}

impl Target {
    fn of(client: &Client) -> Self {
        let (service, context) = ClusterService::remote(client.admin());
        Self { admin: client.admin(), service, context }
    }

    async fn plan(&self, manifest: &Manifest, options: Options) -> Result<Plan, Failure> {
        self.service.require_current(&self.context).await?;
        let mut plan = plan::plan(self, manifest, options).await?;
        plan.problems.extend(steps::run(self, &plan.changes, true).await?);
        warn(&plan.warnings);
        Ok(plan)
    }

    async fn carry_out(&self, manifest: &Manifest, plan: &mut Plan) -> Result<(), Failure> {
        const PARTIAL: &str = "some changes may have been made, and another run continues";
        refuse(manifest, plan, UNCHANGED)?;
        plan.problems =
            steps::run(self, &plan.changes, false).await.inspect_err(|_| warn([PARTIAL]))?;
        plan.applied = plan.problems.is_empty();
        refuse(manifest, plan, PARTIAL)
    }
}

const UNCHANGED: &str = "nothing was changed";

fn refuse(manifest: &Manifest, plan: &Plan, outcome: &str) -> Result<(), Failure> {
    match String::from_iter(plan.problems.iter().map(|it| format!("\n  {}", escape(it)))).as_str() {
        "" => Ok(()),
        problems => Err(Failure::refused(format!(
            "cannot apply {}; {outcome}:{problems}",
            manifest.path.display()
        ))),
    }
}

/// Reads the manifest of `kontiki dev --apply`.
pub(super) fn read_for_dev(path: &std::path::Path) -> Result<Box<dyn dev::Manifest>, Failure> {
    Ok(Box::new(Manifest::read(path)?))
}

impl dev::Manifest for Manifest {
    fn converge<'a>(&'a self, client: &'a Client) -> LocalBoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let target = Target::of(client);
            target.carry_out(self, &mut target.plan(self, Options::default()).await?).await
        })
    }
}

async fn wait_for_brokers(
    admin: &Admin,
    wanted: usize,
    start: Instant,
    timeout: Duration,
) -> Result<(), Failure> {
    const POLL: Duration = Duration::from_millis(250);
    loop {
        let is_late = time::now() - start >= timeout;
        match admin
            .describe_cluster()
            .await
            .map(|view| view.brokers.values().filter(|it| !it.fenced).count())
        {
            Ok(active) if active >= wanted => return Ok(()),
            Ok(active) if is_late => {
                let seconds = timeout.as_secs();
                return Err(Failure::unreachable(format!(
                    "only {active} of {wanted} brokers are active after {seconds} s; {UNCHANGED}"
                )));
            }
            Err(error) if is_late || !error.may_be_outage() => return Err(error.into()),
            _ => tokio::time::sleep(POLL).await,
        }
    }
}

pub(super) async fn run(args: ApplyArgs) -> Result<(), Failure> {
    let manifest = Manifest::read(&args.file)?;
    let start = time::now();
    let target = Target::of(&args.connect.client().await?);
    if let Some(wanted) = args.wait_for_brokers {
        Box::pin(wait_for_brokers(&target.admin, wanted, start, args.connect.timeout())).await?;
    }
    let mut plan = Box::pin(target.plan(&manifest, args.options)).await?;
    let outcome = if args.check {
        warn(&plan.problems);
        if plan.changes.is_empty() && plan.problems.is_empty() {
            Ok(())
        } else {
            Err(Failure::unhealthy())
        }
    } else if args.dry_run {
        refuse(&manifest, &plan, UNCHANGED)
    } else {
        Box::pin(target.carry_out(&manifest, &mut plan)).await
    };
    outcome.and(args.connect.output.print(&plan, || plan_text(&plan)))
}

fn plan_text(plan: &Plan) -> String {
    let mut lines = Vec::new();
    for it in &plan.changes {
        let sign = match it.action {
            Action::Create => '+',
            Action::Change => '~',
            Action::Delete => '-',
        };
        lines.push(format!("{sign} {}", escape(&it.subject)));
        lines.extend(it.details.iter().map(|it| format!("    {}", escape(it))));
    }
    lines.push(match count(plan.changes.len(), "change") {
        _ if plan.changes.is_empty() && plan.problems.is_empty() => "No changes.".to_owned(),
        changes if plan.applied => format!("Applied {changes}."),
        changes => format!("Planned {changes}."),
    });
    lines.join("\n")
}
