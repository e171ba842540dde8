//! Lists the roles, and finds the roles and groups that match nobody.

use std::collections::BTreeSet;

use super::AclOperation::Describe;
use super::envelope::Query;
use super::{RequestContext, Service};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::MetadataImage;
use crate::metadata::roles::{ListRoles, ROLE, Role, RoleMember, is_shared};
use crate::security::acl::AclSettings;

impl Query for ListRoles {
    type Reply = Vec<(String, BTreeSet<String>)>;

    fn access(&self) -> Access {
        Access::Cluster(Describe)
    }

    fn answer(self, service: &Service, _: &RequestContext) -> Result<Self::Reply, Refusal> {
        Ok(Vec::from_iter(service.node.image().roles()))
    }
}

/// Names the roles that have ACLs and do not exist, and the groups in ACLs and roles while no broker takes groups from tokens.
pub fn dormant(image: &MetadataImage) -> Option<String> {
    const NAMED_MAX: usize = 10;
    let reads_groups = image.brokers.values().any(|it| AclSettings::reads_groups(&it.registration));
    let (acls, roles, members) = (image.acls(), image.rows::<Role>(), image.rows::<RoleMember>());
    let members = members.keys().take_while(|_| !reads_groups).map(|(_, member)| member);
    let mut all = BTreeSet::from_iter(
        acls.keys().map(|it| it.principal).chain(members).filter(|it| is_shared(it)),
    );
    all.retain(|it| match it.strip_prefix(ROLE) {
        Some(role) => roles.get(&role.to_owned()).is_none(),
        None => !reads_groups,
    });
    let more = if all.len() > NAMED_MAX {
        format!(" and {} more", all.len() - NAMED_MAX)
    } else {
        String::new()
    };
    let named = Vec::from_iter(all.into_iter().take(NAMED_MAX)).join(", ");
    (!named.is_empty())
        .then(|| format!("these principals of ACLs or roles match nobody: {named}{more}"))
}
