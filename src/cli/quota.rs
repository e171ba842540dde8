//! `kontiki quota`: lists, sets, deletes and explains client quotas.

use std::net::IpAddr;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Failure;
use super::output::{escape, table};
use super::review::reviewed;
use super::session::Session;
use crate::cluster::quotas::{NewQuota, QuotaUpdate, QuotaView, review_quotas};
use crate::metadata::security::{QuotaEntity, QuotaKey, QuotaName};
use crate::security::quota::Subject;
use crate::service::review::{Intent, names};

/// Limit the bytes, request time, topic changes and connections of clients
#[derive(Debug, Args)]
pub(super) struct QuotaArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: QuotaCommand,
}

#[derive(Debug, Subcommand)]
enum QuotaCommand {
    /// List all quotas, or those of a user, client id or address
    #[command(after_help = "Example:\n  kontiki quota list --user alice")]
    List(EntityArgs),
    /// Set quotas of a user, a client id, both, or an address
    #[command(
        after_help = "Examples:\n  kontiki quota set --user alice producer_byte_rate=1MB\n  kontiki quota set --default-ip connection_creation_rate=50"
    )]
    Set {
        #[command(flatten)]
        entity: EntityArgs,
        /// producer_byte_rate, consumer_byte_rate, request_percentage, controller_mutation_rate or connection_creation_rate
        #[arg(required = true, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = parse_quota)]
        quotas: Vec<NewQuota>,
        /// Validate only
        #[arg(long)]
        dry_run: bool,
        /// On a terminal, do not ask before setting a quota that limits nobody
        #[arg(long)]
        yes: bool,
    },
    /// Delete quotas of a user, a client id, both, or an address
    #[command(after_help = "Example:\n  kontiki quota delete --user alice producer_byte_rate")]
    Delete {
        #[command(flatten)]
        entity: EntityArgs,
        /// Quotas to delete; all of the entity if omitted
        #[arg(value_name = "KEY", value_delimiter = ',', value_parser = parse_key)]
        keys: Vec<QuotaKey>,
        /// Validate only
        #[arg(long)]
        dry_run: bool,
    },
    /// Show the quotas that apply to a client, and the entity that each comes from
    #[command(after_help = "Example:\n  kontiki quota explain --user alice --client-id billing")]
    Explain {
        /// User name, without `User:`
        #[arg(long, value_name = "NAME", default_value = "ANONYMOUS")]
        user: String,
        /// Client id; if omitted, one that has no quota of its own
        #[arg(long, value_name = "ID")]
        client_id: Option<String>,
        /// Also show the quota of this address
        #[arg(long, value_name = "ADDRESS")]
        ip: Option<IpAddr>,
    },
}

#[derive(Debug, Args)]
struct EntityArgs {
    /// User name, without `User:`
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Each user that has no quota of its own
    #[arg(long, alias = "user-defaults", conflicts_with = "user")]
    default_user: bool,
    /// Client id
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Each client id that has no quota of its own
    #[arg(long, alias = "client-defaults", conflicts_with = "client_id")]
    default_client_id: bool,
    /// IP address
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<String>,
    /// Each address that has no quota of its own
    #[arg(long, alias = "ip-defaults", conflicts_with = "ip")]
    default_ip: bool,
}

impl EntityArgs {
    fn filter(&self) -> QuotaEntity {
        let name = |name: &Option<String>, is_default: bool| {
            name.clone().map(QuotaName::Named).or(is_default.then_some(QuotaName::Default))
        };
        QuotaEntity {
            user: name(&self.user, self.default_user),
            client_id: name(&self.client_id, self.default_client_id),
            ip: name(&self.ip, self.default_ip),
        }
    }

    fn required(&self) -> Result<QuotaEntity, Failure> {
        const MISSING: &str = "name an entity with --user, --client-id, --ip, --default-user, --default-client-id or --default-ip";
        Some(self.filter())
            .filter(|it| *it != QuotaEntity::default())
            .ok_or_else(|| Failure::usage(MISSING))
    }
}

pub(super) async fn run(args: QuotaArgs) -> Result<(), Failure> {
    let session = Session::open(&args.connect).await?;
    let Session { service, context, output } = &session;
    if matches!(args.command, QuotaCommand::List(_) | QuotaCommand::Explain { .. }) {
        session.warn_if_stale().await;
    }
    match args.command {
        QuotaCommand::List(entity) => {
            let quotas = service.list_quotas(context, &entity.filter()).await?;
            output.print(&quotas, || to_text(&quotas))
        }
        QuotaCommand::Set { entity, quotas, dry_run, yes } => {
            let entity = entity.required()?;
            let review = names::quota_entity(&entity);
            if let Some(mistake) = review.mistake().filter(|_| !yes) {
                return Err(Failure::usage(format!(
                    "{}; pass --yes to set it anyway",
                    escape(mistake)
                )));
            }
            let change = async |intent: Intent| {
                let update = service
                    .set_quotas(context, entity.clone(), &quotas, intent.is_dry_run())
                    .await?;
                Ok((update, review_quotas(&entity, &quotas)))
            };
            let update = reviewed(dry_run, yes, change).await?;
            output.print(&update, || update_text(&update, "set", "would set"))
        }
        QuotaCommand::Delete { entity, keys, dry_run } => {
            let update = service.delete_quotas(context, entity.required()?, &keys, dry_run).await?;
            output.print(&update, || update_text(&update, "deleted", "would delete"))
        }
        QuotaCommand::Explain { user, client_id, ip } => {
            let client_id = client_id.as_deref().unwrap_or_default();
            let mut subjects = vec![Subject::Client { user: &user, client_id }];
            subjects.extend(ip.map(Subject::Address));
            let quotas = service.effective_quotas(context, &subjects).await?;
            output.print(&quotas, || explanation(&quotas))
        }
    }
}

fn parse_key(text: &str) -> Result<QuotaKey, String> {
    QuotaKey::from_name(text).ok_or_else(|| {
        let names: Vec<_> = QuotaKey::VARIANTS.iter().map(|key| key.name()).collect();
        format!("the key must be one of {}", names.join(", "))
    })
}

fn parse_quota(text: &str) -> Result<NewQuota, String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    NewQuota::parse(parse_key(key)?, value)
}

fn value_text(quota: &QuotaView) -> String {
    match &quota.display {
        Some(shown) => format!("{} ({shown})", quota.value),
        None => quota.value.to_string(),
    }
}

fn entity_text(quota: &QuotaView) -> String {
    let parts = quota.entity.iter().rev().map(|(kind, name)| match name {
        Some(name) => format!("{kind} {name}"),
        None => format!("default {kind}"),
    });
    parts.collect::<Vec<_>>().join(", ")
}

fn to_text(quotas: &[QuotaView]) -> String {
    let row = |it: &QuotaView| [entity_text(it), it.key.to_owned(), value_text(it)];
    table(["entity", "quota", "value"], quotas.iter().map(row))
}

fn update_text(update: &QuotaUpdate, done: &str, planned: &str) -> String {
    format!("{}:\n{}", if update.dry_run { planned } else { done }, to_text(&update.quotas))
}

fn explanation(quotas: &[QuotaView]) -> String {
    if quotas.is_empty() {
        return "no quota applies".to_owned();
    }
    let row = |it: &QuotaView| {
        let kinds: Vec<_> = it.entity.keys().rev().copied().collect();
        let shared = format!("connections with this {}", kinds.join(" and "));
        [it.key.to_owned(), value_text(it), entity_text(it), shared]
    };
    table(["quota", "value", "set for", "shared by"], quotas.iter().map(row))
}
