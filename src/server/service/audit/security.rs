//! Describes changes of ACLs, users, quotas and delegation tokens as audit events.

use std::mem;

use serde_json::{Map, json};

use super::controller::{each, error};
use super::{CLUSTER, Trail};
use crate::controller::{QuotaChange, SecurityReply, SecurityRequest, UserChange};
use crate::metadata::security::AclFilter;
use crate::security::audit::Change;

const TOKEN: &str = "DelegationToken";

pub(super) fn changes_of(request: &SecurityRequest) -> Vec<Change> {
    use SecurityRequest as R;
    let of_token = |operation, id: &str, period_ms: i64| {
        vec![Change::new(operation, TOKEN, id).with(json!({ "period_ms": period_ms }))]
    };
    match request {
        R::CreateAcls(acls) => each(acls, |acl| acl_change("CreateAcl", &acl.clone().into())),
        R::DeleteAcls(filters) => each(filters, |filter| acl_change("DeleteAcl", filter)),
        R::AlterUsers(users) => each(users, user_change),
        R::AlterQuotas { changes, .. } => each(changes, quota_change),
        R::CreateToken(new) => vec![token_creation("", new.owner.as_deref(), &new.renewers)],
        R::RenewToken { token_id, period_ms } => of_token("RenewToken", token_id, *period_ms),
        R::ExpireToken { token_id, period_ms } => of_token("ExpireToken", token_id, *period_ms),
        R::RemoveExpiredTokens | R::SeedUsers(_) => {
            vec![Change::new("NodeRequest", "Cluster", CLUSTER)]
        }
        R::DescribeAcls(_) | R::DescribeUsers | R::DescribeQuotas | R::DescribeTokens => Vec::new(),
    }
}

impl Trail<'_> {
    pub(super) fn finish_security(&mut self, reply: &SecurityReply) {
        match reply {
            SecurityReply::Altered(results) => self.finish_each(results.iter().map(error)),
            // The deleted ACLs say more than the filter, and are enough to restore them.
            SecurityReply::DeletedAcls(results) => {
                for (filter, result) in mem::take(&mut self.changes).into_iter().zip(results) {
                    match result {
                        Ok(acls) => acls.iter().for_each(|acl| {
                            self.record(acl_change("DeleteAcl", &acl.clone().into()), None)
                        }),
                        Err(refusal) => self.record(filter, Some(refusal.code)),
                    }
                }
            }
            SecurityReply::Tokens(tokens) => {
                for (change, (token, _)) in self.changes.iter_mut().zip(tokens) {
                    *change = token_creation(&token.token_id, Some(&token.owner), &token.renewers);
                }
                self.finish(None);
            }
            _ => self.finish(None),
        }
    }
}

fn acl_change(operation: &'static str, acl: &AclFilter) -> Change {
    Change::new(operation, "Acl", acl.resource_name.as_deref().unwrap_or_default()).with(json!({
        "resource_type": acl.resource_type,
        "pattern_type": acl.pattern_type,
        "principal": acl.principal,
        "host": acl.host,
        "operation": acl.operation,
        "permission": acl.permission,
    }))
}

fn user_change(user: &UserChange) -> Change {
    let mechanisms = |is_set| -> Vec<_> {
        let changed = user.credentials.iter().filter(|(_, new)| new.is_some() == is_set);
        changed.map(|(mechanism, _)| mechanism.name()).collect()
    };
    Change::new("AlterUser", "User", &format!("User:{}", user.name))
        .with(json!({ "set": mechanisms(true), "deleted": mechanisms(false) }))
}

fn quota_change(change: &QuotaChange) -> Change {
    let entity: Vec<_> = change
        .entity
        .parts()
        .map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>")))
        .collect();
    let quotas: Map<_, _> = (change.operations.iter())
        .map(|(key, value)| (key.clone(), json!(value.map(|it| it.get()))))
        .collect();
    Change::new("AlterQuota", "Quota", &entity.join(",")).with(json!({ "quotas": quotas }))
}

fn token_creation(id: &str, owner: Option<&str>, renewers: &[String]) -> Change {
    Change::new("CreateToken", TOKEN, id).with(json!({ "owner": owner, "renewers": renewers }))
}
