//! Verifies the certificates of servers and clients against a trust store.
//!
//! Chains are verified by webpki. It refuses three things that Java accepts and Kafka installations rely on, which are
//! added here:
//! - a certificate that is itself in the trust store;
//! - a version 1 certificate (from `openssl x509 -req` without extensions) that a trusted CA signed directly;
//! - a host name in the common name, if the certificate has no DNS name and no issuer has name constraints.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime,
};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_parser::prelude::{GeneralName, X509Certificate, X509Version};

use super::certificate::{alternative_names, parse};
use super::stores::Certificates;

/// Java clients refuse handshake messages over 32 KiB, so a longer list of issuers is not sent.
const ISSUER_HINTS_SIZE_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Verifier {
    trusted: Certificates,
    /// The CAs among `trusted`.
    roots: Arc<RootCertStore>,
    /// `None` without a CA.
    clients: Option<Arc<dyn ClientCertVerifier>>,
    issuer_hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    pub(super) verifies_host_names: bool,
    pub(super) requires_client_certificate: bool,
}

impl Verifier {
    pub(super) fn new(
        trusted: Certificates,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, Error> {
        let (mut roots, mut issuer_hints) =
            (RootCertStore::empty(), Vec::<DistinguishedName>::new());
        for der in &trusted {
            let certificate = parse(der)?;
            issuer_hints.push(certificate.subject().as_raw().to_vec().into());
            if is_authority(&certificate) {
                roots.add(der.clone())?;
            }
        }
        if issuer_hints.iter().map(|it| it.as_ref().len()).sum::<usize>() > ISSUER_HINTS_SIZE_MAX {
            issuer_hints.clear();
        }
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        Ok(Self {
            trusted,
            roots,
            clients: clients.build().ok(),
            issuer_hints,
            algorithms: provider.signature_verification_algorithms,
            verifies_host_names: true,
            requires_client_certificate: true,
        })
    }

    /// Everything about a server's certificate except its name.
    pub(super) fn verify_server_chain(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.is_trusted_directly(leaf, now)? {
            return Ok(());
        }
        let leaf = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(
            &leaf,
            &self.roots,
            issuers,
            now,
            self.algorithms.all,
        )
    }

    /// False leaves the decision to webpki.
    fn is_trusted_directly(&self, der: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        let leaf = parse(der)?;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        if now > leaf.validity().not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        if now < leaf.validity().not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if self.trusted.iter().any(|trusted| trusted[..] == der[..]) {
            return Ok(true);
        }
        if leaf.version() != X509Version::V1 {
            return Ok(false);
        }
        let (signed, signature) = (leaf.tbs_certificate.as_ref(), &leaf.signature_value.data);
        let is_issuer = |issuer: X509Certificate<'_>| {
            issuer.subject().as_raw() == leaf.issuer().as_raw()
                && is_authority(&issuer)
                && is_unconstrained(&issuer)
                && has_signed(&issuer, self.algorithms.all, signed, signature)
        };
        if leaf.extensions().is_empty()
            && self.trusted.iter().any(|it| parse(it).is_ok_and(is_issuer))
        {
            return Ok(true);
        }
        Err(CertificateError::UnknownIssuer.into())
    }

    pub(super) fn verify_name(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
    ) -> Result<(), Error> {
        let leaf = parse(der)?;
        if let ServerName::DnsName(host) = name
            && !alternative_names(&leaf).iter().any(|it| matches!(it, GeneralName::DNSName(_)))
            && let Some(Ok(common_name)) =
                leaf.subject().iter_common_name().last().map(|it| it.as_str())
            && matches_host(common_name, host.as_ref())
            && self.roots.roots.iter().all(|root| root.name_constraints.is_none())
            && issuers.iter().all(|it| parse(it).is_ok_and(|it| is_unconstrained(&it)))
        {
            return Ok(());
        }
        let leaf =
            ParsedCertificate::try_from(der).map_err(|_| CertificateError::NotValidForName)?;
        verify_server_name(&leaf, name)
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let signer = parse(der)?;
        if signer.version() != X509Version::V1 {
            return crypto::verify_tls12_signature(message, der, signed, &self.algorithms);
        }
        match self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme) {
            Some((_, algorithms))
                if has_signed(&signer, algorithms, message, signed.signature()) =>
            {
                Ok(HandshakeSignatureValid::assertion())
            }
            _ => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let signer = parse(der)?;
        let key = signer.public_key().raw.into();
        crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }
}

fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    let is_self_issued = certificate.subject().as_raw() == certificate.issuer().as_raw();
    certificate.is_ca() || (certificate.version() == X509Version::V1 && is_self_issued)
}

fn is_unconstrained(certificate: &X509Certificate<'_>) -> bool {
    matches!(certificate.name_constraints(), Ok(None))
}

/// Each algorithm rejects keys of another type.
fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.public_key().subject_public_key.data;
    algorithms.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// A wildcard stands for exactly the first label.
fn matches_host(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => domain.eq_ignore_ascii_case(rest),
        _ => pattern.eq_ignore_ascii_case(host),
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify_server_chain(leaf, issuers, now)?;
        if self.verifies_host_names {
            self.verify_name(leaf, issuers, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        signer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, signer, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        signer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, signer, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.requires_client_certificate
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuer_hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.is_trusted_directly(leaf, now)? {
            return Ok(ClientCertVerified::assertion());
        }
        let clients = self.clients.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        clients.verify_client_cert(leaf, issuers, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        signer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls12(message, signer, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        signer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verify_tls13(message, signer, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
