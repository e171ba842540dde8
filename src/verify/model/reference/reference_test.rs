//! Tests that the reference model detects each kind of anomaly (a violated guarantee) in a history of operations that
//! shows it, and accepts the most similar history that is allowed.

use crate::model::Anomaly::{self, *};
use crate::model::Outcome::{Ok as Done, Refused, Unknown};
use crate::model::{
    Capabilities, Contents, Ending, Facts, Fault, FaultKind, Finding, Model, Op, OpKind, Outcome,
    Partition, PartitionFacts, Policy, Producer, Record, Retention, Seen, Served, Setup, Shape,
    Step, StoredTransaction, TopicSpec, Transaction, Undelete, Write,
};
use crate::types::{NodeId, Offset, TopicId, Uuid};

const CLEAN: [Anomaly; 0] = [];
const WINDOW_MS: u64 = 60_000;
const FIRST: TopicId = Uuid([1; 16]);
const SECOND: TopicId = Uuid([2; 16]);
const TRANSACTION: Transaction = Transaction { producer: 0, number: 90 };

fn partition() -> Partition {
    Partition { topic: "t".to_owned(), index: 0 }
}

fn spec(policy: Policy) -> TopicSpec {
    let (name, retention) = ("t".to_owned(), Retention::Inherited);
    TopicSpec {
        name,
        partitions: 1,
        factor: None,
        policy,
        retention,
        segment_ms: 100,
        delete_retention_ms: 0,
        is_page_cache: false,
    }
}

fn value(id: u64, key: u32) -> Record {
    Record { id, key, size: Some(3) }
}

fn tombstone(id: u64, key: u32) -> Record {
    Record { id, key, size: None }
}

fn seen(records: &[(Offset, Record)]) -> Vec<Seen> {
    records.iter().map(|&(offset, record)| Seen { offset, record: Some(record) }).collect()
}

/// Builds a replica's response with the same records at both isolation levels.
fn served(log_start: Offset, end: Offset, records: &[(Offset, Record)]) -> Served {
    Served {
        log_start,
        last_stable_offset: end,
        high_watermark: end,
        uncommitted: seen(records),
        committed: seen(records),
    }
}

fn anomalies(findings: impl IntoIterator<Item = Finding>) -> Vec<Anomaly> {
    let mut anomalies: Vec<Anomaly> = findings.into_iter().map(|it| it.anomaly).collect();
    anomalies.dedup();
    anomalies
}

/// A test scenario: the model of three brokers with one topic.
struct Story(Model);

impl Story {
    fn new(spec: TopicSpec) -> Self {
        let shapes = vec![Shape { brokers: 3, dedicated_controllers: 0 }];
        let mut setup =
            Setup::draw(5, &Capabilities { ops: vec![OpKind::Write], faults: Vec::new(), shapes });
        (setup.producer_expiry_ms, setup.producer_ids_max) = (500, Some(20));
        setup.undelete_window_ms = WINDOW_MS;
        let mut story = Self(Model::new(&setup));
        story.op(Op::CreateTopic(spec), Done);
        story
    }

    /// Starts a scenario with `value(1, 1)` at offset 0 and `value(2, 2)` at offset 1.
    fn of_two(spec: TopicSpec) -> Self {
        let mut story = Self::new(spec);
        story.acked(value(1, 1), 0);
        story.acked(value(2, 2), 1);
        story
    }

    fn step(&mut self, step: &Step, outcome: Outcome) {
        self.0.begin(step);
        self.0.end(step, outcome);
    }

    fn op(&mut self, op: Op, outcome: Outcome) {
        self.step(&Step::Do(op), outcome);
    }

    fn fault(&mut self, kind: FaultKind) {
        let fault = Fault { kind, nodes: vec![NodeId(3)] };
        self.step(&Step::Break(fault.clone()), Done);
        self.step(&Step::Heal(fault), Done);
    }

    fn write(&mut self, write: Write, result: Result<Offset, Outcome>) -> Write {
        let step = Step::Do(Op::Write(write.clone()));
        self.0.begin(&step);
        result.into_iter().for_each(|offset| self.0.acknowledge(&write, offset));
        self.0.end(&step, result.err().unwrap_or(Done));
        write
    }

    fn plain(record: Record) -> Write {
        Write {
            partition: partition(),
            producer: Producer::Idempotent(0),
            records: vec![record],
            is_old: false,
            is_in_flight: false,
        }
    }

    fn acked(&mut self, record: Record, offset: Offset) -> Write {
        self.write(Self::plain(record), Ok(offset))
    }

    fn transact(&mut self, record: Record, offset: Offset, ending: Ending, outcome: Outcome) {
        self.write(
            Write { producer: Producer::Transactional(TRANSACTION), ..Self::plain(record) },
            Ok(offset),
        );
        self.op(Op::EndTransaction { transaction: TRANSACTION, ending }, outcome);
    }

    fn findings(&self, replicas: &[Served]) -> Vec<Finding> {
        let replicas: Vec<_> = (1..).map(NodeId).zip(replicas.iter().cloned()).collect();
        self.0.clone().judge_replicas(&partition(), &replicas)
    }

    fn judge(&self, served: Served) -> Vec<Anomaly> {
        anomalies(self.findings(&[served]))
    }
}

fn both() -> [(Offset, Record); 2] {
    [(0, value(1, 1)), (1, value(2, 2))]
}

#[test]
fn acknowledged_records_must_be_served() {
    let story = Story::of_two(spec(Policy::Delete));
    assert_eq!(story.judge(served(0, 2, &both())), CLEAN);
    assert_eq!(story.judge(served(0, 2, &both()[1..])), [Lost], "a hole");
    assert_eq!(story.judge(served(0, 1, &both()[..1])), [Lost], "an early end");
    assert_eq!(story.judge(served(1, 2, &both()[1..])), [Lost], "a late start");
    assert_eq!(story.judge(Served { committed: Vec::new(), ..served(0, 2, &both()) }), [Lost]);
}

#[test]
fn only_what_was_written_is_served_and_only_once() {
    let mut story = Story::of_two(spec(Policy::Delete));
    let with = |third| served(0, 3, &[both()[0], both()[1], (2, third)]);
    story.write(Story::plain(value(3, 3)), Err(Refused));
    assert_eq!(story.judge(with(value(3, 3))), [Phantom], "refused");
    assert_eq!(story.judge(with(value(4, 4))), [Phantom], "never written");
    assert_eq!(story.judge(served(0, 2, &[both()[1], both()[0]])), [Phantom], "out of order");
    let mut damaged = served(0, 3, &both());
    damaged.uncommitted.push(Seen::parse(2, Some(b"1"), Some(&[1, 1, 7]), Some(b"1")));
    assert_eq!(story.judge(damaged), [Phantom]);
    assert_eq!(Seen::parse(0, Some(b"1"), Some(&[1, 1, 1]), Some(b"1")), seen(&both())[0]);
    assert_eq!(story.judge(with(value(2, 2))), [Duplicated]);
    story.0.allow_duplicates(&Story::plain(value(2, 2)));
    assert_eq!(story.judge(with(value(2, 2))), CLEAN);
}

#[test]
fn an_offset_is_given_once() {
    let mut story = Story::of_two(spec(Policy::Delete));
    story.write(Story::plain(value(3, 3)), Err(Unknown));
    assert_eq!(story.judge(served(0, 2, &[both()[0], (1, value(3, 3))])), [OffsetReused]);
    assert_eq!(anomalies(story.0.take_findings()), CLEAN);
    story.acked(value(4, 4), 1);
    assert_eq!(anomalies(story.0.take_findings()), [OffsetReused]);
}

#[test]
fn replicas_must_agree_on_an_unknown_write() {
    let mut story = Story::new(spec(Policy::Delete));
    story.write(Story::plain(value(1, 1)), Err(Unknown));
    let (with, without) = (served(0, 1, &both()[..1]), served(0, 1, &[]));
    assert_eq!((story.judge(with.clone()), story.judge(without.clone())), (vec![], vec![]));
    assert_eq!(anomalies(story.findings(&[without, with])), [Lost]);
}

#[test]
fn a_transaction_has_one_outcome() {
    let visible = served(0, 2, &both()[..1]);
    let hidden = Served { committed: Vec::new(), ..visible.clone() };
    for (ending, outcome, if_visible, if_hidden) in [
        (Ending::Commit, Done, vec![], vec![Lost]),
        (Ending::Commit, Unknown, vec![], vec![]),
        (Ending::Commit, Refused, vec![AbortedRead], vec![]),
        (Ending::Abort, Unknown, vec![AbortedRead], vec![]),
        (Ending::Abandon, Done, vec![AbortedRead], vec![]),
    ] {
        let mut story = Story::new(spec(Policy::Delete));
        story.transact(value(1, 1), 0, ending, outcome);
        assert_eq!(
            anomalies(story.0.judge_delivery(&partition(), "a group", &visible.committed)),
            if_visible
        );
        assert_eq!(
            (story.judge(visible.clone()), story.judge(hidden.clone())),
            (if_visible, if_hidden),
            "{ending:?} {outcome:?}"
        );
        assert_ne!(
            story.findings(&[visible.clone(), hidden.clone()]),
            [],
            "{ending:?} {outcome:?}"
        );
        assert_eq!(
            story.judge(Served { last_stable_offset: 0, ..hidden.clone() }),
            [StuckStableOffset]
        );
    }
}

#[test]
fn compaction_keeps_the_last_value_of_each_key() {
    let mut story = Story::of_two(spec(Policy::Compact));
    story.acked(value(3, 1), 2);
    story.acked(tombstone(4, 2), 3);
    let last = (2, value(3, 1));
    assert_eq!(story.judge(served(0, 4, &[last])), CLEAN);
    assert_eq!(story.judge(served(0, 4, &[both()[1], last, (3, tombstone(4, 2))])), CLEAN);
    assert_eq!(story.judge(served(0, 4, &[both()[1], last])), [Revived]);
    assert_eq!(story.judge(served(0, 4, &both()[..1])), [Lost], "an older value");
    assert_eq!(story.judge(served(0, 4, &[])), [Lost]);
    assert_eq!(story.judge(served(3, 4, &[])), [Lost], "compaction is no retention");
    story.transact(tombstone(5, 1), 4, Ending::Abort, Done);
    assert_eq!(story.judge(served(0, 6, &[])), [Lost], "an aborted tombstone deletes nothing");
    story.write(Story::plain(tombstone(6, 1)), Err(Unknown));
    assert_eq!(story.judge(served(0, 7, &[])), CLEAN);
}

#[test]
fn a_trim_may_happen_if_unknown_and_must_last_if_acknowledged() {
    let (whole, trimmed) = (served(0, 2, &both()), served(1, 2, &both()[1..]));
    for (outcome, if_whole, if_trimmed) in
        [(Refused, vec![], vec![Lost]), (Unknown, vec![], vec![]), (Done, vec![TrimUndone], vec![])]
    {
        let mut story = Story::of_two(spec(Policy::Delete));
        story.0.trim(&partition(), 1, outcome);
        assert_eq!(
            (story.judge(whole.clone()), story.judge(trimmed.clone())),
            (if_whole, if_trimmed)
        );
        assert_eq!(story.judge(served(2, 2, &[])), [Lost]);
    }
}

#[test]
fn only_a_retention_that_was_chosen_removes_records() {
    let mut story = Story::new(spec(Policy::Delete));
    story.write(Write { is_old: true, ..Story::plain(value(1, 1)) }, Ok(0));
    story.acked(value(2, 2), 1);
    assert_eq!(story.judge(served(1, 2, &both()[1..])), [Lost]);
    story.op(Op::AlterDefaultRetention(Retention::Day), Unknown);
    assert_eq!(story.judge(served(1, 2, &both()[1..])), CLEAN);
    assert_eq!(story.judge(served(2, 2, &[])), [Lost]);
    story.op(
        Op::AlterTopic {
            topic: "t".to_owned(),
            policy: Policy::Delete,
            retention: Retention::Ms(500),
        },
        Done,
    );
    assert_eq!(story.judge(served(2, 2, &[])), CLEAN);
}

/// Changes the topic's cleanup policy and retention, acknowledged at `now_ms`.
fn alter(
    story: &mut Story,
    now_ms: u64,
    (policy, retention): (Policy, Retention),
    attempts: usize,
) {
    let op = Op::AlterTopic { topic: "t".to_owned(), policy, retention };
    story.0.set_time_ms(now_ms);
    story.op(op.clone(), Done);
    story.0.settle_configs(&op, attempts);
}

#[test]
fn retention_removes_a_record_only_when_it_is_old_enough() {
    let mut story =
        Story::of_two(TopicSpec { retention: Retention::Ms(9000), ..spec(Policy::Delete) });
    for (now_ms, expected) in [(8999, &[Lost][..]), (9000, &[])] {
        story.0.set_time_ms(now_ms);
        assert_eq!(anomalies(story.0.judge_log_start(&partition(), NodeId(3), 1)), expected);
    }
}

#[test]
fn a_replaced_retention_removes_nothing_more() {
    // A second attempt to set the short retention may arrive at any time.
    for (raised_ms, attempts, expected) in [(1000, 1, &[Lost][..]), (9000, 1, &[]), (1000, 2, &[])]
    {
        let mut story = Story::of_two(spec(Policy::Delete));
        alter(&mut story, 0, (Policy::Delete, Retention::Ms(9000)), attempts);
        alter(&mut story, raised_ms, (Policy::Delete, Retention::Forever), 1);
        assert_eq!(story.judge(served(2, 2, &[])), expected, "{raised_ms} {attempts}");
    }
}

#[test]
fn a_replaced_policy_compacts_no_later_record() {
    let mut story = Story::of_two(spec(Policy::Compact));
    alter(&mut story, 0, (Policy::Delete, Retention::Forever), 1);
    story.0.set_time_ms(9000);
    story.acked(value(3, 1), 2);
    story.acked(value(4, 1), 3);
    let kept = [(1, value(2, 2)), (2, value(3, 1)), (3, value(4, 1))];
    assert_eq!(story.judge(served(0, 4, &kept)), CLEAN);
    assert_eq!(story.judge(served(0, 4, &[kept[0], kept[2]])), [Lost]);
}

#[test]
fn a_power_loss_takes_only_unsynced_records_of_page_cache_topics() {
    let mut story = Story::of_two(spec(Policy::Delete));
    story.fault(FaultKind::PowerLossAll);
    assert_eq!(story.judge(served(0, 1, &both()[..1])), [Lost]);
    let mut story = Story::new(TopicSpec { is_page_cache: true, ..spec(Policy::Delete) });
    story.acked(value(1, 1), 0);
    story.fault(FaultKind::StopAll);
    story.acked(value(2, 2), 1);
    story.fault(FaultKind::PowerLossAll);
    assert_eq!(story.judge(served(0, 1, &both()[..1])), CLEAN);
    assert_eq!(story.judge(served(0, 0, &[])), [Lost]);
}

#[test]
fn a_topic_that_is_created_again_is_empty() {
    let mut story = Story::of_two(spec(Policy::Delete));
    story.op(Op::DeleteTopic { topic: "t".to_owned() }, Done);
    assert_eq!(story.0.partitions(), []);
    story.op(Op::CreateTopic(spec(Policy::Delete)), Done);
    assert_eq!(story.judge(served(0, 0, &[])), CLEAN);
    assert_eq!(story.judge(served(0, 2, &both())), [Revived]);
}

/// Starts a scenario in which the topic `FIRST`, with two records and a committed offset, was deleted.
fn deleted_story() -> Story {
    let mut story = Story::of_two(spec(Policy::Delete));
    story.0.identify("t", FIRST);
    let group = "g".to_owned();
    story.op(Op::CommitOffset { group, partition: partition(), offset: 7, within: None }, Done);
    story.op(Op::DeleteTopic { topic: "t".to_owned() }, Done);
    story
}

fn undelete(id: TopicId, name: &str, replaces: Option<TopicId>) -> Op {
    Op::UndeleteTopic(Undelete { id, former_name: "t".to_owned(), name: name.to_owned(), replaces })
}

#[test]
fn an_undeleted_topic_has_its_records_and_offsets() {
    for name in ["t", "u"] {
        let (mut story, at) = (deleted_story(), Partition { topic: name.to_owned(), index: 0 });
        story.op(undelete(FIRST, name, None), Unknown);
        assert_eq!(story.0.partitions(), []);
        story.op(undelete(FIRST, name, None), Done);
        assert_eq!(story.0.partitions(), std::slice::from_ref(&at));
        let mut judge = |served| anomalies(story.0.judge_replicas(&at, &[(NodeId(1), served)]));
        assert_eq!(judge(served(0, 2, &both())), CLEAN);
        assert_eq!(judge(served(0, 0, &[])), [Lost]);
        assert_eq!(anomalies(story.0.judge_offset("g", &at, Some(7))), CLEAN);
        assert_eq!(anomalies(story.0.judge_offset("g", &at, None)), [WrongCommittedOffset]);
    }
}

#[test]
fn nothing_passes_between_topics_of_one_name() {
    let (mut story, newer) = (deleted_story(), [(0, value(3, 3))]);
    story.op(Op::CreateTopic(spec(Policy::Delete)), Done);
    story.0.identify("t", SECOND);
    story.acked(value(3, 3), 0);
    assert_eq!(story.0.offsets(), [("g".to_owned(), partition())]);
    assert_eq!(anomalies(story.0.judge_offset("g", &partition(), Some(7))), [WrongCommittedOffset]);

    story.op(undelete(FIRST, "t", Some(SECOND)), Done);
    assert_eq!(story.judge(served(0, 2, &both())), CLEAN);
    assert_eq!(story.judge(served(0, 3, &[both()[0], both()[1], (2, value(3, 3))])), [Revived]);
    story.op(undelete(SECOND, "t", Some(FIRST)), Done);
    assert_eq!(story.judge(served(0, 1, &newer)), CLEAN);
}

#[test]
fn a_purge_needs_a_command_a_deadline_or_a_shortage() {
    let purge = |cause: fn(&mut Story)| {
        let mut story = deleted_story();
        cause(&mut story);
        story.0.on_purged(FIRST);
        assert_eq!(story.0.doomed_ids(), [FIRST]);
        anomalies(story.0.take_findings())
    };
    assert_eq!(purge(|it| it.0.set_time_ms(WINDOW_MS - 1)), [Lost]);
    assert_eq!(purge(|it| it.fault(FaultKind::PowerLoss)), [Lost]);
    assert_eq!(purge(|it| it.0.set_time_ms(WINDOW_MS)), CLEAN);
    assert_eq!(purge(|it| it.fault(FaultKind::FullDisk)), CLEAN);
    assert_eq!(
        purge(|it| it.op(Op::PurgeTopic { id: FIRST, former_name: "t".to_owned() }, Unknown)),
        CLEAN
    );

    let mut story = deleted_story();
    assert_eq!(story.0.doomed_ids(), []);
    story.0.set_time_ms(WINDOW_MS);
    assert_eq!(story.0.doomed_ids(), [FIRST]);
}

#[test]
fn older_metadata_undoes_a_deletion() {
    let mut story = Story::of_two(spec(Policy::Delete));
    story.0.identify("t", FIRST);
    let fault = Fault { kind: FaultKind::OldMetadata, nodes: vec![NodeId(1)] };
    story.step(&Step::Break(fault.clone()), Done);
    story.op(Op::DeleteTopic { topic: "t".to_owned() }, Done);
    story.op(undelete(FIRST, "u", None), Done);
    story.step(&Step::Heal(fault), Done);
    assert_eq!(story.0.partitions(), [partition()]);
    assert_eq!(story.judge(served(0, 0, &[])), [Lost]);
}

#[test]
fn the_healed_cluster_is_as_promised() {
    let story = Story::new(spec(Policy::Delete));
    let judge = |change: fn(&mut Facts)| {
        let replicas = [1, 2, 3].map(NodeId).to_vec();
        let row = PartitionFacts {
            partition: partition(),
            isr: replicas.clone(),
            elr: Vec::new(),
            replicas,
            leader: Some(NodeId(1)),
            is_moving: false,
        };
        let mut facts = Facts { partitions: vec![row], health: Some(Ok(())), ..Facts::default() };
        change(&mut facts);
        anomalies(story.0.judge_facts(&facts))
    };
    assert_eq!(judge(|_| {}), CLEAN);
    assert_eq!(judge(|it| it.is_stale = true), [Unavailable]);
    assert_eq!(judge(|it| it.partitions.clear()), [Lost]);
    assert_eq!(judge(|it| it.operation = Some("balance".to_owned())), [Unended]);
    assert_eq!(judge(|it| it.partitions[0].is_moving = true), [Unended]);
    assert_eq!(judge(|it| it.partitions[0].leader = None), [Unavailable, WrongHealth]);
    assert_eq!(judge(|it| it.partitions[0].isr.truncate(2)), [Unavailable, WrongHealth]);
    assert_eq!(judge(|it| it.health = Some(Err("a broker is down".to_owned()))), [WrongHealth]);
    assert_eq!(judge(|it| it.partitions[0].replicas.truncate(2)), [WrongFactor]);
    let small_internal_topic = |facts: &mut Facts| {
        let mut row = facts.partitions[0].clone();
        (row.partition.topic, row.replicas) = ("__consumer_offsets".to_owned(), vec![NodeId(1)]);
        facts.partitions.push(row);
    };
    assert_eq!(judge(small_internal_topic), [WrongFactor]);
}

#[test]
fn a_group_has_its_last_committed_offset() {
    let mut story = Story::new(spec(Policy::Delete));
    let commit = |offset, within| Op::CommitOffset {
        group: "g".to_owned(),
        partition: partition(),
        offset,
        within,
    };
    let allowed = |story: &Story| {
        let is_allowed =
            |found: &Option<Offset>| story.0.judge_offset("g", &partition(), *found).is_none();
        [None].into_iter().chain((1..=5).map(Some)).filter(is_allowed).collect::<Vec<_>>()
    };
    story.op(commit(1, None), Unknown);
    assert_eq!(allowed(&story), [None, Some(1)]);
    story.op(commit(2, None), Done);
    story.op(commit(3, None), Done);
    story.op(commit(4, None), Refused);
    story.op(commit(5, Some(TRANSACTION)), Done);
    assert_eq!(allowed(&story), [Some(1), Some(3)]);
    story.op(Op::EndTransaction { transaction: TRANSACTION, ending: Ending::Commit }, Done);
    assert_eq!(allowed(&story), [Some(1), Some(5)]);
    assert_eq!(story.0.offsets(), [("g".to_owned(), partition())]);
    assert_eq!(anomalies(story.0.judge_offset("g", &partition(), None)), [WrongCommittedOffset]);
}

#[test]
fn a_share_group_does_not_get_what_it_has_accepted() {
    let mut story = Story::of_two(spec(Policy::Delete));
    story.0.accept(&partition(), &seen(&both()[..1]));
    assert_eq!(anomalies(story.0.judge_share_delivery(&partition(), &seen(&both()[1..]))), CLEAN);
    assert_eq!(anomalies(story.0.judge_share_delivery(&partition(), &seen(&both()))), [Revived]);
}

#[test]
fn expired_producers_do_not_justify_a_refusal() {
    let mut story = Story::new(spec(Policy::Delete));
    (0..20_u32).for_each(|n| _ = story.acked(value(n.into(), n), n.into()));
    assert_eq!(anomalies(story.0.judge_producer_refusal(&partition())), CLEAN);
    story.0.set_time_ms(10_000);
    assert_eq!(anomalies(story.0.judge_producer_refusal(&partition())), [Blocked]);
}

#[test]
fn an_explanation_has_the_seed_the_faults_and_the_steps_of_its_key() {
    let mut story = Story::of_two(spec(Policy::Compact));
    story.fault(FaultKind::Stop);
    story.acked(tombstone(3, 2), 2);
    let text = story.0.explain(&story.findings(&[served(0, 3, &both())]));
    for part in [
        "seed 5",
        "Revived: t-0: broker 1",
        "FAULT Stop [3]",
        "#2(k2); at offset 1 -> Ok",
        "#3(delete k2)",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!text.contains("#1(") && story.0.full_history().contains("#1("), "{text}");
}

#[test]
fn a_group_skips_nothing_and_repeats_only_what_it_has_not_committed() {
    let (Story(mut model), all) = (Story::of_two(spec(Policy::Delete)), seen(&both()));
    assert_eq!(anomalies(model.process(&partition(), &all[1..])), CLEAN);
    assert_eq!(anomalies(model.judge_progress(&partition(), 2, &all)), [Lost]);
    assert_eq!(anomalies(model.judge_progress(&partition(), 2, &all[1..])), CLEAN, "trimmed");
    assert_eq!(anomalies(model.process(&partition(), &all)), CLEAN, "after a crash");
    assert_eq!(anomalies(model.judge_progress(&partition(), 2, &all)), CLEAN);
    model.confirm_progress(&partition(), 1);
    assert_eq!(anomalies(model.process(&partition(), &all[1..])), CLEAN);
    assert_eq!(anomalies(model.process(&partition(), &all)), [Duplicated]);
}

#[test]
fn a_group_may_miss_only_what_another_replica_may_have_compacted() {
    let judge = |policy, kept: &[(Offset, Record)]| {
        let Story(mut model) = Story::of_two(spec(policy));
        model.process(&partition(), &seen(&both()[1..]));
        anomalies(model.judge_progress(&partition(), 2, &seen(kept)))
    };
    let superseded = [(0, value(1, 1)), (1, value(2, 2)), (2, value(3, 1))];
    assert_eq!(judge(Policy::Compact, &superseded), CLEAN);
    assert_eq!(judge(Policy::Compact, &[(0, tombstone(1, 1))]), CLEAN);
    assert_eq!(judge(Policy::Compact, &both()), [Lost], "the last of its key");
    assert_eq!(judge(Policy::Delete, &superseded), [Lost]);
}

#[test]
fn contents_agree_with_the_model_and_the_log() {
    let judge = |policy, before, (start_offset, end_offset, record_count), after: Served| {
        let contents = Contents { start_offset, end_offset, record_count };
        let Story(model) = Story::of_two(spec(policy));
        anomalies(model.judge_contents(&partition(), before, contents, &after))
    };
    let (whole, thinned) = (|| served(0, 2, &both()), || served(0, 2, &both()[1..]));
    assert_eq!(judge(Policy::Delete, (0, 2), (0, 2, 2), whole()), CLEAN);
    assert_eq!(judge(Policy::Delete, (0, 2), (0, 2, 2), served(0, 3, &both())), CLEAN, "late");
    assert_eq!(judge(Policy::Delete, (0, 2), (0, 1, 1), whole()), [Lost, Phantom], "early end");
    assert_eq!(judge(Policy::Delete, (0, 2), (1, 2, 1), whole()), [Lost, Phantom], "late start");
    assert_eq!(judge(Policy::Compact, (0, 2), (0, 3, 3), whole()), [Phantom], "late end");
    assert_eq!(judge(Policy::Compact, (0, 2), (0, 2, 1), whole()), [Phantom], "too few");
    assert_eq!(judge(Policy::Compact, (0, 2), (0, 2, 2), thinned()), CLEAN, "an upper bound");
    assert_eq!(judge(Policy::Delete, (0, 2), (0, 2, 2), thinned()), [Phantom], "too many");
}

#[test]
fn an_ended_transaction_is_stored_as_ended() {
    let mut story = Story::new(spec(Policy::Delete));
    story.transact(value(1, 1), 0, Ending::Commit, Done);
    let timeout_ms = story.0.setup.transaction_timeout_ms.into();
    let judge = |found: Option<StoredTransaction>| {
        let stored = found.map(|it| (TRANSACTION.producer, it)).into_iter().collect();
        anomalies(story.0.judge_stored_transactions(&stored))
    };
    assert_eq!(judge(Some(StoredTransaction { is_open: false, timeout_ms })), CLEAN);
    assert_eq!(judge(Some(StoredTransaction { is_open: true, timeout_ms })), [Phantom]);
    assert_eq!(judge(Some(StoredTransaction { is_open: false, timeout_ms: 1 })), [Phantom]);
    assert_eq!(judge(None), [Lost]);
}
