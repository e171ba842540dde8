//! Enables logins with stored credentials once the metadata is current.
//!
//! The metadata on disk may still have passwords and tokens that were deleted while the node was down.

use std::sync::Arc;

use super::authorizer::catch_up;
use crate::config::NodeSasl;
use crate::net::Identity;
use crate::quorum::Quorum;
use crate::security::initial_users::InitialUsers;
use crate::security::sasl::StoredCredentials;
use crate::security::tokens::TokenSettings;
use crate::types::tasks::boxed;

pub(super) fn spawn(
    sasl: &NodeSasl,
    quorum: &Quorum,
    identity: &Identity,
    tokens: TokenSettings,
    initial: InitialUsers,
) {
    if sasl.all().next().is_none() {
        return;
    }
    let stored =
        StoredCredentials { images: quorum.images(), tokens, cluster_id: identity.cluster_id() };
    let (shared, quorum) = (sasl.shared.clone(), quorum.clone());
    tokio::spawn(boxed(async move {
        let mut images = quorum.images();
        // Clients give up after a refusal, so they must not be told that an initial user is unknown.
        if catch_up(&quorum).await
            && images.wait_for(|it| initial.readiness(it).is_ok()).await.is_ok()
        {
            shared.set_credentials(Arc::new(stored));
        }
    }));
}
