//! Protections of topics and prefixes: adding, removing and listing them.

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Result};
use crate::client::Admin;
use crate::controller::protection::{ChangeProtection, ProtectionChanged};
use crate::metadata::protection::Scope;
use crate::service::protections::{ListProtections, ListedProtection};
use crate::service::{AclOperation, RequestContext, Resource};

#[derive(Debug, Serialize, JsonSchema)]
pub struct ProtectionUpdate {
    pub protection: Scope,
    /// How many existing topics it covers.
    pub topic_count: usize,
    /// Whether the protection existed before the request.
    pub existed: bool,
    /// False in a dry run, and if the protection to add existed.
    changed: bool,
    pub warnings: Vec<String>,
}

async fn listed(admin: &Admin) -> Result<Vec<ListedProtection>> {
    Box::pin(admin.call_enveloped(&ListProtections)).await
}

/// The protections that the user of `admin` may see, sorted.
pub async fn scopes(admin: &Admin) -> Result<Vec<Scope>> {
    Ok(listed(admin).await?.into_iter().map(|it| it.protection).collect())
}

/// Those of `scopes` that cover `topic`, the narrowest first.
pub(crate) fn covering(scopes: &[Scope], topic: &str) -> Vec<Scope> {
    let mut found = Vec::from_iter(scopes.iter().rev().filter(|it| it.covers(topic)).cloned());
    found.sort_by_key(|it| matches!(it, Scope::Prefix(_)));
    found
}

impl ClusterService {
    pub async fn list_protections(
        &self,
        context: &RequestContext,
    ) -> Result<Vec<ListedProtection>> {
        self.source.call(context, ListProtections).await
    }

    /// The protections to show beside other results.
    pub(crate) async fn protection_scopes(&self, context: &RequestContext) -> Result<Vec<Scope>> {
        Ok(self.list_protections(context).await?.into_iter().map(|it| it.protection).collect())
    }

    pub async fn change_protection(
        &self,
        context: &RequestContext,
        request: ChangeProtection,
    ) -> Result<ProtectionUpdate> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        let ProtectionChanged { is_change, topic_count, others } =
            self.source.request(context, &request).await?;
        let ChangeProtection { scope, is_protected, dry_run } = request;
        let warnings = match is_protected {
            true if topic_count == 0 => vec![format!("no topic has the {scope} yet")],
            true => Vec::new(),
            false => Vec::from_iter(others.iter().map(|other| {
                format!("the {other} still protects it, until `{}`", other.lifting_command())
            })),
        };
        Ok(ProtectionUpdate {
            protection: scope,
            topic_count,
            existed: !(is_protected && is_change),
            changed: is_change && !dry_run,
            warnings,
        })
    }
}
