//! Properties and examples of the sticky assignor.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::assignor::{Candidate, Offsets, assign};
use super::tasks::{Role, Task, Tasks};

const PROCESSES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn tasks(subtopology: &str, count: i32) -> Vec<Task> {
    (0..count).map(|partition| Task { subtopology: subtopology.into(), partition }).collect()
}

#[derive(Debug, Default)]
struct Case {
    stateful: Vec<Task>,
    stateless: Vec<Task>,
    standby_replicas: usize,
    /// The availability zone of each process.
    zones: Vec<&'static str>,
    /// The changelog offsets that each member reports.
    offsets: Vec<Offsets>,
}

impl Case {
    /// Runs the assignor. `processes` gives the process of each member. Members without an entry in `previous` are new.
    fn assign(&self, processes: &[usize], previous: &[Tasks]) -> Vec<Tasks> {
        let (no_tasks, no_offsets) = (Tasks::new(), Offsets::new());
        let members = processes.iter().enumerate().map(|(member, process)| Candidate {
            process: PROCESSES[*process],
            previous: previous.get(member).unwrap_or(&no_tasks),
            offsets: self.offsets.get(member).unwrap_or(&no_offsets),
            tags: self.zones.get(*process).map(|zone| Some(*zone)).into_iter().collect(),
        });
        let members: Vec<_> = members.collect();
        assign(&members, &self.stateful, &self.stateless, self.standby_replicas)
    }

    fn check(&self, processes: &[usize], targets: &[Tasks]) {
        let others = processes.iter().collect::<BTreeSet<_>>().len() - 1;
        let standby_replicas = self.standby_replicas.min(others);
        for (tasks, standby_replicas) in [(&self.stateful, standby_replicas), (&self.stateless, 0)]
        {
            for task in tasks {
                let holders = processes.iter().zip(targets).filter(|(_, it)| it.contains_key(task));
                let active = holders.clone().filter(|(_, it)| it[task] == Role::Active);
                let apart: BTreeSet<_> = holders.clone().map(|(process, _)| process).collect();
                let replicas = 1 + standby_replicas;
                assert_eq!((active.count(), holders.count(), apart.len()), (1, replicas, replicas));
            }
        }
        for prefix in ["", "stateful"] {
            let counts = targets.iter().map(|target| {
                active(target).iter().filter(|task| task.subtopology.starts_with(prefix)).count()
            });
            assert!(counts.clone().max().unwrap() - counts.min().unwrap() <= 1, "{targets:?}");
        }
    }
}

fn active(target: &Tasks) -> BTreeSet<&Task> {
    target.iter().filter(|(_, role)| **role == Role::Active).map(|(task, _)| task).collect()
}

proptest! {
    #[test]
    fn assignments_are_complete_balanced_and_stable(
        (stateful, stateless, standby_replicas) in (0..20, 0..20, 0..4_usize),
        generations in prop::collection::vec(prop::collection::vec(0..5_usize, 1..9), 1..4),
        has_zones: bool,
    ) {
        let case = Case {
            stateful: tasks("stateful", stateful),
            stateless: tasks("stateless", stateless),
            standby_replicas,
            zones: if has_zones { vec!["x", "x", "y", "y", "z"] } else { Vec::new() },
            ..Case::default()
        };
        let mut targets = Vec::new();
        for processes in generations {
            targets = case.assign(&processes, &targets);
            case.check(&processes, &targets);
            prop_assert_eq!(&case.assign(&processes, &targets), &targets);
        }
    }

    #[test]
    fn a_new_process_takes_active_tasks_without_moving_others(count in 0..40, members in 1..5_usize) {
        let case = Case { stateful: tasks("stateful", count), ..Case::default() };
        let before = case.assign(&Vec::from_iter(0..members), &[]);
        let after = case.assign(&Vec::from_iter(0..=members), &before);
        for (before, after) in before.iter().zip(&after) {
            prop_assert!(active(after).is_subset(&active(before)));
        }
    }
}

#[test]
fn the_tasks_of_a_lost_member_go_to_their_standbys() {
    let case = Case { stateful: tasks("stateful", 6), standby_replicas: 1, ..Case::default() };
    let before = case.assign(&[0, 1, 2], &[]);
    assert!(before.iter().all(|target| target.len() == 4), "{before:?}");
    let after = case.assign(&[0, 1], &before);
    for (before, after) in before.iter().zip(&after) {
        assert!(active(after).iter().all(|task| before.contains_key(*task)), "{after:?}");
    }
}

#[test]
fn a_second_process_gets_tasks_even_if_the_first_has_a_thread_for_each() {
    let case = Case { stateful: tasks("stateful", 4), ..Case::default() };
    let before = case.assign(&[0; 4], &[]);
    let after = case.assign(&[0, 0, 0, 0, 1, 1, 1, 1], &before);
    assert_eq!(after[4..].iter().map(Tasks::len).sum::<usize>(), 2);
}

#[test]
fn after_a_restart_tasks_go_to_the_most_recent_state() {
    let stateful = tasks("stateful", 2);
    let offsets = [[5, 90], [80, 7]].map(|it| stateful.iter().cloned().zip(it).collect()).into();
    let case = Case { stateful: stateful.clone(), offsets, ..Case::default() };
    let targets = case.assign(&[0, 1], &[]);
    assert_eq!([active(&targets[0]), active(&targets[1])], [1, 0].map(|it| [&stateful[it]].into()));
}

#[test]
fn standbys_avoid_the_zone_of_the_active_task() {
    let mut case = Case { stateful: tasks("stateful", 8), standby_replicas: 1, ..Case::default() };
    let before = case.assign(&[0, 1, 2, 3], &[]);
    case.zones = vec!["x", "x", "y", "y"];
    let targets = case.assign(&[0, 1, 2, 3], &before);
    for task in &case.stateful {
        assert_eq!(targets[..2].iter().filter(|it| it.contains_key(task)).count(), 1);
    }
}
