//! Ends the access of a connection whose SCRAM user or delegation token is deleted.
//!
//! Invariant: front ends ask [`RequestContext::is_revoked`] before each request, and after each wait for records. So a deletion
//! holds on a node as soon as it has applied it. The task of [`RequestContext::revocation`] only closes idle connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::envelope::ClientCall;
use super::{BrokerService, RequestContext, Service};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::MetadataImage;
use crate::metadata::security::{CredentialOrigin, ScramMechanism, Table};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::native::PartitionError;
use crate::security::sasl::Authenticated;
use crate::types::MetadataIndex;
use crate::types::tasks::boxed;

pub(crate) const REVOKED: &str = "its user or delegation token was deleted";

/// The pause between two checks of an idle connection. It bounds their cost while metadata changes often.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

type Images = watch::Receiver<Arc<MetadataImage>>;
type CredentialKey = (String, ScramMechanism);

/// The stored credentials as they were before a login, so that a deletion during the login counts.
pub(crate) struct BeforeLogin {
    images: Images,
    origins: Table<CredentialKey, CredentialOrigin>,
}

/// The credential in the metadata with which a connection has logged in.
#[derive(Debug)]
pub(super) struct StoredLogin {
    images: Images,
    credential: Credential,
    /// The last metadata index at which the credential was found.
    found_at: AtomicU64,
}

#[derive(Debug)]
enum Credential {
    User(CredentialKey, Option<CredentialOrigin>),
    Token(String),
}

impl Service {
    pub(crate) fn before_login(&self) -> Option<BeforeLogin> {
        let images = self.policy.quorum.as_ref()?.images();
        let origins = images.borrow().rows();
        Some(BeforeLogin { images, origins })
    }
}

impl BeforeLogin {
    /// `None` if the credential of `login` is not in the metadata.
    pub(super) fn into_stored(self, login: &Authenticated) -> Option<StoredLogin> {
        let credential = match &login.token_id {
            Some(id) => Credential::Token(id.to_string()),
            None if !login.is_stored_user => return None,
            None => {
                let is_used = |it: &&ScramMechanism| it.name() == login.mechanism.name();
                let key = (login.user.to_string(), *ScramMechanism::VARIANTS.iter().find(is_used)?);
                let origin = self.origins.get(&key);
                Credential::User(key, origin)
            }
        };
        Some(StoredLogin { images: self.images, credential, found_at: AtomicU64::new(u64::MAX) })
    }
}

impl StoredLogin {
    pub(super) fn is_revoked(&self) -> bool {
        if self.images.borrow().index == self.found_at.load(Relaxed) {
            return false;
        }
        let image = self.images.borrow().clone();
        let is_found = match &self.credential {
            Credential::Token(id) => image.delegation_token(id).is_some(),
            Credential::User(key, origin) => {
                image.scram_credential(&key.0, key.1).is_some()
                    && image.rows::<CredentialOrigin>().get(key) == *origin
            }
        };
        if is_found {
            self.found_at.store(image.index, Relaxed);
        }
        !is_found
    }
}

impl RequestContext {
    /// Fails if the connection's credential is deleted. Clients retry this error, and then fail to log in.
    pub(super) fn require_unrevoked(&self) -> Result<(), PartitionError> {
        if !self.is_revoked() {
            return Ok(());
        }
        let message = format!("the connection ends: {REVOKED}");
        Err(PartitionError::new(ErrorCode::NotLeaderOrFollower, message))
    }

    /// A task that ends soon after the connection's credential is deleted. The set is empty if that cannot happen.
    pub(crate) fn revocation(&self) -> JoinSet<()> {
        let mut task = JoinSet::new();
        if let Some(login) = self.stored_login().cloned() {
            let mut images = login.images.clone();
            task.spawn(boxed(async move {
                while !login.is_revoked() {
                    sleep(CHECK_INTERVAL).await;
                    if images.changed().await.is_err() {
                        std::future::pending::<()>().await;
                    }
                }
            }));
        }
        task
    }
}

/// A call that tells whether this broker authorizes by the metadata up to `index`. It waits briefly for that.
#[derive(Debug, Serialize, Deserialize)]
pub struct HasApplied {
    pub index: MetadataIndex,
}

impl Message for HasApplied {
    const SCHEMA: Schema = Schema { name: "HasApplied", number: 151, version: 1, level: 8 };
}

impl ClientCall for HasApplied {
    type Reply = bool;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(self, service: &BrokerService, _: &RequestContext) -> Result<bool, Refusal> {
        let Some(quorum) = &service.policy.quorum else { return Ok(false) };
        let applied = async { quorum.images().wait_for(|it| it.index >= self.index).await.is_ok() };
        Ok(timeout(Duration::from_secs(1), applied).await == Ok(true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_matches_its_golden_bytes() {
        Golden::new("has-applied").with::<HasApplied>("HasApplied").check();
    }
}
