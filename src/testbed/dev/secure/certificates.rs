//! Issues and renews the certificates of a development cluster.

use std::io;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use x509_parser::parse_x509_certificate;

use super::{CA, CA_KEY, Secrets};
use crate::cli::output::say;
use crate::dev::apart;

/// The common name of every node certificate.
pub(super) const NODE: &str = "kontiki-node";
pub(super) const DAY_MS: i64 = 86_400_000;
const AUTHORITY_DAYS: i64 = 3650;
const NODE_DAYS: i64 = 365;
/// A certificate is renewed when it expires in fewer than this many days.
const RENEWAL_DAYS: i64 = 30;

/// The PEM file with a node's key and certificate.
pub(super) fn key_store(id: u16) -> String {
    format!("node-{id}.pem")
}

impl Secrets {
    /// Creates the CA's key and certificate if missing, and renews the certificate if needed. A
    /// renewed CA keeps its key, so the certificates that it signed stay valid.
    pub(super) fn ensure_authority(&self, now_ms: i64) -> io::Result<()> {
        if self.read(CA_KEY)?.is_none() {
            self.write(CA_KEY, &KeyPair::generate().map_err(io::Error::other)?.serialize_pem())?;
        }
        let key = self.authority_key()?;
        match self.read(CA)? {
            Some(pem) if is_usable(&pem, &key, &pem, now_ms) => return Ok(()),
            Some(_) => say(format_args!("renewing {}", self.path(CA).display())),
            None => {}
        }
        self.write(CA, &authority(now_ms).self_signed(&key).map_err(io::Error::other)?.pem())
    }

    /// Issues the node's certificate if it is missing, damaged, from another CA or about to expire.
    pub(in crate::dev) fn ensure_node(&self, id: u16, now_ms: i64) -> io::Result<()> {
        let name = key_store(id);
        if let Some(pem) = self.read(&name)? {
            let issuer = self.read(CA)?.ok_or_else(|| self.damaged(CA, "not found"))?;
            if KeyPair::from_pem(&pem).is_ok_and(|key| is_usable(&pem, &key, &issuer, now_ms)) {
                return Ok(());
            }
            say(format_args!("renewing {}", self.path(&name).display()));
        }
        self.issue_node(id, now_ms)
    }

    /// Replaces the node's key and certificate.
    pub(crate) fn issue_node(&self, id: u16, now_ms: i64) -> io::Result<()> {
        let (proxy, clone) = (apart::seen_at(id).to_string(), apart::CLONE.to_string());
        let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned(), proxy, clone];
        let mut params = CertificateParams::new(hosts).map_err(io::Error::other)?;
        set_subject_and_validity(&mut params, NODE, now_ms, NODE_DAYS);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let issuer = Issuer::new(authority(now_ms), self.authority_key()?);
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let certificate = params.signed_by(&key, &issuer).map_err(io::Error::other)?;
        self.write(&key_store(id), &(key.serialize_pem() + &certificate.pem()))
    }

    fn authority_key(&self) -> io::Result<KeyPair> {
        let pem = self.read(CA_KEY)?.ok_or_else(|| self.damaged(CA_KEY, "not found"))?;
        KeyPair::from_pem(&pem).map_err(|_| self.damaged(CA_KEY, "not a PKCS#8 private key"))
    }
}

fn authority(now_ms: i64) -> CertificateParams {
    let mut params = CertificateParams::default();
    set_subject_and_validity(&mut params, "Kontiki development CA", now_ms, AUTHORITY_DAYS);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn set_subject_and_validity(params: &mut CertificateParams, name: &str, now_ms: i64, days: i64) {
    let in_days = |days: i64| {
        let since_epoch = u64::try_from(now_ms + days * DAY_MS).unwrap_or_default();
        rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(since_epoch)
    };
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    // Backdated, because `kontiki dev clock` can set a node's clock back.
    (params.not_before, params.not_after) = (in_days(-NODE_DAYS), in_days(days));
}

/// Whether the certificate in `pem` belongs to `key`, was signed by `issuer` and needs no renewal.
fn is_usable(pem: &str, key: &KeyPair, issuer: &str, now_ms: i64) -> bool {
    let decoded = [pem, issuer].map(|pem| CertificateDer::from_pem_slice(pem.as_bytes()));
    let [Ok(own), Ok(issuer)] = &decoded else { return false };
    let parsed = (parse_x509_certificate(own), parse_x509_certificate(issuer));
    let (Ok((_, own)), Ok((_, issuer))) = parsed else { return false };
    let from_ms = own.validity().not_before.timestamp() * 1000;
    let until_ms = own.validity().not_after.timestamp() * 1000 - RENEWAL_DAYS * DAY_MS;
    (from_ms..until_ms).contains(&now_ms)
        && *own.public_key().subject_public_key.data == *key.public_key_raw()
        && own.verify_signature(Some(issuer.public_key())).is_ok()
}
