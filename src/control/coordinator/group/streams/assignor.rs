//! The sticky task assignor.
//!
//! Active tasks are balanced over members, stateful ones first, so that those are balanced too. Within that balance a
//! task stays where it was, or else goes to the process with the most recent copy of its state.
//!
//! Each standby replica is on a different process from all other replicas of its task. It moves only to a member that
//! shares fewer rack-aware tag values with those replicas, or equally many while having at least two tasks fewer.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::tasks::{Role, Task, Tasks};
use crate::types::gather::Gather;

pub(super) const NAME: &str = "sticky";

/// What Kafka Streams reports as the offset of a running active task.
const LATEST_OFFSET: i64 = -2;

/// The reported changelog offsets of tasks.
pub(super) type Offsets = BTreeMap<Task, i64>;

/// A member as the assignor sees it.
#[derive(Debug)]
pub(super) struct Candidate<'a> {
    pub(super) process: &'a str,
    pub(super) previous: &'a Tasks,
    /// The changelog offsets of the task state that the member's process has on disk.
    pub(super) offsets: &'a Offsets,
    /// The member's value for each rack-aware tag, or `None` where it lacks the tag.
    pub(super) tags: Vec<Option<&'a str>>,
}

/// Computes the target assignment of each member, in the order of `members`.
pub(super) fn assign(
    members: &[Candidate<'_>],
    stateful: &[Task],
    stateless: &[Task],
    standby_replicas: usize,
) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let mut placement = Placement::new(members);
    placement.place_active(stateful, stateful.len());
    placement.place_active(stateless, stateful.len() + stateless.len());
    placement.place_standby(stateful, standby_replicas.min(placement.processes.len() - 1));
    placement.targets
}

/// The working state of one task assignment. Members and processes are identified by their indexes.
struct Placement<'a> {
    members: &'a [Candidate<'a>],
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// For each task, the members that have its state: the most recent copy first.
    copies: BTreeMap<&'a Task, Vec<(Reverse<i64>, usize)>>,
    targets: Vec<Tasks>,
    /// For each task, the member with the active task and then those with standby tasks.
    replicas: BTreeMap<Task, Vec<usize>>,
}

#[derive(Default)]
struct Process {
    members: Vec<usize>,
    load: usize,
}

/// How many active tasks members may get. Each gets `even` tasks. The remaining `spare` tasks are spread over the
/// processes in proportion to their member counts, at most one per member.
struct Quota {
    even: usize,
    spare: usize,
    spare_of_process: Vec<usize>,
}

impl<'a> Placement<'a> {
    fn new(members: &'a [Candidate<'a>]) -> Self {
        let names: BTreeSet<&str> = members.iter().map(|member| member.process).gather();
        let positions: BTreeMap<&str, usize> = names.into_iter().zip(0..).gather();
        let process_of: Vec<usize> = members.iter().map(|it| positions[it.process]).collect();
        let mut processes: Vec<Process> = positions.iter().map(|_| Process::default()).collect();
        let mut copies = BTreeMap::<_, Vec<_>>::new();
        for (index, member) in members.iter().enumerate() {
            processes[process_of[index]].members.push(index);
            let reported = member.offsets.iter().filter_map(|(task, &offset)| match offset {
                LATEST_OFFSET => Some((task, i64::MAX - 1)),
                _ => (offset >= 0).then_some((task, offset)),
            });
            for (task, offset) in member.previous.keys().map(|it| (it, i64::MAX)).chain(reported) {
                copies.entry(task).or_default().push((Reverse(offset), index));
            }
        }
        copies.values_mut().for_each(|copies| copies.sort_unstable());
        let targets = vec![Tasks::new(); members.len()];
        Self { members, process_of, processes, copies, targets, replicas: BTreeMap::new() }
    }

    fn load(&self, member: usize) -> usize {
        self.targets[member].len()
    }

    /// A sort key for how busy a member is: its own task count, then the tasks per member of its process.
    fn busyness(&self, member: usize) -> (usize, usize) {
        let process = &self.processes[self.process_of[member]];
        (self.load(member), process.load * self.members.len() / process.members.len())
    }

    fn copies_of(&self, task: &Task) -> impl Iterator<Item = usize> + use<'_, 'a> {
        let copies = self.copies.get(task).map(Vec::as_slice).unwrap_or_default();
        copies.iter().map(|(_, member)| *member)
    }

    fn give(&mut self, task: &Task, role: Role, member: usize) {
        self.targets[member].insert(task.clone(), role);
        self.processes[self.process_of[member]].load += 1;
        self.replicas.entry(task.clone()).or_default().push(member);
    }

    /// Assigns `tasks` as active tasks. `total` is their number plus the number of active tasks assigned before.
    fn place_active(&mut self, tasks: &[Task], total: usize) {
        let mut quota = self.quota(total);
        let choices = [Self::previous_owner, Self::warmest_member, Self::idlest_member];
        let mut open: Vec<&Task> = tasks.iter().collect();
        for choose in choices {
            open.retain(|task| {
                let Some(member) = choose(self, task, &quota) else { return true };
                if self.load(member) == quota.even {
                    quota.spare -= 1;
                    quota.spare_of_process[self.process_of[member]] -= 1;
                }
                self.give(task, Role::Active, member);
                false
            });
        }
    }

    fn quota(&self, total: usize) -> Quota {
        let count = self.members.len();
        let (even, spare) = (total / count, total % count);
        let taken = |it: &Process| it.members.iter().filter(|it| self.load(**it) > even).count();
        let left = |it: &Process| (spare * it.members.len()).div_ceil(count) - taken(it);
        Quota {
            even,
            spare: spare - self.processes.iter().map(taken).sum::<usize>(),
            spare_of_process: self.processes.iter().map(left).collect(),
        }
    }

    fn has_room(&self, member: usize, quota: &Quota) -> bool {
        let has_spare = quota.spare > 0 && quota.spare_of_process[self.process_of[member]] > 0;
        self.load(member) < quota.even + usize::from(has_spare)
    }

    fn previous_owner(&self, task: &Task, quota: &Quota) -> Option<usize> {
        let was_active = |it: &usize| self.members[*it].previous.get(task) == Some(&Role::Active);
        self.copies_of(task).find(was_active).filter(|member| self.has_room(*member, quota))
    }

    fn warmest_member(&self, task: &Task, quota: &Quota) -> Option<usize> {
        self.copies_of(task).find_map(|holder| {
            let neighbours = self.processes[self.process_of[holder]].members.iter().copied();
            let with_room = neighbours.filter(|member| self.has_room(*member, quota));
            with_room.min_by_key(|member| {
                (!self.members[*member].previous.contains_key(task), self.load(*member))
            })
        })
    }

    /// The least busy member that has room for another active task. There always is one, because the members' task
    /// limits (`quota`) add up to exactly the number of tasks.
    fn idlest_member(&self, _: &Task, quota: &Quota) -> Option<usize> {
        let with_room = (0..self.members.len()).filter(|member| self.has_room(*member, quota));
        with_room.min_by_key(|member| self.busyness(*member))
    }

    /// Assigns `count` standby replicas of each task. `count` must be less than the number of processes.
    fn place_standby(&mut self, tasks: &[Task], count: usize) {
        if count == 0 {
            return;
        }
        for task in tasks {
            for member in self.copies_of(task).collect::<Vec<_>>() {
                let others = &self.replicas[task];
                if others.len() <= count && self.is_apart(member, others) {
                    self.give(task, Role::Standby, member);
                }
            }
        }
        for task in tasks {
            while self.replicas[task].len() <= count
                && let Some(member) = self.best_standby(&self.replicas[task])
            {
                self.give(task, Role::Standby, member);
            }
        }
        // Each move lowers the number of shared tags, or keeps it and evens out the load. So this ends.
        let mut has_moved = true;
        while std::mem::take(&mut has_moved) {
            for task in tasks {
                for position in 1..=count {
                    has_moved |= self.improve_standby(task, position);
                }
            }
        }
    }

    fn is_apart(&self, member: usize, others: &[usize]) -> bool {
        others.iter().all(|other| self.process_of[*other] != self.process_of[member])
    }

    fn shared_tags(&self, member: usize, others: &[usize]) -> usize {
        let own = &self.members[member].tags;
        let pairs = others.iter().flat_map(|other| own.iter().zip(&self.members[*other].tags));
        pairs.filter(|(own, other)| own == other).count()
    }

    fn best_standby(&self, others: &[usize]) -> Option<usize> {
        let apart = (0..self.members.len()).filter(|member| self.is_apart(*member, others));
        apart.min_by_key(|member| (self.shared_tags(*member, others), self.busyness(*member)))
    }

    /// Moves the standby replica at `position` among the task's replicas if there is a better member for it. Returns
    /// true if it moved.
    fn improve_standby(&mut self, task: &Task, position: usize) -> bool {
        let mut others = self.replicas[task].clone();
        let from = others.remove(position);
        let cost = |member, load| (self.shared_tags(member, &others), load);
        let is_better = |to: &usize| cost(*to, self.load(*to) + 1) < cost(from, self.load(from));
        let Some(to) = self.best_standby(&others).filter(is_better) else { return false };
        self.targets[from].remove(task);
        self.processes[self.process_of[from]].load -= 1;
        self.replicas.insert(task.clone(), others);
        self.give(task, Role::Standby, to);
        true
    }
}
