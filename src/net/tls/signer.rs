//! Signs handshakes with the private key of a key store.
//!
//! `ring` signs if it can load the key. It lacks P-521 and Ed448, accepts only some RSA sizes and exponents, and needs
//! an EC key's public point, which Java omits. RustCrypto signs with the keys that `ring` cannot load.

use std::fmt;
use std::sync::Arc;

use p256::ecdsa::signature::hazmat::PrehashSigner;
use rsa::pkcs1::DecodeRsaPrivateKey;
use rsa::{Pkcs1v15Sign, Pss};
use tokio_rustls::rustls::crypto::ring::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::sign::{Signer, SigningKey};
use tokio_rustls::rustls::{Error, SignatureAlgorithm, SignatureScheme};

use super::asn1::Value;
use super::signature::{Algorithm, Hash, Kind, PublicKey, SCHEMES, with_hash};

#[derive(Debug)]
pub(super) struct Key {
    secret: Arc<Secret>,
    kind: Kind,
    hash: Option<Hash>,
}

enum Secret {
    Ring(Arc<dyn SigningKey>),
    Rsa(Box<rsa::PrivateKey>),
    P256(p256::ecdsa::SigningKey),
    P384(p384::ecdsa::SigningKey),
    P521(Box<p521::ecdsa::SigningKey>),
    Ed448(Box<ed448_goldilocks::SigningKey>),
}

impl Key {
    /// Loads the private key `der`. Returns `None` unless it matches the public key `public`.
    pub(super) fn load(der: &PrivateKeyDer<'_>, public: &PublicKey<'_>) -> Option<Self> {
        const PROBE: &[u8] = b"Do these keys belong together?";
        let secret = Arc::new(Secret::load(der, public.kind)?);
        let key = Self { secret, kind: public.kind, hash: public.hash };
        let (_, algorithm) = key.schemes().next()?;
        public.verifies(algorithm, PROBE, &key.secret.sign(algorithm, PROBE)?).then_some(key)
    }

    /// Returns true for an RSA-PSS key, whose signature schemes rustls does not offer in TLS 1.2.
    pub(super) fn needs_tls13(&self) -> bool {
        self.kind == Kind::RsaPss
    }

    fn schemes(&self) -> impl Iterator<Item = (SignatureScheme, Algorithm)> {
        let is_allowed = |algorithm| match (algorithm, self.hash) {
            (Algorithm::Pss(hash, _), Some(only)) => hash == only,
            _ => true,
        };
        let usable = SCHEMES.iter().filter(move |it| it.2 == self.kind && is_allowed(it.1));
        usable.map(|(scheme, algorithm, _)| (*scheme, *algorithm))
    }
}

impl Secret {
    fn load(der: &PrivateKeyDer<'_>, kind: Kind) -> Option<Self> {
        let bare = match der {
            PrivateKeyDer::Pkcs8(_) => Value::parse(der.secret_der())?.item(2)?.octets()?,
            _ => der.secret_der().to_vec(),
        };
        let is_rsa = matches!(kind, Kind::Rsa | Kind::RsaPss);
        let for_ring = if is_rsa { &PrivateKeyDer::Pkcs1(bare[..].into()) } else { der };
        if let Ok(key) = any_supported_type(for_ring) {
            return Some(Self::Ring(key));
        }
        let scalar = || Value::parse(&bare)?.item(1)?.octets();
        Some(match kind {
            Kind::Rsa | Kind::RsaPss => {
                Self::Rsa(rsa::PrivateKey::from_pkcs1_der(&bare).ok()?.into())
            }
            Kind::P256 => Self::P256(p256::ecdsa::SigningKey::from_slice(&scalar()?).ok()?),
            Kind::P384 => Self::P384(p384::ecdsa::SigningKey::from_slice(&scalar()?).ok()?),
            Kind::P521 => Self::P521(p521::ecdsa::SigningKey::from_slice(&scalar()?).ok()?.into()),
            Kind::Ed448 => {
                Self::Ed448(Box::new(Value::parse(&bare)?.octets()?[..].try_into().ok()?))
            }
            Kind::Ed25519 => return None,
        })
    }

    fn sign(&self, algorithm: Algorithm, message: &[u8]) -> Option<Vec<u8>> {
        macro_rules! ecdsa {
            ($curve:ident, $key:expr, $hash:expr) => {{
                let signed: $curve::ecdsa::Signature =
                    $key.sign_prehash(&$hash.digest(message)).ok()?;
                Some(signed.to_der().as_bytes().to_vec())
            }};
        }
        // Blinds the RSA operation.
        let random = &mut getrandom::SysRng;
        match (self, algorithm) {
            (Self::Ring(key), _) => {
                let (scheme, ..) = SCHEMES.iter().find(|it| it.1 == algorithm)?;
                key.choose_scheme(&[*scheme])?.sign(message).ok()
            }
            (Self::Rsa(key), Algorithm::Pkcs1(hash)) => {
                let padding = with_hash!(hash, H => Pkcs1v15Sign::new::<H>());
                key.sign_with_rng(random, padding, &hash.digest(message)).ok()
            }
            (Self::Rsa(key), Algorithm::Pss(hash, _)) => {
                let digest = hash.digest(message);
                with_hash!(hash, H => key.sign_with_rng(random, Pss::<H>::new(), &digest)).ok()
            }
            (Self::P256(key), Algorithm::Ecdsa(hash)) => ecdsa!(p256, key, hash),
            (Self::P384(key), Algorithm::Ecdsa(hash)) => ecdsa!(p384, key, hash),
            (Self::P521(key), Algorithm::Ecdsa(hash)) => ecdsa!(p521, key, hash),
            (Self::Ed448(key), Algorithm::Ed448) => Some(key.sign_raw(message).to_bytes().to_vec()),
            _ => None,
        }
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let (scheme, algorithm) = self.schemes().find(|(scheme, _)| offered.contains(scheme))?;
        Some(Box::new(Chosen { secret: self.secret.clone(), scheme, algorithm }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.kind {
            Kind::Rsa | Kind::RsaPss => SignatureAlgorithm::RSA,
            Kind::P256 | Kind::P384 | Kind::P521 => SignatureAlgorithm::ECDSA,
            Kind::Ed25519 => SignatureAlgorithm::ED25519,
            Kind::Ed448 => SignatureAlgorithm::ED448,
        }
    }
}

#[derive(Debug)]
struct Chosen {
    secret: Arc<Secret>,
    scheme: SignatureScheme,
    algorithm: Algorithm,
}

impl Signer for Chosen {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature = self.secret.sign(self.algorithm, message);
        signature.ok_or_else(|| Error::General("cannot sign with the private key".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
