//! `kontiki explain access`: the rule that decides an access, and the commands that would grant it.

use std::net::IpAddr;

use clap::Args;
use serde::Serialize;

use super::values::{self, flag};
use crate::cli::connect::Connect;
use crate::cli::error::Failure;
use crate::cli::output::{escape, warn};
use crate::cli::session::Session;
use crate::cluster::access::{AccessExplanation, Reason};
use crate::controller::check_topic_name;
use crate::metadata::roles::{GROUP, is_shared};
use crate::metadata::security::{AclBinding, AclOperation, AclPermission, ResourceType};
use crate::security::acl::Access;
use crate::service::review::names;
use crate::service::wording::sentence;
use crate::types::text::shell_quote;

#[derive(Debug, Args)]
pub(in crate::cli) struct AccessArgs {
    /// User name or principal; ANONYMOUS for a client that does not authenticate
    #[arg(value_parser = values::principal)]
    user: String,
    /// Operation, such as read, write or describe-configs
    #[arg(value_parser = values::operation)]
    operation: AclOperation,
    /// cluster, topic:NAME, group:NAME, transactional-id:NAME, delegation-token:ID or user:NAME
    #[arg(value_parser = values::resource)]
    resource: (ResourceType, String),
    /// The client's IP address; without it, only ACLs for every host count
    #[arg(long, value_name = "ADDRESS")]
    host: Option<IpAddr>,
    /// A group that the user's token names; repeatable
    #[arg(long, value_name = "GROUP")]
    member_of: Vec<String>,
}

#[derive(Serialize)]
struct Report {
    #[serde(flatten)]
    explanation: AccessExplanation,
    commands: Vec<String>,
}

pub(in crate::cli) async fn run(connect: &Connect, args: &AccessArgs) -> Result<(), Failure> {
    let (resource_type, name) = (args.resource.0, &args.resource.1);
    if let Some(mistake) = names::foreign_operation(resource_type, args.operation) {
        return Err(Failure::usage(mistake));
    }
    if resource_type == ResourceType::Topic
        && name != AclBinding::WILDCARD
        && check_topic_name(name).is_err()
    {
        return Err(Failure::usage(format!("{name:?} is not a valid topic name")));
    }
    let access = Access {
        principal: &args.user,
        inherited: &[],
        address: args.host,
        operation: args.operation,
        resource_type,
    };
    warn(names::user_list(&args.user));
    let session = Session::open(connect).await?;
    session.warn_if_stale().await;
    let groups = args.member_of.iter().map(|it| it.strip_prefix(GROUP).unwrap_or(it).to_owned());
    let explanation = session
        .service
        .explain_access(&session.context, access, &Vec::from_iter(groups), name)
        .await?;
    let denials = explanation.acls.iter().filter(|_| !explanation.allowed);
    let commands = explanation.missing.iter().chain(denials).map(command).collect();
    let report = Report { explanation, commands };
    session.output.print(&report, || to_text(&args.user, &report))?;
    if report.explanation.allowed { Ok(()) } else { Err(Failure::unhealthy()) }
}

/// The command that adds an Allow ACL, or removes a Deny ACL.
fn command(acl: &AclBinding) -> String {
    let option = |flag: &str, value: &str| {
        let separator = if value.starts_with('-') { '=' } else { ' ' };
        format!("{flag}{separator}{}", shell_quote(value))
    };
    let is_deny = acl.permission == AclPermission::Deny;
    let resource = flag(acl.resource_type, acl.pattern_type);
    let mut words = vec![
        format!("kontiki acl {}", if is_deny { "remove --deny" } else { "add" }),
        option(if is_shared(&acl.principal) { "--principal" } else { "--user" }, &acl.principal),
        format!("--operation {:?}", acl.operation),
        match acl.resource_type {
            ResourceType::Cluster => resource,
            _ => option(&resource, &acl.resource_name),
        },
    ];
    if is_deny || acl.host != AclBinding::WILDCARD {
        words.push(option("--host", &acl.host));
    }
    words.join(" ")
}

fn to_text(user: &str, Report { explanation, commands }: &Report) -> String {
    let mut lines = vec![match explanation.reason {
        Reason::NoAuthorizer => {
            "allowed: authorizer.class.name is not set, so every client may do everything"
                .to_owned()
        }
        Reason::SuperUser => format!("allowed: {user} is in super.users"),
        Reason::AllowAcl => "allowed by:".to_owned(),
        Reason::AllowedByDefault => {
            "allowed: the resource has no ACL, and allow.everyone.if.no.acl.found=true".to_owned()
        }
        Reason::DenyAcl => "denied by:".to_owned(),
        Reason::NoMatchingAcl => format!("denied: no ACL grants this to {user}"),
    }];
    lines.extend(explanation.acls.iter().map(|acl| format!("  {}", sentence(acl))));
    lines.extend(explanation.chains.iter().map(|it| format!("through: {}", it.join(" -> "))));
    lines.extend(explanation.notes.iter().map(|note| format!("note: {note}")));
    lines.extend(commands.first().map(|_| "to grant it:".to_owned()));
    lines.extend(commands.iter().map(|command| format!("  {command}")));
    lines.iter().map(|line| escape(line) + "\n").collect()
}
