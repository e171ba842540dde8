//! Checks a node's settings against the security items of the production checklist.

use super::{Finding, Status};
use crate::config::Summary;

pub(super) fn check(node: &Summary) -> Vec<Finding> {
    let topology = &node.topology;
    let mut findings = Vec::new();
    let mut warn = |found: String, advice| {
        findings.push(Finding::ok("security", found).advising(Status::Warning, advice))
    };
    if !topology.unauthenticated.is_empty() {
        warn(
            format!("no login is needed beyond loopback: {}", topology.unauthenticated.join(", ")),
            "use SASL, or SSL with ssl.client.auth=required, and remove allow.unauthenticated.listeners",
        );
    }
    let unencrypted = topology.unencrypted_logins();
    if !unencrypted.is_empty() {
        warn(
            format!("logins and records are not encrypted: {}", unencrypted.join(", ")),
            "use SASL_SSL",
        );
    }
    if topology.is_exposed() && !node.has_authorizer {
        warn(
            "every client may do everything".to_owned(),
            "set authorizer.class.name, and add ACLs",
        );
    }
    if findings.is_empty() {
        let found = match topology.is_exposed() {
            true => "listeners beyond loopback need TLS and a login, and ACLs apply",
            false => "clients and nodes connect only over loopback",
        };
        findings.push(Finding::ok("security", found));
    }
    findings
}
