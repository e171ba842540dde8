//! ACLs indexed by resource type, principal, pattern and host. A decision allocates nothing, and visits only the ACLs
//! that match all four.

use std::collections::BTreeMap;
use std::iter;
use std::net::IpAddr;
use std::sync::Arc;

use super::patterns::{ByName, Patterns};
use super::{AclSettings, Host, covers};
use crate::metadata::roles::is_shared;
use crate::metadata::security::{
    AclBinding, AclOperation, AclPermission, PatternType, ResourceType,
};

pub const ANY_PRINCIPAL: &str = "User:*";

/// The principal, address, operation and resource type of an authorization check; the resource name
/// is passed separately.
#[derive(Debug, Clone, Copy)]
pub struct Access<'a> {
    pub principal: &'a str,
    /// The groups and roles whose ACLs apply too, as [`Members::inherited`](super::Members::inherited) sorts them.
    pub inherited: &'a [Arc<str>],
    /// The client's IP address. If `None`, only ACLs with the host `*` apply.
    pub address: Option<IpAddr>,
    pub operation: AclOperation,
    pub resource_type: ResourceType,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision<'a> {
    SuperUser,
    Denied(&'a AclBinding),
    Allowed(&'a AclBinding),
    /// The resource has no ACL, and `allow.everyone.if.no.acl.found` is true.
    AllowedByDefault,
    NotGranted,
}

impl Decision<'_> {
    pub fn is_allowed(self) -> bool {
        !matches!(self, Self::Denied(_) | Self::NotGranted)
    }
}

/// An indexed set of ACLs. Clones are copy-on-write, and share the parts that later changes do not touch.
#[derive(Debug, Clone, Default)]
pub struct AclIndex(BTreeMap<ResourceType, Arc<OfType>>);

#[derive(Debug, Clone, Default)]
struct OfType {
    principals: ByName<Arc<Patterns<Rules>>>,
    /// The number of ACLs of each pattern, for any principal and host.
    counts: Patterns<usize>,
    /// The ACLs of groups and roles again, by permission and pattern first. A caller can have hundreds of groups and roles, but
    /// few of them have a Deny for one name, and one Allow is enough.
    shared: BTreeMap<AclPermission, Patterns<Arc<ByName<Rules>>>>,
}

/// The ACLs of one principal and pattern, sorted.
#[derive(Debug, Clone, Default)]
struct Rules(Arc<Vec<(Host, Arc<AclBinding>)>>);

impl AclIndex {
    /// Adds `acl` if `is_present`, and otherwise removes it. An added ACL must not be in the index
    /// yet, and a removed one must be.
    pub fn set(&mut self, acl: AclBinding, is_present: bool) {
        let of_type = Arc::make_mut(self.0.entry(acl.resource_type).or_default());
        of_type.counts.update(&acl, |count| {
            *count = if is_present { *count + 1 } else { count.saturating_sub(1) };
            *count > 0
        });
        let Some(host) = Host::parse(&acl.host) else { return };
        let acl = Arc::new(acl);
        let patterns = of_type.principals.entry(acl.principal.as_str().into()).or_default();
        Arc::make_mut(patterns).update(&acl, |rules| rules.set((host, acl.clone()), is_present));
        if patterns.is_empty() {
            of_type.principals.remove(acl.principal.as_str());
        }
        if is_shared(&acl.principal) {
            of_type.shared.entry(acl.permission).or_default().update(&acl, |holders| {
                let (holders, principal) = (Arc::make_mut(holders), acl.principal.as_str());
                if !holders
                    .entry(principal.into())
                    .or_default()
                    .set((host, acl.clone()), is_present)
                {
                    holders.remove(principal);
                }
                !holders.is_empty()
            });
        }
    }

    pub fn decide(&self, settings: &AclSettings, access: Access<'_>, name: &str) -> Decision<'_> {
        if settings.is_super_user(access.principal) {
            return Decision::SuperUser;
        }
        let mut allowing = None;
        for acl in self.matching_own(access, name) {
            match acl.permission {
                AclPermission::Deny => return Decision::Denied(acl),
                AclPermission::Allow => allowing = allowing.or(Some(acl)),
            }
        }
        if !access.inherited.is_empty() {
            let first = |permission| self.matching_inherited(access, name, permission).next();
            if let Some(acl) = first(AclPermission::Deny) {
                return Decision::Denied(acl);
            }
            allowing = allowing.or_else(|| first(AclPermission::Allow));
        }
        match allowing {
            Some(acl) => Decision::Allowed(acl),
            None if settings.allow_if_no_acl && !self.protects(access.resource_type, name) => {
                Decision::AllowedByDefault
            }
            None => Decision::NotGranted,
        }
    }

    /// Whether the operation is allowed on some resource of the type (Kafka's `authorizeByResourceType`).
    pub fn allows_any(&self, settings: &AclSettings, access: Access<'_>) -> bool {
        // Only `*` covers the empty name, so it stands for the names that no other pattern covers.
        match self.decide(settings, access, "") {
            Decision::NotGranted => {}
            decision => return decision.is_allowed(),
        }
        let is_overruled = |allow: &AclBinding| {
            self.matching(access, &allow.resource_name).any(|acl| {
                // Denying one name leaves the rest of a prefix.
                acl.permission == AclPermission::Deny
                    && (acl.pattern_type == PatternType::Prefixed
                        || allow.pattern_type == PatternType::Literal)
            })
        };
        let inherited = access.inherited.iter().map(|it| &**it);
        let rules = self.patterns_of(access, inherited).flat_map(Patterns::values);
        let mut acls = rules.flat_map(|rules| rules.matching(access));
        acls.any(|acl| acl.permission == AclPermission::Allow && !is_overruled(acl))
    }

    /// Returns true if any ACL's pattern matches the resource, for any principal.
    pub fn protects(&self, resource_type: ResourceType, name: &str) -> bool {
        self.0.get(&resource_type).is_some_and(|it| it.counts.covering(name).next().is_some())
    }

    /// Every ACL that allows or denies the access.
    pub fn matching<'a>(
        &'a self,
        access: Access<'_>,
        name: &str,
    ) -> impl Iterator<Item = &'a AclBinding> {
        let inherited = |permission| self.matching_inherited(access, name, permission);
        let inherited = inherited(AclPermission::Deny).chain(inherited(AclPermission::Allow));
        self.matching_own(access, name).chain(inherited)
    }

    fn matching_own<'a>(
        &'a self,
        access: Access<'_>,
        name: &str,
    ) -> impl Iterator<Item = &'a AclBinding> {
        let own = self.patterns_of(access, iter::empty());
        let rules = own.flat_map(move |patterns| patterns.covering(name));
        rules.flat_map(move |rules| rules.matching(access))
    }

    fn matching_inherited<'a>(
        &'a self,
        access: Access<'_>,
        name: &str,
        permission: AclPermission,
    ) -> impl Iterator<Item = &'a AclBinding> {
        let shared = self.0.get(&access.resource_type).and_then(|it| it.shared.get(&permission));
        let holders = shared.into_iter().flat_map(move |it| it.covering(name));
        let rules = holders.flat_map(move |it| held_by(it, access.inherited));
        rules.flat_map(move |rules| rules.matching(access))
    }

    /// The ACLs of the caller, of every user, and of `others`.
    fn patterns_of<'a, 'b>(
        &'a self,
        access: Access<'b>,
        others: impl Iterator<Item = &'b str>,
    ) -> impl Iterator<Item = &'a Patterns<Rules>> {
        let of_type = self.0.get(&access.resource_type);
        let principals = [access.principal, ANY_PRINCIPAL].into_iter().chain(others);
        principals.filter_map(move |principal| Some(&**of_type?.principals.get(principal)?))
    }
}

/// The rules of those `holders` that are among the sorted `principals`. Visits the shorter of the two.
fn held_by<'a>(
    holders: &'a ByName<Rules>,
    principals: &[Arc<str>],
) -> impl Iterator<Item = &'a Rules> {
    let (few_holders, few_principals) = match holders.len() < principals.len() {
        true => (Some(holders), &[][..]),
        false => (None, principals),
    };
    let held = few_holders.into_iter().flatten();
    let held = held.filter(|(holder, _)| principals.binary_search(holder).is_ok());
    held.map(|(_, rules)| rules).chain(few_principals.iter().filter_map(|it| holders.get(it)))
}

impl FromIterator<AclBinding> for AclIndex {
    fn from_iter<I: IntoIterator<Item = AclBinding>>(acls: I) -> Self {
        let mut index = Self::default();
        acls.into_iter().for_each(|acl| index.set(acl, true));
        index
    }
}

impl Rules {
    /// Adds `rule` if `is_present`, and otherwise removes it. Returns whether any rule is left.
    fn set(&mut self, rule: (Host, Arc<AclBinding>), is_present: bool) -> bool {
        let rules = Arc::make_mut(&mut self.0);
        match rules.binary_search(&rule) {
            Err(at) if is_present => rules.insert(at, rule),
            Ok(at) if !is_present => _ = rules.remove(at),
            _ => {}
        }
        !rules.is_empty()
    }

    /// Returns the ACLs that match the client's address and operation, with one binary search for
    /// each host mask in use.
    fn matching<'a>(&'a self, access: Access<'_>) -> impl Iterator<Item = &'a AclBinding> {
        let mut rest = self.0.as_slice();
        iter::from_fn(move || {
            loop {
                let (host, acl) = rest.first()?;
                let skipped = match host.mask.network_of(access.address) {
                    Some(network) if network == host.network => {
                        rest = &rest[1..];
                        return Some(&**acl);
                    }
                    Some(network) if network > host.network => {
                        let wanted = Host { network, ..*host };
                        rest.partition_point(|(other, _)| *other < wanted)
                    }
                    _ => rest.partition_point(|(other, _)| other.mask == host.mask),
                };
                rest = &rest[skipped..];
            }
        })
        .filter(move |acl| covers(acl, access.operation))
    }
}
