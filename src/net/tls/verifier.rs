//! Verifies the certificates of servers and clients against a trust store.

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::certificate::parse;
use super::chain::{Role, TrustStore};
use super::host;
use super::refusal::Refusal;
use super::signature::{Algorithm, PublicKey, SCHEMES};
use super::stores::Certificates;
use super::system::{self, SystemRoots};

/// The maximum total size of the CA names sent in a certificate request. A longer list is omitted,
/// because Java clients reject handshake messages over 32 KiB.
const ISSUER_HINTS_SIZE_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) trusted: TrustStore,
    /// The roots of the system's CA bundle. If set, they verify server chains, and `trusted` is
    /// used only to explain a rejection.
    system: Option<SystemRoots>,
    issuer_hints: Vec<DistinguishedName>,
    pub(super) verifies_host_names: bool,
    pub(super) requires_client_certificate: bool,
}

impl Verifier {
    pub(super) fn new(trusted: Certificates) -> Result<Self, Error> {
        let trusted = TrustStore::new(trusted)?;
        let mut issuer_hints = trusted.subjects();
        if issuer_hints.iter().map(|it| it.as_ref().len()).sum::<usize>() > ISSUER_HINTS_SIZE_MAX {
            issuer_hints.clear();
        }
        Ok(Self {
            trusted,
            system: None,
            issuer_hints,
            verifies_host_names: true,
            requires_client_certificate: true,
        })
    }

    pub(super) fn of_system(bundle: Certificates) -> Result<Self, Error> {
        let roots = SystemRoots::new(bundle);
        let verifier = Self::new(roots.certificates.clone())?;
        Ok(Self { system: Some(roots), ..verifier })
    }

    /// Verifies a server's certificate chain. Does not check the host name.
    pub(super) fn verify_server_chain(
        &self,
        leaf: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let as_in_java = || self.trusted.verify(leaf, issuers, Role::Server, now);
        let Some(roots) = &self.system else { return as_in_java() };
        roots
            .verify(leaf, issuers, now)
            .or_else(|error| as_in_java().and(Err(system::refusal(leaf, &error))))
    }

    pub(super) fn verify_name(
        &self,
        der: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        name: &ServerName<'_>,
    ) -> Result<(), Error> {
        host::check(&parse(der)?, &self.trusted.above(der, issuers)?, name)?;
        if self.system.is_some() {
            system::verify_name(der, name).map_err(|error| system::refusal(der, &error))?;
        }
        Ok(())
    }
}

/// Verifies the handshake signature, which proves that the peer holds the private key of its
/// certificate.
fn verify_handshake(
    message: &[u8],
    der: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let signer = parse(der)?;
    let key = PublicKey::of(&signer)?;
    let is_valid = SCHEMES.iter().any(|&(scheme, algorithm, kind)| {
        let is_allowed = match algorithm {
            Algorithm::Pkcs1(_) => !is_tls13,
            // In TLS 1.2, the scheme names only the hash, not the curve.
            Algorithm::Ecdsa(_) if !is_tls13 => true,
            _ => kind == key.kind,
        };
        scheme == signed.scheme
            && is_allowed
            && key.verifies(algorithm, message, signed.signature())
    });
    if !is_valid {
        let reason = "does not belong to the key that signed the handshake; check its key store";
        return Err(Refusal::of(&signer, reason).into());
    }
    Ok(HandshakeSignatureValid::assertion())
}

fn schemes() -> Vec<SignatureScheme> {
    SCHEMES.iter().map(|(scheme, ..)| *scheme).collect()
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
        verify_handshake(message, signer, signed, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        signer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(message, signer, signed, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        schemes()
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
        self.trusted.verify(leaf, issuers, Role::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        signer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(message, signer, signed, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        signer: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_handshake(message, signer, signed, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        schemes()
    }
}
