//! Certificate policies (RFC 5280, section 6.1). Any policy is acceptable, so they matter only where a CA requires one.
//!
//! The RFC's valid policy tree is reduced to its deepest level: the set of policies that are valid
//! for the next certificate.

use std::collections::BTreeSet;

use x509_parser::prelude::{ParsedExtension, X509Certificate};

use super::Link;
use crate::tls::refusal::Refusal;

const ANY_POLICY: &[u8] = &[0x55, 29, 32, 0];

type Policies<'a> = BTreeSet<&'a [u8]>;

/// Checks the certificate policies along `path`, which starts with the certificate directly below the trusted one.
pub(super) fn check(path: &[&Link<'_>]) -> Result<(), Refusal> {
    let mut valid = Policies::from([ANY_POLICY]);
    // How many more certificates may lack a policy, map policies, and use `anyPolicy`.
    let [mut optional, mut mapping, mut any] = [u32::MAX; 3];
    for (depth, link) in path.iter().enumerate() {
        let (certificate, is_leaf) = (&link.certificate, depth == path.len() - 1);
        let counts = is_leaf || !link.is_self_issued();
        valid = asserted_policies(certificate, &valid, any > 0 || !counts)?;
        let limits = certificate.policy_constraints().ok().flatten().map(|it| it.value);
        let required_after = limits.and_then(|it| it.require_explicit_policy);
        if is_leaf {
            optional = if required_after == Some(0) { 0 } else { optional.saturating_sub(1) };
        }
        if valid.is_empty() && optional == 0 {
            let reason = "has no policy that all its CAs allow, and one of them requires that; \
                          have it issued with their certificatePolicies";
            return Err(Refusal::of(certificate, reason));
        }
        valid = mapped_policies(certificate, &valid, mapping > 0)?;
        let any_for = certificate.inhibit_anypolicy().ok().flatten().map(|it| it.value.skip_certs);
        for (left, limit) in [
            (&mut optional, required_after),
            (&mut mapping, limits.and_then(|it| it.inhibit_policy_mapping)),
            (&mut any, any_for),
        ] {
            *left = left.saturating_sub(counts.into()).min(limit.unwrap_or(u32::MAX));
        }
    }
    Ok(())
}

/// Returns the policies in `valid` that `certificate` also asserts.
fn asserted_policies<'a>(
    certificate: &'a X509Certificate<'_>,
    valid: &Policies<'a>,
    may_use_any: bool,
) -> Result<Policies<'a>, Refusal> {
    let mut next = Policies::new();
    for extension in certificate.extensions().iter().filter(|_| !valid.is_empty()) {
        let ParsedExtension::CertificatePolicies(policies) = extension.parsed_extension() else {
            continue;
        };
        for policy in policies {
            let id = policy.policy_id.as_bytes();
            if id == ANY_POLICY {
                next.extend(valid.iter().filter(|_| may_use_any));
            } else if extension.critical && policy.policy_qualifiers.is_some() {
                let reason = "has critical policies with qualifiers, which software cannot follow; \
                              have it issued without the critical mark";
                return Err(Refusal::of(certificate, reason));
            } else if valid.contains(id) || valid.contains(ANY_POLICY) {
                next.insert(id);
            }
        }
    }
    Ok(next)
}

/// Applies the policy mappings of `certificate` to `valid`, giving the policy ids that the certificates below it use.
fn mapped_policies<'a>(
    certificate: &'a X509Certificate<'_>,
    valid: &Policies<'a>,
    may_map: bool,
) -> Result<Policies<'a>, Refusal> {
    let (mut kept, mut added) = (valid.clone(), Policies::new());
    let mappings = certificate.policy_mappings().ok().flatten();
    for mapping in mappings.into_iter().flat_map(|it| &it.value.mappings) {
        let from = mapping.issuer_domain_policy.as_bytes();
        let to = mapping.subject_domain_policy.as_bytes();
        if from == ANY_POLICY || to == ANY_POLICY {
            let reason =
                "maps anyPolicy, which is not allowed; have it issued without that mapping";
            return Err(Refusal::of(certificate, reason));
        }
        kept.remove(from);
        if may_map && (valid.contains(from) || valid.contains(ANY_POLICY)) {
            added.insert(to);
        }
    }
    Ok(&kept | &added)
}
