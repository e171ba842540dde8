//! Name constraints (RFC 5280, section 4.2.1.10): the names that a CA may vouch for.

use std::mem::discriminant;

use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;
use x509_parser::prelude::{GeneralName, GeneralSubtree, X509Certificate, X509Version};

use super::Link;
use crate::tls::asn1::Value;
use crate::tls::certificate::{Name, alternative_names, common_name, describe_name};
use crate::tls::host::matches_label;
use crate::tls::refusal::{Refusal, printable, quoted};

/// Checks each certificate in `path` against the name constraints of the CAs above it. `path` starts with the
/// trusted certificate, whose constraints also apply, unlike in Java.
pub(super) fn check(path: &[&Link<'_>]) -> Result<(), Refusal> {
    for (depth, link) in path.iter().enumerate().skip(1) {
        let (certificate, is_leaf) = (&link.certificate, depth == path.len() - 1);
        if link.is_self_issued() && !is_leaf {
            continue;
        }
        let (subject, mut names) = (certificate.subject(), alternative_names(certificate).to_vec());
        if names.is_empty() {
            let addresses = subject.iter_email().filter_map(|it| it.as_str().ok());
            names.extend(addresses.map(GeneralName::RFC822Name));
        }
        if subject.iter().next().is_some() {
            names.push(GeneralName::DirectoryName(subject.clone()));
        }
        // Version 1 has no other place for a host. A later version's common name is checked when it is used as one.
        let host = common_name(certificate).filter(|_| certificate.version() == X509Version::V1);
        let is_host =
            |it: &&str| it.chars().all(|c| c.is_ascii_alphanumeric() || ".-*".contains(c));
        names.extend(host.as_deref().filter(is_host).map(GeneralName::DNSName));
        for Link { certificate: ca, .. } in &path[..depth] {
            if let Some(name) = names.iter().find(|name| !allows(ca, name)) {
                let (name, ca) = (printable(&describe_name(name)), quoted(ca.subject()));
                let reason = format!(
                    "has {name}, which the name constraints of the CA {ca} do not allow; \
                     have it issued for allowed names, or by another CA"
                );
                return Err(Refusal::of(certificate, reason));
            }
        }
    }
    Ok(())
}

pub(in crate::tls) fn allows_host(ca: &X509Certificate<'_>, host: &str) -> bool {
    allows(ca, &GeneralName::DNSName(host))
}

fn allows(ca: &X509Certificate<'_>, name: &GeneralName<'_>) -> bool {
    let constraints = match ca.name_constraints() {
        Ok(Some(constraints)) => constraints,
        absent_or_malformed => return absent_or_malformed.is_ok(),
    };
    // The parser leaves out a list that it cannot read.
    let lists = [&constraints.value.permitted_subtrees, &constraints.value.excluded_subtrees];
    let encoded = ca.extensions().iter().find(|it| it.oid == OID_X509_EXT_NAME_CONSTRAINTS);
    let encoded = encoded.and_then(|it| Value::parse(it.value)?.items());
    if encoded.map(|it| it.len()) != Some(lists.into_iter().flatten().count()) {
        return false;
    }
    let verdicts = |subtrees: &Option<Vec<GeneralSubtree<'_>>>, is_exclusion| -> Vec<_> {
        let bases = subtrees.iter().flatten().map(|it| &it.base).filter(|it| applies(it, name));
        // What cannot be compared is excluded, and is not permitted.
        bases.map(|base| is_within(name, base, is_exclusion).unwrap_or(is_exclusion)).collect()
    };
    let permitted = verdicts(lists[0], false);
    (permitted.is_empty() || permitted.contains(&true)) && !verdicts(lists[1], true).contains(&true)
}

fn applies(base: &GeneralName<'_>, name: &GeneralName<'_>) -> bool {
    match (base, name) {
        (GeneralName::OtherName(base, _), GeneralName::OtherName(kind, _)) => base == kind,
        (GeneralName::Invalid(..), _) | (_, GeneralName::Invalid(..)) => true,
        _ => discriminant(base) == discriminant(name),
    }
}

/// Returns whether `name` lies in the constraint subtree `base`, or `None` if they cannot be compared. A wildcard
/// name lies in an excluded subtree if any host that it matches does.
fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>, is_exclusion: bool) -> Option<bool> {
    Some(match (name, base) {
        (GeneralName::DNSName(name), GeneralName::DNSName(base)) => {
            let mut labels = name.trim_end_matches('.').rsplit('.');
            let is_same = |label: &str, wanted: &str| {
                label.eq_ignore_ascii_case(wanted) || (is_exclusion && matches_label(label, wanted))
            };
            // The empty label before a leading dot stands for any.
            base.trim_end_matches('.').rsplit('.').all(|wanted| {
                labels.next().is_some_and(|label| wanted.is_empty() || is_same(label, wanted))
            })
        }
        (GeneralName::RFC822Name(name), GeneralName::RFC822Name(base)) => {
            match base.contains('@') {
                true => name.eq_ignore_ascii_case(base),
                false => is_on_host(name.rsplit_once('@')?.1, base),
            }
        }
        (GeneralName::URI(name), GeneralName::URI(base)) => {
            let authority = name.split_once("://")?.1.split(['/', '?', '#']).next()?;
            is_on_host(authority.rsplit('@').next()?.split(':').next()?, base)
        }
        (GeneralName::IPAddress(address), GeneralName::IPAddress(base)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = address.iter().zip(network).zip(mask);
            base.len() == 2 * address.len() && bytes.all(|((a, b), mask)| (a ^ b) & mask == 0)
        }
        (GeneralName::DirectoryName(name), GeneralName::DirectoryName(base)) => {
            Name::of(name).starts_with(&Name::of(base))
        }
        _ => return None,
    })
}

/// Returns true if `host` matches `base`, which is one exact host or, with a leading dot, all hosts under a domain.
fn is_on_host(host: &str, base: &str) -> bool {
    let (host, base) = (host.to_ascii_lowercase(), base.to_ascii_lowercase());
    if base.is_empty() || base.starts_with('.') { host.ends_with(&base) } else { host == base }
}
