//! A shard with a log and a clock that tests move.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::{Caller, GroupConfig, GroupShard, Late};
use crate::coordinator::{
    BATCH_OVERHEAD, BATCH_SIZE_MAX, Changes, Context, CoordinatorRecord, Producer, RecordView,
    StateMachine, Ticket,
};
use crate::metadata::config::GroupSettings;
use crate::metadata::test_support::*;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::*;
use crate::types::random::Seeded;
use crate::types::{LeaderEpoch, TimestampMs};

pub(super) const GROUP: &str = "g";
/// An assignment of nothing, as consumers read it.
const SHARE: &str = "\0\0\0\0\0\0\0\0\0\0";
/// Between the clock of time-outs and the wall clock.
const EPOCH_MS: TimestampMs = 1_700_000_000_000;

pub(super) const MINUTE_MS: TimestampMs = 60_000;
pub(super) const HOUR_MS: TimestampMs = 60 * MINUTE_MS;

pub(super) struct Bench {
    pub(super) shard: GroupShard,
    pub(super) log: Vec<(CoordinatorRecord, Option<Producer>)>,
    pub(super) answers: BTreeMap<Ticket, Late>,
    pub(super) image: MetadataImage,
    pub(super) now_ms: TimestampMs,
    pub(super) batch_size_max: usize,
    config: Arc<GroupConfig>,
    seeds: Seeded,
    last_ticket: u64,
}

pub(super) type Synced = Result<Bytes, ErrorCode>;

/// One that assigns without delay.
fn shard(config: Arc<GroupConfig>) -> GroupShard {
    let settings = GroupSettings::with(&[("group.consumer.assignment.interval.ms", "0")]);
    GroupShard::new(config, Arc::new(settings))
}

fn result<T>(code: i16, value: T) -> Result<T, ErrorCode> {
    if code == 0 { Ok(value) } else { Err(ErrorCode::from_code(code)) }
}

impl Bench {
    pub(super) fn new(config: GroupConfig, seed: u64) -> Self {
        let config = Arc::new(config);
        let mut image = image_with_topic("t", 4);
        apply(&mut image, topic_records("u", 9, vec![partition(&[1, 2, 3]); 4]));
        let mut bench = Self {
            shard: shard(config.clone()),
            log: Vec::new(),
            answers: BTreeMap::new(),
            image,
            now_ms: 1_000,
            batch_size_max: BATCH_SIZE_MAX,
            config,
            seeds: Seeded(seed),
            last_ticket: 0,
        };
        bench.load();
        bench
    }

    /// Without the wait for others that the first member has.
    pub(super) fn quick() -> Self {
        Self::new(GroupConfig { initial_rebalance_delay_ms: 0, ..GroupConfig::default() }, 1)
    }

    pub(super) fn run<R>(&mut self, run: impl FnOnce(&mut GroupShard, &Context<'_>) -> R) -> R {
        let context = Context {
            now_ms: self.now_ms,
            wall_ms: EPOCH_MS + self.now_ms,
            image: &self.image,
            seed: self.seeds.number(),
            leader_epoch: LeaderEpoch(1),
            batch_size_max: self.batch_size_max,
        };
        run(&mut self.shard, &context)
    }

    /// As the runtime does with what was decided.
    pub(super) fn take(&mut self, changes: Changes<GroupShard>) {
        for record in changes.records {
            assert!(record.size() + BATCH_OVERHEAD < self.batch_size_max, "it would not fit");
            self.shard.replay(&record.view(changes.transaction)).expect("well formed");
            self.log.push((record, changes.transaction));
        }
        self.answers.extend(changes.late);
    }

    fn load(&mut self) {
        let changes = self.run(|shard, context| shard.on_loaded(context));
        self.take(changes);
        let changes = self.run(|shard, context| shard.on_image(context));
        self.take(changes);
    }

    /// The topic is deleted, and one of its name is there when anybody looks.
    pub(super) fn replace_topic(&mut self) {
        let topic_id = self.image.topic("t").expect("created").topic_id;
        apply(&mut self.image, vec![MetadataRecord::RemoveTopic { topic_id }]);
        apply(&mut self.image, topic_records("t", 8, vec![partition(&[1, 2, 3]); 4]));
    }

    /// Another broker takes over: what is not in the log is gone, and nobody is answered.
    pub(super) fn fail_over(&mut self) {
        self.shard = shard(self.config.clone());
        for (record, transaction) in &self.log {
            let view = RecordView { transaction: *transaction, ..record.view(None) };
            self.shard.replay(&view).expect("well formed");
        }
        self.answers.clear();
        self.load();
    }

    /// Lets time pass, in the steps that the shard asks for.
    pub(super) fn pass(&mut self, ms: TimestampMs) {
        let until_ms = self.now_ms + ms;
        while let Some(due_ms) = self.shard.next_deadline_ms().filter(|due_ms| *due_ms <= until_ms)
        {
            self.now_ms = self.now_ms.max(due_ms);
            let changes = self.run(|shard, context| shard.on_time(context));
            self.take(changes);
            let next_ms = self.shard.next_deadline_ms();
            assert!(next_ms.is_none_or(|next_ms| next_ms > due_ms), "time stands still");
        }
        self.now_ms = until_ms;
    }

    fn ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    pub(super) fn join(&mut self, request: &JoinGroupRequest, version: i16) -> Ticket {
        let ticket = self.ticket();
        let caller = Caller { version, client_id: "c".into(), client_host: "/host".into() };
        let changes = self.run(|shard, context| shard.join(ticket, request, &caller, context));
        self.take(changes);
        ticket
    }

    /// Takes the id that a new member is given.
    pub(super) fn new_id(&mut self) -> Text {
        let ticket = self.join(&joining("", &["range"]), 5);
        match self.joined(ticket) {
            Some(Err((ErrorCode::MemberIdRequired, id))) => id,
            other => panic!("{other:?}"),
        }
    }

    /// A refusal comes with the member id beside it.
    pub(super) fn joined(
        &mut self,
        ticket: Ticket,
    ) -> Option<Result<JoinGroupResponse, (ErrorCode, Text)>> {
        match self.answers.remove(&ticket)? {
            Late::Joined(joined) => {
                let id = joined.member_id.clone();
                Some(result(joined.error_code, joined).map_err(|code| (code, id)))
            }
            Late::Synced(synced) => panic!("{synced:?}"),
        }
    }

    pub(super) fn sync(
        &mut self,
        id: &Text,
        generation: i32,
        shares: &[(&Text, &'static str)],
    ) -> Ticket {
        let ticket = self.ticket();
        let assignments = shares.iter().map(|(id, share)| SyncGroupAssignment {
            member_id: (*id).clone(),
            assignment: Bytes::from_static(share.as_bytes()),
        });
        let request = SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: generation,
            member_id: id.clone(),
            assignments: assignments.collect(),
            ..Default::default()
        };
        let changes = self.run(|shard, context| shard.sync(ticket, &request, context));
        self.take(changes);
        ticket
    }

    pub(super) fn synced(&mut self, ticket: Ticket) -> Option<Synced> {
        match self.answers.remove(&ticket)? {
            Late::Synced(synced) => Some(result(synced.error_code, synced.assignment)),
            Late::Joined(joined) => panic!("{joined:?}"),
        }
    }

    pub(super) fn heartbeat(&mut self, id: &Text, generation: i32) -> Result<(), ErrorCode> {
        let request = HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: generation,
            member_id: id.clone(),
            ..Default::default()
        };
        self.run(|shard, context| shard.heartbeat(&request, context))
    }

    pub(super) fn leave(&mut self, id: &Text) -> Result<(), ErrorCode> {
        let leaving = [LeavingMember { member_id: id.clone(), ..Default::default() }];
        let (changes, results) = self.run(|shard, context| shard.leave(GROUP, &leaving, context));
        self.take(changes);
        results[0]
    }

    /// One offset of partition 0 of topic "t".
    pub(super) fn commit(
        &mut self,
        id: &Text,
        generation: i32,
        offset: i64,
        transaction: Option<Producer>,
    ) -> Result<(), ErrorCode> {
        let partitions =
            vec![OffsetCommitPartition { committed_offset: offset, ..Default::default() }];
        let request = OffsetCommitRequest {
            group_id: GROUP.into(),
            generation_id_or_member_epoch: generation,
            member_id: id.clone(),
            topics: vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }],
            ..Default::default()
        };
        let (changes, response) =
            self.run(|shard, context| shard.commit_offsets(&request, transaction, None, context));
        self.take(changes);
        result(response.topics[0].partitions[0].error_code, ())
    }

    pub(super) fn fetch(&mut self, require_stable: bool) -> Result<i64, ErrorCode> {
        let request = OffsetFetchGroup {
            group_id: GROUP.into(),
            topics: Some(vec![OffsetFetchTopics {
                name: "t".into(),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
            ..Default::default()
        };
        let fetched =
            self.run(|shard, context| shard.fetch_offsets(&request, require_stable, context));
        let row = &fetched.topics[0].partitions[0];
        result(row.error_code, row.committed_offset)
    }

    pub(super) fn state(&self) -> Option<String> {
        Some(self.shard.describe(GROUP).ok()?.group_state.to_string())
    }

    /// A stable group of members that are new; the first of them leads it.
    pub(super) fn stable(&mut self, count: usize) -> (i32, Vec<Text>) {
        let ids: Vec<Text> = (0..count).map(|_| self.new_id()).collect();
        let mut tickets: Vec<Ticket> =
            ids.iter().map(|id| self.join(&joining(id, &["range"]), 5)).collect();
        // With more than one, the first generation was of the first member alone.
        if let Some(Ok(_)) = self.joined(tickets[0]).filter(|_| count > 1) {
            tickets[0] = self.join(&joining(&ids[0], &["range"]), 5);
        }
        let joined: Vec<_> = tickets.into_iter().map(|ticket| self.joined(ticket)).collect();
        let generation = match joined.last() {
            Some(Some(Ok(last))) => last.generation_id,
            _ if count == 1 => 1,
            other => panic!("{other:?}"),
        };
        let shares: Vec<_> = ids.iter().map(|id| (id, SHARE)).collect();
        let synced = self.sync(&ids[0], generation, &shares);
        assert_eq!(self.synced(synced), Some(Ok(SHARE.into())));
        for id in &ids[1..] {
            let synced = self.sync(id, generation, &[]);
            assert_eq!(self.synced(synced), Some(Ok(SHARE.into())));
        }
        assert_eq!(self.state().as_deref(), Some("Stable"));
        (generation, ids)
    }
}

/// Offsets are kept for an hour.
pub(super) fn forgetful() -> Bench {
    let config = GroupConfig {
        initial_rebalance_delay_ms: 0,
        retention_ms: HOUR_MS,
        retention_check_ms: MINUTE_MS,
        ..GroupConfig::default()
    };
    Bench::new(config, 1)
}

/// Sessions of 10 s, rebalances of 20 s. Each protocol's metadata is a subscription to topic "t".
pub(super) fn joining(id: &str, protocols: &[&'static str]) -> JoinGroupRequest {
    let protocols = protocols.iter().map(|name| JoinGroupProtocol {
        name: (*name).into(),
        metadata: Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"),
    });
    JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 20_000,
        member_id: id.to_owned().into(),
        protocol_type: "consumer".into(),
        protocols: protocols.collect(),
        ..Default::default()
    }
}
