//! `kontiki schema import`: copies another registry over REST.
//!
//! Invariant: an id or a version number never changes, and no schema is written while the plan has a conflict.

mod modes;
mod plan;
mod source;

use std::collections::BTreeMap;

use clap::Args;
use kontiki_tools::cli::registry_settings;
use serde_json::Value;

use self::modes::Modes;
use self::plan::Plan;
use self::source::Source;
use super::remote::Remote;
use crate::cli::backup::Signals;
use crate::cli::error::Failure;
use crate::cli::output::{Output, Progress, count, escape, warn};

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// The other registry; its login and TLS settings go in --command-config, as schema.registry.*
    url: String,
    /// Show the plan, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Exit with 0 instead of 10 if something is left out, such as a context or a rule set
    #[arg(long)]
    partial: bool,
}

impl ImportArgs {
    pub(super) async fn run(
        self,
        remote: &Remote,
        output: Output,
        properties: &BTreeMap<String, String>,
    ) -> Result<(), Failure> {
        let settings = registry_settings(Some(&self.url), properties)?
            .ok_or_else(|| Failure::usage("the URL is empty"))?;
        // Before the long read, in case the registry is off.
        remote.setting("mode", None).await?;
        let source = Source::read(settings).await?;
        let modes = Modes::read(remote, &source).await?;
        let mut plan = Plan::new(remote, &source, &modes).await?;
        warn(&plan.warnings);
        warn(plan.left_out.iter().map(|it| format!("left out: {it}")));
        let mut outcome = refuse_conflicts(&plan);
        if outcome.is_ok() && !plan.changes.is_empty() {
            for call in modes.closing().iter().chain(plan.changes.iter().flat_map(|it| &it.calls)) {
                remote.authorize(call).await?;
            }
        }
        if !self.dry_run {
            let signals = Signals::default().watching()?;
            let writes = outcome.is_ok() && !plan.changes.is_empty();
            if writes {
                outcome = Box::pin(copy(remote, &source, &modes, &signals, &mut plan)).await;
            }
            let restored = modes.restore(remote, writes).await.inspect_err(|_| {
                warn(["the registry may still be in IMPORT mode; run the import again to end it"]);
            });
            outcome = outcome.and(restored.map_err(Failure::from));
            plan.applied = outcome.is_ok();
        }
        outcome.and(output.print(&plan, || plan_text(&plan)))?;
        if plan.left_out.is_empty() || self.partial { Ok(()) } else { Err(Failure::unhealthy()) }
    }
}

async fn copy(
    remote: &Remote,
    source: &Source,
    modes: &Modes,
    signals: &Signals,
    plan: &mut Plan,
) -> Result<(), Failure> {
    // Not interrupted, because a call in flight could overtake the one that undoes it.
    for call in modes.closing() {
        remote.ask::<Value>(call).await?;
    }
    // Until now, a registration could take an id.
    *plan = signals.run(Plan::new(remote, source, modes)).await?;
    refuse_conflicts(plan)?;
    let progress = Progress::start(Some(plan.changes.len() as u64), "changes");
    let write = async {
        for change in &plan.changes {
            for call in &change.calls {
                remote.ask::<Value>(call.clone()).await?;
            }
            progress.advance(1);
        }
        Ok::<_, Failure>(())
    };
    signals
        .run(write)
        .await
        .inspect_err(|_| warn(["the import is incomplete; another run continues it"]))
}

fn refuse_conflicts(plan: &Plan) -> Result<(), Failure> {
    if plan.problems.is_empty() {
        return Ok(());
    }
    let lines = String::from_iter(plan.problems.iter().map(|it| format!("\n  {}", escape(it))));
    Err(Failure::refused(format!("cannot import; nothing was copied:{lines}")))
}

fn plan_text(plan: &Plan) -> String {
    let lines = plan
        .changes
        .iter()
        .map(|it| escape(&format!("{}: {}", plan::label(it.subject.as_deref()), it.detail)) + "\n");
    format!(
        "{}{} {}; {} already here, {} left out.",
        String::from_iter(lines),
        if plan.applied { "Applied" } else { "Planned" },
        count(plan.changes.len(), "change"),
        count(plan.present, "version"),
        plan.left_out.len(),
    )
}
