//! Which operations a resource type has, and which operations imply others.

use crate::metadata::security::AclOperation::{self, *};
use crate::metadata::security::{AclBinding, AclPermission, ResourceType};

pub fn operations_of(resource: ResourceType) -> &'static [AclOperation] {
    match resource {
        ResourceType::Cluster => &[
            Create,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
        ],
        ResourceType::Topic => {
            &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
        }
        ResourceType::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ResourceType::TransactionalId => &[Write, Describe, TwoPhaseCommit],
        ResourceType::DelegationToken => &[Describe],
        ResourceType::User => &[CreateTokens, DescribeTokens],
    }
}

/// Returns true if `acl` applies to `operation`. Only an Allow ACL implies other operations, as
/// Read implies Describe.
pub fn covers(acl: &AclBinding, operation: AclOperation) -> bool {
    match (acl.operation, operation) {
        (All, _) => true,
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs) => {
            acl.permission == AclPermission::Allow
        }
        (named, asked) => named == asked,
    }
}
