//! Fuzzing entry points for stores, certificates and principal mapping rules.

use super::principal::MappingRules;
use super::settings::{KEY_PASSWORD, KEYSTORE_PASSWORD};
use super::stores::{self, pem};
use super::{Settings, Usage, certificate, chain, host};

/// The first line has the rules, the rest is a subject.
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

/// Without a password, because a changed iteration count would only spend the time on key derivation.
pub fn pem_text(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let certificates = pem::certificates(&text).map_or(0, |found| found.len());
    let keys = usize::from(pem::private_key(&text, None, "password").is_ok());
    assert!(certificates + keys <= text.matches(pem::BEGIN).count());
}

/// The passwords are those of the seeds.
pub fn binary_store(data: &[u8]) {
    let password = |key: &str| match key {
        KEYSTORE_PASSWORD => Some("store-secret"),
        KEY_PASSWORD => Some("key-secret"),
        _ => None,
    };
    let settings = Settings::of_listener("A", Usage::Both, password);
    stores::fuzz(data, &settings);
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
