//! SCRAM credentials (RFC 5802): what a server keeps to check a password.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use ring::{digest, hmac, pbkdf2};
use serde::{Deserialize, Serialize};

use super::SecretBytes;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ScramMechanism {
    Sha256 = 1,
    Sha512 = 2,
}

impl ScramMechanism {
    pub const VARIANTS: &[Self] = &[Self::Sha256, Self::Sha512];

    /// The mechanism's numeric code in Kafka's protocol.
    pub fn code(self) -> i8 {
        self as i8
    }

    pub fn from_code(code: i8) -> Option<Self> {
        Self::VARIANTS.iter().copied().find(|it| it.code() == code)
    }

    /// The SASL name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::VARIANTS.iter().copied().find(|it| it.name() == name)
    }

    pub fn hmac(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    /// The size in bytes of the salted password, the stored key and the server key.
    pub fn key_size(self) -> usize {
        self.hmac().digest_algorithm().output_len()
    }

    /// Computes `SaltedPassword` of RFC 5802. It takes milliseconds, so it must not run on the control or data threads.
    pub fn salt_password(self, password: &[u8], salt: &[u8], iterations: u32) -> SecretBytes {
        let algorithm = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; self.key_size()];
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        SecretBytes::new(salted)
    }
}

impl fmt::Display for ScramMechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The credential of one user for one mechanism. It does not suffice to log in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramCredential {
    pub salt: SecretBytes,
    pub stored_key: SecretBytes,
    pub server_key: SecretBytes,
    pub iterations: u32,
}

impl ScramCredential {
    /// The iteration counts that Kafka accepts.
    pub const ITERATIONS: RangeInclusive<u32> = 4096..=16384;
    pub const DEFAULT_ITERATIONS: u32 = 4096;

    /// Hashes the password, which takes milliseconds. The salt should be random.
    pub fn from_password(
        mechanism: ScramMechanism,
        password: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Self {
        let salted = mechanism.salt_password(password, salt, iterations);
        Self::from_salted_password(mechanism, salted.expose(), salt, iterations)
    }

    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salted_password: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> Self {
        let key = hmac::Key::new(mechanism.hmac(), salted_password);
        let client_key = hmac::sign(&key, b"Client Key");
        let stored_key = digest::digest(mechanism.hmac().digest_algorithm(), client_key.as_ref());
        Self {
            salt: SecretBytes::new(salt),
            stored_key: SecretBytes::new(stored_key.as_ref()),
            server_key: SecretBytes::new(hmac::sign(&key, b"Server Key").as_ref()),
            iterations,
        }
    }
}

/// A SCRAM user as it appears in listings, without salts or keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramUser {
    pub name: String,
    /// The iteration count of each credential.
    pub iterations: BTreeMap<ScramMechanism, u32>,
}
