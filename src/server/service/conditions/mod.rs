//! Gathers the problems that each node observes, and hides the names that the caller may not describe.
//!
//! An observation is one problem as one node sees it. A finding is a fault of a node or connection, as diagnosed by the
//! active controller. `cluster::conditions` turns both into conditions: the problems, each with a code and a remedy,
//! that `cluster status`, `doctor`, `explain`, the metrics and the log show.
//!
//! Invariant: a node that does not answer yields a `not-checked` observation, never an empty list.

pub mod bridge_8;
mod disks;
mod limits;
mod monitor;
mod reach;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::monitor::Monitor;
use super::AclOperation::Describe;
use super::counts::ReplicaSet;
use super::envelope::ClientCall;
use super::{BrokerService, RequestContext, Resource, Service};
pub use crate::broker::conditions::{ConditionKind, Observation, Observations, Scope, kinds};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::controller::judge::Finding;
use crate::metadata::MetadataImage;
use crate::metadata::deleted::EarlyPurges;
use crate::metadata::demotion::Symptom;
use crate::metadata::wanted_factor::WantedFactor;
use crate::protocol::envelope::{Message, Schema};
use crate::security::acl::AclSettings;
use crate::types::text::{count, nodes};
use crate::types::{NodeId, TopicIdPartition};

/// The text appended to the description of a broker's fault if the controller has demoted the broker, that is, lets it
/// lead only the partitions that no other broker can.
const DEMOTED: &str = "; it is demoted, and leads only what no other broker can";
/// How long [`ObserveCluster`] waits for the voters. The CLI gives up after 3 seconds, and would lose all other problems.
const VOTERS_TIMEOUT: Duration = Duration::from_millis(2500);

/// A client's request, to any broker, for the problems that all nodes observe, and the brokers that it cannot reach.
#[derive(Debug, Serialize, Deserialize)]
pub struct ObserveCluster {
    /// If set, the reply has only the problems of this topic, the node faults that the controller has diagnosed, full
    /// log directories, and the checks that could not be made. Brokers are probed only with Describe on the cluster.
    pub topic: Option<String>,
}

impl Message for ObserveCluster {
    const SCHEMA: Schema = Schema { name: "ObserveCluster", number: 80, version: 1, level: 7 };
}

impl ClientCall for ObserveCluster {
    type Reply = Vec<Observation>;

    fn access(&self) -> Access {
        self.topic.clone().map_or(Access::Cluster(Describe), |name| Access::Topic(Describe, name))
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let topic = self.topic.as_deref();
        Ok(Box::pin(service.observe_cluster(context, topic, Some(VOTERS_TIMEOUT))).await)
    }
}

impl Service {
    /// Gathers the observations that a client cannot derive from its own metadata. The caller must have checked the
    /// access that [`ObserveCluster`] requires. `voters_within` limits the wait for the voters.
    pub async fn observe_cluster(
        &self,
        context: &RequestContext,
        topic: Option<&str>,
        voters_within: Option<Duration>,
    ) -> Vec<Observation> {
        let Some(monitor) = &self.policy.monitor else { return Vec::new() };
        let is_visible = |resource: Resource<'_>| self.allows(context, Describe, resource);
        let mut all = monitor.gather(voters_within, is_visible(Resource::Cluster)).await;
        if topic.is_some() {
            all.retain(|it| it.topic() == topic || is_finding(&it.kind) || is_of_a_call(&it.kind));
            if !is_visible(Resource::Cluster) {
                all.iter_mut().for_each(hide_cause);
            }
        } else {
            // The caller sees these two in its own metadata, but not their causes.
            let known = [&kinds::PARTITION_OFFLINE, &kinds::UNDER_REPLICATED];
            let is_news = |found: &Observation| {
                !known.iter().any(|kind| found.kind.is(kind))
                    || (!found.cause.is_empty()
                        && found.topic().is_some_and(|it| is_visible(Resource::Topic(it))))
            };
            all.extend(observe_metadata(&self.node.image()).into_iter().filter(is_news));
            all.iter_mut().for_each(|it| hide_names(it, is_visible));
        }
        all
    }
}

/// Derives from the metadata the conditions of partitions and of cluster-wide limits.
pub fn observe_metadata(image: &MetadataImage) -> Vec<Observation> {
    let mut found = Observations::default();
    for topic in image.topics.values() {
        for (number, state) in (0..).zip(&topic.partitions) {
            if state.leader.known().is_none() {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition: number };
                let awaited = image.awaited_majority(id);
                let cause = awaited.map(|it| format!("its election waits for {it}"));
                let cause = cause.unwrap_or_default();
                found.add_partition(&kinds::PARTITION_OFFLINE, &topic.name, number, &cause);
            } else if ReplicaSet::from(state).is_under_replicated() {
                found.add_partition(&kinds::UNDER_REPLICATED, &topic.name, number, "");
                if state.isr.len() < image.min_isr(&topic.name).of(state.settled_count()) {
                    found.add_partition(&kinds::BELOW_MIN_ISR, &topic.name, number, "");
                }
            }
        }
    }
    if let Some(EarlyPurges { count: purged, cause, .. }) = image.rows().get(&()) {
        let topics = count(usize::try_from(purged).unwrap_or(usize::MAX), "deleted topic");
        let cause = format!(
            "{topics} had to be purged before the end of the undelete window, last because {cause}"
        );
        found.add(Observation::new(&kinds::DELETED_TOPICS_PURGED, cause));
    }
    observe_low_factors(image, &mut found);
    observe_losses(image, &mut found);
    limits::observe_cluster(image, &mut found);
    limits::observe_topics(image, &mut found);
    observe_dormant_acls(image, &mut found);
    found.into_vec()
}

pub fn unresponsive_voter(voter: NodeId) -> Observation {
    let cause = format!(
        "node {voter} votes on metadata and does not respond: start it, or `kontiki quorum remove {voter}`"
    );
    Observation::new(&kinds::VOTER_UNRESPONSIVE, cause).on(voter)
}

/// Reports the losses that no operator has confirmed, in one observation for each topic.
fn observe_losses(image: &MetadataImage, found: &mut Observations) {
    let mut by_topic = std::collections::BTreeMap::<_, Vec<_>>::new();
    for loss in image.unconfirmed_losses() {
        by_topic.entry(loss.topic().map(str::to_owned)).or_default().push(loss);
    }
    for (topic, losses) in by_topic {
        let observation =
            Observation::new(&kinds::DATA_LOST, crate::metadata::losses::listed(&losses, 5));
        found.add(observation.about(topic.map_or(Scope::Cluster, Scope::Topic)));
    }
}

/// Reports the roles and groups that ACLs name and that no caller can have.
fn observe_dormant_acls(image: &MetadataImage, found: &mut Observations) {
    let mut brokers = image.brokers.values();
    if brokers.any(|it| AclSettings::fingerprint_of(&it.registration).is_some())
        && let Some(cause) = super::roles::dormant(image)
    {
        found.add(Observation::new(&kinds::DORMANT_ACLS, cause));
    }
}

/// Reports the topics that were created with a reduced replication factor, while there are enough brokers to raise it.
fn observe_low_factors(image: &MetadataImage, found: &mut Observations) {
    let brokers = image.placeable_brokers().count();
    for (topic_id, WantedFactor(wanted)) in image.rows::<WantedFactor>().iter() {
        let Some(topic) = image.live_topic(topic_id) else { continue };
        let wanted = brokers.min(wanted.into());
        let cause = format!(
            "its topic was created with too few brokers, and has yet to get a replication factor of {wanted}"
        );
        for (number, state) in (0..).zip(&topic.partitions) {
            if state.replicas.len() - state.removing.len() < wanted {
                found.add_partition(&kinds::REPLICATION_FACTOR_LOW, &topic.name, number, &cause);
            }
        }
    }
}

/// Returns true if conditions of this kind are faults that the active controller diagnoses. If such a condition has
/// error severity, the node that it names is considered at fault.
pub fn is_finding(kind: &ConditionKind) -> bool {
    Symptom::ALL.iter().any(|it| it.code() == kind.code)
}

/// Returns true if conditions of this kind say that a broker cannot be reached.
pub fn is_of_a_probe(kind: &ConditionKind) -> bool {
    kind.is(&kinds::PROBE_FAILED) || kind.is(&kinds::PROBE_UNANSWERED)
}

/// Returns true if conditions of this kind say that a node was asked in vain. Either end may be at fault.
pub fn is_of_a_call(kind: &ConditionKind) -> bool {
    is_of_a_probe(kind) || kind.is(&kinds::NOT_CHECKED)
}

/// Keeps, for each node, the first `disk-full` observation and one of a probe, a failed one if there is any. The broker's
/// own `disk-full` has the figures, so it comes before the controller's.
pub fn merge_repeats(found: &mut Vec<Observation>) {
    let (mut full, mut probed) = (BTreeSet::new(), BTreeSet::new());
    found.retain(|it| !it.kind.is(&kinds::DISK_FULL) || full.insert(it.nodes.clone()));
    for kind in [&kinds::PROBE_FAILED, &kinds::PROBE_UNANSWERED] {
        found.retain(|it| !it.kind.is(kind) || probed.insert(it.nodes.clone()));
    }
}

fn of_finding(finding: Finding) -> Observation {
    let Finding { node, symptom, peers, is_blamed, is_demoted, mut cause } = finding;
    // A stalled disk stops writes, even if no other node does better.
    let make = if is_blamed || symptom == Symptom::StalledDisk {
        ConditionKind::blocking_error
    } else if symptom == Symptom::ClockSkew {
        // Retention has stopped on all nodes.
        ConditionKind::error
    } else {
        ConditionKind::warning
    };
    if is_demoted {
        cause += DEMOTED;
    }
    let mut found = Observation::new(&make(symptom.code(), symptom.remedy()), cause).on(node);
    if !is_blamed && symptom == Symptom::BrokenLink {
        found.nodes.extend(peers);
    }
    found
}

fn hide_names(found: &mut Observation, is_visible: impl Fn(Resource<'_>) -> bool) {
    let hidden =
        |noun| (Scope::Cluster, format!("a {noun} that this user may not describe is affected"));
    (found.scope, found.cause) = match &found.scope {
        Scope::Partitions { topic, numbers } if !is_visible(Resource::Topic(topic)) => {
            (Scope::HiddenPartitions(numbers.len()), String::new())
        }
        Scope::Topic(name) if !is_visible(Resource::Topic(name)) => hidden("topic"),
        Scope::Group(name) if !is_visible(Resource::Group(name)) => hidden("group"),
        _ => return,
    };
}

/// Replaces an observed problem's cause by a generic text, for a caller without Describe on the cluster. Causes contain
/// addresses, paths and the names of cluster links.
fn hide_cause(found: &mut Observation) {
    let of = if found.nodes.is_empty() {
        String::new()
    } else {
        format!(" at node {}", nodes(&found.nodes))
    };
    found.cause = format!("{}{of}; the cause needs Describe on the cluster", found.kind.code);
}

#[cfg(test)]
mod tests {
    use super::monitor::ObserveNode;
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_and_their_replies_match_their_golden_bytes() {
        Golden::new("conditions")
            .with::<ObserveCluster>("ObserveCluster")
            .with::<ObserveNode>("ObserveNode")
            .with::<Observation>("Observation")
            .with::<Scope>("Scope")
            .check();
    }

    #[test]
    fn a_hidden_name_leaves_the_scope_and_the_cause() {
        let name = || "payroll".to_owned();
        let partitions = Scope::Partitions { topic: name(), numbers: vec![0] };
        for scope in [Scope::Topic(name()), Scope::Group(name()), partitions] {
            let whole = Observation::new(&kinds::LINK_INCOMPLETE, "payroll failed").about(scope);
            let mut seen = whole.clone();
            hide_names(&mut seen, |_| true);
            assert_eq!(seen, whole);
            hide_names(&mut seen, |_| false);
            assert!(
                seen.kind == whole.kind && !format!("{seen:?}").contains("payroll"),
                "{seen:?}"
            );
        }
    }
}
