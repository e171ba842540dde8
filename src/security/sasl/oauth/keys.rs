//! The signing keys of a JSON Web Key Set (RFC 7517).

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::RsaPublicKeyComponents;
use serde_json::Value;

use super::algorithm::{Algorithm, PublicKey};
use super::jwt::Jwt;

/// The maximum number of keys tried for one token, which bounds the work for a token without a key
/// id.
const CANDIDATES_MAX: usize = 8;

pub(super) struct Keys(Vec<Key>);

struct Key {
    id: Option<String>,
    /// The only algorithm that the key may be used with, if it names one.
    algorithm: Option<&'static Algorithm>,
    public: PublicKey,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Signature {
    Valid,
    Invalid,
    /// No key in the set matches the token. A newer key set may have the key.
    UnknownKey,
}

impl Keys {
    /// Parses a JWKS, skipping keys that are symmetric, weak, malformed, of an unknown type or
    /// meant for encryption.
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
        let signature = URL_SAFE_NO_PAD.decode(jwt.signature);
        let has_signed = |key: &Key| {
            let verifies = |it| jwt.algorithm.verifies(&key.public, jwt.signed.as_bytes(), it);
            signature.as_deref().is_ok_and(verifies)
        };
        let candidates = named().filter(|key| key.allows(jwt.algorithm));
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
    fn allows(&self, algorithm: &Algorithm) -> bool {
        algorithm.fits(&self.public) && self.algorithm.is_none_or(|own| own.name == algorithm.name)
    }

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
        let point = |curve, size| {
            let uncompressed = [vec![4], coordinate("x", size)?, coordinate("y", size)?].concat();
            Some(PublicKey::Point { curve, bytes: uncompressed })
        };
        let public = match (text("kty")?, text("crv")) {
            ("RSA", _) => PublicKey::Rsa(RsaPublicKeyComponents {
                n: number("n").filter(|it| (256..=1024).contains(&it.len()))?,
                e: number("e").filter(|it| (1..=4).contains(&it.len()))?,
            }),
            ("EC", Some("P-256")) => point("P-256", 32)?,
            ("EC", Some("P-384")) => point("P-384", 48)?,
            ("OKP", Some("Ed25519")) => {
                let bytes = bytes("x").filter(|it| it.len() == 32)?;
                PublicKey::Point { curve: "Ed25519", bytes }
            }
            _ => return None,
        };
        let algorithm = match text("alg") {
            Some(name) => Some(Algorithm::named(name).filter(|it| it.fits(&public))?),
            None => None,
        };
        Some(Self { id: text("kid").map(str::to_owned), algorithm, public })
    }
}

#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    let Ok(keys) = Keys::parse(data) else { return };
    for (name, size) in
        [("RS256", 256), ("PS256", 256), ("ES256", 64), ("ES384", 96), ("EdDSA", 64)]
    {
        let header = URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"{name}"}}"#));
        let token = format!("{header}.e30.{}", URL_SAFE_NO_PAD.encode(vec![1; size]));
        assert_ne!(keys.verify(&Jwt::parse(&token).expect("a valid header")), Signature::Valid);
    }
}
