//! Authentication, authorization and quota mechanisms.

pub(crate) mod acl;
pub(crate) mod audit;
pub(crate) mod initial_users;
pub(crate) mod node_principals;
pub(crate) mod quota;
pub(crate) mod sasl;
pub(crate) mod tokens;
