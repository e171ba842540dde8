//! Warns when the listeners of the live brokers conflict: duplicate addresses, missing listeners or
//! different inter-broker listeners.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::metadata::{MetadataImage, RegisterBrokerRecord};
use crate::types::NodeId;
use crate::types::listener::SecurityProtocol;
use crate::types::log::{info, warn};

/// The pause before each check. It bounds the cost while metadata changes often, and skips most of
/// the metadata replay at start-up.
const INTERVAL: Duration = Duration::from_secs(1);

/// Logs each conflict between the brokers' listeners when it appears. Runs until the quorum stops.
pub(super) async fn run(mut images: watch::Receiver<Arc<MetadataImage>>) {
    let mut logged = Vec::new();
    while images.changed().await.is_ok() {
        sleep(INTERVAL).await;
        let image = images.borrow_and_update().clone();
        let live = image.brokers.values().filter(|broker| !broker.fenced);
        let live: Vec<_> = live.map(|broker| &broker.registration).collect();
        let mut found = shared_addresses(&live);
        found.extend(missing_listeners(&live));
        found.extend(mixed_inter_broker(&live));
        for conflict in found.iter().filter(|it| !logged.contains(*it)) {
            warn!("{conflict}");
        }
        if found.is_empty() && !logged.is_empty() {
            info!("the listeners of the live brokers are consistent again");
        }
        logged = found;
    }
}

fn shared_addresses(brokers: &[&RegisterBrokerRecord]) -> Vec<String> {
    let mut owners = BTreeMap::<_, BTreeSet<_>>::new();
    for broker in brokers {
        for (_, address) in broker.listeners() {
            owners.entry(address.to_string().to_lowercase()).or_default().insert(broker.node_id);
        }
    }
    let shared = owners.iter().filter(|(_, ids)| ids.len() > 1).map(|(address, ids)| {
        format!(
            "{} advertise the same address {address}, so clients reach only one of them; correct advertised.listeners",
            named(ids)
        )
    });
    shared.collect()
}

fn missing_listeners(brokers: &[&RegisterBrokerRecord]) -> Vec<String> {
    let names: BTreeSet<_> =
        brokers.iter().flat_map(|it| it.listeners()).map(|(name, _)| name).collect();
    let missing = names.iter().filter_map(|name| {
        let without = brokers.iter().filter(|it| it.endpoint(name).is_none());
        let ids: BTreeSet<_> = without.map(|it| it.node_id).collect();
        (!ids.is_empty()).then(|| {
            format!(
                "listener {name} is missing on {}, so its clients cannot use partitions led there; \
                 give all brokers the same listener names",
                named(&ids)
            )
        })
    });
    missing.collect()
}

fn mixed_inter_broker(brokers: &[&RegisterBrokerRecord]) -> Option<String> {
    let (mut users, mut has_plaintext) = (BTreeMap::<_, BTreeSet<_>>::new(), false);
    for broker in brokers {
        let Some((name, protocol)) = broker.inter_broker() else { continue };
        has_plaintext |= protocol == SecurityProtocol::Plaintext;
        users.entry(format!("{name}:{}", protocol.name())).or_default().insert(broker.node_id);
    }
    let settings: Vec<_> =
        users.iter().map(|(it, ids)| format!("{it} on {}", named(ids))).collect();
    let risk = if has_plaintext { ", and replication may be plaintext" } else { "" };
    (settings.len() > 1).then(|| {
        format!(
            "the inter-broker listener differs ({}){risk}; set the same \
             inter.broker.listener.name or security.inter.broker.protocol on all brokers",
            settings.join("; ")
        )
    })
}

fn named(ids: &BTreeSet<NodeId>) -> String {
    let noun = if ids.len() == 1 { "broker" } else { "brokers" };
    format!("{noun} {}", ids.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", "))
}
