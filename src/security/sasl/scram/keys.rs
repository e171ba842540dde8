//! SCRAM's keys, proofs and signatures.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use ring::{digest, hmac};
use subtle::ConstantTimeEq;

use crate::metadata::security::{ScramCredential, ScramMechanism};
use crate::sasl::{Failure, Workers};
use crate::types::random;

const CACHED_MAX: usize = 1024;

pub(super) fn is_valid_proof(
    mechanism: ScramMechanism,
    credential: &ScramCredential,
    transcript: &str,
    proof: &[u8],
) -> bool {
    let stored_key = credential.stored_key.expose();
    let client_key = xor(proof, &sign(mechanism, stored_key, transcript));
    bool::from(hash(mechanism, &client_key).ct_eq(stored_key)) && proof.len() == stored_key.len()
}

pub(super) fn server_signature(
    mechanism: ScramMechanism,
    credential: &ScramCredential,
    transcript: &str,
) -> Vec<u8> {
    sign(mechanism, credential.server_key.expose(), transcript)
}

pub(super) fn client_proof(mechanism: ScramMechanism, salted: &[u8], transcript: &str) -> Vec<u8> {
    let key = sign(mechanism, salted, "Client Key");
    xor(&key, &sign(mechanism, &hash(mechanism, &key), transcript))
}

pub fn random_salt() -> Vec<u8> {
    nonce().into_bytes()
}

pub(super) fn nonce() -> String {
    derive_salt(ScramMechanism::Sha256, &random::uuid().0, "")
}

/// Derives a deterministic salt from `seed` and `name` that looks like a salt from Kafka's tools. Those are 130-bit
/// numbers in base 36, so the result has 25 digits or, two times in five, 26.
pub(super) fn derive_salt(mechanism: ScramMechanism, seed: &[u8], name: &str) -> String {
    let bytes = sign(mechanism, seed, name);
    let digits = bytes[1..=25].iter().filter_map(|byte| char::from_digit(u32::from(byte % 36), 36));
    (bytes[0] % 5 < 2).then_some('1').into_iter().chain(digits).collect()
}

/// A cache of one mechanism's salted passwords, so that reconnecting does not repeat the password hashing.
#[derive(Clone, Default)]
pub(super) struct KeyCache(Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>);

impl KeyCache {
    pub(super) async fn salted(
        &self,
        workers: &Workers,
        mechanism: ScramMechanism,
        password: &str,
        (salt, iterations): (&[u8], u32),
    ) -> Result<Vec<u8>, Failure> {
        let key = sign(mechanism, salt, &format!("{},{iterations},{password}", salt.len()));
        if let Some(salted) = self.find(&key) {
            return Ok(salted);
        }
        let (cache, password, salt) = (self.clone(), password.to_owned(), salt.to_vec());
        // An earlier job in the queue may compute the same key.
        let job = move || {
            let compute = || {
                mechanism.salt_password(password.as_bytes(), &salt, iterations).expose().to_vec()
            };
            let salted = cache.find(&key).unwrap_or_else(compute);
            let mut all = cache.0.lock();
            if all.len() >= CACHED_MAX {
                all.clear();
            }
            all.insert(key, salted.clone());
            salted
        };
        workers.run(job).await
    }

    fn find(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.0.lock().get(key).cloned()
    }
}

fn sign(mechanism: ScramMechanism, key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(mechanism.hmac(), key), text.as_bytes()).as_ref().to_vec()
}

fn hash(mechanism: ScramMechanism, bytes: &[u8]) -> Vec<u8> {
    digest::digest(mechanism.hmac().digest_algorithm(), bytes).as_ref().to_vec()
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(a, b)| a ^ b).collect()
}
