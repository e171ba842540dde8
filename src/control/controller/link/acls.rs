//! The request with which a cluster link copies the ACLs of its source cluster. A link removes only the ACLs that it
//! created or adopted.

use serde::{Deserialize, Serialize};

use super::unknown_link;
use crate::controller::envelope::{Access, Request};
use crate::controller::{DecisionContext, Refusal, SecurityRequest, security};
use crate::metadata::link::{Link, LinkedAcl, Moved, schema};
use crate::metadata::security::{AclBinding, SecurityRecord};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SyncAcls {
    pub link: String,
    pub added: Vec<AclBinding>,
    pub removed: Vec<AclBinding>,
}

impl SyncAcls {
    /// The maximum number of added ACLs, and of removed ACLs, in one request.
    pub const COUNT_MAX: usize = 2000;
}

impl Message for SyncAcls {
    const SCHEMA: Schema = schema("SyncAcls", 4);
}

impl Request for SyncAcls {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        format!("copy the ACLs of link {}", self.link)
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        principal: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let link = image.rows::<Link>().get(&self.link).ok_or_else(|| unknown_link(&self.link))?;
        if link.is_cut_over || !link.options.syncs_acls {
            return Ok((Vec::new(), ()));
        }
        let key = |acl: &AclBinding| (self.link.clone(), acl.clone());
        // A cut-over may have overtaken the request.
        let (moved, marks) = (Moved::of(image, &link), image.rows::<LinkedAcl>());
        let mut added = self.added.clone();
        added.retain(|acl| moved.admits(acl, marks.get(&key(acl)).is_some()));
        let create = SecurityRequest::CreateAcls(added.clone());
        let mut records = Vec::new();
        for record in security::decide(image, context.now_ms, principal, &create)?.records {
            if let MetadataRecord::Security(SecurityRecord::Acl(acl)) = &record {
                records.push(MetadataRecord::put_row(&key(acl), &LinkedAcl));
            }
            records.push(record);
        }
        let present = added.iter().filter(|acl| image.acls().get(acl).is_some());
        let adopted = present.filter(|_| link.options.adopts_acls);
        records.extend(adopted.map(|acl| MetadataRecord::put_row(&key(acl), &LinkedAcl)));
        for acl in
            self.removed.iter().filter(|acl| marks.get(&key(acl)).is_some() && !moved.owns(acl))
        {
            records.push(MetadataRecord::remove_row::<LinkedAcl>(&key(acl)));
            records.push(MetadataRecord::Security(SecurityRecord::RemoveAcl(acl.clone())));
        }
        Ok((records, ()))
    }
}
