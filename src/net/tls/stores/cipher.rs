//! Password-based encryption of keys and certificates: PBES2, PBES1, the schemes of PKCS#12, and that of JCEKS.
//!
//! Most of these ciphers are weak. They only protect a file, and tools still write them.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit, StreamCipher};
use md5::{Digest, Md5};
use pkcs8::der::Decode;
use pkcs8::pkcs5::pbes2::{self, Kdf};
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use sha1::Sha1;

use crate::tls::asn1::Value;

/// The maximum iteration count of a key derivation, the same as in Java.
const ITERATIONS_MAX: u32 = 5_000_000;
/// The maximum product of scrypt's cost and block size parameters, which corresponds to 1 GiB of memory.
const SCRYPT_COST_MAX: u64 = 1 << 23;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Malformed,
    WrongPassword,
    /// The algorithm or parameter described by the text is not supported.
    Unsupported(String),
}

#[derive(Clone)]
pub(super) struct Password<'a> {
    text: &'a str,
    /// The password in UTF-16BE, as the PKCS#12 key derivation requires.
    pub(super) wide: Vec<u8>,
}

impl<'a> Password<'a> {
    /// Returns the encodings of the password to try. An empty password has two, because tools differ in whether
    /// they add a null terminator.
    pub(super) fn forms(text: &'a str) -> Vec<Self> {
        let mut forms = vec![Self { text, wide: [utf16(text), vec![0, 0]].concat() }];
        forms.extend(text.is_empty().then(|| Self { text, wide: Vec::new() }));
        forms
    }
}

pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Decrypts an `EncryptedPrivateKeyInfo` (RFC 5958) into a PKCS#8 key.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, Failure> {
    let parts = Value::parse(encrypted).and_then(|it| Some((it.item(0)?, it.item(1)?.octets()?)));
    let (algorithm, data) = parts.ok_or(Failure::Malformed)?;
    decrypt(&algorithm, &data, password)
}

/// Decrypts `data` with the password `text`. The plaintext must be one ASN.1 sequence, which detects a wrong
/// password even for ciphers without padding.
pub(super) fn decrypt(algorithm: &Value<'_>, data: &[u8], text: &str) -> Result<Vec<u8>, Failure> {
    let oid = algorithm.item(0).and_then(|it| it.oid());
    let (oid, parameters) = oid.zip(algorithm.item(1)).ok_or(Failure::Malformed)?;
    for password in Password::forms(text) {
        let plain = match oid.as_str() {
            "1.2.840.113549.1.5.13" => by_pbes2(&parameters, data, text)?,
            oid => by_older_scheme(oid, &parameters, data, &password)?,
        };
        let is_sequence = |plain: &Vec<u8>| {
            plain.starts_with(&[0x30])
                && Value::parse(plain).is_some_and(|it| it.encoded.len() == plain.len())
        };
        if let Some(plain) = plain.filter(is_sequence) {
            return Ok(plain);
        }
    }
    Err(Failure::WrongPassword)
}

pub(super) fn iterations(count: u32) -> Result<i32, Failure> {
    let usable = i32::try_from(count).ok().filter(|_| (1..=ITERATIONS_MAX).contains(&count));
    usable.ok_or_else(|| Failure::Unsupported(format!("{count} iterations")))
}

fn by_pbes2(parameters: &Value<'_>, data: &[u8], text: &str) -> Result<Option<Vec<u8>>, Failure> {
    let scheme = pbes2::Parameters::from_der(parameters.encoded).map_err(|_| {
        let cipher = parameters.item(1).and_then(|it| it.item(0)?.oid());
        cipher.map_or(Failure::Malformed, |it| Failure::Unsupported(format!("PBES2 with {it}")))
    })?;
    match &scheme.kdf {
        Kdf::Pbkdf2(kdf) => drop(iterations(kdf.iteration_count)?),
        Kdf::Scrypt(kdf)
            if kdf.cost_parameter.saturating_mul(kdf.block_size.into()) <= SCRYPT_COST_MAX
                && kdf.parallelization <= 16 => {}
        _ => return Err(Failure::Unsupported("too costly a key derivation".to_owned())),
    }
    Ok(scheme.decrypt(text, data).ok())
}

fn by_older_scheme(
    oid: &str,
    parameters: &Value<'_>,
    data: &[u8],
    password: &Password<'_>,
) -> Result<Option<Vec<u8>>, Failure> {
    let salt = parameters.item(0).and_then(|it| it.octets());
    let count = parameters.item(1).and_then(|it| it.number());
    let (Some(salt), Some(count)) = (salt, count) else {
        return Err(Failure::Unsupported(format!("the algorithm {oid}")));
    };
    let count = iterations(count)?;
    let derive = |what, size| {
        derive_key::<Sha1>(&password.wide, &salt, what, count, size).map_err(|_| Failure::Malformed)
    };
    let key = |size| derive(Pkcs12KeyType::EncryptionKey, size);
    let iv = || derive(Pkcs12KeyType::Iv, 8);
    let text = password.text.as_bytes();
    Ok(match oid {
        "1.2.840.113549.1.12.1.1" => by_rc4(&key(16)?, data),
        "1.2.840.113549.1.12.1.2" => by_rc4(&key(5)?, data),
        "1.2.840.113549.1.12.1.3" => by_cbc::<des::TdesEde3>(&key(24)?, &iv()?, data),
        "1.2.840.113549.1.12.1.4" => by_cbc::<des::TdesEde2>(&key(16)?, &iv()?, data),
        "1.2.840.113549.1.12.1.5" => by_cbc::<rc2::Rc2>(&key(16)?, &iv()?, data),
        "1.2.840.113549.1.12.1.6" => by_cbc::<rc2::Rc2>(&key(5)?, &iv()?, data),
        // PBES1 with MD5 and DES (RFC 8018, section 6.1).
        "1.2.840.113549.1.5.3" => {
            let derived = repeat_md5([text, &salt].concat(), &[], count);
            by_cbc::<des::Des>(&derived[..8], &derived[8..], data)
        }
        // JCEKS derives half of the key and IV from each half of the salt.
        "1.3.6.1.4.1.42.2.19.1" => {
            let (mut first, second) = (salt[..salt.len() / 2].to_vec(), &salt[salt.len() / 2..]);
            if first == second {
                first.reverse();
            }
            let derived = [first, second.to_vec()].map(|it| repeat_md5(it, text, count)).concat();
            by_cbc::<des::TdesEde3>(&derived[..24], &derived[24..], data)
        }
        _ => return Err(Failure::Unsupported(format!("the algorithm {oid}"))),
    })
}

fn repeat_md5(start: Vec<u8>, suffix: &[u8], count: i32) -> Vec<u8> {
    let round = |bytes: &[u8]| Md5::new().chain_update(bytes).chain_update(suffix).finalize();
    (1..count).fold(round(&start), |last, _| round(&last)).to_vec()
}

fn by_cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mode = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, iv).ok()?;
    mode.decrypt_padded::<Pkcs7>(&mut data.to_vec()).ok().map(<[u8]>::to_vec)
}

fn by_rc4(key: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mut data = data.to_vec();
    rc4::Rc4::new_from_slice(key).ok()?.apply_keystream(&mut data);
    Some(data)
}
