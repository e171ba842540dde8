//! Enables logins with stored credentials once the metadata is current.
//!
//! The metadata on disk may still have passwords and tokens that were deleted while the node was down.

use super::authorizer::catch_up;
use crate::config::NodeSasl;
use crate::net::Identity;
use crate::quorum::Quorum;
use crate::security::sasl::StoredCredentials;
use crate::security::tokens::TokenSettings;

pub(super) fn spawn(sasl: &NodeSasl, quorum: &Quorum, identity: &Identity, tokens: TokenSettings) {
    if sasl.all().next().is_none() {
        return;
    }
    let stored =
        StoredCredentials { images: quorum.images(), tokens, cluster_id: identity.cluster_id() };
    let (shared, quorum) = (sasl.shared.clone(), quorum.clone());
    tokio::spawn(async move {
        if catch_up(&quorum).await {
            shared.set_credentials(std::sync::Arc::new(stored));
        }
    });
}
