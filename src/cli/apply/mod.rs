//! `kontiki apply` and `kontiki export`: topics, subjects, ACLs, users and quotas as a file (`docs/apply.md`).
//!
//! `apply` plans the changes, shows them, has the cluster validate them, and then makes them. It keeps no state, so a
//! run can be repeated, and several can run at once.

mod dry_run;
pub(super) mod export;
mod file;
mod limits;
mod manifest;
mod plan;
mod prefix;
mod protections;
mod roles;
mod steps;
mod subjects;
mod syntax;
mod users;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::future::LocalBoxFuture;
use kontiki_testbed::dev;

pub(super) use self::manifest::Manifest;
use self::plan::{Action, Plan};
use self::prefix::Prefix;
use super::connect::Connect;
use super::error::Failure;
use super::output::{count, escape, warn};
use super::review::confirm_change;
use crate::client::{Admin, Client};
use crate::cluster::ClusterService;
use crate::metadata::security::ScramMechanism;
use crate::service::RequestContext;
use crate::types::time;

/// Make topics, subjects, roles, ACLs, users, quotas and limits match YAML or JSON files
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  kontiki apply cluster.yaml --dry-run\n  kontiki apply cluster.yaml\n  kontiki apply cluster.yaml --check --prune\n  kontiki apply payments/*.yaml --prefix payments. --prune"
)]
pub(super) struct ApplyArgs {
    #[command(flatten)]
    connect: Connect,
    /// A file, as `kontiki export` prints it; the sections of several are joined
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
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

#[derive(Debug, Clone, Default, Args)]
struct Options {
    /// Change, check and prune only what is under this prefix, such as payments.; other entries in a file are an error
    #[arg(long, value_parser = Prefix::of_topics)]
    prefix: Option<Prefix>,
    /// Delete what the file's sections do not list, and reset the configs that its topics do not list
    #[arg(long)]
    prune: bool,
    /// Allow changes that delete records, such as a shorter retention or the pruning of a topic
    #[arg(long)]
    accept_loss: bool,
    /// Set the passwords of users that exist without comparing them
    #[arg(long)]
    update_passwords: bool,
    /// Leave the passwords of users that exist as they are
    #[arg(long, conflicts_with = "update_passwords")]
    keep_passwords: bool,
    /// With --prune, keep the topics and subjects that start with this text, such as those of a Kafka Streams application; may be repeated
    #[arg(long, value_name = "PREFIX", requires = "prune", value_parser = Prefix::of_any_name)]
    keep_prefix: Vec<Prefix>,
    /// On a terminal, do not ask before a change that has a serious warning; also confirms entries that match nobody, and the changes of roles that need it
    #[arg(long)]
    yes: bool,
    /// The SCRAM user and mechanism that this command logs in with.
    #[arg(skip)]
    login: Option<(String, ScramMechanism)>,
}

impl Options {
    fn prefix(&self) -> &Prefix {
        self.prefix.as_ref().unwrap_or(Prefix::ALL)
    }

    /// Whether a topic or subject with this name is deleted if the file does not list it.
    fn prunes(&self, name: &str) -> bool {
        self.prune
            && self.prefix().has_name(name)
            && !self.keep_prefix.iter().any(|it| it.has_name(name))
    }

    /// The same for an entry of another kind, to which `--keep-prefix` applies only together with `--prefix`.
    fn prunes_entry(&self, is_under: impl Fn(&Prefix) -> bool) -> bool {
        self.prune
            && self
                .prefix
                .as_ref()
                .is_none_or(|prefix| is_under(prefix) && !self.keep_prefix.iter().any(is_under))
    }

    /// The same for a user and its quotas. The user `payments` stays, because it is under `payments.` and `payments-`.
    fn prunes_user(&self, name: &str) -> bool {
        self.prefix().has_name(name) && self.prunes_entry(|it| it.has_principal(name))
    }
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

    /// Plans the changes, has the cluster validate them, and prints the warnings.
    async fn plan(&self, manifest: &Manifest, options: &Options) -> Result<Plan, Failure> {
        let plan = self.validated(manifest, options).await?;
        warn(&plan.warnings);
        Ok(plan)
    }

    async fn draft(&self, manifest: &Manifest, options: &Options) -> Result<Plan, Failure> {
        self.service.require_current(&self.context).await?;
        Box::pin(plan::plan(self, manifest, options)).await
    }

    async fn validated(&self, manifest: &Manifest, options: &Options) -> Result<Plan, Failure> {
        let mut plan = self.draft(manifest, options).await?;
        loop {
            let mut refusals = steps::run(self, &plan.changes, true).await?;
            Box::pin(dry_run::review(self, &mut plan, &mut refusals)).await?;
            // A change is also refused if another run has made it meanwhile.
            if !refusals.is_empty()
                && let Some(rest) = self.rest_of(&plan, manifest, options).await
            {
                plan = rest;
                continue;
            }
            plan.problems.extend(plan.describe(refusals));
            return Ok(plan);
        }
    }

    /// Plans again. `None` unless less is left to do, and only on the subjects of `plan`: so retries end, and delete
    /// nothing that was not reviewed.
    async fn rest_of(&self, plan: &Plan, manifest: &Manifest, options: &Options) -> Option<Plan> {
        let rest = self.draft(manifest, options).await.ok()?;
        let known = BTreeSet::from_iter(plan.changes.iter().map(|it| &it.subject));
        // A user that another run has created still gets its password with `--update-passwords`.
        let work = |plan: &Plan| {
            plan.changes.len()
                + plan.changes.iter().filter(|it| it.action == Action::Create).count()
        };
        (rest.changes.iter().all(|it| known.contains(&it.subject)) && work(&rest) < work(plan))
            .then_some(rest)
    }

    async fn carry_out(
        &self,
        manifest: &Manifest,
        options: &Options,
        plan: &mut Plan,
    ) -> Result<(), Failure> {
        const PARTIAL: &str = "some changes may have been made, and another run continues";
        refuse(manifest, plan, UNCHANGED)?;
        let mut rest = None;
        plan.problems = loop {
            let current = rest.as_ref().unwrap_or(&*plan);
            let refusals =
                steps::run(self, &current.changes, false).await.inspect_err(|_| warn([PARTIAL]))?;
            if refusals.is_empty() {
                break Vec::new();
            }
            match self.rest_of(current, manifest, options).await.filter(|it| it.problems.is_empty())
            {
                Some(next) => rest = Some(next),
                None => break current.describe(refusals),
            }
        };
        plan.applied = plan.problems.is_empty();
        refuse(manifest, plan, PARTIAL)?;
        if manifest.acls.is_some() || manifest.roles.is_some() || manifest.users.is_some() {
            self.service.confirm_revocation(&self.context).await?;
        }
        Ok(())
    }
}

const UNCHANGED: &str = "nothing was changed";

fn refuse(manifest: &Manifest, plan: &Plan, outcome: &str) -> Result<(), Failure> {
    match String::from_iter(plan.problems.iter().map(|it| format!("\n  {}", escape(it)))).as_str() {
        "" => Ok(()),
        problems => Err(Failure::refused(format!("cannot apply {manifest}; {outcome}:{problems}"))),
    }
}

/// Reads the manifest of `kontiki dev --apply`.
pub(super) fn read_for_dev(path: &std::path::Path) -> Result<Box<dyn dev::Manifest>, Failure> {
    Ok(Box::new(Manifest::read(&[path.to_owned()])?))
}

impl dev::Manifest for Manifest {
    fn converge<'a>(&'a self, client: &'a Client) -> LocalBoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let target = Target::of(client);
            let options = &Options::default();
            target.carry_out(self, options, &mut target.plan(self, options).await?).await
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

pub(super) async fn run(mut args: ApplyArgs) -> Result<(), Failure> {
    if let Some(ambiguity) = args.options.prefix().ambiguity().filter(|_| args.options.prune) {
        return Err(Failure::usage(format!("cannot prune: {ambiguity}")));
    }
    let manifest = Manifest::read(&args.files)?;
    args.options.prefix().confine(&manifest)?;
    let start = time::now();
    let (client, security) = args.connect.client_and_security().await?;
    args.options.login =
        security.scram_login().map(|(name, mechanism)| (name.to_owned(), mechanism));
    let target = Target::of(&client);
    if let Some(wanted) = args.wait_for_brokers {
        Box::pin(wait_for_brokers(&target.admin, wanted, start, args.connect.timeout())).await?;
    }
    let mut plan = Box::pin(target.plan(&manifest, &args.options)).await?;
    let outcome = if args.check {
        warn(&plan.problems);
        if plan.changes.is_empty() && plan.problems.is_empty() && !plan.differs {
            Ok(())
        } else {
            Err(Failure::unhealthy())
        }
    } else if args.dry_run {
        refuse(&manifest, &plan, UNCHANGED)
    } else {
        if plan.needs_confirmation && plan.problems.is_empty() && !args.options.yes {
            confirm_change()?;
        }
        Box::pin(target.carry_out(&manifest, &args.options, &mut plan)).await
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
