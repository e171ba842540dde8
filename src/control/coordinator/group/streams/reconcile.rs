//! Moves one member towards its target assignment.
//!
//! A member first revokes what it must give up, and stays at its epoch meanwhile. It then advances to the assignment
//! epoch and gets each new task once the others have released it. A standby task that becomes active on the same member
//! is not revoked in between, and neither is the state of an active task that becomes a standby task.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::Fact;
use super::tasks::{Role, Task, Tasks};
use super::{Plan, StreamsGroup};
use crate::types::gather::Gather;

/// The reconciliation state of a member. The discriminants are the numbers that Kafka stores in its records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum MemberState {
    #[default]
    Stable = 1,
    /// The member has not yet confirmed that it has revoked the tasks that it must give up.
    UnrevokedTasks = 2,
    /// Other members still hold tasks of this member's target assignment.
    UnreleasedTasks = 3,
}

/// The current assignment of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Current {
    pub(super) epoch: i32,
    /// The member epoch before `epoch`. A member that missed the response with its new epoch retries with this one.
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: Tasks,
    pub(super) revoking: Tasks,
    /// The epoch at which each active task, assigned or being revoked, was assigned.
    pub(super) active_since: BTreeMap<Task, i32>,
}

impl Current {
    pub(super) fn held(&self) -> impl Iterator<Item = &Task> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}

/// Whether a member that reports running `owned` may still be running one of `tasks`. True for any task if it sent no
/// report.
fn may_run_any(owned: Option<&Tasks>, tasks: &Tasks) -> bool {
    tasks.iter().any(|(task, role)| {
        owned
            .is_none_or(|owned| owned.get(task).is_some_and(|it| it == role || *it == Role::Active))
    })
}

impl Plan {
    /// Moves the member's current assignment towards its target. `owned` are the tasks that the member reports in this
    /// heartbeat.
    pub(super) fn reconcile(&mut self, id: &Arc<str>, owned: Option<&Tasks>) {
        let old = self.group.current(id);
        let is_due = match old.state {
            MemberState::Stable => old.epoch != self.group.assignment_epoch(),
            MemberState::UnrevokedTasks => !may_run_any(owned, &old.revoking),
            MemberState::UnreleasedTasks => true,
        };
        if is_due {
            let new = self.group.next_assignment(id, &old, owned);
            if new != *old {
                self.write(Fact::Current(id.clone(), Some(Arc::new(new))));
            }
        }
    }
}

impl StreamsGroup {
    fn next_assignment(&self, id: &str, old: &Current, owned: Option<&Tasks>) -> Current {
        let (target, epoch) = (self.target(id), self.assignment_epoch());
        let (mut assigned, mut revoking) = (Tasks::new(), Tasks::new());
        for (task, &role) in &old.assigned {
            let wanted = target.get(task).copied();
            if wanted.is_none() || (role, wanted) == (Role::Active, Some(Role::Standby)) {
                revoking.insert(task.clone(), role);
            }
            if let Some(wanted) = wanted {
                assigned.insert(task.clone(), if wanted == role { role } else { Role::Standby });
            }
        }
        let mut new = Current { assigned, ..old.clone() };
        if may_run_any(owned, &revoking) {
            (new.state, new.revoking) = (MemberState::UnrevokedTasks, revoking);
        } else {
            (new.state, new.revoking) = (MemberState::Stable, Tasks::new());
            if epoch != old.epoch {
                (new.epoch, new.previous_epoch) = (epoch, old.epoch);
            }
            for (task, &role) in target.iter() {
                if new.assigned.get(task) == Some(&role) {
                    continue;
                }
                if self.is_released(task, role, id) {
                    new.assigned.insert(task.clone(), role);
                } else {
                    new.state = MemberState::UnreleasedTasks;
                }
            }
        }
        let since = |task: &Task| match old.assigned.get(task) {
            Some(Role::Active) => old.active_since.get(task).copied().unwrap_or(epoch),
            _ => epoch,
        };
        let held = new.assigned.iter().chain(&new.revoking);
        let active = held.filter(|(_, role)| **role == Role::Active);
        new.active_since = active.map(|(task, _)| (task.clone(), since(task))).gather();
        new
    }

    /// Whether member `id` may take the task in this role: no other member of its process holds the task, because they
    /// share a state directory, and for an active task no other member still runs it as active.
    fn is_released(&self, task: &Task, role: Role, id: &str) -> bool {
        let process = |id: &str| self.members.get(id).map(|member| &member.process_id);
        let from = (task.clone(), Arc::<str>::from(""));
        let holders = self.holders.range(from..).take_while(|(held, _)| held == task);
        holders.filter(|(_, other)| **other != *id).all(|(_, other)| {
            let is_active_there = self.current(other).active_since.contains_key(task);
            process(other) != process(id) && !(role == Role::Active && is_active_there)
        })
    }
}
