//! Fuzzing entry points for stores, certificates and principal mapping rules.

use std::time::Duration;

use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

use super::principal::MappingRules;
use super::settings::{KEY_PASSWORD, KEYSTORE_PASSWORD};
use super::stores::{self, pem};
use super::verifier::Verifier;
use super::{Settings, Usage, certificate, chain, failure, host};

/// The start of 2030 in Unix seconds, a time at which the certificates in the fuzz seeds are valid.
const SEEDS_VALID_AT_S: u64 = 1_893_456_000;

/// Fuzzes principal mapping rules. The first line of `data` holds the rules, and the rest is a
/// certificate subject.
pub fn mapping_rules(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (rules, subject) = text.split_once('\n').unwrap_or((&text, "CN=a,O=b"));
    let user = MappingRules::parse(rules).ok().map(|rules| rules.apply(subject));
    if rules.starts_with("DEFAULT,")
        && let Some(user) = user
    {
        assert_eq!(user.as_deref(), Ok(subject));
    }
}

/// Fuzzes the PEM parser. No password is given, because a mutated iteration count would only waste
/// time on key derivation.
pub fn pem_text(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let certificates = pem::certificates(&text).map_or(0, |found| found.len());
    let keys = usize::from(pem::private_key(&text, None, "password").is_ok());
    assert!(certificates + keys <= text.matches(pem::BEGIN).count());
}

/// Fuzzes the binary key store parsers, using the passwords of the seed files.
pub fn binary_store(data: &[u8]) {
    let password = |key: &str| match key {
        KEYSTORE_PASSWORD => Some("store-secret"),
        KEY_PASSWORD => Some("key-secret"),
        _ => None,
    };
    let settings = Settings::of_listener("A", Usage::Both, password);
    stores::fuzz(data, &settings);
}

/// Fuzzes chain validation. `data` is concatenated DER certificates, with the leaf first and the
/// trusted certificate last.
pub fn certificate_chain(data: &[u8]) {
    is_valid_chain(data);
}

/// Returns true if the DER chain in `data` is valid both with a configured trust store and with the
/// system CA bundle's rules.
pub(super) fn is_valid_chain(mut data: &[u8]) -> bool {
    let mut all = Vec::new();
    while let Ok((rest, _)) = x509_parser::parse_x509_certificate(data) {
        all.push(CertificateDer::from(data[..data.len() - rest.len()].to_vec()));
        data = rest;
    }
    let [leaf, issuers @ .., root] = &all[..] else { return false };
    let now = UnixTime::since_unix_epoch(Duration::from_secs(SEEDS_VALID_AT_S));
    chain::fuzz(&all, now);
    let name = "localhost".try_into().expect("a valid name");
    let verdicts = [Verifier::new, Verifier::of_system].map(|trusting| {
        trusting(vec![root.clone()])?.verify_server_cert(leaf, issuers, &name, &[], now)
    });
    for error in verdicts.iter().filter_map(|it| it.as_ref().err()) {
        assert!(!failure::describe(error).contains('\n'));
    }
    verdicts.iter().all(Result::is_ok)
}

pub fn subject(data: &[u8]) {
    if let Ok(parsed) = certificate::parse(data) {
        certificate::alternative_names(&parsed);
        assert!(!certificate::distinguished_name(&parsed).contains('\0'));
        let _ = chain::has_signed(&parsed, &parsed);
        let name = "localhost".try_into().expect("a valid name");
        let refusal = host::check(&parsed, std::slice::from_ref(&parsed), &name).err();
        assert!(refusal.is_none_or(|it| !it.to_string().contains('\n')));
    }
}
