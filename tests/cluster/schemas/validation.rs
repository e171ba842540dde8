//! Validation of schema ids on produce.

use kontiki::protocol::ErrorCode;
use kontiki::protocol::kafka::{
    ProducePartition, ProducePartitionResponse, ProduceRequest, ProduceTopic, Records,
};
use kontiki::record::{BatchBuilder, Compression};
use kontiki::types::time;
use serde_json::Value::Null;
use serde_json::json;

use super::{avro, call, port, register, start};
use crate::harness::{Cluster, eventually, kafka};

/// Retries as a producer does.
pub(super) async fn produce(
    cluster: &Cluster,
    topic: &'static str,
    batch: BatchBuilder,
) -> ProducePartitionResponse {
    let partition_data =
        vec![ProducePartition { index: 0, records: Records::Bytes(batch.build()[..].into()) }];
    let topic_data =
        vec![ProduceTopic { name: topic.into(), partition_data, ..Default::default() }];
    let request =
        ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 20_000, topic_data };
    eventually("a final answer", || async {
        let leader = format!("127.0.0.1:{}", cluster.client_port(cluster.leader(topic, 0).await));
        let answer =
            kafka::call(&leader, 9, &request).responses.remove(0).partition_responses.remove(0);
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

/// A key, a value, and the header with the value's id.
type Parts<'a> = [Option<&'a [u8]>; 3];

/// The indexes of the refused records.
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
}
