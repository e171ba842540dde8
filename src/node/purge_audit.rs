//! Writes an audit event for each deleted topic that the cluster purges early to make room.

use std::net::Ipv4Addr;

use serde_json::json;

use crate::metadata::deleted::{EarlyPurges, SoftDeletion};
use crate::quorum::Quorum;
use crate::security::audit::{Actor, Audit, Change, Outcome};

/// Follows the metadata until the node stops. Only the active controller writes events.
pub(super) async fn run(quorum: Quorum, audit: Audit) {
    let mut images = quorum.images();
    let (mut noted, mut deleted) = {
        let image = images.borrow_and_update();
        (image.rows::<EarlyPurges>(), image.rows::<SoftDeletion>())
    };
    while images.changed().await.is_ok() {
        let image = images.borrow_and_update().clone();
        let noted_before = std::mem::replace(&mut noted, image.rows());
        let before = std::mem::replace(&mut deleted, image.rows());
        let Some((_, Some(purges))) = noted.changes_since(&noted_before).next() else { continue };
        let status = quorum.status();
        if status.leader_id != Some(status.node_id) {
            continue;
        }
        let (principal, address) =
            (&format!("node-{}", status.node_id), Ipv4Addr::LOCALHOST.into());
        for (id, row) in before.iter().filter(|(id, _)| image.topic_by_id(*id).is_none()) {
            let actor = Actor { principal, address, listener: "", client_id: None };
            let details = json!({ "topic_id": id.to_string(), "cause": purges.cause });
            let change = Change::new("PurgeTopicEarly", "Topic", &row.name).with(details);
            audit.change(actor, change, Outcome::Success, None);
        }
    }
}
