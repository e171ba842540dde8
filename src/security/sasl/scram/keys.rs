//! SCRAM's keys, proofs and signatures.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU32;
use std::sync::Arc;

use parking_lot::Mutex;
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

use crate::security::sasl::{Failure, Mechanism, Workers};
use crate::types::random;

pub(crate) const ITERATIONS_MIN: u32 = 4096;
const CACHED_MAX: usize = 1024;

/// What a server stores for one user and mechanism.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ScramCredential {
    pub(crate) salt: Vec<u8>,
    pub(crate) stored_key: Vec<u8>,
    pub(crate) server_key: Vec<u8>,
    pub(crate) iterations: u32,
}

impl ScramCredential {
    pub(crate) fn from_salted(
        mechanism: Mechanism,
        salted: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Self {
        Self {
            salt: salt.to_vec(),
            stored_key: hash(mechanism, &client_key(mechanism, salted)),
            server_key: sign(mechanism, salted, "Server Key"),
            iterations,
        }
    }

    /// Uses a new salt. Takes milliseconds.
    pub(crate) fn from_password(mechanism: Mechanism, password: &str, iterations: u32) -> Self {
        let salt = random_salt();
        let salted = salted_password(mechanism, password, &salt, iterations);
        Self::from_salted(mechanism, &salted, &salt, iterations)
    }

    pub(super) fn accepts(&self, mechanism: Mechanism, transcript: &str, proof: &[u8]) -> bool {
        let client_key = xor(proof, &sign(mechanism, &self.stored_key, transcript));
        let matches = bool::from(hash(mechanism, &client_key).ct_eq(&self.stored_key));
        matches && proof.len() == self.stored_key.len()
    }

    pub(super) fn server_signature(&self, mechanism: Mechanism, transcript: &str) -> Vec<u8> {
        sign(mechanism, &self.server_key, transcript)
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

/// Takes milliseconds, so it must not run on the control or data threads.
pub(crate) fn salted_password(
    mechanism: Mechanism,
    password: &str,
    salt: &[u8],
    iterations: u32,
) -> Vec<u8> {
    let (mac, derivation) = algorithms(mechanism);
    let mut salted = vec![0; mac.digest_algorithm().output_len()];
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    pbkdf2::derive(derivation, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

pub(super) fn client_proof(mechanism: Mechanism, salted: &[u8], transcript: &str) -> Vec<u8> {
    let key = client_key(mechanism, salted);
    xor(&key, &sign(mechanism, &hash(mechanism, &key), transcript))
}

pub(crate) fn random_salt() -> Vec<u8> {
    nonce().into_bytes()
}

pub(super) fn nonce() -> String {
    derive_salt(Mechanism::ScramSha256, &random::uuid().0, "")
}

/// Looks like the salts of Kafka's tools, which are 130-bit numbers in base 36: two in five have a 26th digit.
pub(super) fn derive_salt(mechanism: Mechanism, seed: &[u8], name: &str) -> String {
    let bytes = sign(mechanism, seed, name);
    let digits = bytes[1..=25].iter().filter_map(|byte| char::from_digit(u32::from(byte % 36), 36));
    (bytes[0] % 5 < 2).then_some('1').into_iter().chain(digits).collect()
}

/// Salted passwords of one mechanism, so that a reconnection costs no hashing.
#[derive(Clone, Default)]
pub(super) struct KeyCache(Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>);

impl KeyCache {
    pub(super) async fn salted(
        &self,
        workers: &Workers,
        mechanism: Mechanism,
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
            let compute = || salted_password(mechanism, &password, &salt, iterations);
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

fn algorithms(mechanism: Mechanism) -> (hmac::Algorithm, pbkdf2::Algorithm) {
    match mechanism {
        Mechanism::ScramSha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        _ => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    }
}

fn client_key(mechanism: Mechanism, salted: &[u8]) -> Vec<u8> {
    sign(mechanism, salted, "Client Key")
}

fn sign(mechanism: Mechanism, key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(algorithms(mechanism).0, key), text.as_bytes()).as_ref().to_vec()
}

fn hash(mechanism: Mechanism, bytes: &[u8]) -> Vec<u8> {
    digest::digest(algorithms(mechanism).0.digest_algorithm(), bytes).as_ref().to_vec()
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(a, b)| a ^ b).collect()
}
