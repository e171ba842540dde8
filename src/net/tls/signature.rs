//! Public keys and signature algorithms, in certificates and handshakes.
//!
//! Signatures are verified with `ring` where it supports the algorithm, because it is fastest, and
//! with RustCrypto otherwise.

use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::signature::{self as fast, UnparsedPublicKey, VerificationAlgorithm};
use rsa::{BoxedUint, Pkcs1v15Sign, Pss};
use sha2::Digest;
use tokio_rustls::rustls::SignatureScheme;
use x509_parser::prelude::{AlgorithmIdentifier, X509Certificate};
use x509_parser::signature_algorithm::RsaSsaPssParams;

use super::asn1::Value;
use super::refusal::Refusal;

pub(super) const KEY_TYPES: &str = "RSA (2048 to 8192 bits), P-256, P-384, P-521, Ed25519 or Ed448";
const RSA_BITS_MIN: usize = 2048;
/// The largest RSA key accepted from a peer or a CA. Java has the same limit.
const RSA_BITS_MAX: usize = 16_384;
const RING_RSA_BITS_MAX: usize = 8192;

const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const ED25519: &str = "1.3.101.112";
const ED448: &str = "1.3.101.113";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hash {
    Sha224,
    Sha256,
    Sha384,
    Sha512,
    Sha512_224,
    Sha512_256,
}

/// Evaluates `$body` with `$name` as the type that implements `$hash`.
macro_rules! with_hash {
    ($hash:expr, $name:ident => $body:expr) => {
        with_hash!($hash, $name, $body, Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256)
    };
    ($hash:expr, $name:ident, $body:expr, $($variant:ident),*) => {
        match $hash {
            $(Hash::$variant => {
                type $name = sha2::$variant;
                $body
            })*
        }
    };
}
pub(super) use with_hash;

impl Hash {
    pub(super) fn of(oid: &str) -> Option<Self> {
        Some(match oid.strip_prefix("2.16.840.1.101.3.4.2.")? {
            "1" => Self::Sha256,
            "2" => Self::Sha384,
            "3" => Self::Sha512,
            "4" => Self::Sha224,
            "5" => Self::Sha512_224,
            "6" => Self::Sha512_256,
            _ => return None,
        })
    }

    pub(super) fn digest(self, message: &[u8]) -> Vec<u8> {
        with_hash!(self, H => H::digest(message).to_vec())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Algorithm {
    Pkcs1(Hash),
    /// RSA-PSS, with the hash and the salt length in bytes.
    Pss(Hash, usize),
    Ecdsa(Hash),
    Ed25519,
    Ed448,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Rsa,
    /// An RSA key that is limited to PSS.
    RsaPss,
    P256,
    P384,
    P521,
    Ed25519,
    Ed448,
}

/// The handshake signature schemes in order of preference, each with its algorithm and the key type
/// that it requires in TLS 1.3.
pub(super) const SCHEMES: &[(SignatureScheme, Algorithm, Kind)] = &[
    (SignatureScheme::ECDSA_NISTP384_SHA384, Algorithm::Ecdsa(Hash::Sha384), Kind::P384),
    (SignatureScheme::ECDSA_NISTP256_SHA256, Algorithm::Ecdsa(Hash::Sha256), Kind::P256),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Algorithm::Ecdsa(Hash::Sha512), Kind::P521),
    (SignatureScheme::ED25519, Algorithm::Ed25519, Kind::Ed25519),
    (SignatureScheme::ED448, Algorithm::Ed448, Kind::Ed448),
    (SignatureScheme::RSA_PSS_SHA512, Algorithm::Pss(Hash::Sha512, 64), Kind::Rsa),
    (SignatureScheme::RSA_PSS_SHA384, Algorithm::Pss(Hash::Sha384, 48), Kind::Rsa),
    (SignatureScheme::RSA_PSS_SHA256, Algorithm::Pss(Hash::Sha256, 32), Kind::Rsa),
    (SignatureScheme::RSA_PKCS1_SHA512, Algorithm::Pkcs1(Hash::Sha512), Kind::Rsa),
    (SignatureScheme::RSA_PKCS1_SHA384, Algorithm::Pkcs1(Hash::Sha384), Kind::Rsa),
    (SignatureScheme::RSA_PKCS1_SHA256, Algorithm::Pkcs1(Hash::Sha256), Kind::Rsa),
    // rsa_pss_pss_* of RFC 8446, for which rustls has no names.
    (SignatureScheme::Unknown(0x080b), Algorithm::Pss(Hash::Sha512, 64), Kind::RsaPss),
    (SignatureScheme::Unknown(0x080a), Algorithm::Pss(Hash::Sha384, 48), Kind::RsaPss),
    (SignatureScheme::Unknown(0x0809), Algorithm::Pss(Hash::Sha256, 32), Kind::RsaPss),
];

impl Algorithm {
    /// The algorithm with which `certificate` was signed.
    pub(super) fn of(certificate: &X509Certificate<'_>) -> Result<Self, Refusal> {
        let identifier = &certificate.tbs_certificate.signature;
        let oid = identifier.algorithm.to_id_string();
        let found = match oid.as_str() {
            "1.2.840.113549.1.1.11" => Ok(Self::Pkcs1(Hash::Sha256)),
            "1.2.840.113549.1.1.12" => Ok(Self::Pkcs1(Hash::Sha384)),
            "1.2.840.113549.1.1.13" => Ok(Self::Pkcs1(Hash::Sha512)),
            "1.2.840.113549.1.1.14" => Ok(Self::Pkcs1(Hash::Sha224)),
            "1.2.840.10045.4.3.1" => Ok(Self::Ecdsa(Hash::Sha224)),
            "1.2.840.10045.4.3.2" => Ok(Self::Ecdsa(Hash::Sha256)),
            "1.2.840.10045.4.3.3" => Ok(Self::Ecdsa(Hash::Sha384)),
            "1.2.840.10045.4.3.4" => Ok(Self::Ecdsa(Hash::Sha512)),
            ED25519 => Ok(Self::Ed25519),
            ED448 => Ok(Self::Ed448),
            RSA_PSS => Self::of_pss(identifier),
            "1.2.840.113549.1.1.4" => Err("MD5, which is too weak".to_owned()),
            "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.2.840.10040.4.3" => {
                Err("SHA-1, which is too weak".to_owned())
            }
            _ => Err(format!("the unsupported algorithm {oid}")),
        };
        found.map_err(|what| {
            let reason = format!("is signed with {what}; have it signed again with SHA-256");
            Refusal::of(certificate, reason)
        })
    }

    fn of_pss(identifier: &AlgorithmIdentifier<'_>) -> Result<Self, String> {
        let parameters = pss_parameters(identifier).ok_or("invalid RSA-PSS parameters")?;
        let oid = parameters.hash_algorithm_oid();
        let hash = Hash::of(&oid.to_id_string()).ok_or("RSA-PSS on SHA-1 or an unknown hash")?;
        let is_usual = parameters.mask_gen_algorithm().is_ok_and(|mask| {
            mask.mgf.to_id_string() == "1.2.840.113549.1.1.8" && mask.hash == *oid
        });
        if !is_usual || parameters.trailer_field() != 1 {
            return Err("RSA-PSS whose mask (MGF1) uses another hash than the message".to_owned());
        }
        Ok(Self::Pss(hash, parameters.salt_length() as usize))
    }
}

fn pss_parameters<'a>(identifier: &AlgorithmIdentifier<'a>) -> Option<RsaSsaPssParams<'a>> {
    RsaSsaPssParams::try_from(identifier.parameters.as_ref()?).ok()
}

pub(super) struct PublicKey<'a> {
    pub(super) kind: Kind,
    /// The hash that an RSA-PSS key is restricted to, if any.
    pub(super) hash: Option<Hash>,
    bytes: &'a [u8],
}

impl<'a> PublicKey<'a> {
    /// Extracts the certificate's public key, rejecting weak keys and unsupported key types.
    pub(super) fn of(certificate: &'a X509Certificate<'_>) -> Result<Self, Refusal> {
        let info = certificate.public_key();
        let refuse = |what: String| {
            let reason = format!("has {what}; replace it with one whose key is {KEY_TYPES}");
            Err(Refusal::of(certificate, reason))
        };
        let curve = info.algorithm.parameters.as_ref().and_then(|it| it.as_oid().ok());
        let kind = match info.algorithm.algorithm.to_id_string().as_str() {
            "1.2.840.113549.1.1.1" => Kind::Rsa,
            RSA_PSS => Kind::RsaPss,
            "1.2.840.10045.2.1" => match curve.map(|it| it.to_id_string()).as_deref() {
                Some("1.2.840.10045.3.1.7") => Kind::P256,
                Some("1.3.132.0.34") => Kind::P384,
                Some("1.3.132.0.35") => Kind::P521,
                Some(other) => return refuse(format!("a key on the unsupported curve {other}")),
                None => return refuse("a key on a curve without a name".to_owned()),
            },
            ED25519 => Kind::Ed25519,
            ED448 => Kind::Ed448,
            "1.2.840.10040.4.1" => return refuse("a DSA key".to_owned()),
            other => return refuse(format!("a key of the unsupported type {other}")),
        };
        let hash = pss_parameters(&info.algorithm)
            .and_then(|it| Hash::of(&it.hash_algorithm_oid().to_id_string()));
        let key = Self { kind, hash, bytes: &info.subject_public_key.data };
        match key.rsa_bits() {
            Some(bits) if !(RSA_BITS_MIN..=RSA_BITS_MAX).contains(&bits) => {
                refuse(format!("an RSA key of {bits} bits"))
            }
            _ => Ok(key),
        }
    }

    /// Returns the RSA modulus size in bits, rounded up to whole bytes because some generators fall
    /// one bit short. Zero for a malformed RSA key, and `None` for other key types.
    fn rsa_bits(&self) -> Option<usize> {
        let size = || self.rsa_number(0).map_or(0, |modulus| 8 * modulus.len());
        matches!(self.kind, Kind::Rsa | Kind::RsaPss).then(size)
    }

    fn rsa_number(&self, index: usize) -> Option<Vec<u8>> {
        let bytes = Value::parse(self.bytes)?.item(index)?.octets()?;
        Some(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
    }

    /// Returns true if `signature` is valid for `message`. Returns false if `algorithm` is for
    /// another type of key.
    pub(super) fn verifies(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        match self.ring_verifier(algorithm) {
            Some(it) => UnparsedPublicKey::new(it, self.bytes).verify(message, signature).is_ok(),
            None => self.verify_otherwise(algorithm, message, signature).is_some(),
        }
    }

    fn ring_verifier(&self, algorithm: Algorithm) -> Option<&'static dyn VerificationAlgorithm> {
        use Algorithm::{Ecdsa, Pkcs1, Pss};
        use Hash::{Sha256, Sha384, Sha512};
        if self.rsa_bits() > Some(RING_RSA_BITS_MAX) {
            return None;
        }
        Some(match (self.kind, algorithm) {
            (Kind::Rsa, Pkcs1(Sha256)) => &fast::RSA_PKCS1_2048_8192_SHA256,
            (Kind::Rsa, Pkcs1(Sha384)) => &fast::RSA_PKCS1_2048_8192_SHA384,
            (Kind::Rsa, Pkcs1(Sha512)) => &fast::RSA_PKCS1_2048_8192_SHA512,
            (Kind::Rsa | Kind::RsaPss, Pss(Sha256, 32)) => &fast::RSA_PSS_2048_8192_SHA256,
            (Kind::Rsa | Kind::RsaPss, Pss(Sha384, 48)) => &fast::RSA_PSS_2048_8192_SHA384,
            (Kind::Rsa | Kind::RsaPss, Pss(Sha512, 64)) => &fast::RSA_PSS_2048_8192_SHA512,
            (Kind::P256, Ecdsa(Sha256)) => &fast::ECDSA_P256_SHA256_ASN1,
            (Kind::P256, Ecdsa(Sha384)) => &fast::ECDSA_P256_SHA384_ASN1,
            (Kind::P384, Ecdsa(Sha256)) => &fast::ECDSA_P384_SHA256_ASN1,
            (Kind::P384, Ecdsa(Sha384)) => &fast::ECDSA_P384_SHA384_ASN1,
            (Kind::Ed25519, Algorithm::Ed25519) => &fast::ED25519,
            _ => return None,
        })
    }

    fn verify_otherwise(&self, algorithm: Algorithm, message: &[u8], signed: &[u8]) -> Option<()> {
        macro_rules! ecdsa {
            ($curve:ident, $hash:expr) => {{
                let key = $curve::ecdsa::VerifyingKey::from_sec1_bytes(self.bytes).ok()?;
                let signature = $curve::ecdsa::Signature::from_der(signed).ok()?;
                key.verify_prehash(&$hash.digest(message), &signature).ok()
            }};
        }
        match (self.kind, algorithm) {
            (Kind::Rsa, Algorithm::Pkcs1(hash)) => {
                let padding = with_hash!(hash, H => Pkcs1v15Sign::new::<H>());
                self.rsa()?.verify(padding, &hash.digest(message), signed).ok()
            }
            (Kind::Rsa | Kind::RsaPss, Algorithm::Pss(hash, salt)) if salt < signed.len() => {
                let (key, digest) = (self.rsa()?, hash.digest(message));
                with_hash!(hash, H => key.verify(Pss::<H>::new_with_salt(salt), &digest, signed))
                    .ok()
            }
            (Kind::P256, Algorithm::Ecdsa(hash)) => ecdsa!(p256, hash),
            (Kind::P384, Algorithm::Ecdsa(hash)) => ecdsa!(p384, hash),
            (Kind::P521, Algorithm::Ecdsa(hash)) => ecdsa!(p521, hash),
            (Kind::Ed448, Algorithm::Ed448) => {
                let key = ed448_goldilocks::VerifyingKey::from_bytes(self.bytes.try_into().ok()?);
                let signature = ed448_goldilocks::Signature::from_slice(signed).ok()?;
                key.ok()?.verify_raw(&signature, message).ok()
            }
            _ => None,
        }
    }

    fn rsa(&self) -> Option<rsa::PublicKey> {
        let number = |index| self.rsa_number(index).filter(|bytes| !bytes.is_empty());
        let [modulus, exponent] =
            [number(0)?, number(1)?].map(|bytes| BoxedUint::from_be_slice_vartime(&bytes));
        rsa::PublicKey::new_with_size_limits(modulus, exponent, RSA_BITS_MIN - 7..=RSA_BITS_MAX)
            .ok()
    }
}
