//! ACL bindings, and the filters that select them for listing and deletion.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Defines an enum with Kafka's protocol codes and names. Values are stored by position, so new variants must be
/// appended.
macro_rules! kafka_enum {
    ($(#[$doc:meta])* $type:ident { $($variant:ident = $code:literal $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
        pub enum $type { $($variant = $code,)* }

        impl $type {
            pub const VARIANTS: &[Self] = &[$(Self::$variant,)*];

            /// The number in Kafka's protocol.
            pub fn code(self) -> i8 {
                self as i8
            }

            pub fn from_code(code: i8) -> Option<Self> {
                Self::VARIANTS.iter().copied().find(|it| it.code() == code)
            }

            /// The name of the variant as Kafka's tools print it.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Finds the variant with this name, ignoring case, hyphens and underscores.
            pub fn from_name(name: &str) -> Option<Self> {
                let name = name.replace(['-', '_'], "");
                let is_named = |it: &Self| it.name().replace('_', "").eq_ignore_ascii_case(&name);
                Self::VARIANTS.iter().copied().find(is_named)
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.name())
            }
        }
    };
}

kafka_enum! {
    ResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

kafka_enum! {
    /// How an ACL's resource name is matched. The literal name `*` stands for every resource.
    PatternType {
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

kafka_enum! {
    /// How a filter matches resource names. `Match` selects all ACLs that apply to the named resource. The other values
    /// compare names exactly.
    PatternFilter {
        Any = 1 "ANY",
        Match = 2 "MATCH",
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

kafka_enum! {
    AclOperation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

kafka_enum! {
    AclPermission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

/// One ACL, which allows or denies a principal an operation on a resource.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub struct AclBinding {
    pub resource_type: ResourceType,
    pub resource_name: String,
    pub pattern_type: PatternType,
    /// The principal, such as `User:alice`, or `User:*` for every principal.
    pub principal: String,
    /// The client addresses that the ACL applies to: an IP address, a CIDR range, or `*` for all.
    pub host: String,
    pub operation: AclOperation,
    pub permission: AclPermission,
}

impl AclBinding {
    /// The only name of the cluster resource.
    pub const CLUSTER_NAME: &str = "kafka-cluster";
    pub const WILDCARD: &str = "*";

    /// Whether the pattern covers the resource of this name.
    pub fn applies_to(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => [name, Self::WILDCARD].contains(&self.resource_name.as_str()),
            PatternType::Prefixed => name.starts_with(&self.resource_name),
        }
    }
}

/// Selects bindings. A field that is `None` matches any value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclFilter {
    pub resource_type: Option<ResourceType>,
    pub resource_name: Option<String>,
    pub pattern_type: PatternFilter,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<AclOperation>,
    pub permission: Option<AclPermission>,
}

impl AclFilter {
    pub const ANY: Self = Self {
        resource_type: None,
        resource_name: None,
        pattern_type: PatternFilter::Any,
        principal: None,
        host: None,
        operation: None,
        permission: None,
    };

    pub fn matches(&self, acl: &AclBinding) -> bool {
        self.resource_type.is_none_or(|it| it == acl.resource_type)
            && self.operation.is_none_or(|it| it == acl.operation)
            && self.permission.is_none_or(|it| it == acl.permission)
            && self.principal.as_ref().is_none_or(|it| *it == acl.principal)
            && self.host.as_ref().is_none_or(|it| *it == acl.host)
            && self.matches_pattern(acl)
    }

    fn matches_pattern(&self, acl: &AclBinding) -> bool {
        let name = self.resource_name.as_deref();
        let is_named = name.is_none_or(|name| name == acl.resource_name);
        match self.pattern_type {
            PatternFilter::Any => is_named,
            PatternFilter::Match => name.is_none_or(|name| acl.applies_to(name)),
            PatternFilter::Literal => is_named && acl.pattern_type == PatternType::Literal,
            PatternFilter::Prefixed => is_named && acl.pattern_type == PatternType::Prefixed,
        }
    }

    /// The only binding that this filter can match. `None` unless the filter specifies every field exactly.
    pub fn exact(&self) -> Option<AclBinding> {
        Some(AclBinding {
            resource_type: self.resource_type?,
            resource_name: self.resource_name.clone()?,
            pattern_type: PatternType::from_code(self.pattern_type.code())?,
            principal: self.principal.clone()?,
            host: self.host.clone()?,
            operation: self.operation?,
            permission: self.permission?,
        })
    }
}

impl From<AclBinding> for AclFilter {
    /// Matches this binding only.
    fn from(acl: AclBinding) -> Self {
        Self {
            resource_type: Some(acl.resource_type),
            resource_name: Some(acl.resource_name),
            pattern_type: match acl.pattern_type {
                PatternType::Literal => PatternFilter::Literal,
                PatternType::Prefixed => PatternFilter::Prefixed,
            },
            principal: Some(acl.principal),
            host: Some(acl.host),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}
