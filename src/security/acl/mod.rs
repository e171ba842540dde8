//! ACL matching with the semantics of Kafka's StandardAuthorizer.

mod follower;
mod guard;
mod host;
mod index;
mod members;
#[cfg(test)]
mod model_test;
mod operations;
mod patterns;
pub mod settings;

pub use self::follower::AclFollower;
pub use self::guard::AclGuard;
pub use self::host::Host;
pub use self::index::{ANY_PRINCIPAL, Access, AclIndex, Decision};
pub use self::members::{Groups, Members};
pub use self::operations::{covers, operations_of};
pub use self::settings::AclSettings;
