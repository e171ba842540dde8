//! `kontiki acl`: list, add and remove ACLs.

pub(super) mod explain;
mod selection;
mod values;

use clap::{Args, Subcommand};

use self::selection::Selection;
use super::connect::Connect;
use super::error::Failure;
use super::output::{escape, table, warn};
use super::review::{confirm_change, reviewed};
use super::session::Session;
use crate::cluster::acls::AclChange;
use crate::metadata::security::AclBinding;
use crate::service::review::{Concern, Intent, Review, names};
use crate::service::wording::pattern;
use crate::types::text::count;

/// List, add and remove ACLs
#[derive(Debug, Args)]
pub(super) struct AclArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: Box<AclCommand>,
}

#[derive(Debug, Subcommand)]
enum AclCommand {
    /// List all ACLs, or those that apply to a user or resource (including wildcards and prefixes)
    #[command(
        after_help = "Examples:\n  kontiki acl list\n  kontiki acl list --user alice --topic orders"
    )]
    List(Selection),
    /// Allow or deny operations
    #[command(
        after_help = "Examples:\n  kontiki acl add --user alice --producer --topic orders\n  kontiki acl add --user bob --consumer --topic-prefix orders- --group billing\n  kontiki acl add --user bob --deny --operation all --topic payroll --host 10.8.0.0/16\n  kontiki acl add --principal Role:payments --consumer --topic orders --group payments.audit"
    )]
    Add {
        #[command(flatten)]
        selection: Selection,
        /// Show what would be added
        #[arg(long)]
        dry_run: bool,
        /// On a terminal, do not ask before taking a permission from your own user
        #[arg(long)]
        yes: bool,
    },
    /// Remove the matching Allow ACLs, or with --deny the matching Deny ACLs
    #[command(
        after_help = "Examples:\n  kontiki acl remove --user alice --producer --topic orders\n  kontiki acl remove --user bob --yes\n\nNames are compared exactly: --topic orders removes no prefix or wildcard ACL."
    )]
    Remove(RemoveArgs),
}

#[derive(Debug, Args)]
struct RemoveArgs {
    #[command(flatten)]
    selection: Selection,
    /// Confirm a removal that omits the user, resource or operation, opens a resource to every client, or lifts a link's fence; on a terminal, do not ask
    #[arg(long)]
    yes: bool,
    /// Succeed if no ACL matches
    #[arg(long)]
    if_exists: bool,
    /// Show what would be removed
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(args: AclArgs) -> Result<(), Failure> {
    match *args.command {
        AclCommand::List(selection) => {
            let filters = selection.listing_filters().map_err(Failure::usage)?;
            warn(selection.likely_typos());
            let session = Session::open(&args.connect).await?;
            session.warn_if_stale().await;
            let acls = session.service.list_acls(&session.context, &filters).await?;
            session.output.print(&acls, || to_table(&acls))
        }
        AclCommand::Add { selection, dry_run, yes } => {
            let acls = selection.bindings().map_err(Failure::usage)?;
            let review = Review::from_iter(acls.iter().map(names::new_acl));
            if let Some(mistake) = review.mistake() {
                return Err(Failure::usage(escape(mistake)));
            }
            let session = Session::open(&args.connect).await?;
            let add = async |intent: Intent| {
                let mut change = session
                    .service
                    .add_acls(&session.context, acls.clone(), intent.is_dry_run())
                    .await?;
                let review = std::mem::take(&mut change.review);
                Ok((change, review))
            };
            let change = reviewed(dry_run, yes, add).await?;
            let verb = if dry_run { "would add" } else { "added" };
            print(&session, &change, verb, "these ACLs already exist")
        }
        AclCommand::Remove(removal) => remove(&args.connect, removal).await,
    }
}

async fn remove(connect: &Connect, args: RemoveArgs) -> Result<(), Failure> {
    const NO_MATCH: &str = "no ACL matches";
    let filters = args.selection.removal_filters().map_err(Failure::usage)?;
    warn(args.selection.likely_typos());
    let session = Session::open(connect).await?;
    session.warn_if_stale().await;
    let plan = session.service.plan_acl_removal(&session.context, &filters).await?;
    if plan.acls.is_empty() && !args.dry_run {
        session.service.require_current(&session.context).await?;
        session.service.confirm_revocation(&session.context).await?;
    }
    if plan.acls.is_empty() && !args.if_exists {
        return Err(Failure::refused(format!(
            "{NO_MATCH}; names are compared exactly, and Deny ACLs need --deny; see `kontiki acl list`"
        )));
    }
    warn(plan.review.texts());
    if args.dry_run || plan.acls.is_empty() {
        return print(&session, &plan, "would remove", NO_MATCH);
    }
    if !args.yes
        && (plan.review.first(&[Concern::Exposure, Concern::Dependency]).is_some()
            || !args.selection.is_complete())
    {
        print(&session, &plan, "would remove", NO_MATCH)?;
        return Err(Failure::usage("nothing was removed; repeat the command with --yes"));
    }
    if !args.yes && plan.review.needs_confirmation() {
        confirm_change()?;
    }
    let change = session.service.remove_acls(&session.context, plan).await?;
    print(&session, &change, "removed", NO_MATCH)
}

fn print(session: &Session, change: &AclChange, verb: &str, if_empty: &str) -> Result<(), Failure> {
    session.output.print(change, || match change.acls.len() {
        0 => if_empty.to_owned(),
        number => format!("{verb} {}\n\n{}", count(number, "ACL"), to_table(&change.acls)),
    })
}

pub(super) fn to_table(acls: &[AclBinding]) -> String {
    let rows = acls.iter().map(|acl| {
        let AclBinding { permission, principal, operation, host, .. } = acl;
        [
            format!("{permission:?}"),
            principal.clone(),
            format!("{operation:?}"),
            pattern(acl),
            host.clone(),
        ]
    });
    table(["permission", "principal", "operation", "resource", "host"], rows)
}
