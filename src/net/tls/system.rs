//! Verifies server certificates against the system's CA bundle. It uses webpki, because public CAs rely on
//! constraints that Java's rules ignore.
//!
//! webpki considers only the name, key and name constraints of a root, so this module checks the
//! root's other constraints.

use tokio_rustls::rustls::Error;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

use super::certificate::parse;
use super::chain::{check_dates, check_issuer};
use super::refusal::{Refusal, printable};
use super::settings::TRUSTSTORE_LOCATION;
use super::stores::Certificates;

#[derive(Debug)]
pub(super) struct SystemRoots {
    anchors: Vec<TrustAnchor<'static>>,
    /// The root certificates, in the same order as `anchors`.
    pub(super) certificates: Certificates,
}

impl SystemRoots {
    /// Builds the trust anchors from a CA bundle, skipping certificates that cannot be parsed.
    pub(super) fn new(bundle: Certificates) -> Self {
        let anchored = |der: CertificateDer<'static>| {
            parse(&der).ok()?;
            let anchor = webpki::anchor_from_trusted_cert(&der).ok()?.to_owned();
            Some((anchor, der))
        };
        let (anchors, certificates) = bundle.into_iter().filter_map(anchored).unzip();
        Self { anchors, certificates }
    }

    pub(super) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let check_issuers = |path: &VerifiedPath<'_>| self.check_issuers(path, now);
        let (algorithms, usage) = (webpki::ALL_VERIFICATION_ALGS, KeyUsage::server_auth());
        let leaf = EndEntityCert::try_from(leaf)?;
        leaf.verify_for_usage(
            algorithms,
            &self.anchors,
            issuers,
            now,
            usage,
            None,
            Some(&check_issuers),
        )
        .map(drop)
    }

    fn check_issuers(&self, path: &VerifiedPath<'_>, now: UnixTime) -> Result<(), webpki::Error> {
        // A renewed root has an equal anchor.
        let index = self.anchors.iter().position(|it| std::ptr::eq(it, path.anchor()));
        let root = index.and_then(|it| parse(&self.certificates[it]).ok());
        let root = root.ok_or(webpki::Error::UnknownIssuer)?;
        check_dates(&root, now).map_err(|_| webpki::Error::InvalidCertValidity)?;
        // webpki does not read the key usage of issuers.
        let may_sign = |der: &[u8]| parse(der).is_ok_and(|it| check_issuer(&it, false).is_ok());
        if !path.intermediate_certificates().all(|it| may_sign(&it.der())) {
            return Err(webpki::Error::EndEntityUsedAsCa);
        }
        let below = path.intermediate_certificates().filter(|it| it.subject() != it.issuer());
        let limit = root.basic_constraints().ok().flatten();
        let limit = limit.and_then(|it| it.value.path_len_constraint);
        if limit.is_some_and(|limit| below.count() > limit as usize) {
            return Err(webpki::Error::PathLenConstraintViolated);
        }
        let is_for_servers = root
            .extended_key_usage()
            .is_ok_and(|it| it.is_none_or(|it| it.value.server_auth || it.value.any));
        if is_for_servers && check_issuer(&root, true).is_ok() {
            Ok(())
        } else {
            Err(webpki::Error::EndEntityUsedAsCa)
        }
    }
}

pub(super) fn verify_name(
    leaf: &CertificateDer<'_>,
    name: &ServerName<'_>,
) -> Result<(), webpki::Error> {
    EndEntityCert::try_from(leaf)?.verify_is_valid_for_subject_name(name)
}

/// Builds the error for a certificate that passes Java's rules but is rejected by webpki.
pub(super) fn refusal(leaf: &CertificateDer<'_>, error: &webpki::Error) -> Error {
    let cause = match error {
        webpki::Error::InvalidCertValidity => "its root CA has expired or is not valid yet",
        webpki::Error::PathLenConstraintViolated => "its chain exceeds a CA's path length",
        webpki::Error::EndEntityUsedAsCa => "an issuer may not vouch for servers",
        webpki::Error::RequiredEkuNotFoundContext(_) => "its chain does not allow serverAuth",
        webpki::Error::CertNotValidForName(_) => "no valid alternative name matches the host",
        other => &printable(&other.to_string()),
    };
    let reason = format!(
        "is not valid under the system's CA bundle: {cause}; for a private CA, set {TRUSTSTORE_LOCATION}"
    );
    parse(leaf).map_or_else(|error| error, |leaf| Refusal::of(&leaf, reason).into())
}
