//! Derives health observations about partitions, brokers, voters and listeners from the metadata and
//! the quorum's status.

use std::collections::{BTreeMap, BTreeSet};

use crate::client::ClusterView;
use crate::metadata::MetadataImage;
use crate::protocol::native::{PartitionView, QuorumMember, QuorumStatus, TopicView};
use crate::security::acl::AclSettings;
use crate::service::conditions::{Observation, Observations, Scope, kinds, unresponsive_voter};
use crate::service::counts::ReplicaSet;
use crate::service::hidden_topics::HiddenTopics;
use crate::types::NodeId;
use crate::types::text::{count, nodes};

pub(crate) fn is_out_of_sync(partition: &PartitionView) -> bool {
    partition.leader.known().is_some() && ReplicaSet::from(partition).is_under_replicated()
}

/// Finds the partitions that are offline, under-replicated or below `min.insync.replicas`. `is_short` says whether
/// an under-replicated partition refuses `acks=all`.
pub(crate) fn observe_partitions(
    view: &ClusterView,
    hidden: &HiddenTopics,
    is_short: impl Fn(&TopicView, i32) -> bool,
) -> Vec<Observation> {
    let mut found = Observations::default();
    for topic in view.topics.values() {
        for it in &topic.partitions {
            if it.leader.known().is_none() {
                found.add_partition(&kinds::PARTITION_OFFLINE, &topic.name, it.partition, "");
            } else if is_out_of_sync(it) {
                found.add_partition(&kinds::UNDER_REPLICATED, &topic.name, it.partition, "");
                if is_short(topic, it.partition) {
                    found.add_partition(&kinds::BELOW_MIN_ISR, &topic.name, it.partition, "");
                }
            }
        }
    }
    for (kind, number) in [
        (&kinds::PARTITION_OFFLINE, hidden.leaderless),
        (&kinds::BELOW_MIN_ISR, hidden.under_min_isr),
        (&kinds::UNDER_REPLICATED, hidden.out_of_sync),
    ] {
        if number > 0 {
            found.add(Observation::new(kind, "").about(Scope::HiddenPartitions(number)));
        }
    }
    found.into_vec()
}

pub fn observe_nodes(view: &ClusterView, unresponsive: &[NodeId]) -> Vec<Observation> {
    let mismatches = listener_problems(view).into_iter();
    let mut found =
        Vec::from_iter(mismatches.map(|it| Observation::new(&kinds::LISTENER_MISMATCH, it)));
    if view.brokers.is_empty() {
        found.push(Observation::new(&kinds::NO_BROKER, "no broker is registered"));
    }
    found.extend(unresponsive.iter().copied().map(unresponsive_voter));
    for (id, broker) in &view.brokers {
        let mut add = |kind, state: &str| {
            found.push(Observation::new(kind, format!("broker {id} {state}")).on(*id))
        };
        if broker.fenced {
            add(&kinds::BROKER_FENCED, "is fenced: it is down or cut off");
        } else if broker.in_controlled_shutdown {
            let state =
                format!("is drained or stopping; `kontiki broker undrain {id}` ends a drain");
            add(&kinds::BROKER_DRAINED, &state);
        }
        for (path, why) in &broker.offline_directories {
            add(&kinds::DISK_FAILED, &format!("has lost a log directory: {path}: {why}"));
        }
        // A damaged replica that an operator has elected counts as in sync, and its partition as led.
        if broker.offline_replicas > 0 && broker.offline_directories.is_empty() && !broker.fenced {
            let damaged = usize::try_from(broker.offline_replicas).unwrap_or(usize::MAX);
            add(&kinds::REPLICA_DAMAGED, &format!("has {}", count(damaged, "damaged replica")));
        }
    }
    found
}

/// The fingerprint of each live broker's authorizer settings; `None` for a broker without an authorizer.
pub fn fingerprints(image: &MetadataImage) -> Vec<(NodeId, Option<String>)> {
    let live = image.brokers.values().filter(|it| !it.fenced).map(|it| &it.registration);
    live.map(|it| (it.node_id, AclSettings::fingerprint_of(it).cloned())).collect()
}

pub fn observe_authorizers(fingerprints: Vec<(NodeId, Option<String>)>) -> Option<Observation> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (id, fingerprint) in fingerprints {
        groups.entry(fingerprint).or_default().push(id);
    }
    let named = groups.iter().rev().map(|(fingerprint, ids)| {
        let noun = if ids.len() == 1 { "broker" } else { "brokers" };
        let state = if fingerprint.is_none() { " without an authorizer" } else { "" };
        format!("{noun} {}{state}", nodes(ids))
    });
    (groups.len() > 1).then(|| {
        let (named, keys) = (Vec::from_iter(named).join("; "), AclSettings::KEYS.join(", "));
        let cause =
            format!("authorizer settings differ ({named}): set the same {keys} on all nodes");
        Observation::new(&kinds::AUTHORIZER_MISMATCH, cause)
    })
}

/// Returns true if `status` comes from the quorum leader, the only node that knows the lag of the other members.
pub(crate) fn is_from_leader(status: &QuorumStatus) -> bool {
    status.leader_id == Some(status.node_id)
}

pub(crate) fn dedicated<'a>(
    view: &'a ClusterView,
    status: &'a QuorumStatus,
) -> impl Iterator<Item = &'a QuorumMember> {
    status.voters.iter().filter(|voter| !view.brokers.contains_key(&voter.node_id))
}

/// The dedicated controllers that have lost contact with the quorum leader, or have not replicated the
/// metadata log up to `index`.
pub fn unresponsive(view: &ClusterView, status: &QuorumStatus, index: u64) -> Vec<NodeId> {
    dedicated(view, status)
        .filter(|voter| is_from_leader(status) && voter.node_id != status.node_id)
        .filter(|voter| {
            voter.lag.is_none_or(|lag| status.last_log_index.saturating_sub(lag) < index)
        })
        .map(|voter| voter.node_id)
        .collect()
}

/// Reports a quorum that survives the loss of no voter, in a cluster that has enough nodes for one that does.
pub fn observe_voter_count(status: &QuorumStatus) -> Option<Observation> {
    let (voters, ids) =
        (status.voters.len(), status.voters.iter().chain(&status.learners).map(|it| it.node_id));
    ((1..3).contains(&voters) && BTreeSet::from_iter(ids).len() >= 3).then(|| {
        let cause =
            format!("the metadata quorum has {}, and stops when one fails", count(voters, "voter"));
        Observation::new(&kinds::TOO_FEW_VOTERS, cause)
    })
}

/// Keeps only one observation for each faulty voter: that its broker is fenced, else that it is not ready, else
/// that it is unresponsive.
pub fn without_repeated_voters(mut found: Vec<Observation>) -> Vec<Observation> {
    let order = [
        &kinds::BROKER_FENCED,
        &kinds::VOTER_NOT_READY,
        &kinds::VOTER_UNRESPONSIVE,
        &kinds::VOTERS_SPLIT,
    ];
    for (rank, kind) in order.iter().enumerate() {
        let named = found.iter().filter(|it| it.kind.is(kind)).flat_map(|it| it.nodes.clone());
        let named = BTreeSet::from_iter(named);
        found.retain(|it| {
            !(order[rank + 1..].iter().any(|later| it.kind.is(later))
                && it.nodes.iter().any(|id| named.contains(id)))
        });
    }
    found
}

/// Brokers that host replicas, but are left out of the metadata of the caller's listener.
pub(crate) fn unlisted_brokers(view: &ClusterView) -> BTreeSet<NodeId> {
    let partitions = view.topics.values().flat_map(|topic| &topic.partitions);
    let replicas = partitions.flat_map(|partition| &partition.replicas).copied();
    replicas.filter(|id| !view.brokers.contains_key(id)).collect()
}

fn listener_problems(view: &ClusterView) -> Vec<String> {
    let mut owners = BTreeMap::<_, Vec<_>>::new();
    for broker in view.brokers.values().filter(|broker| !broker.fenced) {
        let address = broker.endpoints.client.to_string().to_lowercase();
        owners.entry(address).or_default().push(broker.node_id.to_string());
    }
    let shared = owners.iter().filter(|(_, ids)| ids.len() > 1).map(|(address, ids)| {
        let ids = ids.join(", ");
        format!("brokers {ids} advertise the same address {address}: correct advertised.listeners")
    });
    let unlisted = unlisted_brokers(view).into_iter().map(|id| {
        format!("broker {id} hosts replicas, but lacks the listener of this connection or is unregistered")
    });
    shared.chain(unlisted).collect()
}
