//! The members of the quorum: forming and finding a cluster, joining it, roles, and leaving it.

pub(super) mod discovery;
pub(super) mod formation;
pub(super) mod introduction;
pub(super) mod member_names;
pub(super) mod members;
mod removal;
pub(super) mod roles;
pub(super) mod roll_call;
pub(super) mod unregister;
