//! ACL matching with the semantics of Kafka's StandardAuthorizer.

mod follower;
mod guard;
mod host;
mod index;
#[cfg(test)]
mod model_test;
mod operations;
mod patterns;
pub(crate) mod settings;

pub(crate) use self::follower::AclFollower;
pub(crate) use self::guard::AclGuard;
pub(crate) use self::host::Host;
pub(crate) use self::index::{ANY_PRINCIPAL, Access, AclIndex, Decision};
pub(crate) use self::operations::{covers, operations_of};
pub(crate) use self::settings::AclSettings;
