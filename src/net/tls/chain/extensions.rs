//! Checks whether a certificate's extensions allow its use as an issuer, a server or a client.

use tokio_rustls::rustls::CertificateError;
use x509_parser::prelude::{ParsedExtension, X509Certificate, X509Version};

use super::Link;
use crate::tls::refusal::Refusal;

/// The enforced extensions, as OID suffixes after `2.5.29.`: key usage, alternative names, basic and name constraints,
/// policies with their mappings and constraints, extended key usage, and inhibit `anyPolicy`.
const ENFORCED: &[&str] = &["15", "17", "19", "30", "32", "33", "36", "37", "54"];
/// The OID of the CRL distribution points extension. It is accepted even if critical, but revocation is not checked.
const CRL_DISTRIBUTION_POINTS: &str = "2.5.29.31";
/// The OIDs of Microsoft's and Netscape's "server gated cryptography" key usages, which Java treats as `serverAuth`.
const GATED_SERVER: &[&str] = &["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];
const NETSCAPE_TYPE: &str = "2.16.840.1.113730.1.1";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::tls) enum Role {
    Server,
    Client,
}

/// Rejects a certificate with a malformed or repeated enforced extension, or with an unsupported critical extension.
/// Later checks may therefore treat an unreadable enforced extension as absent.
pub(super) fn check_understood(certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
    for extension in certificate.extensions() {
        let oid = extension.oid.to_id_string();
        let reason = if oid.strip_prefix("2.5.29.").is_some_and(|it| ENFORCED.contains(&it)) {
            let is_malformed =
                matches!(extension.parsed_extension(), ParsedExtension::ParseError { .. });
            if !is_malformed && certificate.get_extension_unique(&extension.oid).is_ok() {
                continue;
            }
            format!("has a malformed or repeated extension {oid}; have it issued again")
        } else if extension.critical && oid != CRL_DISTRIBUTION_POINTS {
            format!(
                "has the unsupported critical extension {oid}; have it issued without that mark"
            )
        } else {
            continue;
        };
        return Err(Refusal::of(certificate, reason));
    }
    Ok(())
}

/// Checks that every issuer in `path` is a CA within its path length limit. `path` starts with the trusted certificate,
/// which, as in Java, may be X.509 version 1 and whose path length limit is ignored.
pub(super) fn check_issuers(path: &[&Link<'_>]) -> Result<(), Refusal> {
    let issuers = &path[..path.len() - 1];
    for (depth, Link { certificate, .. }) in issuers.iter().enumerate() {
        let below = issuers[depth + 1..].iter().filter(|it| !it.is_self_issued()).count();
        let limit = certificate.basic_constraints().ok().flatten();
        let limit = limit.and_then(|it| it.value.path_len_constraint).filter(|_| depth > 0);
        check_issuer(certificate, depth == 0)?;
        if limit.is_some_and(|limit| below > limit as usize) {
            let reason = "has more CAs below it than its path length allows; use a CA higher up in the chain";
            return Err(Refusal::of(certificate, reason));
        }
    }
    Ok(())
}

pub(in crate::tls) fn check_issuer(
    certificate: &X509Certificate<'_>,
    is_trusted: bool,
) -> Result<(), Refusal> {
    let is_old_anchor = is_trusted && certificate.version() == X509Version::V1;
    let reason = if !certificate.is_ca() && !is_old_anchor {
        "has signed another but is not a CA; have it issued with basicConstraints=CA:TRUE"
    } else if matches!(certificate.key_usage(), Ok(Some(it)) if !it.value.key_cert_sign()) {
        "has signed another but its key usage forbids that; have it issued with keyCertSign"
    } else {
        return Ok(());
    };
    Err(Refusal::of(certificate, reason))
}

/// Checks that the leaf certificate may be used in `role`. As in Java, the extended key usage of
/// its issuers is ignored.
pub(super) fn check_role(leaf: &X509Certificate<'_>, role: Role) -> Result<(), Refusal> {
    if leaf.is_ca() && matches!(leaf.key_usage(), Ok(Some(it)) if !it.value.digital_signature()) {
        let reason = "is a CA's, and its key usage lacks digitalSignature; use one that it issues";
        return Err(Refusal::of(leaf, reason));
    }
    let (side, netscape_bit) = match role {
        Role::Server => ("server", 0x40),
        Role::Client => ("client", 0x80),
    };
    let mut types = leaf.extensions().iter().filter(|it| it.oid.to_id_string() == NETSCAPE_TYPE);
    // A bit string has a tag, a length and the number of unused bits before its first byte.
    if types.any(|it| !matches!(it.value, [3, _, _, bits, ..] if bits & netscape_bit != 0)) {
        let reason =
            format!("does not allow {side} authentication; have it issued without nsCertType");
        return Err(Refusal::of(leaf, reason).with_kind(CertificateError::InvalidPurpose));
    }
    let Ok(Some(usage)) = leaf.extended_key_usage() else { return Ok(()) };
    let usage = usage.value;
    let is_gated = usage.other.iter().any(|it| GATED_SERVER.contains(&it.to_id_string().as_str()));
    let is_allowed = match role {
        Role::Server => usage.server_auth || is_gated,
        Role::Client => usage.client_auth,
    };
    if is_allowed || usage.any {
        return Ok(());
    }
    let reason = format!(
        "does not allow {side} authentication; have it issued with the extended key usage {side}Auth"
    );
    Err(Refusal::of(leaf, reason).with_kind(CertificateError::InvalidPurpose))
}
