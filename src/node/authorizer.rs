//! Activates the authorizer once the metadata is current, and warns about nodes that enforce different rules.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::metadata::MetadataImage;
use crate::quorum::{self, Quorum};
use crate::security::acl::AclSettings;
use crate::service::StandardAuthorizer;
use crate::types::NodeId;
use crate::types::log::{info, warn};
use crate::types::text::nodes;

const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(50);
/// The pause before each comparison of the brokers' authorizer settings. It bounds the cost while
/// metadata changes often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Activates the authorizer once the metadata is current, then logs a warning whenever brokers' authorizer
/// settings conflict. Runs until the quorum stops.
pub(super) async fn run(authorizer: Option<Arc<StandardAuthorizer>>, quorum: Quorum) {
    let (mut images, node_id) = (quorum.images(), quorum.status().node_id);
    if let Some(authorizer) = &authorizer {
        if !catch_up(&quorum).await {
            return;
        }
        authorizer.follow(images.clone());
        info!(acls = quorum.image().acls().len(), "ACLs loaded");
    }
    drop(quorum);
    let mut logged = None;
    images.mark_changed();
    while images.changed().await.is_ok() {
        sleep(CHECK_INTERVAL).await;
        let image = images.borrow_and_update().clone();
        let found = conflict(&image, node_id, authorizer.as_ref().map(|it| it.settings()));
        match &found {
            _ if found == logged => {}
            Some(conflict) => warn!("{conflict}"),
            None => info!("the authorizer settings of the live brokers are consistent again"),
        }
        logged = found;
    }
}

/// Waits until this node's metadata has caught up with the active controller's. Returns false if
/// the quorum stops first.
pub(super) async fn catch_up(quorum: &Quorum) -> bool {
    loop {
        match quorum.catch_up(CONTROLLER_TIMEOUT).await {
            Ok(()) => return true,
            Err(quorum::Error::ShutDown) => return false,
            Err(_) => sleep(RETRY).await,
        }
    }
}

fn conflict(image: &MetadataImage, me: NodeId, own: Option<&AclSettings>) -> Option<String> {
    if own.is_none() && !image.acls().is_empty() {
        return Some(format!(
            "the cluster has ACLs, but this node does not enforce them; set authorizer.class.name={}",
            AclSettings::STANDARD_CLASS
        ));
    }
    let own = own.map(AclSettings::fingerprint);
    let live = image.brokers.values().filter(|it| !it.fenced).map(|it| &it.registration);
    let different =
        live.filter(|it| it.node_id != me && AclSettings::fingerprint_of(it) != own.as_ref());
    let ids: Vec<_> = different.map(|it| it.node_id).collect();
    (!ids.is_empty()).then(|| {
        format!(
            "authorizer settings differ from those of broker {}, so access depends on the node that a \
             client reaches; set the same {} on all nodes",
            nodes(&ids),
            AclSettings::KEYS.join(", ")
        )
    })
}
