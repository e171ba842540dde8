//! Host name verification: checks that a certificate is valid for a host, by Java's rules.

use std::net::IpAddr;

use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::pki_types::ServerName;
use x509_parser::prelude::{GeneralName, X509Certificate};

use super::certificate::{alternative_names, common_name, describe_name};
use super::chain::allows_host;
use super::refusal::{Refusal, printable};
use super::settings::IDENTIFICATION;

/// Checks that `leaf` is valid for `host`. The common name is used only if the certificate has no DNS
/// alternative name and the name constraints of `issuers` allow the host.
pub(super) fn check(
    leaf: &X509Certificate<'_>,
    issuers: &[X509Certificate<'_>],
    host: &ServerName<'_>,
) -> Result<(), Refusal> {
    let (names, text) = (alternative_names(leaf), host.to_str());
    let text = text.trim_end_matches('.');
    let is_named = if let ServerName::IpAddress(address) = host {
        let octets = match IpAddr::from(*address) {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        names.iter().any(|it| matches!(it, GeneralName::IPAddress(bytes) if *bytes == octets))
    } else if names.iter().any(|it| matches!(it, GeneralName::DNSName(_))) {
        names.iter().any(|it| matches!(it, GeneralName::DNSName(name) if matches_host(name, text)))
    } else {
        common_name(leaf).is_some_and(|name| matches_host(&name, text))
            && issuers.iter().all(|ca| allows_host(ca, text))
    };
    if is_named {
        return Ok(());
    }
    let names = match names {
        [] => "no alternative names".to_owned(),
        _ => printable(&names.iter().map(describe_name).collect::<Vec<_>>().join(", ")),
    };
    let reason = format!(
        "has {names}, so host name verification failed for {text} ({IDENTIFICATION}); \
         connect to one of its names, or have it issued for this host"
    );
    Err(Refusal::of(leaf, reason).with_kind(CertificateError::NotValidForName))
}

/// Returns true if `host` matches the DNS name `pattern`, in which any label except the last may
/// contain wildcards.
fn matches_host(pattern: &str, host: &str) -> bool {
    let (patterns, labels) = (pattern.split('.'), host.split('.'));
    patterns.clone().count() == labels.clone().count()
        && patterns.clone().next_back().is_some_and(|last| !last.contains('*'))
        && patterns.zip(labels).all(|(pattern, label)| matches_label(pattern, label))
}

/// Returns true if one DNS label matches `pattern`, ignoring case. `*` matches any sequence of
/// characters.
pub(super) fn matches_label(pattern: &str, label: &str) -> bool {
    let (pattern, label) = (pattern.to_ascii_lowercase(), label.to_ascii_lowercase());
    let mut parts = pattern.split('*');
    let Some(rest) = parts.next().and_then(|first| label.strip_prefix(first)) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    let rest = parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1));
    rest.is_some_and(|rest| rest.ends_with(last))
}
