//! Reads PKCS#12 stores (RFC 7292).

use hmac::{Hmac, KeyInit, Mac};
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::cipher::{self, Failure, Password};
use super::{Certificates, KeyEntry, NO_KEY, wrong_key_password, wrong_password};
use crate::tls::asn1::Value;
use crate::tls::certificate::{Name, distinguished_name, parse};
use crate::tls::chain::has_signed;
use crate::tls::settings::{KEY_PASSWORD, KEYSTORE_PASSWORD, Settings, TRUSTSTORE_PASSWORD};
use crate::tls::signature::{Hash, with_hash};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
const TRUSTED_BY_JAVA: &str = "2.16.840.1.113894.746875.1.1";
const SHA1: &str = "1.3.14.3.2.26";

struct Bag {
    kind: String,
    value: Vec<u8>,
    name: Option<String>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

/// Loads the private key whose alias sorts first, with its certificate chain.
pub(super) fn key_entry(bytes: &[u8], settings: &Settings) -> Result<KeyEntry, String> {
    let explain = |failure| explain(failure, settings, KEYSTORE_PASSWORD);
    let password = settings.get(KEYSTORE_PASSWORD).unwrap_or_default();
    let bags = read(bytes, password, true).map_err(explain)?;
    let owned = keys(&bags).filter_map(|key| Some((key, certificate_of(key, &bags)?)));
    let name = |(key, leaf): &(&Bag, &Bag)| {
        key.name.clone().or_else(|| Some(distinguished_name(&parse(&leaf.value).ok()?)))
    };
    let (key, chain) = match owned.min_by_key(name) {
        Some((key, leaf)) => (key, chain_of(leaf, &bags)),
        // Nothing says which certificate is the key's, so the caller finds it.
        None => (keys(&bags).next().ok_or(NO_KEY)?, certificates(&bags).map(to_der).collect()),
    };
    let decrypt = |password| cipher::decrypt_key(&key.value, password);
    let key = match key.kind.as_str() {
        KEY_BAG => key.value.clone(),
        _ => match (decrypt(password), settings.get(KEY_PASSWORD)) {
            (Err(Failure::WrongPassword), Some(own)) => decrypt(own),
            (outcome, _) => outcome,
        }
        .map_err(|failure| match failure {
            Failure::WrongPassword => wrong_key_password(settings),
            other => explain(other),
        })?,
    };
    Ok(KeyEntry { key: PrivateKeyDer::Pkcs8(key.into()), chain })
}

/// Loads the trusted certificates of a PKCS#12 store. As in Java, a key entry contributes its own certificate but not
/// its issuers, and the MAC is not checked if no password is set.
pub(super) fn trusted(bytes: &[u8], settings: &Settings) -> Result<Certificates, String> {
    let password = settings.get(TRUSTSTORE_PASSWORD);
    let bags = read(bytes, password.unwrap_or_default(), password.is_some())
        .map_err(|failure| explain(failure, settings, TRUSTSTORE_PASSWORD))?;
    let marked = certificates(&bags).filter(|it| it.is_trusted);
    let owned = keys(&bags).filter_map(|key| certificate_of(key, &bags));
    let mut found: Certificates = marked.chain(owned).map(to_der).collect();
    if found.is_empty() {
        // `openssl pkcs12 -export -nokeys` does not mark certificates as trusted.
        found = certificates(&bags).map(to_der).collect();
    }
    Ok(found)
}

fn explain(failure: Failure, settings: &Settings, password_key: &str) -> String {
    match failure {
        Failure::Malformed => "not a valid PKCS12 store; export it again".to_owned(),
        Failure::WrongPassword => wrong_password(settings, password_key),
        Failure::Unsupported(what) => format!(
            "the PKCS12 store is protected by {what}, which is not supported; \
             export it again with the defaults of keytool or OpenSSL"
        ),
    }
}

fn keys(bags: &[Bag]) -> impl Iterator<Item = &Bag> {
    bags.iter().filter(|it| it.kind == KEY_BAG || it.kind == ENCRYPTED_KEY_BAG)
}

fn certificates(bags: &[Bag]) -> impl Iterator<Item = &Bag> {
    bags.iter().filter(|it| it.kind == CERTIFICATE_BAG)
}

fn to_der(bag: &Bag) -> CertificateDer<'static> {
    bag.value.clone().into()
}

fn certificate_of<'a>(key: &Bag, bags: &'a [Bag]) -> Option<&'a Bag> {
    let by_id = certificates(bags).find(|it| key.key_id.is_some() && it.key_id == key.key_id);
    by_id.or_else(|| certificates(bags).find(|it| key.name.is_some() && it.name == key.name))
}

/// Builds the certificate chain of `leaf` from `bags`. If several CAs have the issuer's name, the one whose signature
/// verifies is preferred. A trusted root is left out of the chain.
fn chain_of(leaf: &Bag, bags: &[Bag]) -> Certificates {
    let mut chain = vec![to_der(leaf)];
    while let Some(issuer) = issuer_of(&chain[chain.len() - 1], bags).map(to_der)
        && !chain.contains(&issuer)
    {
        chain.push(issuer);
    }
    chain
}

fn issuer_of<'a>(der: &[u8], bags: &'a [Bag]) -> Option<&'a Bag> {
    let child = parse(der).ok()?;
    let name = Name::of(child.issuer());
    let ranked = certificates(bags).filter_map(|bag| {
        let ca = parse(&bag.value).ok().filter(|it| Name::of(it.subject()) == name)?;
        let is_signer = has_signed(&ca, &child).unwrap_or(false);
        let is_trusted_root = bag.is_trusted && Name::of(ca.issuer()) == name;
        (!is_trusted_root).then_some(((!is_signer, bag.is_trusted), bag))
    });
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, bag)| bag)
}

fn read(bytes: &[u8], password: &str, checks_mac: bool) -> Result<Vec<Bag>, Failure> {
    let store = Value::parse(bytes).filter(|it| it.item(0).and_then(|it| it.number()) == Some(3));
    let store = store.ok_or(Failure::Malformed)?;
    let content = store.item(1).and_then(|it| it.explicit(0)?.octets());
    let content = content.ok_or(Failure::Malformed)?;
    if let Some(mac) = store.item(2).filter(|_| checks_mac) {
        check_mac(&mac, &content, password)?;
    }
    let (mut bags, mut is_locked) = (Vec::new(), false);
    for safe in Value::parse(&content).and_then(|it| it.items()).ok_or(Failure::Malformed)? {
        match open(&safe, password) {
            Err(Failure::WrongPassword) if !checks_mac => is_locked = true,
            plain => bags.extend(read_bags(&plain?).ok_or(Failure::Malformed)?),
        }
    }
    if is_locked && certificates(&bags).next().is_none() {
        return Err(Failure::WrongPassword);
    }
    Ok(bags)
}

fn check_mac(mac: &Value<'_>, content: &[u8], password: &str) -> Result<(), Failure> {
    let parts = mac.item(0).and_then(|digest| {
        Some((digest.item(0)?.item(0)?.oid()?, digest.item(1)?.octets()?, mac.item(1)?.octets()?))
    });
    let (oid, expected, salt) = parts.ok_or(Failure::Malformed)?;
    let count = mac.item(2).map_or(Some(1), |it| it.number()).ok_or(Failure::Malformed)?;
    let count = cipher::iterations(count)?;
    for Password { wide, .. } in Password::forms(password) {
        macro_rules! is_right {
            ($hash:ty) => {{
                let size = <$hash as sha2::Digest>::output_size();
                let key = derive_key::<$hash>(&wide, &salt, Pkcs12KeyType::Mac, count, size).ok();
                let mac = key.and_then(|key| Hmac::<$hash>::new_from_slice(&key).ok());
                mac.is_some_and(|mac| mac.chain_update(content).verify_slice(&expected).is_ok())
            }};
        }
        let is_right = match Hash::of(&oid) {
            Some(hash) => with_hash!(hash, H => is_right!(H)),
            None if oid == SHA1 => is_right!(sha1::Sha1),
            None => return Err(Failure::Unsupported(format!("the MAC algorithm {oid}"))),
        };
        if is_right {
            return Ok(());
        }
    }
    Err(Failure::WrongPassword)
}

/// Returns the encoded list of bags in one PKCS#12 safe (a content container), decrypting it if necessary.
fn open(safe: &Value<'_>, password: &str) -> Result<Vec<u8>, Failure> {
    let kind = safe.item(0).and_then(|it| it.oid());
    let (kind, content) = kind.zip(safe.explicit(0)).ok_or(Failure::Malformed)?;
    match kind.as_str() {
        DATA => content.octets().ok_or(Failure::Malformed),
        ENCRYPTED_DATA => {
            let parts = content.item(1).and_then(|it| Some((it.item(1)?, it.item(2)?.octets()?)));
            let (algorithm, data) = parts.ok_or(Failure::Malformed)?;
            cipher::decrypt(&algorithm, &data, password)
        }
        _ => Err(Failure::Unsupported("a public key instead of a password".to_owned())),
    }
}

fn read_bags(list: &[u8]) -> Option<Vec<Bag>> {
    let read = |bag: &Value<'_>| {
        let (kind, value) = (bag.item(0)?.oid()?, bag.explicit(0)?);
        let attributes = bag.item(2).map_or(Some(Vec::new()), |it| it.items())?;
        let attribute = |oid: &str| {
            let is_it =
                |it: &&Value<'_>| it.item(0).and_then(|it| it.oid()).as_deref() == Some(oid);
            attributes.iter().find(is_it)?.item(1)?.item(0)?.octets()
        };
        let name = attribute(FRIENDLY_NAME);
        Some(Bag {
            value: match kind.as_str() {
                CERTIFICATE_BAG => value.explicit(0)?.octets()?,
                _ => value.encoded.to_vec(),
            },
            kind,
            name: name.map(|it| encoding_rs::UTF_16BE.decode(&it).0.into_owned()),
            key_id: attribute(LOCAL_KEY_ID),
            is_trusted: attribute(TRUSTED_BY_JAVA).is_some(),
        })
    };
    Value::parse(list)?.items()?.iter().map(read).collect()
}
