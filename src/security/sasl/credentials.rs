//! The source of SCRAM credentials and delegation tokens.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tokio::sync::watch;

use crate::metadata::MetadataImage;
use crate::metadata::security::{ScramCredential, ScramMechanism};
use crate::tokens::TokenSettings;
use crate::types::{ClusterId, TimestampMs};

pub trait Credentials: Send + Sync {
    fn scram(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential>;

    /// Looks up a delegation token by id. The returned token may have expired.
    fn token(&self, id: &str) -> Option<TokenCredential>;

    fn decoy(&self, mechanism: ScramMechanism) -> Option<Decoy>;
}

/// The SCRAM login data of a delegation token. The type does not implement `Debug`, because it
/// holds a secret.
pub struct TokenCredential {
    /// The user name of the token's owner, without `User:`.
    pub owner: String,
    /// The token's HMAC in Base64.
    pub password: String,
    pub(crate) expires_ms: TimestampMs,
}

/// Parameters for a fake SCRAM challenge, which makes an unknown user indistinguishable from a real
/// one.
#[derive(Clone)]
pub struct Decoy {
    /// The seed for fake salts. It is the same on all nodes, so comparing their challenges does not
    /// reveal whether a user exists.
    pub seed: [u8; 16],
    pub iterations: u32,
}

/// The credentials in the node's latest metadata.
pub struct StoredCredentials {
    pub images: watch::Receiver<Arc<MetadataImage>>,
    pub tokens: TokenSettings,
    pub cluster_id: Option<ClusterId>,
}

impl Credentials for StoredCredentials {
    fn scram(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let image = self.images.borrow().clone();
        image.scram_credential(user, mechanism)
    }

    fn token(&self, id: &str) -> Option<TokenCredential> {
        let image = self.images.borrow().clone();
        let token = image.delegation_token(id)?;
        Some(TokenCredential {
            owner: token.owner.strip_prefix("User:")?.to_owned(),
            password: STANDARD.encode(self.tokens.hmac(id)?.expose()),
            expires_ms: token.expiry_ms,
        })
    }

    fn decoy(&self, mechanism: ScramMechanism) -> Option<Decoy> {
        const SAMPLE_SIZE: usize = 8;
        let users = self.images.borrow().scram_users();
        let usual = users
            .iter()
            .take(SAMPLE_SIZE)
            .find_map(|(_, all)| Some(all.get(&mechanism)?.iterations));
        let iterations = usual.unwrap_or(ScramCredential::DEFAULT_ITERATIONS);
        Some(Decoy { seed: self.cluster_id?.0, iterations })
    }
}

pub struct NoCredentials;

impl Credentials for NoCredentials {
    fn scram(&self, _: &str, _: ScramMechanism) -> Option<ScramCredential> {
        None
    }

    fn token(&self, _: &str) -> Option<TokenCredential> {
        None
    }

    fn decoy(&self, _: ScramMechanism) -> Option<Decoy> {
        None
    }
}
