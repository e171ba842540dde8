//! The secret that ties the two steps of a login together: the PKCE verifier (RFC 7636).
//!
//! The state and the nonce are hashes of the verifier, which only the browser's tab keeps. So a code or an ID token
//! is of no use to anyone else.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};

use crate::types::{TimestampMs, random};

/// How long a user may take at the provider.
const DURATION_MAX_MS: u64 = 15 * 60_000;

pub(super) struct Attempt {
    /// The time at which the login began, a dot, and 256 random bits.
    pub(super) verifier: String,
}

impl Attempt {
    pub(super) fn new(now_ms: TimestampMs) -> Self {
        Self { verifier: format!("{now_ms}.{}", URL_SAFE_NO_PAD.encode(random_secret())) }
    }

    /// Checks that the browser's `verifier` belongs to the `state` that came back from the provider, and is recent.
    pub(super) fn resume(
        verifier: &str,
        state: &str,
        now_ms: TimestampMs,
    ) -> Result<Self, &'static str> {
        let attempt = Self { verifier: verifier.to_owned() };
        let is_secret = |text| URL_SAFE_NO_PAD.decode(text).is_ok_and(|it| it.len() == 32);
        let parts = verifier.split_once('.').filter(|(_, secret)| is_secret(*secret));
        match parts.and_then(|(began_ms, _)| began_ms.parse::<TimestampMs>().ok()) {
            Some(began_ms) if attempt.state() == state => match now_ms.abs_diff(began_ms) {
                ..=DURATION_MAX_MS => Ok(attempt),
                _ => Err("the login was begun more than 15 minutes ago"),
            },
            _ => Err("the state is not that of the login that this tab began"),
        }
    }

    pub(super) fn challenge(&self) -> String {
        self.hash("")
    }

    pub(super) fn state(&self) -> String {
        self.hash("state ")
    }

    pub(super) fn nonce(&self) -> String {
        self.hash("nonce ")
    }

    fn hash(&self, purpose: &str) -> String {
        URL_SAFE_NO_PAD.encode(digest(&SHA256, format!("{purpose}{}", self.verifier).as_bytes()))
    }
}

/// Returns 256 bits from the operating system's source of entropy.
pub fn random_secret() -> [u8; 32] {
    let mut secret = [0; 32];
    for part in secret.chunks_mut(8) {
        part.copy_from_slice(&random::seed().to_le_bytes());
    }
    secret
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_challenge_is_that_of_rfc_7636() {
        let verifier = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk".to_owned();
        assert_eq!(Attempt { verifier }.challenge(), "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
    }

    #[test]
    fn an_attempt_resumes_only_with_its_own_state_and_in_time() {
        let [own, other] = [5, 5].map(Attempt::new);
        let resume = |state: String, now_ms| Attempt::resume(&own.verifier, &state, now_ms).err();
        assert_eq!(resume(own.state(), 900_005), None);
        assert!(resume(own.state(), 900_006).unwrap().contains("15 minutes"));
        for state in [other.state(), own.nonce(), own.challenge(), String::new()] {
            assert!(resume(state, 5).unwrap().contains("state"));
        }
        let weak = Attempt { verifier: "5.a".to_owned() };
        assert!(Attempt::resume(&weak.verifier, &weak.state(), 5).is_err());
    }
}
