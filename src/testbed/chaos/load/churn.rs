//! Topics that come, change and go: each process makes names of its own, and looks after each change.

use std::time::Duration;

use super::{Tools, Workload};
use crate::checker::{AdminOp, Event, Outcome, TopicState};
use crate::client::{Error, NewTopic};
use crate::controller::ConfigOperation;
use crate::protocol::ErrorCode;
use crate::types::{ConfigResource, random};

const RETENTION: &str = "retention.ms";
/// Between two operations of a process.
const PAUSE: Duration = Duration::from_millis(250);
/// A name is used so often, and then the next.
const LIVES: u32 = 3;

/// A change.
#[derive(Debug, Clone, Copy)]
enum Change {
    Create(i32),
    Grow(i32),
    Alter(i64),
    Delete,
}

pub(super) async fn run(mut tools: Tools) {
    let base = tools.plan.topic(Workload::Admin);
    let mut names = Vec::new();
    'names: for number in 0.. {
        let name = format!("{base}-{}-{number}", tools.process);
        names.push(name.clone());
        for _ in 0..LIVES {
            let mut state = None;
            for change in changes() {
                if !tools.pause(PAUSE).await {
                    break 'names;
                }
                let begin_us = tools.recorder.now_us();
                let done = make(&tools, &name, change).await;
                let outcome = match &done {
                    Ok(()) => Outcome::Ok,
                    Err(Error::Refused(_) | Error::UnknownTopic { .. }) => Outcome::Failed,
                    Err(_) => Outcome::Unknown,
                };
                let after = match change {
                    Change::Create(partitions) => Some((partitions, None)),
                    Change::Grow(partitions) => state.map(|(_, retention)| (partitions, retention)),
                    Change::Alter(retention) => state.map(|(count, _)| (count, Some(retention))),
                    Change::Delete => None,
                };
                record(&tools, &name, change.name(), begin_us, (after.map(state_of), outcome));
                if outcome == Outcome::Unknown {
                    // It may still happen, whenever.
                    continue 'names;
                }
                if outcome == Outcome::Ok {
                    state = after;
                }
                look(&tools, &name, "look").await;
            }
        }
    }
    for name in &names {
        look(&tools, name, "final").await;
    }
}

/// The life of a topic.
fn changes() -> [Change; 4] {
    let draw = random::seed() >> 8;
    let partitions = i32::try_from(1 + draw % 3).unwrap_or(1);
    let retention_ms = i64::try_from(3_600_000 + draw % 1_000_000).unwrap_or(3_600_000);
    let (grow, alter) = (Change::Grow(partitions + 2), Change::Alter(retention_ms));
    let (second, third) = if draw & 1 << 40 == 0 { (grow, alter) } else { (alter, grow) };
    [Change::Create(partitions), second, third, Change::Delete]
}

impl Change {
    fn name(self) -> &'static str {
        match self {
            Self::Create(_) => "create",
            Self::Grow(_) => "grow",
            Self::Alter(_) => "alter",
            Self::Delete => "delete",
        }
    }
}

async fn make(tools: &Tools, name: &str, change: Change) -> Result<(), Error> {
    let admin = tools.client.admin();
    match change {
        Change::Create(partitions) => {
            admin.create_topic(NewTopic::new(name).partitions(partitions)).await.map(drop)
        }
        Change::Grow(count) => admin.create_partitions(name, count, false).await,
        Change::Alter(retention_ms) => {
            let set = ConfigOperation::Set(retention_ms.to_string());
            let operations = vec![(RETENTION.to_owned(), set)];
            admin.alter_configs(ConfigResource::Topic(name.into()), operations, false).await
        }
        Change::Delete => admin.delete_topic(name).await,
    }
}

async fn look(tools: &Tools, name: &str, op: &str) {
    let begin_us = tools.recorder.now_us();
    let seen = match tools.client.admin().describe_topic(name).await {
        Ok(view) => {
            let retention_ms = view.configs.get(RETENTION).and_then(|value| value.parse().ok());
            (Some(TopicState { partitions: view.partitions.len(), retention_ms }), Outcome::Ok)
        }
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            (None, Outcome::Ok)
        }
        Err(_) => (None, Outcome::Unknown),
    };
    record(tools, name, op, begin_us, seen);
}

fn state_of((partitions, retention_ms): (i32, Option<i64>)) -> TopicState {
    TopicState { partitions: usize::try_from(partitions).unwrap_or_default(), retention_ms }
}

fn record(
    tools: &Tools,
    name: &str,
    op: &str,
    begin_us: u64,
    (state, outcome): (Option<TopicState>, Outcome),
) {
    tools.recorder.record(&Event::Admin(AdminOp {
        process: tools.process,
        name: name.to_owned(),
        op: op.to_owned(),
        state,
        begin_us,
        end_us: tools.recorder.now_us(),
        outcome,
    }));
}
