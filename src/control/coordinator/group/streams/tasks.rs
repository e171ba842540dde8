//! Tasks, the roles in which members hold them, and their lists in messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::coordinator::by_topic;
use crate::protocol::kafka::{StreamsAssignment, StreamsTaskIds};
use crate::types::gather::Gather;

/// A Kafka Streams task: a subtopology together with one partition number of its input topics.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Task {
    pub(super) subtopology: Arc<str>,
    pub(super) partition: i32,
}

/// The role in which a member holds a task. As in Kafka 4.4, warm-up tasks are never assigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Active,
    Standby,
}

pub(super) type Tasks = BTreeMap<Task, Role>;

pub(super) fn each_task(lists: &[StreamsTaskIds]) -> impl Iterator<Item = Task> {
    lists.iter().flat_map(|list| {
        let subtopology: Arc<str> = list.subtopology_id.as_str().into();
        let task = move |&partition| Task { subtopology: subtopology.clone(), partition };
        list.partitions.iter().map(task)
    })
}

/// Combines lists of active and standby tasks. A task that is in both lists counts as active.
pub(super) fn from_lists(active: &[StreamsTaskIds], standby: &[StreamsTaskIds]) -> Tasks {
    let mut tasks: Tasks = each_task(standby).map(|task| (task, Role::Standby)).gather();
    tasks.extend(each_task(active).map(|task| (task, Role::Active)));
    tasks
}

pub(super) fn to_list(tasks: &Tasks, role: Role) -> Vec<StreamsTaskIds> {
    let tasks = tasks.iter().filter(|(_, held)| **held == role);
    by_topic(tasks.map(|(task, _)| (&task.subtopology, task.partition)), |id, partitions| {
        let subtopology_id = Arc::clone(id).into();
        Some(StreamsTaskIds { subtopology_id, partitions, assignment_epochs: None })
    })
}

pub(super) fn to_assignment(tasks: &Tasks) -> StreamsAssignment {
    StreamsAssignment {
        active_tasks: to_list(tasks, Role::Active),
        standby_tasks: to_list(tasks, Role::Standby),
        warmup_tasks: Vec::new(),
    }
}
