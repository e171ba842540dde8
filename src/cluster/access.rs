//! Explains an authorization decision, using the brokers' own ACL matching code and their
//! authorizer settings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::timeout;

use super::review::NO_GROUPS;
use super::{ClusterService, Error, Result, refused};
use crate::metadata::roles::{GROUP, ROLE, is_shared};
use crate::metadata::security::{AclBinding, AclPermission, PatternType};
use crate::protocol::ErrorCode;
use crate::security::acl::{
    ANY_PRINCIPAL, Access, AclIndex, AclSettings, Decision, Host, Members, covers,
};
use crate::service::identity::Membership;
use crate::service::wording::sentence;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{ConfigResource, NodeId, nearest};

const BROKER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "AccessReason")]
pub enum Reason {
    NoAuthorizer,
    SuperUser,
    AllowAcl,
    AllowedByDefault,
    DenyAcl,
    NoMatchingAcl,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct AccessExplanation {
    /// False if any broker denies the access.
    pub allowed: bool,
    pub reason: Reason,
    /// The ACL that allows the access, or all ACLs that deny it.
    pub acls: Vec<AclBinding>,
    /// For each group or role of `acls`, the principals that lead from the user to it.
    pub chains: Vec<Vec<String>>,
    /// The ACL to add, if none allows the access.
    pub missing: Option<AclBinding>,
    pub notes: Vec<String>,
}

impl ClusterService {
    /// Explains `access` to the resource `name` for a user whose token names `groups`. It replaces `access.inherited`.
    pub async fn explain_access(
        &self,
        context: &RequestContext,
        access: Access<'_>,
        groups: &[String],
        name: &str,
    ) -> Result<AccessExplanation> {
        self.policy.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        let (mut brokers, mut notes) = (Vec::new(), Vec::new());
        for (id, settings) in self.authorizer_settings(context).await? {
            match settings {
                Ok(settings) => brokers.push((id, settings)),
                Err(error) if error.is_unreachable() => {
                    notes.push(format!("the settings of broker {id} are unknown: {error}"))
                }
                Err(error) => return Err(error),
            }
        }
        let acls = match brokers.iter().find(|(_, settings)| settings.is_some()) {
            Some((id, _)) => {
                let admin =
                    self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
                admin.describe_acls_at(*id).await?
            }
            None => Vec::new(),
        };
        let open: Vec<_> = brokers.extract_if(.., |(_, settings)| settings.is_none()).collect();
        notes.extend(
            open.iter()
                .map(|(id, _)| format!("broker {id} allows it, because it has no authorizer")),
        );
        if brokers.is_empty() {
            brokers = open;
        }
        if !groups.is_empty() && !self.facts(context, None).await.reads_groups {
            notes.push(format!("the groups are assumed, but {NO_GROUPS}"));
        }
        let members = Members::of(&self.roles(context).await?);
        let inherited = members.inherited(access.principal, groups);
        let (access, index) =
            (Access { inherited: &inherited, ..access }, AclIndex::from_iter(acls.iter().cloned()));
        let answers =
            brokers.iter().map(|(id, it)| (id, explain(&index, it.as_ref(), access, name)));
        let (allowing, denying): (Vec<_>, Vec<_>) = answers.partition(|(_, it)| it.allowed);
        if !denying.is_empty() {
            notes.extend(allowing.iter().map(|(id, _)| {
                format!("broker {id} allows it, because its authorizer settings differ")
            }));
        }
        let first = denying.into_iter().chain(allowing).next();
        let (_, mut explanation) = first.ok_or_else(|| {
            refused(ErrorCode::LeaderNotAvailable, "no broker reported its authorizer settings")
        })?;
        if !matches!(explanation.reason, Reason::NoAuthorizer | Reason::SuperUser) {
            notes.extend(near_misses(&acls, &index, access, name));
        }
        let roles = Membership::all(&members, access.principal, groups);
        let holders = BTreeSet::from_iter(explanation.acls.iter().map(|it| &*it.principal));
        explanation.chains =
            holders.into_iter().flat_map(|it| chains(access.principal, it, &roles)).collect();
        explanation.notes.extend(notes);
        Ok(explanation)
    }

    /// Fetches the authorizer settings of each live broker. A broker without an
    /// authorizer has `Ok(None)`.
    pub(super) async fn authorizer_settings(
        &self,
        context: &RequestContext,
    ) -> Result<BTreeMap<NodeId, Result<Option<AclSettings>>>> {
        let view = self.source.admin().await?.refresh().await?;
        let mut all = BTreeMap::new();
        for broker in view.brokers.values().filter(|it| !it.fenced) {
            let asked = self.describe_configs(context, ConfigResource::Broker(broker.node_id));
            let configs = timeout(BROKER_TIMEOUT, asked).await.unwrap_or_else(|_| {
                let tried = vec![broker.endpoints.client.clone()];
                Err(Error::Unreachable { tried, cause: "no answer".to_owned(), no_listener: false })
            });
            let settings = configs.and_then(|configs| {
                let set =
                    |key: &str| configs.iter().find(|it| it.name == key && it.source != "default");
                AclSettings::parse(|key| set(key)?.value.as_deref()).map_err(Error::Protocol)
            });
            all.insert(broker.node_id, settings);
        }
        Ok(all)
    }
}

/// The ways from `user`, who has `roles`, to the group or role `holder`.
fn chains(user: &str, holder: &str, roles: &[Membership]) -> Vec<Vec<String>> {
    let chain = |steps: &[&str]| {
        let steps = [user].into_iter().chain(steps.iter().copied().filter(|it| *it != user));
        Vec::from_iter(steps.map(str::to_owned))
    };
    if holder.starts_with(GROUP) {
        return vec![chain(&[holder])];
    }
    let role = roles.iter().find(|it| holder.strip_prefix(ROLE) == Some(&it.name));
    role.iter().flat_map(|it| &it.through).map(|member| chain(&[member, holder])).collect()
}

fn explain(
    index: &AclIndex,
    settings: Option<&AclSettings>,
    access: Access<'_>,
    name: &str,
) -> AccessExplanation {
    let decision = settings.map(|settings| index.decide(settings, access, name));
    let matching =
        |permission| index.matching(access, name).filter(move |it| it.permission == permission);
    let (reason, acls) = match decision {
        None => (Reason::NoAuthorizer, BTreeSet::new()),
        Some(Decision::SuperUser) => (Reason::SuperUser, BTreeSet::new()),
        Some(Decision::Allowed(acl)) => (Reason::AllowAcl, BTreeSet::from([acl])),
        Some(Decision::AllowedByDefault) => (Reason::AllowedByDefault, BTreeSet::new()),
        Some(Decision::Denied(_)) => (Reason::DenyAcl, matching(AclPermission::Deny).collect()),
        Some(Decision::NotGranted) => (Reason::NoMatchingAcl, BTreeSet::new()),
    };
    let allowed = decision.is_none_or(Decision::is_allowed);
    let missing =
        (!allowed && matching(AclPermission::Allow).next().is_none()).then(|| AclBinding {
            resource_type: access.resource_type,
            resource_name: name.to_owned(),
            pattern_type: PatternType::Literal,
            principal: access.principal.to_owned(),
            host: access
                .address
                .map_or_else(|| AclBinding::WILDCARD.to_owned(), |it| it.to_string()),
            operation: access.operation,
            permission: AclPermission::Allow,
        });
    let mut notes = Vec::new();
    if reason == Reason::NoMatchingAcl && settings.is_some_and(|it| it.allow_if_no_acl) {
        notes.push(
            "allow.everyone.if.no.acl.found does not apply, because the resource has other ACLs"
                .to_owned(),
        );
    }
    let acls = acls.into_iter().cloned().collect();
    AccessExplanation { allowed, reason, acls, chains: Vec::new(), missing, notes }
}

/// Returns notes on ACLs that seem to apply to `access` but do not, each with the reason.
fn near_misses(
    acls: &[AclBinding],
    index: &AclIndex,
    access: Access<'_>,
    name: &str,
) -> Vec<String> {
    const NOTES_MAX: usize = 10;
    let matching: BTreeSet<_> = index.matching(access, name).collect();
    let user = access.principal.trim_start_matches("User:");
    let why_not = |acl: &AclBinding| {
        let is_own = [access.principal, ANY_PRINCIPAL].contains(&acl.principal.as_str())
            || access.inherited.iter().any(|it| **it == acl.principal);
        match (is_own, acl.applies_to(name)) {
            (true, true) if Host::parse(&acl.host).is_none() => {
                Some("never applies, because its host is not an IP address")
            }
            (true, true) if access.address.is_none() => {
                Some("depends on the client's address; give --host")
            }
            (true, true) => Some("is for other addresses"),
            (true, false) if name.starts_with(acl.resource_name.strip_suffix('*')?) => {
                Some("does not apply, because * is a wildcard only as a whole literal name")
            }
            (false, true) if matching.is_empty() && is_shared(&acl.principal) => {
                Some("applies only to members; name the user's groups with --member-of")
            }
            (false, true) if matching.is_empty() => {
                nearest(user, [acl.principal.split_once(':')?.1])
                    .map(|_| "is for a similar principal")
            }
            _ => None,
        }
    };
    let others = acls.iter().filter(|acl| {
        acl.resource_type == access.resource_type
            && covers(acl, access.operation)
            && !matching.contains(acl)
    });
    let notes =
        others.filter_map(|acl| why_not(acl).map(|why| format!("`{}` {why}", sentence(acl))));
    notes.take(NOTES_MAX).collect()
}
