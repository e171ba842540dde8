//! Authentication, authorization and quota mechanisms.

pub mod acl;
pub mod audit;
pub mod initial_users;
pub mod node_principals;
pub mod quota;
pub mod sasl;
pub mod tokens;
