//! `kontiki topic protect`, `unprotect` and `protections`.

use clap::Args;

use crate::cli::error::Failure;
use crate::cli::output::{count, table, warn};
use crate::cli::session::Session;
use crate::controller::protection::ChangeProtection;
use crate::metadata::protection::Scope;

#[derive(Debug, Args)]
pub(super) struct ScopeArgs {
    /// Topic name
    #[arg(required_unless_present = "prefix", conflicts_with = "prefix")]
    name: Option<String>,
    /// All topics whose names begin with this text, including later ones
    #[arg(long)]
    prefix: Option<String>,
    /// Validate without changing anything
    #[arg(long)]
    dry_run: bool,
}

impl ScopeArgs {
    /// The scope, and whether this is a dry run.
    pub(super) fn into_parts(self) -> Result<(Scope, bool), Failure> {
        let scope = Scope::one_of(self.name, self.prefix)
            .ok_or_else(|| Failure::usage("give either a topic name or --prefix"))?;
        Ok((scope, self.dry_run))
    }
}

pub(super) async fn change(
    Session { service, context, output }: &Session,
    args: ScopeArgs,
    is_protected: bool,
) -> Result<(), Failure> {
    let (scope, dry_run) = args.into_parts()?;
    let request = ChangeProtection { scope, is_protected, dry_run };
    let update = service.change_protection(context, request).await?;
    warn(&update.warnings);
    output.print(&update, || {
        let subject = match &update.protection {
            scope @ Scope::Topic(_) => scope.to_string(),
            scope => format!("{scope} ({})", count(update.topic_count, "topic")),
        };
        match (is_protected, dry_run) {
            (true, _) if update.existed => format!("{subject} is protected already"),
            (true, true) => format!("would protect {subject}"),
            (true, false) => format!("protected {subject}"),
            (false, true) => format!("would unprotect {subject}"),
            (false, false) => format!("unprotected {subject}"),
        }
    })
}

pub(super) async fn list(session: &Session) -> Result<(), Failure> {
    session.warn_if_stale().await;
    let all = session.service.list_protections(&session.context).await?;
    session.output.print(&all, || {
        let rows = all.iter().map(|it| [it.protection.to_string(), it.topic_count.to_string()]);
        table(["protection", "topics"], rows)
    })
}
