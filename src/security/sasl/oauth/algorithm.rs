//! The accepted signature algorithms (RFC 7518, RFC 8037), each verified by `ring`.

use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};

#[derive(Debug)]
pub(super) struct Algorithm {
    /// The value of `alg` in a token or a key.
    pub(super) name: &'static str,
    verifier: Verifier,
}

#[derive(Debug)]
enum Verifier {
    Rsa(&'static RsaParameters),
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

pub(super) enum PublicKey {
    /// An RSA key: the modulus and exponent, big-endian and without leading zeros.
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// An elliptic curve point. `curve` is the JWK's `crv` value.
    Point { curve: &'static str, bytes: Vec<u8> },
}

/// The accepted JWT signature algorithms. HMAC and `none` are deliberately omitted: a published key
/// must never act as a shared secret.
static ACCEPTED: [Algorithm; 9] = {
    const fn rsa(name: &'static str, parameters: &'static RsaParameters) -> Algorithm {
        Algorithm { name, verifier: Verifier::Rsa(parameters) }
    }
    const fn curve(
        name: &'static str,
        curve: &'static str,
        verifier: &'static dyn VerificationAlgorithm,
    ) -> Algorithm {
        Algorithm { name, verifier: Verifier::Curve(curve, verifier) }
    }
    [
        rsa("RS256", &signature::RSA_PKCS1_2048_8192_SHA256),
        rsa("RS384", &signature::RSA_PKCS1_2048_8192_SHA384),
        rsa("RS512", &signature::RSA_PKCS1_2048_8192_SHA512),
        rsa("PS256", &signature::RSA_PSS_2048_8192_SHA256),
        rsa("PS384", &signature::RSA_PSS_2048_8192_SHA384),
        rsa("PS512", &signature::RSA_PSS_2048_8192_SHA512),
        curve("ES256", "P-256", &signature::ECDSA_P256_SHA256_FIXED),
        curve("ES384", "P-384", &signature::ECDSA_P384_SHA384_FIXED),
        curve("EdDSA", "Ed25519", &signature::ED25519),
    ]
};

impl Algorithm {
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        // RFC 9864 has a new name for EdDSA with the one curve that is accepted.
        let name = if name == "Ed25519" { "EdDSA" } else { name };
        ACCEPTED.iter().find(|algorithm| algorithm.name == name)
    }

    /// Returns true if this algorithm can be used with the type of `key`.
    pub(super) fn fits(&self, key: &PublicKey) -> bool {
        match (&self.verifier, key) {
            (Verifier::Rsa(_), PublicKey::Rsa(_)) => true,
            (Verifier::Curve(own, _), PublicKey::Point { curve, .. }) => own == curve,
            _ => false,
        }
    }

    pub(super) fn verifies(&self, key: &PublicKey, message: &[u8], signature: &[u8]) -> bool {
        match (&self.verifier, key) {
            (Verifier::Rsa(parameters), PublicKey::Rsa(key)) => {
                key.verify(parameters, message, signature).is_ok()
            }
            (Verifier::Curve(_, verifier), PublicKey::Point { bytes, .. }) if self.fits(key) => {
                UnparsedPublicKey::new(*verifier, bytes).verify(message, signature).is_ok()
            }
            _ => false,
        }
    }
}
