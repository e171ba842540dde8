//! Tests broker settings that are changed at run time.

use std::io::{Read, Write};

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time;

use super::config_calls::{BROKER, CLUSTER, TOPIC, record};
use super::server::Server;
use super::wire::batch;
use crate::harness::eventually;

fn counter(server: &Server, name: &str) -> u64 {
    let metrics = server.get("/metrics").expect("served");
    let line = metrics.lines().find(|line| !line.starts_with('#') && line.contains(name));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).expect(name)
}

#[tokio::test]
async fn producer_expiration_applies_at_once_survives_a_restart_and_reverts() {
    let mut server = Server::start("", "").await;
    server.create_topic("t", 1).await;
    // Whether the broker recognises a retry of this producer.
    let deduplicates = async |server: &Server, id, expected: bool| {
        let send = || server.kafka().produce("t", 0, &batch(Some((id, 0)))).offset();
        let accepted = || async { send().map_err(|code| format!("{code:?}")) };
        let first = eventually("a write", accepted).await;
        let expiry = time::wall_ms() + 5;
        eventually("a retry", || async {
            let is_late = time::wall_ms() > expiry;
            let is_duplicate = accepted().await? == first;
            (is_late && is_duplicate == expected).then_some(()).ok_or_else(String::new)
        })
        .await;
    };
    deduplicates(&server, 1, true).await;
    server.kafka().alter(CLUSTER, "producer.id.expiration.ms=1").expect("accepted");
    deduplicates(&server, 2, false).await;
    server.restart("").await;
    deduplicates(&server, 3, false).await;
    server.kafka().alter(BROKER, "producer.id.expiration.ms=3600000").expect("accepted");
    deduplicates(&server, 4, true).await;
    for resource in [BROKER, CLUSTER] {
        server.kafka().alter(resource, "producer.id.expiration.ms").expect("accepted");
    }
    deduplicates(&server, 5, true).await;
}

#[tokio::test]
async fn the_cleaner_rate_changes_in_the_middle_of_a_pass() {
    let server = Server::start("", "log.cleanup.policy=compact log.segment.bytes=1048576").await;
    server.create_topic("t", 1).await;
    let mut kafka = server.kafka();
    let limits = "log.cleaner.io.max.bytes.per.second=1e1 log.cleaner.dedupe.buffer.size=67108864";
    kafka.alter(BROKER, limits).expect("accepted");
    for offset in 0..6 {
        assert_eq!(kafka.produce("t", 0, &record(time::wall_ms(), 400_000)).offset(), Ok(offset));
    }
    let counts = |name| (counter(&server, name) > 0).then_some(()).ok_or_else(String::new);
    eventually("a pass starts", || async { counts("compaction_read") }).await;
    // At this rate it would take a day.
    assert_eq!(counter(&server, "compaction_passes"), 0);
    kafka.alter(BROKER, "log.cleaner.io.max.bytes.per.second").expect("accepted");
    eventually("the pass ends", || async { counts("compaction_passes") }).await;
}

#[tokio::test]
async fn every_described_value_is_accepted_and_a_replacement_deletes_the_rest() {
    let server = Server::start("", "").await;
    server.create_topic("t", 1).await;
    let mut kafka = server.kafka();
    for (resource, source, kept) in [(TOPIC, 1, "retention.ms"), (BROKER, 2, "background.threads")]
    {
        let is_for_cluster = |name: &str| {
            ["min.insync.replicas", "auto.demotion.enable", "topic.undelete.window.ms"]
                .contains(&name)
                || name.starts_with("unclean.")
        };
        let configs = kafka.describe(resource).into_values();
        let configs = configs.filter(|it| !it.read_only && !is_for_cluster(&it.name));
        let all: Vec<_> =
            configs.filter_map(|it| Some(format!("{}={}", it.name, it.value?))).collect();
        assert_eq!(kafka.alter(resource, &all.join(" ")), Ok(()));

        let configs = vec![CreatableConfig { name: kept.into(), value: Some("12".into()) }];
        let resources = vec![ReplacedConfigs {
            resource_type: resource.0,
            resource_name: resource.1.into(),
            configs,
        }];
        let mut request = AlterConfigsRequest { resources, validate_only: false };
        assert_eq!(kafka.call(2, &request).responses[0].error_code, 0);
        let left = kafka.describe(resource).into_iter().filter(|it| it.1.config_source == source);
        assert_eq!(left.map(|(name, _)| name).collect::<Vec<_>>(), [kept]);
        request.resources[0].configs[0].value = None;
        assert_eq!(
            kafka.call(2, &request).responses[0].error_code,
            ErrorCode::InvalidRequest.code()
        );
    }
}

#[tokio::test]
async fn refusals_have_kafkas_code_say_why_and_change_nothing() {
    use ErrorCode::{InvalidConfig, InvalidRequest};
    let server = Server::start("", "").await;
    server.create_topic("t", 1).await;
    let mut kafka = server.kafka();
    let before = kafka.describe(BROKER);
    for (resource, change, code, reason) in [
        (CLUSTER, "auto.create.topics.enable=true", InvalidRequest, "dynamically: [auto.create"),
        (BROKER, "max.connections=50 data.dir=x", InvalidRequest, "dynamically: [data.dir]"),
        (BROKER, "log.retention.hours=1", InvalidRequest, "Set log.retention.ms"),
        (BROKER, "num.io.threads=999", InvalidRequest, "restart"),
        (BROKER, "max.conections=5", InvalidRequest, "did you mean \"max.connections\""),
        (BROKER, "max.connections=0", InvalidRequest, "at least 1"),
        (BROKER, "max.connections.per.ip=0", InvalidRequest, "overrides"),
        (CLUSTER, "max.connections.per.ip.overrides=x", InvalidRequest, "HOST:COUNT"),
        (BROKER, "num.network.threads=many", InvalidRequest, "integer"),
        (BROKER, "listener.name.a.ssl.key.password=hunter2", InvalidRequest, "restart"),
        (BROKER, "sasl.jaas.config=hunter2", InvalidRequest, "restart"),
        (BROKER, "min.insync.replicas=1", InvalidConfig, "kontiki broker config --set"),
        (TOPIC, "min.compaction.lag.ms=9 max.compaction.lag.ms=5", InvalidConfig, "greater"),
    ] {
        let (found, message) = kafka.alter(resource, change).expect_err(change);
        assert_eq!(found, code, "{change}");
        assert!(message.contains(reason) && !message.contains("hunter2"), "{message}");
    }
    assert_eq!(kafka.describe(BROKER), before);
}

#[tokio::test]
async fn connection_limits_apply_to_new_connections_and_revert() {
    let server = Server::start("", "").await;
    let mut kafka = server.kafka();
    let admits = async |expected: bool, what: &str| {
        // ApiVersions, version 0.
        let request = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255];
        eventually(what, || async {
            let mut stream = server.kafka().stream;
            let answer = stream.write_all(&request).and_then(|()| stream.read_exact(&mut [0; 4]));
            (answer.is_ok() == expected).then_some(()).ok_or(format!("{answer:?}"))
        })
        .await;
    };
    for (resource, key, value) in [
        (BROKER, "max.connections", "1"),
        (CLUSTER, "max.connections.per.ip", "1"),
        (BROKER, "max.connections.per.ip.overrides", "127.0.0.1:1"),
        (CLUSTER, "listener.name.plaintext.max.connections", "1"),
    ] {
        kafka.alter(resource, &format!("{key}={value}")).expect("accepted");
        admits(false, key).await;
        kafka.alter(resource, key).expect("accepted");
        admits(true, key).await;
    }
}

#[tokio::test]
async fn the_thread_count_is_validated_announced_and_used_at_the_next_start() {
    const WARNING: &str = "num.io.threads takes effect at the next start";
    let mut server = Server::start("", "num.io.threads=4").await;
    for (value, reason) in [(0, "at least 1"), (1, "half"), (9, "double"), (1025, "at most")] {
        let refused = server.kafka().alter(CLUSTER, &format!("num.io.threads={value}"));
        assert!(refused.expect_err(reason).1.contains(reason), "{value}");
    }
    for (change, threads) in [("num.io.threads=8", 8), ("num.io.threads", 4)] {
        assert!(!server.log().contains(WARNING));
        server.kafka().alter(CLUSTER, change).expect("accepted");
        server.logs(WARNING).await;
        server.restart("").await;
        server.logs(&format!("data_threads={threads}")).await;
    }
}

#[tokio::test]
async fn the_cleaner_memory_decides_whether_the_keys_of_a_batch_fit() {
    let settings = "log.cleanup.policy=compact message.max.bytes=8000000 log.roll.ms=1";
    let server = Server::start("", settings).await;
    server.create_topic("t", 1).await;
    let mut kafka = server.kafka();
    kafka.alter(BROKER, "log.cleaner.dedupe.buffer.size=16777216").expect("accepted");
    // 16 MiB hold about 377,000 keys.
    let (mut keys, now_ms) = (BatchBuilder::new(Compression::None), time::wall_ms());
    for key in 0..380_000_u32 {
        keys.push(now_ms, Some(&key.to_be_bytes()), Some(b""), &[]);
    }
    assert_eq!(kafka.produce("t", 0, &keys.build()).offset(), Ok(0));
    // The cleaner looks at a log when a segment is rolled.
    let rolls_until = async |metric: &str| {
        eventually(metric, || async {
            let written = server.kafka().produce("t", 0, &record(time::wall_ms(), 1)).offset();
            (counter(&server, metric) > 0).then_some(()).ok_or(format!("{written:?}"))
        })
        .await;
    };
    rolls_until("uncleanable").await;
    eventually("the health check names it", || async {
        let health = server.get("/v1/health")?;
        if health.contains("compaction-failing") { Ok(()) } else { Err(health) }
    })
    .await;
    server.logs("the keys do not fit").await;
    assert_eq!(counter(&server, "compaction_passes"), 0);
    kafka.alter(BROKER, "log.cleaner.dedupe.buffer.size=33554432").expect("accepted");
    rolls_until("compaction_passes").await;
}
