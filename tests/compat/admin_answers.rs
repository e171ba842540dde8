//! Tests admin responses against expected values taken from Apache Kafka 4.4.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;

use kontiki::client::Client;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::record::{BatchBuilder, Compression};

use crate::wire::{Server, api_versions};

pub(crate) fn produce_request(acks: i16, timeout_ms: i32) -> ProduceRequest {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(kontiki_protocol::types::time::wall_ms(), None, Some(b"value"), &[]);
    let records = Records::Bytes(builder.build().as_slice().into());
    let partition_data = vec![ProducePartition { index: 0, records }];
    let topic_data = vec![ProduceTopic { name: "t".into(), partition_data, ..Default::default() }];
    ProduceRequest { acks, timeout_ms, topic_data, ..Default::default() }
}

pub(crate) fn describe(
    server: &Server,
    names: &[&'static str],
    cursor: Option<(&'static str, i32)>,
) -> DescribeTopicPartitionsResponse {
    let topics =
        names.iter().map(|&name| DescribeTopicPartitionsRequestTopic { name: name.into() });
    let cursor = cursor.map(|(name, partition_index)| TopicPartitionCursor {
        topic_name: name.into(),
        partition_index,
    });
    let request = DescribeTopicPartitionsRequest {
        topics: topics.collect(),
        cursor: Nullable(cursor),
        ..Default::default()
    };
    server.connect().call(0, &request)
}

#[test]
fn a_single_replica_needs_no_timeout() {
    let server = Server::start_with(&[("log.durability", "fsync")]);
    server.create_topic("t", None);
    let mut connection = server.connect();
    for (offset, (acks, timeout_ms)) in (1..).zip([(1, 0), (-1, 0), (1, -1), (-1, 1)]) {
        let produced = connection.call(9, &produce_request(acks, timeout_ms));
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
        let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
        let deleted = connection.call(2, &DeleteRecordsRequest { topics, timeout_ms });
        let row = &deleted.topics[0].partitions[0];
        assert_eq!((row.error_code, row.low_watermark), (0, offset));
    }
}

#[test]
fn features_have_the_levels_of_kafka_4_4() {
    let server = Server::start();
    let mut connection = server.connect();
    let versions = connection.call(4, &api_versions());
    let levels =
        [("metadata.version", 33), ("eligible.leader.replicas.version", 1), ("share.version", 2)];
    for (name, level) in levels {
        let finalized = versions.finalized_features.iter().find(|it| *it.name == *name);
        assert_eq!(finalized.map_or(0, |it| it.max_version_level), level, "{name}");
        for (max_version_level, code) in [(level, 0), (level + 1, 95)] {
            let update =
                FeatureUpdate { feature: name.into(), max_version_level, ..Default::default() };
            let request =
                UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
            assert_eq!(connection.call(1, &request).error_code, code, "{name}");
        }
    }
}

#[test]
fn cursors_names_and_page_sizes_are_checked() {
    let server = Server::start_with(&[("max.request.partition.size.limit", "2")]);
    for topic in ["t", "v", "w"] {
        server.create_topic(topic, None);
    }
    let codes = |names: &[_], cursor| -> Vec<_> {
        describe(&server, names, cursor).topics.iter().map(|it| it.error_code).collect()
    };
    assert_eq!(codes(&["t"], Some(("t", -1))), [42]);
    assert_eq!(codes(&["t", "v"], Some(("u", 0))), [42, 42]);
    assert!(codes(&[], Some(("t", -1))).is_empty());
    assert_eq!(codes(&[], Some(("u", 0))), [0, 0]);
    assert_eq!(codes(&["a b", "t", "u"], None), [17, 0, 3]);
    assert_eq!(&*describe(&server, &[], None).next_cursor.0.unwrap().topic_name, "w");

    let topics = vec![TopicIndexes { name: "a b".into(), partition_indexes: vec![0] }];
    let producers = server.connect().call(0, &DescribeProducersRequest { topics });
    assert_eq!(producers.topics[0].partitions[0].error_code, 17);
}

#[test]
fn log_directories_are_reported_and_accepted_by_absolute_path() {
    let (here, disks) = (std::env::current_dir().unwrap(), tempfile::tempdir().unwrap());
    let to_root: PathBuf = here.components().skip(1).map(|_| "..").collect();
    let relative = to_root.join(disks.path().strip_prefix("/").unwrap());
    let dirs = format!("./{}/a/,{}//b/", relative.display(), disks.path().display());
    let server = Server::start_with(&[("log.dirs", &dirs)]);
    server.create_topic("t", None);

    let described = server.connect().call(4, &DescribeLogDirsRequest::default()).results;
    let reported: Vec<_> = described.iter().map(|dir| dir.log_dir.to_string()).collect();
    let expected = [here.join(relative).join("a"), disks.path().join("b")];
    assert_eq!(reported, expected.map(|path| path.display().to_string()));
    for path in reported {
        let topics = vec![NamedPartitions { name: "t".into(), partitions: vec![0] }];
        let dirs = vec![AlterReplicaLogDir { path: path.into(), topics }];
        let moved = server.connect().call(2, &AlterReplicaLogDirsRequest { dirs });
        assert_eq!(moved.results[0].partitions[0].error_code, 0);
    }
}

#[test]
fn disabled_topic_deletion_holds_on_every_front_end_of_every_node() {
    let controller = Server::start_with(&[("delete.topic.enable", "false")]);
    // Kafka reads the setting on the controller, so brokers need not repeat it.
    let other = controller.add_node(&[]);
    controller.create_topic("t", None);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for server in [&controller, &other] {
        let topics = vec![DeleteTopicState { name: Some("t".into()), ..Default::default() }];
        let request =
            DeleteTopicsRequest { topics, topic_names: vec!["t".into()], timeout_ms: 60_000 };
        for (version, code) in [(2, 42), (3, 73), (6, 73)] {
            assert_eq!(server.connect().call(version, &request).responses[0].error_code, code);
        }

        let address = server.endpoints().client.to_string();
        let deleted = runtime
            .block_on(async { Client::connect(&[address]).await?.admin().delete_topic("t").await });
        let error = deleted.unwrap_err().to_string();
        assert!(error.contains("delete.topic.enable=false"), "{error}");

        let (admin, mut response) = (server.endpoints().admin.to_string(), String::new());
        let mut http = TcpStream::connect(&admin).unwrap();
        write!(http, "DELETE /v1/topics/t HTTP/1.1\r\nHost: {admin}\r\nConnection: close\r\n\r\n")
            .unwrap();
        http.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 403"), "{response}");
    }
    assert_eq!(describe(&controller, &["t"], None).topics[0].error_code, 0);
}
