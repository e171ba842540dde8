//! Topology checks, and the partition counts of internal topics.

use super::layout::Layout;
use super::testing::{create, internal, subtopology, word_count};
use super::topology::{check, check_topic_names};
use crate::metadata::test_support::image_with_brokers;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{StreamsCopartitionGroup, StreamsSubtopology, StreamsTopology};

/// Summarises the layout for these topics: its task counts, its missing internal topics, or the status of any other
/// problem.
fn outcome(subtopologies: &[StreamsSubtopology], topics: &[(&str, usize)]) -> String {
    let topology = StreamsTopology { epoch: 0, subtopologies: subtopologies.to_vec() };
    check(&topology).unwrap();
    let mut image = image_with_brokers(3);
    topics.iter().for_each(|(name, partitions)| create(&mut image, name, *partitions));
    let layout = Layout::new(&topology, &image);
    let missing = layout.missing.iter().map(|it| format!("{}:{}", it.name, it.partitions));
    match &layout.problem {
        None => format!("{} + {} tasks", layout.tasks(false).len(), layout.tasks(true).len()),
        Some(status) if layout.missing.is_empty() => {
            format!("{}: {}", status.status_code, status.status_detail)
        }
        Some(_) => missing.collect::<Vec<_>>().join(" "),
    }
}

fn joining_all(mut subtopology: StreamsSubtopology) -> StreamsSubtopology {
    subtopology.copartition_groups = vec![StreamsCopartitionGroup {
        source_topics: (0..).take(subtopology.source_topics.len()).collect(),
        repartition_source_topics: (0..)
            .take(subtopology.repartition_source_topics.len())
            .collect(),
        ..Default::default()
    }];
    subtopology
}

#[test]
fn internal_topics_follow_the_source_topics() {
    let all = word_count().subtopologies;
    assert_eq!(outcome(&all, &[]), "1: Source topics t are missing.");
    assert_eq!(outcome(&all, &[("t", 3)]), "log:3 r:3");
    assert_eq!(outcome(&all, &[("t", 3), ("r", 3)]), "log:3");
    assert_eq!(outcome(&all, &[("t", 3), ("r", 3), ("log", 3)]), "3 + 3 tasks");
    assert_eq!(
        outcome(&all, &[("t", 5), ("r", 3), ("log", 3)]),
        "2: Internal topic r has 3 partitions, but the topology needs 5."
    );
}

#[test]
fn counts_pass_through_chains_and_cycles() {
    let chain = [
        subtopology("0", &["r2"], &[], &["log"]),
        subtopology("1", &["r1"], &["r2"], &[]),
        subtopology("2", &["a", "b"], &["r1"], &[]),
    ];
    assert_eq!(outcome(&chain, &[("a", 2), ("b", 6)]), "log:6 r1:6 r2:6");
    let foreign_key_join = [
        joining_all(subtopology("0", &["a", "response"], &["request"], &[])),
        joining_all(subtopology("1", &["b", "request"], &["response"], &["log"])),
    ];
    assert_eq!(outcome(&foreign_key_join, &[("a", 2), ("b", 6)]), "log:6 request:6 response:2");
}

#[test]
fn copartitioned_topics_need_equal_counts() {
    let sources = [joining_all(subtopology("0", &["a", "b"], &[], &[]))];
    assert_eq!(outcome(&sources, &[("a", 2), ("b", 2)]), "2 + 0 tasks");
    assert_eq!(
        outcome(&sources, &[("a", 2), ("b", 3)]),
        "2: Topics a and b must be copartitioned, but have 2 and 3 partitions."
    );

    let mut all = vec![
        subtopology("0", &["a"], &["r1"], &[]),
        subtopology("1", &["b"], &["r2"], &[]),
        joining_all(subtopology("2", &["r1", "r2"], &[], &["log"])),
    ];
    let topics = [("a", 2), ("b", 5)];
    assert_eq!(outcome(&all, &topics), "log:5 r1:5 r2:5");
    all[2].repartition_source_topics[0].partitions = 3;
    assert_eq!(outcome(&all, &topics), "log:3 r1:3 r2:3");
    all[2].repartition_source_topics[1].partitions = 4;
    assert!(outcome(&all, &topics).starts_with("2: Topics r1 and r2"));
}

#[test]
fn an_invalid_topology_is_refused_with_its_reason() {
    type Change = fn(&mut Vec<StreamsSubtopology>);
    let cases: [(&str, Change); 9] = [
        ("listed twice", |all| all[1].subtopology_id = "0".into()),
        ("Topic t is a source twice", |all| all[1].source_topics.push("t".into())),
        ("no source topic leads", |all| all[0].repartition_sink_topics.clear()),
        ("has no source topic", |all| all[0].source_topics.clear()),
        ("count 0, not 2", |all| all[1].state_changelog_topics[0] = internal("log", 2)),
        ("-1 partitions", |all| all[1].repartition_source_topics[0] = internal("r", -1)),
        ("out of range", |all| {
            all[1].copartition_groups = joining_all(all[0].clone()).copartition_groups;
        }),
        ("__consumer_offsets", |all| all[0].source_topics.push("__consumer_offsets".into())),
        ("invalid topic name", |all| all[0].repartition_sink_topics.push("a b".into())),
    ];
    for (reason, change) in cases {
        let mut topology = word_count();
        change(&mut topology.subtopologies);
        let refusal = check_topic_names(&topology).and_then(|()| check(&topology)).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::StreamsInvalidTopology, "{reason}");
        assert!(refusal.message.contains(reason), "{refusal}");
    }
    let mut topology = word_count();
    topology.subtopologies[0].source_topic_regex.push("t.*".into());
    assert_eq!(check(&topology).unwrap_err().code, ErrorCode::InvalidRequest);
}
