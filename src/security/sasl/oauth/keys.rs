//! The signing keys of a JSON Web Key Set (RFC 7517).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, crypto};
use serde_json::Value;

use super::jwt::Jwt;

/// Bounds the work for a token that has no key id.
const CANDIDATES_MAX: usize = 8;

pub(super) struct Keys(Vec<Key>);

struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    public: DecodingKey,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Signature {
    Valid,
    Invalid,
    /// A newer key set may have the key.
    UnknownKey,
}

impl Keys {
    /// Skips keys that are symmetric, weak, malformed, of an unknown type or meant for encryption.
    pub(super) fn parse(json: &[u8]) -> Result<Self, String> {
        let set: Value =
            serde_json::from_slice(json).map_err(|error| format!("invalid JSON: {error}"))?;
        match set["keys"].as_array() {
            Some(keys) => Ok(Self(keys.iter().filter_map(Key::parse).collect())),
            None if set["jwks_uri"].is_string() => {
                Err("this is an OpenID discovery document; use the URL in its jwks_uri".to_owned())
            }
            None => Err("not a JWKS: it has no \"keys\" list".to_owned()),
        }
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn verify(&self, jwt: &Jwt<'_>) -> Signature {
        let named = || self.0.iter().filter(|key| jwt.key_id.is_none() || key.id == jwt.key_id);
        let has_signed = |key: &Key| {
            crypto::verify(jwt.signature, jwt.signed.as_bytes(), &key.public, jwt.algorithm)
                .unwrap_or(false)
        };
        let candidates = named().filter(|key| key.algorithms.contains(&jwt.algorithm));
        if candidates.take(CANDIDATES_MAX).any(has_signed) {
            Signature::Valid
        } else if jwt.key_id.is_some() && named().next().is_some() {
            Signature::Invalid
        } else {
            Signature::UnknownKey
        }
    }
}

impl Key {
    fn parse(jwk: &Value) -> Option<Self> {
        let text = |name: &str| jwk[name].as_str();
        let may_verify =
            jwk["key_ops"].as_array().is_none_or(|all| all.iter().any(|it| it == "verify"));
        if !may_verify || text("use").is_some_and(|usage| usage != "sig") {
            return None;
        }
        // Some providers write padding, the standard alphabet or a sign byte.
        let bytes = |name| {
            let text = text(name)?.trim_end_matches('=').replace('+', "-").replace('/', "_");
            URL_SAFE_NO_PAD.decode(text).ok()
        };
        let number =
            |name| Some(bytes(name)?.into_iter().skip_while(|it| *it == 0).collect::<Vec<_>>());
        let coordinate = |name, size: usize| {
            let digits = number(name)?;
            Some([vec![0; size.checked_sub(digits.len())?], digits].concat())
        };
        let point = |size| {
            let uncompressed = [vec![4], coordinate("x", size)?, coordinate("y", size)?].concat();
            Some(DecodingKey::from_ec_der(&uncompressed))
        };
        let (public, mut algorithms) = match (text("kty")?, text("crv")) {
            ("RSA", _) => {
                let modulus = number("n").filter(|it| (256..=1024).contains(&it.len()))?;
                let exponent = number("e").filter(|it| (1..=4).contains(&it.len()))?;
                let public = DecodingKey::from_rsa_raw_components(&modulus, &exponent);
                (public, AlgorithmFamily::Rsa.algorithms().to_vec())
            }
            ("EC", Some("P-256")) => (point(32)?, vec![Algorithm::ES256]),
            ("EC", Some("P-384")) => (point(48)?, vec![Algorithm::ES384]),
            ("OKP", Some("Ed25519")) => {
                // jsonwebtoken panics on a shorter key.
                let public = bytes("x").filter(|it| it.len() == 32)?;
                (DecodingKey::from_ed_der(&public), vec![Algorithm::EdDSA])
            }
            _ => return None,
        };
        if let Some(name) = text("alg") {
            algorithms = vec![name.parse().ok().filter(|named| algorithms.contains(named))?];
        }
        Some(Self { id: text("kid").map(str::to_owned), algorithms, public })
    }
}

#[cfg(any(test, fuzzing))]
pub(crate) fn fuzz(data: &[u8]) {
    let Ok(keys) = Keys::parse(data) else { return };
    for (name, size) in
        [("RS256", 256), ("PS256", 256), ("ES256", 64), ("ES384", 96), ("EdDSA", 64)]
    {
        let header = URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"{name}"}}"#));
        let token = format!("{header}.e30.{}", URL_SAFE_NO_PAD.encode(vec![1; size]));
        assert_ne!(keys.verify(&Jwt::parse(&token).expect("a valid header")), Signature::Valid);
    }
}
