//! Reports this node's health conditions in its log and in the metric `kontiki_conditions`.
//!
//! The active controller also reports the conditions of the whole cluster. It queries other nodes only while a voter
//! lags, so that an idle cluster stays idle.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::time::sleep;

use crate::cluster::conditions::metadata::{
    fingerprints, observe_authorizers, observe_nodes, observe_voter_count, unresponsive,
    without_repeated_voters,
};
use crate::cluster::conditions::{Condition, Severity};
use crate::quorum::Quorum;
use crate::service::conditions::{Monitor, Observation, kinds, observe_metadata};
use crate::service::{Principal, RequestContext, Service};
use crate::types::listener::ListenerName;
use crate::types::log::{info, warn};
use crate::types::metrics::gauges;
use crate::types::text::nodes;

/// The base pause between two health checks. Each partition of the cluster adds `PAUSE_PER_PARTITION_US` to it.
const PAUSE: Duration = Duration::from_secs(5);
const PAUSE_PER_PARTITION_US: u64 = 100;

/// Identifies a health condition across checks. It omits the message, because the counts and errors in it change.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    code: String,
    severity: Severity,
    nodes: String,
    /// For a health condition about a resource limit: its message, which tells one limit from another. Otherwise
    /// `None`.
    limit: Option<String>,
}

impl Key {
    fn of(condition: &Condition) -> Self {
        let limits = [&kinds::LIMIT_REACHED, &kinds::LIMIT_NEAR, &kinds::CLIENTS_REFUSED];
        Self {
            code: condition.code.clone(),
            severity: condition.severity,
            nodes: if condition.nodes.is_empty() { String::new() } else { nodes(&condition.nodes) },
            limit: limits.iter().any(|it| condition.is(it)).then(|| condition.message.clone()),
        }
    }
}

/// The health conditions that the latest check found. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Raised(Arc<Mutex<BTreeMap<Key, Condition>>>);

impl Raised {
    /// Checks the health conditions periodically, and logs those that are raised or cleared. `service` must
    /// allow every operation.
    pub(super) async fn follow(self, monitor: Arc<Monitor>, quorum: Quorum, service: Service) {
        let context = RequestContext::new(
            Principal::own("conditions"),
            ListenerName::default(),
            Ipv4Addr::LOCALHOST.into(),
        );
        let (mut of_metadata, mut was_active) = (None, false);
        loop {
            let partitions = quorum.image().user_partition_count() as u64;
            sleep(PAUSE + Duration::from_micros(PAUSE_PER_PARTITION_US * partitions)).await;
            let mut found = monitor.observe_alone().await;
            let (image, status, contact) = (quorum.image(), quorum.status(), quorum.readiness());
            let is_active = contact.is_ok() && status.leader_id == Some(status.node_id);
            // A node without a cluster logs what it waits for, once that is unusual.
            let lost = contact.err().filter(|_| !status.cluster_id.is_zero());
            found.extend(lost.map(|cause| Observation::new(&kinds::NO_CONTROLLER, cause)));
            of_metadata.take_if(|(index, _)| *index != image.index);
            if is_active {
                let (_, observed) =
                    of_metadata.get_or_insert_with(|| (image.index, observe_metadata(&image)));
                found.extend_from_slice(observed);
                let view = service.broker_metadata(&context).into();
                found.extend(observe_nodes(&view, &unresponsive(&view, &status, 0)));
                found.extend(observe_voter_count(&status));
                found.extend(observe_authorizers(fingerprints(&image)));
                if status.voters.iter().any(|it| it.lag != Some(0)) {
                    let of_voters = monitor.observe_voters().await.into_iter();
                    found.extend(of_voters.filter(|it| !it.kind.is(&kinds::NOT_CHECKED)));
                }
            }
            self.replace(Condition::list(without_repeated_voters(found)), was_active && !is_active);
            was_active = is_active;
        }
    }

    fn replace(&self, conditions: Vec<Condition>, has_resigned: bool) {
        let mut now = BTreeMap::<Key, Condition>::new();
        for it in conditions {
            now.entry(Key::of(&it))
                .and_modify(|first| first.message += &format!("; {}", it.message))
                .or_insert(it);
        }
        let mut before = self.0.lock();
        for (key, it) in before.iter().filter(|(key, _)| !now.contains_key(key)) {
            let event = if has_resigned {
                "condition left to the next active controller"
            } else {
                "condition cleared"
            };
            info!(code = it.code, nodes = key.nodes, was = it.message, "{event}");
        }
        for (key, it) in now.iter().filter(|(key, _)| !before.contains_key(key)) {
            let Condition { code, severity, message: cause, remedy, .. } = it;
            warn!(
                code,
                severity = severity.name(),
                nodes = key.nodes,
                cause,
                remedy,
                "condition raised"
            );
        }
        *before = now;
    }
}

impl Collector for Raised {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let (raised, mut counts) = (self.0.lock(), BTreeMap::<_, i64>::new());
        for Key { code, severity, nodes, .. } in raised.keys() {
            let labels =
                [("code", code.as_str()), ("severity", severity.name()), ("nodes", nodes.as_str())];
            *counts.entry(labels).or_default() += 1;
        }
        let help = "Conditions of this node, and on the active controller those of the cluster";
        gauges(&mut encoder, "kontiki_conditions", help, counts)
    }
}
