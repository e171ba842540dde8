//! `kontiki role`: list, create and delete roles, and change their members.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde::de::IntoDeserializer;

use super::acl::to_table;
use super::connect::Connect;
use super::error::Failure;
use super::output::{escape, table, warn};
use super::review::confirm_change;
use super::session::Session;
use crate::cluster::roles::{RoleUpdate, Template, template_acls};
use crate::controller::roles::{ChangeRole, RoleChange, check_member, check_role_name};
use crate::metadata::security::AclBinding;
use crate::types::text::count;

/// Give users and groups shared rights
#[derive(Debug, Args)]
pub(super) struct RoleArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: Box<RoleCommand>,
}

#[derive(Debug, Subcommand)]
enum RoleCommand {
    /// List the roles and their members
    #[command(after_help = "Example:\n  kontiki role list")]
    List,
    /// Show a role's members and ACLs
    #[command(after_help = "Example:\n  kontiki role describe payments")]
    Describe {
        /// The role
        #[arg(value_parser = name)]
        name: String,
    },
    /// Create a role, with the ACLs of a template
    #[command(
        after_help = "Examples:\n  kontiki role create payments --template owner --prefix payments.\n  kontiki role create auditors --template viewer --member Group:audit\n\nAdd other rights with `kontiki acl add --principal Role:NAME`."
    )]
    Create {
        #[command(flatten)]
        target: Target,
        /// viewer (reads no records), producer, consumer, owner, or admin (the whole cluster)
        #[arg(long, value_parser = template)]
        template: Option<Template>,
        /// The template's rights apply to the topics, groups and transactional ids that start with this text
        #[arg(long, requires = "template")]
        prefix: Option<String>,
        /// A first member, as User:NAME or Group:NAME; repeatable
        #[arg(long, value_parser = member)]
        member: Vec<String>,
    },
    /// Add members; their open connections get the role's rights at once
    #[command(
        after_help = "Example:\n  kontiki role add-member payments Group:team-payments User:billing"
    )]
    AddMember(Members),
    /// Remove members; their open connections lose the role's rights at once
    #[command(after_help = "Example:\n  kontiki role remove-member payments User:billing")]
    RemoveMember(Members),
    /// Delete a role and its ACLs
    #[command(after_help = "Example:\n  kontiki role delete payments --dry-run")]
    Delete(Target),
}

#[derive(Debug, Args)]
struct Target {
    /// The role
    #[arg(value_parser = name)]
    name: String,
    /// Show what would change
    #[arg(long)]
    dry_run: bool,
    /// Confirm a change that locks you out, opens a resource or gives stored ACLs an effect; on a terminal, do not ask
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Args)]
struct Members {
    #[command(flatten)]
    target: Target,
    /// User:NAME, or Group:NAME for a group of the identity provider
    #[arg(required = true, value_parser = member)]
    members: Vec<String>,
}

fn name(text: &str) -> Result<String, String> {
    check_role_name(text).map(|()| text.to_owned()).map_err(|it| it.message)
}

fn member(text: &str) -> Result<String, String> {
    check_member(text).map(|()| text.to_owned()).map_err(|it| it.message)
}

fn template(text: &str) -> Result<Template, serde::de::value::Error> {
    Template::deserialize(text.into_deserializer())
}

pub(super) async fn run(args: RoleArgs) -> Result<(), Failure> {
    let (Target { name, dry_run, yes }, change) = match *args.command {
        RoleCommand::List => return list(&args.connect).await,
        RoleCommand::Describe { name } => return describe(&args.connect, &name).await,
        RoleCommand::Create { target, template, prefix, member } => {
            let acls = template_acls(&target.name, template, prefix.as_deref());
            let acls = acls.map_err(|it| Failure::usage(it.message))?;
            (target, RoleChange::Create { members: member.into_iter().collect(), acls })
        }
        RoleCommand::AddMember(it) => {
            (it.target, RoleChange::AddMembers(BTreeSet::from_iter(it.members)))
        }
        RoleCommand::RemoveMember(it) => {
            (it.target, RoleChange::RemoveMembers(BTreeSet::from_iter(it.members)))
        }
        RoleCommand::Delete(target) => (target, RoleChange::Delete),
    };
    let (request, session) =
        (ChangeRole { name, change, dry_run }, Session::open(&args.connect).await?);
    let plan = session.service.plan_role_change(&session.context, &request).await?;
    warn(&plan.warnings);
    if !dry_run && !yes {
        if plan.obstacle().is_some() {
            return Err(Failure::usage("nothing was changed; repeat the command with --yes"));
        }
        if plan.review.needs_confirmation() {
            confirm_change()?;
        }
    }
    let shown = plan.warnings.len();
    let update = session.service.change_role(&session.context, &request, plan).await?;
    warn(&update.warnings[shown..]);
    session.output.print(&update, || outcome(&request, &update))
}

async fn list(connect: &Connect) -> Result<(), Failure> {
    let session = Session::open(connect).await?;
    session.warn_if_stale().await;
    let roles = session.service.list_roles(&session.context).await?;
    let rows =
        roles.iter().map(|it| [it.name.clone(), it.acl_count.to_string(), joined(&it.members)]);
    session.output.print(&roles, || table(["name", "acls", "members"], rows))
}

async fn describe(connect: &Connect, name: &str) -> Result<(), Failure> {
    let session = Session::open(connect).await?;
    session.warn_if_stale().await;
    let role = session.service.describe_role(&session.context, name).await?;
    session.output.print(&role, || contents(format!("role {name}"), &role.members, &role.acls))
}

fn outcome(request: &ChangeRole, RoleUpdate { name, effect, .. }: &RoleUpdate) -> String {
    let verb = |done: &str, planned: &str| match request.dry_run {
        true => format!("would {planned}"),
        false => done.to_owned(),
    };
    let acls = Vec::from_iter(effect.added_acls.union(&effect.removed_acls).cloned());
    let members = &effect.added_members | &effect.removed_members;
    match request.change {
        RoleChange::Create { .. } => {
            contents(format!("{} role {name}", verb("created", "create")), &members, &acls)
        }
        RoleChange::Delete => {
            contents(format!("{} role {name}", verb("deleted", "delete")), &members, &acls)
        }
        RoleChange::AddMembers(_) if members.is_empty() => {
            format!("role {name} has these members already")
        }
        RoleChange::AddMembers(_) => {
            escape(&format!("{} {} to role {name}", verb("added", "add"), joined(&members)))
        }
        RoleChange::RemoveMembers(_) => {
            escape(&format!("{} {} from role {name}", verb("removed", "remove"), joined(&members)))
        }
    }
}

fn contents(title: String, members: &BTreeSet<String>, acls: &[AclBinding]) -> String {
    let head =
        format!("{title} with {}\nmembers: {}", count(acls.len(), "ACL"), escape(&joined(members)));
    if acls.is_empty() { head } else { format!("{head}\n\n{}", to_table(acls)) }
}

fn joined(members: &BTreeSet<String>) -> String {
    if members.is_empty() {
        "none".to_owned()
    } else {
        Vec::from_iter(members.iter().cloned()).join(", ")
    }
}
