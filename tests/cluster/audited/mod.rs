//! Tests of the admin port, the audit trail and the handling of secrets, on a fully secured
//! cluster.

mod admin_port;
mod backups;
mod events;
mod reasons;
mod registry;
mod secrets;
mod site;
