//! Streams groups (KIP-1071): the coordinator assigns the tasks of a Kafka Streams application to its threads.
//!
//! Epochs work as in consumer groups. The group epoch grows when members, topics or assignment configs change. Target
//! assignments are computed for a group epoch, and each member is reconciled with its target in its own heartbeats.
//!
//! [`StreamsGroup`] is the state that a group's records make. A [`Plan`] applies the records of one decision to a copy
//! of it, so a refused request changes nothing. `groups` has the state that is not stored, such as sessions.
//!
//! Invariant: a task is active on at most one member, and a process holds it on at most one of its members. Both
//! include tasks that are being revoked.

mod assignor;
#[cfg(test)]
mod assignor_test;
mod describe;
mod footprint;
mod groups;
mod heartbeat;
mod layout;
#[cfg(test)]
mod layout_test;
mod membership;
mod offsets;
mod reconcile;
mod record;
mod settings;
mod shard;
#[cfg(test)]
mod shard_test;
mod tasks;
#[cfg(test)]
mod testing;
mod topology;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use xxhash_rust::xxh3::xxh3_64;

pub(super) use self::groups::StreamsGroups;
pub use self::layout::summary;
use self::reconcile::{Current, MemberState};
use self::record::Fact;
pub(super) use self::record::has_key_version;
use self::tasks::{Role, Task, Tasks};
pub use self::topology::{check_topic_names, topic_names};
use crate::protocol::kafka::{
    StreamsGroupMemberMetadataValue as Member, StreamsGroupMetadataValue, StreamsTopology,
};
use crate::types::TimestampMs;

/// The group epoch and assignment epoch of a group without records. Members cannot be at epoch 0, which means joining.
const FIRST_EPOCH: i32 = 1;

/// The stored state of one group. Copies are cheap.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct StreamsGroup {
    metadata: Option<Arc<StreamsGroupMetadataValue>>,
    topology: Option<Arc<StreamsTopology>>,
    /// The assignment epoch, and the time at which the target assignment was computed or the last member left.
    assigned: Option<(i32, TimestampMs)>,
    members: OrdMap<Arc<str>, Arc<Member>>,
    targets: OrdMap<Arc<str>, Arc<Tasks>>,
    currents: OrdMap<Arc<str>, Arc<Current>>,
    /// The member ids of static members, by instance id. Derived from the stored fields.
    instances: OrdMap<Arc<str>, Arc<str>>,
    /// Each task with the members that hold it. Derived from the stored fields.
    holders: OrdSet<(Task, Arc<str>)>,
    /// The sum of [`Self::endpoint_hash`] over all members, which changes when a member's interactive query endpoint or
    /// its tasks change. Derived from the stored fields.
    endpoints_hash: u64,
    /// The estimated memory use of the members and the topology, in bytes. `targeted` counts the tasks in all target
    /// assignments. Both are derived from the stored fields, to estimate the group's size.
    counted: usize,
    targeted: usize,
}

impl StreamsGroup {
    /// Applies one record, which is the only way to change a group. Records may arrive in any order that log compaction
    /// can produce.
    fn replay(&mut self, fact: Fact) {
        self.count_size(&fact);
        match fact {
            Fact::Metadata(metadata) => self.metadata = metadata,
            Fact::Topology(topology) => self.topology = topology,
            Fact::Assigned(assigned) => self.assigned = assigned,
            Fact::Target(id, target) => put(&mut self.targets, &id, target),
            Fact::Member(id, member) => self.rehash(&id, |group| group.replay_member(&id, member)),
            Fact::Current(id, current) => {
                self.rehash(&id, |group| group.replay_current(&id, current));
            }
        }
    }

    fn replay_member(&mut self, id: &Arc<str>, member: Option<Arc<Member>>) {
        if let Some(old) = self.members.get(id).and_then(|old| old.instance_id.as_deref())
            && self.instances.get(old) == Some(id)
        {
            self.instances.remove(old);
        }
        if let Some(new) = member.as_ref().and_then(|new| new.instance_id.as_deref()) {
            self.instances.insert(new.into(), id.clone());
        }
        put(&mut self.members, id, member);
    }

    fn replay_current(&mut self, id: &Arc<str>, current: Option<Arc<Current>>) {
        for task in self.currents.get(id).into_iter().flat_map(|old| old.held()) {
            self.holders.remove(&(task.clone(), id.clone()));
        }
        for task in current.iter().flat_map(|new| new.held()) {
            self.holders.insert((task.clone(), id.clone()));
        }
        put(&mut self.currents, id, current);
    }

    fn rehash(&mut self, id: &str, change: impl FnOnce(&mut Self)) {
        let old = self.endpoint_hash(id);
        change(self);
        self.endpoints_hash =
            self.endpoints_hash.wrapping_sub(old).wrapping_add(self.endpoint_hash(id));
    }

    /// A hash of a member's interactive query endpoint and tasks; 0 if it has no endpoint.
    fn endpoint_hash(&self, id: &str) -> u64 {
        let endpoint = self.members.get(id).and_then(|member| member.user_endpoint.0.as_ref());
        let Some(endpoint) = endpoint else { return 0 };
        let mut bytes = [endpoint.host.as_bytes(), &endpoint.port.to_be_bytes()[..]].concat();
        for (task, role) in &self.current(id).assigned {
            bytes.extend(xxh3_64(task.subtopology.as_bytes()).to_be_bytes());
            bytes.extend(task.partition.to_be_bytes());
            bytes.push(u8::from(*role == Role::Active));
        }
        xxh3_64(&bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns true if all records of the group have been deleted.
    fn is_deleted(&self) -> bool {
        self.metadata.is_none()
            && self.topology.is_none()
            && self.assigned.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
            && self.currents.is_empty()
    }

    fn epoch(&self) -> i32 {
        self.metadata.as_ref().map_or(FIRST_EPOCH, |metadata| metadata.epoch)
    }

    fn assignment_epoch(&self) -> i32 {
        self.assigned.map_or(FIRST_EPOCH, |(epoch, _)| epoch)
    }

    fn state(&self) -> &'static str {
        let epoch = self.assignment_epoch();
        let is_reconciled =
            |it: &Arc<Current>| it.state == MemberState::Stable && it.epoch == epoch;
        if self.is_empty() {
            "Empty"
        } else if self.metadata.as_ref().is_none_or(|it| it.validated_topology_epoch < 0) {
            "NotReady"
        } else if self.epoch() > epoch {
            "Assigning"
        } else if self.currents.values().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// The member's current assignment. For a new member it is empty, with epoch 0.
    fn current(&self, member: &str) -> Arc<Current> {
        self.currents.get(member).cloned().unwrap_or_default()
    }

    fn target(&self, member: &str) -> Arc<Tasks> {
        self.targets.get(member).cloned().unwrap_or_default()
    }
}

fn put<V>(map: &mut OrdMap<Arc<str>, Arc<V>>, key: &Arc<str>, value: Option<Arc<V>>) {
    match value {
        Some(value) => map.insert(key.clone(), value),
        None => map.remove(key),
    };
}

/// A decision in progress: the records that it has produced, and a copy of the group with these records applied.
#[derive(Debug)]
struct Plan {
    group: StreamsGroup,
    facts: Vec<Fact>,
}

impl Plan {
    fn new(group: &StreamsGroup) -> Self {
        Self { group: group.clone(), facts: Vec::new() }
    }

    fn write(&mut self, fact: Fact) {
        self.facts.push(fact.clone());
        self.group.replay(fact);
    }
}
