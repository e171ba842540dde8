//! Topologies and members for tests.

use super::tasks::{Role, Tasks, from_lists, to_list};
use crate::controller::Refusal;
use crate::coordinator::group::Caller;
use crate::coordinator::group::test_support::{Bench, GROUP};
use crate::metadata::test_support::{apply, partition, topic_records};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::kafka::*;
use crate::types::ConfigResource;

pub(super) const REBALANCE_TIMEOUT_MS: i32 = 20_000;

pub(super) fn internal(name: &'static str, partitions: i32) -> StreamsTopicInfo {
    StreamsTopicInfo { name: name.into(), partitions, ..Default::default() }
}

/// Builds a subtopology. Inputs whose names start with `r` are repartition topics.
pub(super) fn subtopology(
    id: &'static str,
    inputs: &[&'static str],
    sinks: &[&'static str],
    changelogs: &[&'static str],
) -> StreamsSubtopology {
    let (repartition, sources): (Vec<_>, Vec<_>) =
        inputs.iter().copied().partition(|name| name.starts_with('r'));
    StreamsSubtopology {
        subtopology_id: id.into(),
        source_topics: sources.into_iter().map(Text::from).collect(),
        repartition_source_topics: repartition.into_iter().map(|it| internal(it, 0)).collect(),
        repartition_sink_topics: sinks.iter().copied().map(Text::from).collect(),
        state_changelog_topics: changelogs.iter().map(|it| internal(it, 0)).collect(),
        ..Default::default()
    }
}

/// A word-count topology that reads topic `t`, repartitions through topic `r`, and has the state changelog topic `log`.
pub(super) fn word_count() -> StreamsTopology {
    let subtopologies =
        vec![subtopology("0", &["t"], &["r"], &[]), subtopology("1", &["r"], &[], &["log"])];
    StreamsTopology { epoch: 0, subtopologies }
}

pub(super) fn create(image: &mut MetadataImage, name: &str, partitions: usize) {
    let id = 100 + u8::try_from(image.index).unwrap();
    apply(image, topic_records(name, id, vec![partition(&[1, 2, 3]); partitions]));
}

pub(super) fn configure(bench: &mut Bench, key: &str, value: &str) {
    let (resource, value) = (ConfigResource::Group(GROUP.into()), Some(value.to_owned()));
    apply(&mut bench.image, vec![MetadataRecord::Config { resource, key: key.to_owned(), value }]);
}

/// A test bench on which all topics of [`word_count`] exist with 4 partitions, and assignments are not delayed.
pub(super) fn ready() -> Bench {
    let mut bench = Bench::quick();
    create(&mut bench.image, "r", 4);
    create(&mut bench.image, "log", 4);
    configure(&mut bench, "streams.initial.rebalance.delay.ms", "0");
    configure(&mut bench, "streams.assignment.interval.ms", "0");
    bench
}

pub(super) fn send(
    bench: &mut Bench,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(StreamsGroupHeartbeatResponse, Vec<StreamsTopicInfo>), Refusal> {
    let caller = Caller { version: 1, client_id: "c".into(), client_host: "/host".into() };
    let (changes, answer) =
        bench.run(|shard, context| shard.streams_heartbeat(request, &caller, context));
    assert!(answer.is_ok() || changes.records.is_empty(), "a refused request has records");
    bench.take(changes);
    answer
}

pub(super) fn described(bench: &mut Bench) -> DescribedStreamsGroup {
    bench.run(|shard, context| shard.describe_streams_group(GROUP, context)).unwrap()
}

/// A stream thread that takes each assignment at once, and reports it in its next heartbeat.
#[derive(Debug, Clone, Default)]
pub(super) struct Thread {
    /// The request fields that this thread sends with every heartbeat, or with every join.
    pub(super) template: StreamsGroupHeartbeatRequest,
    pub(super) epoch: i32,
    pub(super) tasks: Tasks,
}

impl Thread {
    /// Creates a thread with member id `id`. The first letter of the id is its process id.
    pub(super) fn new(id: &str) -> Self {
        let template = StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: id.to_owned().into(),
            process_id: Some(id[..1].to_owned().into()),
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            topology: Nullable(Some(word_count())),
            ..Default::default()
        };
        Self { template, ..Self::default() }
    }

    pub(super) fn request(&self) -> StreamsGroupHeartbeatRequest {
        StreamsGroupHeartbeatRequest {
            member_epoch: self.epoch,
            topology: Nullable(self.template.topology.0.clone().filter(|_| self.epoch == 0)),
            active_tasks: Some(to_list(&self.tasks, Role::Active)),
            standby_tasks: Some(to_list(&self.tasks, Role::Standby)),
            warmup_tasks: Some(Vec::new()),
            ..self.template.clone()
        }
    }

    pub(super) fn try_beat(
        &mut self,
        bench: &mut Bench,
    ) -> Result<StreamsGroupHeartbeatResponse, Refusal> {
        let (response, _) = send(bench, &self.request())?;
        self.epoch = response.member_epoch;
        self.template.endpoint_information_epoch = response.endpoint_information_epoch;
        if let (Some(active), Some(standby)) = (&response.active_tasks, &response.standby_tasks) {
            self.tasks = from_lists(active, standby);
        }
        Ok(response)
    }

    /// Sends a heartbeat that must succeed, and returns the status codes of the response.
    pub(super) fn beat(&mut self, bench: &mut Bench) -> Vec<i8> {
        let status = self.try_beat(bench).unwrap().status.unwrap();
        status.iter().map(|it| it.status_code).collect()
    }

    pub(super) fn leave(&mut self, bench: &mut Bench, epoch: i32) {
        (self.epoch, self.tasks) = (epoch, Tasks::new());
        self.beat(bench);
        self.epoch = 0;
    }

    pub(super) fn count(&self, role: Role) -> usize {
        self.tasks.values().filter(|it| **it == role).count()
    }
}

/// Sends enough heartbeats for the group to become stable, and asserts that it is.
pub(super) fn settle(bench: &mut Bench, threads: &mut [&mut Thread]) {
    for _ in 0..4 {
        threads.iter_mut().for_each(|thread| drop(thread.beat(bench)));
    }
    assert_eq!(*described(bench).group_state, *"Stable");
}
