//! Membership of a streams group: heartbeat validation, joining, static members and leaving.

use std::sync::Arc;

use super::reconcile::{Current, MemberState};
use super::record::Fact;
use super::tasks::{Role, Tasks};
use super::{Member, Plan, StreamsGroup, topology};
use crate::controller::{Refusal, invalid};
use crate::coordinator::group::Caller;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    STATIC_LEAVE_EPOCH, StreamsGroupHeartbeatRequest as Request, StreamsGroupMetadataValue,
};
use crate::types::TimestampMs;
use crate::types::gather::Gather;

pub(super) fn unknown_member(id: &str) -> Refusal {
    Refusal::new(ErrorCode::UnknownMemberId, format!("Member {id} is not in the group."))
}

/// Validates the fields of a heartbeat request that can be checked without the group's state.
pub(super) fn check_request(request: &Request) -> Result<(), Refusal> {
    let ids = [
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_ref()),
        ("RackId", request.rack_id.as_ref()),
    ];
    if let Some((field, _)) = ids.iter().find(|(_, id)| id.is_some_and(|id| id.is_empty())) {
        return invalid(format!("{field} can't be empty."));
    }
    let owned = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    if owned.iter().any(|tasks| tasks.is_some() != request.active_tasks.is_some()) {
        return invalid("ActiveTasks, StandbyTasks and WarmupTasks must be all null or all set.");
    }
    match (request.member_epoch, &request.topology.0) {
        (0, _) if request.rebalance_timeout_ms < 0 => {
            invalid("RebalanceTimeoutMs must be provided when joining.")
        }
        (0, _) if owned.iter().any(|tasks| tasks.as_ref().is_none_or(|it| !it.is_empty())) => {
            invalid("ActiveTasks, StandbyTasks and WarmupTasks must be empty when joining.")
        }
        (0, None) => invalid("Topology must be provided when joining."),
        (0, Some(topology)) => topology::check(topology),
        (_, Some(_)) => invalid("Topology can only be provided when joining."),
        (STATIC_LEAVE_EPOCH, _) if request.instance_id.is_none() => {
            invalid("InstanceId must be provided with member epoch -2.")
        }
        (STATIC_LEAVE_EPOCH.., _) => Ok(()),
        (epoch, _) => invalid(format!("MemberEpoch is {epoch}, but must be at least -2.")),
    }
}

impl StreamsGroup {
    /// Checks that the sender of a heartbeat that does not join is a member.
    pub(super) fn identify(&self, request: &Request) -> Result<(), Refusal> {
        let id = request.member_id.as_str();
        let Some(instance) = request.instance_id.as_deref() else {
            return self.members.get(id).map(drop).ok_or_else(|| unknown_member(id));
        };
        match self.instances.get(instance) {
            Some(owner) if **owner == *id => Ok(()),
            Some(owner) => {
                let message = format!("Instance id {instance} now belongs to member {owner}.");
                Err(Refusal::new(ErrorCode::FencedInstanceId, message))
            }
            None => Err(unknown_member(id)),
        }
    }

    pub(super) fn check_epoch(
        &self,
        request: &Request,
        owned: Option<&Tasks>,
    ) -> Result<(), Refusal> {
        let (current, epoch) = (self.current(&request.member_id), request.member_epoch);
        let is_covered = |owned: &Tasks| {
            owned.iter().all(|(task, role)| {
                current.assigned.get(task).is_some_and(|it| it == role || *it == Role::Active)
            })
        };
        let missed_response = epoch == current.previous_epoch
            && epoch < current.epoch
            && owned.is_some_and(is_covered);
        if epoch == current.epoch || missed_response {
            return Ok(());
        }
        let message = format!(
            "Member epoch {epoch} does not match the coordinator's, {}. The member must give up its \
             tasks and rejoin.",
            current.epoch
        );
        Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
    }
}

impl Plan {
    /// Checks that a joining member may enter the group. A returning static member takes over the tasks of its previous
    /// member id.
    pub(super) fn admit(&mut self, request: &Request, size_max: usize) -> Result<(), Refusal> {
        let id: Arc<str> = request.member_id.as_str().into();
        let is_known = self.group.members.contains_key(&id);
        let instance = request.instance_id.as_deref();
        let earlier = instance.and_then(|it| self.group.instances.get(it)).filter(|it| **it != id);
        let (Some(instance), Some(earlier)) = (instance, earlier.cloned()) else {
            if !is_known && self.group.members.len() >= size_max {
                let message = format!("The group has group.streams.max.size={size_max} members.");
                return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
            }
            return Ok(());
        };
        let current = self.group.current(&earlier);
        if current.epoch != STATIC_LEAVE_EPOCH || is_known {
            let message = format!("Instance id {instance} belongs to member {earlier}.");
            return Err(Refusal::new(ErrorCode::UnreleasedInstanceId, message));
        }
        let (member, target) =
            (self.group.members.get(&earlier).cloned(), self.group.target(&earlier));
        self.forget(&earlier);
        self.write(Fact::Member(id.clone(), member));
        self.write(Fact::Target(id.clone(), Some(target)));
        let current = Current { epoch: 0, previous_epoch: 0, ..Current::clone(&current) };
        self.write(Fact::Current(id, Some(Arc::new(current))));
        Ok(())
    }

    /// Stores the topology of the group's first member. As in Kafka 4.4, the topology cannot change afterwards.
    pub(super) fn adopt_topology(&mut self, request: &Request) -> Result<(), Refusal> {
        let Some(new) = request.topology.0.as_ref().map(topology::normalized) else {
            return Ok(());
        };
        match self.group.topology.as_deref() {
            None => self.write(Fact::Topology(Some(Arc::new(new)))),
            Some(old) if new.epoch < old.epoch || new == *old => {}
            Some(_) => {
                return invalid(format!(
                    "The topology differs from that of streams group {}, which cannot be updated. \
                     Delete the group, or use another application.id.",
                    request.group_id
                ));
            }
        }
        Ok(())
    }

    /// Stores the member's metadata from its heartbeat. Returns true if the change requires a new target assignment.
    pub(super) fn update_member(
        &mut self,
        id: &Arc<str>,
        request: &Request,
        caller: &Caller,
    ) -> bool {
        let old = self.group.members.get(id).cloned();
        let mut new = old.as_deref().cloned().unwrap_or_default();
        (new.client_id, new.client_host) = (caller.client_id.clone(), caller.client_host.clone());
        new.instance_id = request.instance_id.clone().or(new.instance_id);
        new.rack_id = request.rack_id.clone().or(new.rack_id);
        new.process_id = request.process_id.clone().unwrap_or(new.process_id);
        new.client_tags = request.client_tags.clone().unwrap_or(new.client_tags);
        if request.rebalance_timeout_ms >= 0 {
            new.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if let Some(topology) = &request.topology.0 {
            new.topology_epoch = topology.epoch;
        }
        if request.member_epoch == 0 || request.user_endpoint.0.is_some() {
            new.user_endpoint = request.user_endpoint.clone();
        }
        let is_placed_alike = |old: &Member| {
            (&old.process_id, &old.rack_id, &old.client_tags, old.topology_epoch)
                == (&new.process_id, &new.rack_id, &new.client_tags, new.topology_epoch)
        };
        let needs_targets = !old.as_deref().is_some_and(is_placed_alike);
        if old.as_deref() != Some(&new) {
            self.write(Fact::Member(id.clone(), Some(Arc::new(new))));
        }
        needs_targets
    }

    /// Marks a static member as temporarily gone. It keeps its tasks until its session expires.
    pub(super) fn suspend(&mut self, id: &Arc<str>) {
        let old = self.group.current(id);
        let active = old.assigned.iter().filter(|(_, role)| **role == Role::Active);
        let current = Current {
            epoch: STATIC_LEAVE_EPOCH,
            previous_epoch: old.epoch,
            state: MemberState::Stable,
            assigned: old.assigned.clone(),
            revoking: Tasks::new(),
            active_since: active.map(|(task, _)| (task.clone(), 0)).gather(),
        };
        self.write(Fact::Current(id.clone(), Some(Arc::new(current))));
    }

    /// Removes members. The next heartbeat of another member reassigns their tasks.
    pub(super) fn remove(&mut self, ids: &[Arc<str>], wall_ms: TimestampMs) {
        ids.iter().for_each(|id| self.forget(id));
        let epoch = self.group.epoch() + 1;
        let old = self.group.metadata.as_deref().cloned().unwrap_or_default();
        self.write(Fact::Metadata(Some(Arc::new(StreamsGroupMetadataValue { epoch, ..old }))));
        if self.group.is_empty() {
            self.write(Fact::Assigned(Some((epoch, wall_ms))));
        }
    }

    fn forget(&mut self, id: &Arc<str>) {
        self.write(Fact::Current(id.clone(), None));
        self.write(Fact::Target(id.clone(), None));
        self.write(Fact::Member(id.clone(), None));
    }
}
