//! Observations: the problems that one source reports, before `service` filters them by ACLs and merges
//! them into health conditions.
//!
//! Invariant: the cause text of an observation names no transactional id, and no topic or group other
//! than the one in its scope.

pub mod kinds;
pub(super) mod outcomes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::kinds::ConditionKind;
use super::Broker;
use crate::metadata::deleted::hidden_id;
use crate::types::text::count;
use crate::types::{NodeId, TopicId};

/// A suspension of retention and other expiry is reported once it lasts this long. Shorter ones are normal
/// during a start or failover.
const SUSPENSION_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observation {
    pub kind: ConditionKind,
    /// The nodes that the observation is about.
    pub nodes: Vec<NodeId>,
    pub scope: Scope,
    /// The cause of the problem; with several partitions, that of the first partition. Empty if the
    /// kind needs no explanation.
    pub cause: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    Cluster,
    Topic(String),
    Group(String),
    Partitions {
        topic: String,
        numbers: Vec<i32>,
    },
    /// The number of affected partitions in topics that the caller may not describe.
    HiddenPartitions(usize),
}

impl Observation {
    pub fn new(kind: &ConditionKind, cause: impl Into<String>) -> Self {
        Self { kind: kind.clone(), nodes: Vec::new(), scope: Scope::Cluster, cause: cause.into() }
    }

    #[must_use]
    pub fn on(mut self, node: NodeId) -> Self {
        self.nodes.push(node);
        self
    }

    #[must_use]
    pub fn about(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    pub fn topic(&self) -> Option<&str> {
        match &self.scope {
            Scope::Topic(topic) | Scope::Partitions { topic, .. } => Some(topic),
            Scope::Cluster | Scope::Group(_) | Scope::HiddenPartitions(_) => None,
        }
    }

    pub fn covers(&self, name: &str, partition: i32) -> bool {
        matches!(&self.scope, Scope::Partitions { topic, numbers } if topic == name && numbers.contains(&partition))
    }
}

/// Collects observed health problems. Affected partitions are merged into one observation per kind, node and topic.
#[derive(Debug, Default)]
pub struct Observations {
    all: Vec<Observation>,
    positions: BTreeMap<(&'static str, Option<NodeId>, String), usize>,
}

impl Observations {
    pub fn add(&mut self, observation: Observation) {
        self.all.push(observation);
    }

    pub fn add_partition(
        &mut self,
        kind: &'static ConditionKind,
        topic: &str,
        number: i32,
        cause: &str,
    ) {
        self.add_on(kind, None, (topic, number), cause);
    }

    /// Records a problem with the replica of `partition` on `node`.
    fn add_replica(
        &mut self,
        kind: &'static ConditionKind,
        node: NodeId,
        partition: (&str, i32),
        cause: &str,
    ) {
        self.add_on(kind, Some(node), partition, cause);
    }

    fn add_on(
        &mut self,
        kind: &'static ConditionKind,
        node: Option<NodeId>,
        (topic, number): (&str, i32),
        cause: &str,
    ) {
        let position =
            *self.positions.entry((&kind.code, node, topic.to_owned())).or_insert_with(|| {
                let scope = Scope::Partitions { topic: topic.to_owned(), numbers: Vec::new() };
                self.all.push(Observation {
                    nodes: Vec::from_iter(node),
                    ..Observation::new(kind, cause).about(scope)
                });
                self.all.len() - 1
            });
        if let Scope::Partitions { numbers, .. } = &mut self.all[position].scope
            && numbers.last() != Some(&number)
        {
            numbers.push(number);
        }
    }

    /// The problems of deleted topics become one warning for each kind, so that they never block a stop.
    pub fn into_vec(mut self) -> Vec<Observation> {
        let mut of_deleted = BTreeMap::<_, BTreeSet<TopicId>>::new();
        self.all.retain(|it| {
            let id = it.topic().and_then(hidden_id);
            id.inspect(|id| _ = of_deleted.entry(it.kind.code.clone()).or_default().insert(*id))
                .is_none()
        });
        for (code, ids) in of_deleted {
            let first = ids.first().copied().unwrap_or(TopicId::ZERO);
            let cause = format!(
                "{code} affects {}, such as the one with id {first}",
                count(ids.len(), "deleted topic")
            );
            self.all.push(Observation::new(&kinds::DELETED_TOPIC_DEGRADED, cause));
        }
        self.all
    }
}

impl Broker {
    /// Adds this broker's problems with log directories, coordinators, tiered storage, backups, links, schemas and
    /// transactions to `found`. Call it on the data runtime.
    pub async fn observe(&self, found: &mut Observations) {
        let node = self.node_id();
        for (path, lack) in self.logs.lacks(Duration::from_mins(1)) {
            let cause = format!(
                "broker {node} ran out of {lack} for {} in the last minute",
                path.display()
            );
            found.add(Observation::new(&kinds::STORAGE_EXHAUSTED, cause).on(node));
        }
        if self.logs.watch_compaction()().uncleanable_logs > 0 {
            let cause =
                format!("broker {node} cannot compact a log, which therefore keeps growing");
            found.add(Observation::new(&kinds::COMPACTION_FAILING, cause).on(node));
        }
        self.work.outcomes.observe(&self.logs, found);
        self.observe_expiry(found);
        self.observe_disk_growth(found);
        self.observe_relief(found);
        self.metrics.workload.lag.risks.observe(&self.coordinators.groups.led(), found);
        for (name, failure) in self.offline.closed().into_values() {
            let cause = failure.map_or_else(
                || format!("broker {node} is still saving the records that it cuts off"),
                |error| format!("broker {node} cannot save the records that it cuts off: {error}"),
            );
            found.add_partition(&kinds::TRUNCATION_PENDING, &name.topic, name.partition, &cause);
        }
        for (name, failure) in self.offline.unrenamed().into_values() {
            // The error's path can name another topic than this one.
            let state = if failure.is_some() { "cannot rename" } else { "is still renaming" };
            let cause =
                format!("broker {node} {state} the directory of a deleted or undeleted topic");
            found.add_partition(&kinds::RENAME_PENDING, &name.topic, name.partition, &cause);
        }
        self.coordinators.groups.observe(found);
        self.coordinators.transactions.observe(found);
        self.observe_tiers(found);
        self.observe_links(found);
        self.observe_schemas(found);
        for it in self.hanging_transactions().await.found {
            let cause = format!(
                "no coordinator will end the transaction of producer {}, so read_committed consumers stop at offset {}",
                it.producer_id, it.first_offset
            );
            found.add_partition(&kinds::TRANSACTION_HANGING, &it.topic, it.partition, &cause);
        }
    }

    fn observe_expiry(&self, found: &mut Observations) {
        let node = self.node_id();
        if self.clock().suspended_for() >= SUSPENSION_MAX {
            let lacking = if self.clock().has_current_metadata() {
                "too few running nodes agree with its wall clock"
            } else {
                "no active controller confirms that its metadata is current"
            };
            let cause = format!(
                "broker {node} applies no retention, compaction or other expiry, because {lacking}"
            );
            found.add(Observation::new(&kinds::EXPIRY_SUSPENDED, cause).on(node));
        }
    }
}
