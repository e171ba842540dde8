//! Ends the access of a connection whose stored credential is deleted, or whose node has outdated metadata.
//!
//! Invariant: front ends ask [`RequestContext::end_of_access`] before each request, and after each wait for records. So a deletion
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
use crate::metadata::logins::{ConsoleLogin, LoginKey};
use crate::metadata::security::{CredentialOrigin, ScramMechanism, Table};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::native::PartitionError;
use crate::quorum::Quorum;
use crate::quorum::work::MetadataLag;
use crate::security::sasl::Authenticated;
use crate::types::MetadataIndex;
use crate::types::tasks::boxed;

pub(crate) const REVOKED: &str = "its user, delegation token or console login was deleted";
pub(super) const OUTDATED: &str =
    "this node's metadata is outdated, so it cannot tell what a client may do; use another node";

/// The pause between two checks of an idle connection. It bounds their cost while metadata changes often.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

type Images = watch::Receiver<Arc<MetadataImage>>;
type CredentialKey = (String, ScramMechanism);

/// The stored credentials as they were before a login, so that a deletion during the login counts.
pub struct BeforeLogin {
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
    Console(LoginKey),
}

impl Service {
    pub fn before_login(&self) -> Option<BeforeLogin> {
        let images = self.policy.quorum.as_ref()?.images();
        let origins = images.borrow().rows();
        Some(BeforeLogin { images, origins })
    }

    /// The node's lag, if the metadata decides the caller's access.
    fn lag_for(&self, context: &RequestContext) -> Option<&Arc<MetadataLag>> {
        let by_acls =
            self.policy.authorizer.as_ref().is_some_and(|it| !it.relied_on(context).is_empty());
        let quorum = self.policy.quorum.as_ref();
        quorum.filter(|_| by_acls || context.stored_login().is_some()).map(Quorum::metadata_lag)
    }

    pub(super) fn is_outdated_for(&self, context: &RequestContext) -> bool {
        self.lag_for(context).is_some_and(|it| it.is_outdated())
    }

    /// Makes the connection's access end when this node's metadata becomes outdated.
    pub(crate) fn while_current(&self, context: RequestContext) -> RequestContext {
        let lag = self.lag_for(&context).cloned();
        context.with_lag(lag)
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
        Some(StoredLogin::new(self.images, credential))
    }
}

impl StoredLogin {
    fn new(images: Images, credential: Credential) -> Self {
        Self { images, credential, found_at: AtomicU64::new(u64::MAX) }
    }

    pub(super) fn of_console(images: Images, key: LoginKey) -> Self {
        Self::new(images, Credential::Console(key))
    }

    pub(super) fn is_revoked(&self) -> bool {
        if self.images.borrow().index == self.found_at.load(Relaxed) {
            return false;
        }
        let image = self.images.borrow().clone();
        let is_found = match &self.credential {
            Credential::Token(id) => image.delegation_token(id).is_some(),
            Credential::Console(key) => image.rows::<ConsoleLogin>().get(key).is_some(),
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
    /// Fails if the connection's access has ended. Clients retry this error, and must then log in again.
    pub(super) fn require_unrevoked(&self) -> Result<(), PartitionError> {
        let Some(reason) = self.end_of_access() else { return Ok(()) };
        let message = format!("the connection ends: {reason}");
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
