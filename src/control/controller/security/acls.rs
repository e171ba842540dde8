//! Creating and deleting ACLs.

use std::collections::BTreeSet;

use super::{Outcome, RECORDS_MAX, Refusal, SecurityReply, check_length, each, refuse};
use crate::metadata::MetadataImage;
use crate::metadata::security::{AclBinding, AclFilter, ResourceType, SecurityRecord};
use crate::protocol::ErrorCode::{InvalidRequest, PolicyViolation};
use crate::types::gather::Gather;

/// The limit on the number of filters multiplied by the number of stored ACLs. It bounds the time for which one
/// deletion blocks the controller.
const COMPARISONS_MAX: usize = 20_000_000;

/// Creates ACLs. Creating an ACL that exists already succeeds and changes nothing.
pub(super) fn create(image: &MetadataImage, acls: &[AclBinding]) -> Outcome {
    let (stored, mut created) = (image.acls(), BTreeSet::new());
    each(acls, |acl| {
        check(acl)?;
        let is_new = stored.get(acl).is_none() && created.insert(acl);
        Ok(is_new.then(|| SecurityRecord::Acl(acl.clone())))
    })
}

pub fn check(acl: &AclBinding) -> Result<(), Refusal> {
    check_length(InvalidRequest, "resource name", &acl.resource_name)?;
    check_length(InvalidRequest, "principal", &acl.principal)?;
    check_length(InvalidRequest, "host", &acl.host)?;
    let cluster = AclBinding::CLUSTER_NAME;
    if acl.resource_type == ResourceType::Cluster && acl.resource_name != cluster {
        return refuse(InvalidRequest, format!("the cluster resource must be named {cluster}"));
    }
    if !acl.principal.contains(':') {
        return refuse(InvalidRequest, "the principal must be TYPE:NAME, such as User:alice");
    }
    if acl.host.contains('/') && acl.host.parse::<ipnet::IpNet>().is_err() {
        return refuse(InvalidRequest, "the host is not a valid CIDR range, such as 10.0.0.0/8");
    }
    Ok(())
}

/// Deletes the ACLs that match any of `filters`. An ACL that several filters match is listed in the result of each.
pub(super) fn delete(image: &MetadataImage, filters: &[AclFilter]) -> Result<Outcome, Refusal> {
    let stored = image.acls();
    let scans = filters.iter().filter(|filter| filter.exact().is_none()).count();
    if scans.saturating_mul(stored.len()) > COMPARISONS_MAX {
        let most = COMPARISONS_MAX / stored.len();
        return refuse(
            PolicyViolation,
            format!("too many ACL filters; send at most {most} at once"),
        );
    }
    let all: Vec<_> = if scans > 0 { stored.keys().collect() } else { Vec::new() };
    // Counts repeated matches too, which bounds the reply.
    let (mut count, mut size) = (0, 0);
    let mut delete = |filter: &AclFilter| {
        let exact = filter.exact();
        let mut found: Vec<_> = match &exact {
            Some(acl) => stored.get(acl).map(|()| acl).into_iter().collect(),
            None => all.iter().filter(|acl| filter.matches(acl)).take(RECORDS_MAX + 1).collect(),
        };
        let text_size =
            |it: &&AclBinding| it.resource_name.len() + it.principal.len() + it.host.len();
        let totals = (count + found.len(), size + found.iter().map(text_size).sum::<usize>());
        if totals.0 > RECORDS_MAX || totals.1 > super::CHANGE_SIZE_MAX {
            let message = format!(
                "the filter matches more ACLs than one request may delete (at most {RECORDS_MAX}); narrow it"
            );
            return refuse(InvalidRequest, message);
        }
        (count, size) = totals;
        found.sort_unstable();
        Ok(found.into_iter().cloned().collect::<Vec<_>>())
    };
    let results: Vec<_> = filters.iter().map(&mut delete).collect();
    let deleted: BTreeSet<_> = results.iter().flatten().flatten().gather();
    let records = deleted.into_iter().cloned().map(SecurityRecord::RemoveAcl).collect();
    Ok((records, SecurityReply::DeletedAcls(results)))
}
