//! Tests the broker's validation of schema ids in produced records.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    ProducePartition, ProducePartitionResponse, ProduceRequest, ProduceTopic, Records,
};
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time;
use serde_json::Value::Null;
use serde_json::json;

use super::{avro, call, port, register, start};
use crate::harness::{Cluster, eventually, kafka};

async fn attempt(cluster: &Cluster, topic: &'static str, batch: &[u8]) -> ProducePartitionResponse {
    let partition_data = vec![ProducePartition { index: 0, records: Records::Bytes(batch.into()) }];
    let topic_data =
        vec![ProduceTopic { name: topic.into(), partition_data, ..Default::default() }];
    let request =
        ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 20_000, topic_data };
    let leader = format!("127.0.0.1:{}", cluster.client_port(cluster.leader(topic, 0).await));
    kafka::call(&leader, 9, &request).responses.remove(0).partition_responses.remove(0)
}

/// Produces a batch and returns the final response, retrying after retriable errors as a producer
/// does.
pub(super) async fn produce(
    cluster: &Cluster,
    topic: &'static str,
    batch: BatchBuilder,
) -> ProducePartitionResponse {
    let batch = batch.build();
    eventually("a final answer", || async {
        let answer = attempt(cluster, topic, &batch).await;
        let retriable = [
            ErrorCode::NotEnoughReplicas,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::UnknownTopicOrPartition,
        ];
        if retriable.contains(&ErrorCode::from_code(answer.error_code)) {
            Err(format!("{answer:?}"))
        } else {
            Ok(answer)
        }
    })
    .await
}

/// A record's key, its value, and its `__value_schema_id` header.
type Parts<'a> = [Option<&'a [u8]>; 3];

/// Produces the records in one batch, and returns the indexes of those that the broker rejects.
async fn refused(cluster: &Cluster, codec: Compression, records: &[Parts<'_>]) -> Vec<i32> {
    let mut batch = BatchBuilder::new(codec);
    for [key, value, id] in records {
        batch.push(
            time::wall_ms(),
            *key,
            *value,
            &[("other", Some(b"x")), ("__value_schema_id", *id)],
        );
    }
    let answer = produce(cluster, "t", batch).await;
    let code =
        if answer.record_errors.is_empty() { ErrorCode::None } else { ErrorCode::InvalidRecord };
    assert_eq!(answer.error_code, code.code(), "{answer:?}");
    answer.record_errors.iter().map(|it| it.batch_index).collect()
}

#[tokio::test]
async fn only_ids_of_the_subject_pass() {
    let cluster = start(&[]).await;
    let port = port(&cluster, 2);
    let configs = json!({
        "confluent.value.schema.validation": "true",
        "confluent.key.schema.validation": "true",
        "confluent.key.subject.name.strategy": "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    });
    cluster.create_topic("t", 1).await;
    call(cluster.admin_port(1), "PATCH /v1/topics/t", json!({ "configs": configs })).await;
    // Larger than a decompressor's window.
    let framed = [1, 2, 3].map(|id| [&[0, 0, 0, 0, id][..], &vec![7; 70_000]].concat());
    let [of_value, of_key, unknown] = framed.each_ref().map(|it| Some(&it[..]));
    let plain = Some(&b"text"[..]);
    assert_eq!(refused(&cluster, Compression::None, &[[None, of_value, None]]).await, [0]);

    assert_eq!(
        [register(port, "t-value", &avro("a")).await, register(port, "R", &avro("b")).await],
        [1, 2]
    );
    let guid =
        call(port, "GET /schemas/ids/1", Null).await["guid"].as_str().unwrap().replace('-', "");
    let guid = [&[1][..], &u128::from_str_radix(&guid, 16).unwrap().to_be_bytes()].concat();
    let good = [[of_key, of_value, None], [None; 3], [None, plain, Some(&guid)]];
    let bad = [
        [None, plain, None],
        [None, unknown, None],
        [None, of_key, None],
        [of_value, None, None],
        [None, of_value, Some(&[1; 17])],
    ];
    for codec in [Compression::None, Compression::Zstd] {
        assert_eq!(refused(&cluster, codec, &good).await, [0; 0]);
        assert_eq!(refused(&cluster, codec, &[&good[..], &bad].concat()).await, [3, 4, 5, 6, 7]);
    }

    call(port, "DELETE /subjects/t-value", Null).await;
    for id in cluster.ids() {
        assert_eq!(call(super::port(&cluster, id), "GET /subjects", Null).await, json!(["R"]));
    }
    assert_eq!(refused(&cluster, Compression::None, &good).await, [0, 2]);

    call(port, "PUT /config/t-value", json!({"alias": "shared"})).await;
    assert_eq!(register(port, "t-value", &avro("a")).await, 1);
    assert_eq!(call(port, "GET /subjects", Null).await, json!(["R", "shared"]));
    assert_eq!(
        refused(&cluster, Compression::None, &[&good[..], &bad].concat()).await,
        [3, 4, 5, 6, 7]
    );
}

#[tokio::test]
async fn a_batch_that_must_be_retried_holds_back_later_ones_only_until_it_is_written() {
    let cluster = start(&[]).await;
    assert_eq!(call(port(&cluster, 1), "GET /subjects", Null).await, json!([]));
    let bootstrap = cluster.bootstrap().join(",");
    // During a restore of `_schemas`, an unknown id gets no final answer.
    for line in [
        "_schemas --config cleanup.policy=delete --config retention.ms=-1 --config retention.bytes=-1",
        "t --config confluent.value.schema.validation=true",
    ] {
        let line = format!("topic create {line} --partitions 1 --bootstrap {bootstrap}");
        let (code, answer) = crate::tools::run(&Vec::from_iter(line.split(' ')));
        assert_eq!(code, 0, "{answer}");
    }
    let (valid, unknown) = (None, Some(&[0, 0, 0, 0, 9][..]));
    let batch = |producer, sequence, value| {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.set_producer(producer, 0, sequence);
        batch.push(time::wall_ms(), None, value, &[]);
        batch
    };
    let send = async |batch: BatchBuilder| {
        let answer = attempt(&cluster, "t", &batch.build()).await;
        (ErrorCode::from_code(answer.error_code), answer.base_offset)
    };
    let again = (ErrorCode::NotEnoughReplicas, -1);

    // An earlier attempt arrives after its batch was written.
    assert_eq!(produce(&cluster, "t", batch(1, 0, valid)).await.base_offset, 0);
    assert_eq!(send(batch(1, 0, unknown)).await, again);
    assert_eq!(send(batch(1, 1, valid)).await, (ErrorCode::None, 1));

    assert_eq!(send(batch(1, 2, unknown)).await, again);
    assert_eq!(send(batch(1, 3, valid)).await.0, ErrorCode::OutOfOrderSequenceNumber);

    assert_eq!(send(batch(2, 0, unknown)).await, again);
    assert_eq!(send(batch(2, 1, valid)).await, again);
    assert_eq!(send(batch(2, 0, valid)).await, (ErrorCode::None, 2));
    assert_eq!(send(batch(2, 1, valid)).await, (ErrorCode::None, 3));
}
