//! Tests topic defaults in a node's static configuration: their effect, their precedence, and how
//! they are described.

use kontiki::client::NewTopic;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::types::{ConfigResource, NodeId, time};
use rustix::process::Signal;

use super::config_calls::{BROKER, CLUSTER, TOPIC, record};
use super::server::Server;
use super::wire::batch;
use crate::harness::eventually;

fn start_offset(server: &Server, topic: &'static str) -> i64 {
    let partitions = vec![ListOffsetsPartition { timestamp: -2, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.into(), partitions }];
    let response = server.kafka().call(5, &ListOffsetsRequest { topics, ..Default::default() });
    response.topics[0].partitions[0].offset
}

async fn expires(server: &Server, topic: &'static str) {
    let check = || (start_offset(server, topic) == 1).then_some(()).ok_or_else(String::new);
    eventually("retention deletes the record", || async { check() }).await;
}

/// Produces to topic `t` on every server until one of them returns `expected`.
async fn answers(servers: &[Server], expected: Result<(), ErrorCode>) {
    eventually("the leader answers", || async {
        let produce = |it: &Server| it.kafka().produce("t", 0, &batch(None)).offset().map(drop);
        let answers: Vec<_> = servers.iter().map(produce).collect();
        answers.contains(&expected).then_some(()).ok_or(format!("{answers:?}"))
    })
    .await;
}

#[tokio::test]
async fn each_level_overrides_the_next_and_reverts_on_delete() {
    let server = Server::start("", "message.max.bytes=1000").await;
    server.create_topic("t", 1).await;
    for (resource, change, limit, sources) in [
        (CLUSTER, "message.max.bytes=2000", 2000, &[3, 4, 5][..]),
        (BROKER, "message.max.bytes=3000", 3000, &[2, 3, 4, 5]),
        (TOPIC, "max.message.bytes=500", 500, &[1, 2, 3, 4, 5]),
        (TOPIC, "max.message.bytes", 3000, &[2, 3, 4, 5]),
        (BROKER, "message.max.bytes", 2000, &[3, 4, 5]),
        (CLUSTER, "message.max.bytes", 1000, &[4, 5]),
    ] {
        server.kafka().alter(resource, change).expect("accepted");
        let produce =
            |size| server.kafka().produce("t", 0, &record(time::wall_ms(), size)).offset();
        eventually(change, || async {
            match (produce(limit - 100), produce(limit)) {
                (Ok(_), Err(ErrorCode::MessageTooLarge)) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        let config = &server.kafka().describe(TOPIC)["max.message.bytes"];
        assert_eq!(config.value.as_deref(), Some(&*limit.to_string()));
        assert_eq!(config.synonyms.iter().map(|it| it.source).collect::<Vec<_>>(), sources);
    }
}

#[tokio::test]
async fn long_retention_holds_through_a_restart_until_it_is_shortened() {
    let settings = "log.retention.hours=8760 log.retention.check.interval.ms=1";
    let mut server = Server::start("", settings).await;
    let month_old = record(time::wall_ms() - 30 * 86_400_000, 10);
    server.create_topic("t", 1).await;
    assert_eq!(server.kafka().produce("t", 0, &month_old).offset(), Ok(0));
    server.restart("").await;
    // Shows that retention has run since the start.
    let witness = NewTopic::new("witness").config("retention.ms", "1000");
    server.client().await.admin().create_topic(witness).await.expect("created");
    assert_eq!(server.kafka().produce("witness", 0, &month_old).offset(), Ok(0));
    expires(&server, "witness").await;
    assert_eq!(start_offset(&server, "t"), 0);
    server.set("log.retention.hours=480");
    server.restart("").await;
    expires(&server, "t").await;
}

#[tokio::test]
async fn shorter_retention_applies_only_once_every_broker_has_it() {
    let mut servers = Server::three("log.retention.check.interval.ms=1");
    servers[0].set("log.retention.ms=168");
    for server in &mut servers {
        server.launch("");
    }
    for server in &servers {
        server.ready().await;
    }
    let hour_old = record(time::wall_ms() - 3_600_000, 10);
    let witness = NewTopic::new("witness").config("retention.ms", "1000");
    for (name, topic) in [("t", NewTopic::new("t")), ("witness", witness)] {
        let topic = NewTopic { assignments: [(0, vec![NodeId(1)])].into(), ..topic };
        servers[0].client().await.admin().create_topic(topic).await.expect("created");
        assert_eq!(servers[0].kafka().produce(name, 0, &hour_old).offset(), Ok(0));
    }
    expires(&servers[0], "witness").await;
    assert_eq!(start_offset(&servers[0], "t"), 0);
    let described = servers[0].kafka().describe(TOPIC);
    assert_eq!(described["retention.ms"].value.as_deref(), Some("604800000"));
    assert!(servers[0].log().contains("nodes disagree on a setting"));
    for server in &mut servers[1..] {
        server.set("log.retention.ms=168");
        server.restart("").await;
    }
    expires(&servers[0], "t").await;
}

#[tokio::test]
async fn the_highest_minimum_isr_of_any_broker_applies_while_that_broker_is_down() {
    let mut servers = Server::three("auto.create.topics.enable=true");
    servers[2].set("min.insync.replicas=3");
    for (count, server) in (2..).zip(&mut servers) {
        server.set(&format!("num.partitions={count}"));
        server.launch("");
    }
    for server in &servers {
        server.ready().await;
    }
    // Auto-creation uses the default of the broker that was asked, whichever node is the controller.
    for ((count, server), name) in (2..).zip(&servers).zip(["t", "u", "v"]) {
        let topic = MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
        let created = eventually("the topic is created", || async {
            let partitions = server.kafka().call(1, &request).topics[0].partitions.len();
            Some(partitions).filter(|count| *count > 0).ok_or_else(String::new)
        });
        assert_eq!(created.await, count);
    }
    answers(&servers, Ok(())).await;
    servers[2].stop(Signal::TERM).await;
    answers(&servers[..2], Err(ErrorCode::NotEnoughReplicas)).await;
    let config = &servers[0].kafka().describe(TOPIC)["min.insync.replicas"];
    assert_eq!((config.value.as_deref(), config.config_source), (Some("3"), 4));
    servers[0].kafka().alter(CLUSTER, "min.insync.replicas=2").expect("accepted");
    answers(&servers[..2], Ok(())).await;
}

#[tokio::test]
async fn descriptions_have_effective_values_and_no_secrets() {
    let settings =
        "log.retention.hours=48 ssl.key.password=hunter2 transaction.state.log.min.isr=3";
    let server = Server::start("", settings).await;
    let mut kafka = server.kafka();
    let configs = kafka.describe(BROKER);
    // Value, type, source, read-only.
    for (name, expected) in [
        ("default.replication.factor", (Some("1"), 3, 5, true)),
        ("broker.id", (Some("1"), 3, 4, true)),
        ("broker.rack", (None, 2, 5, true)),
        ("auto.create.topics.enable", (Some("false"), 1, 5, true)),
        ("log.retention.hours", (Some("48"), 3, 4, true)),
        ("log.retention.ms", (Some("172800000"), 5, 4, false)),
        ("log.cleaner.io.max.bytes.per.second", (Some("1.7976931348623157E308"), 6, 5, false)),
        ("num.network.threads", (Some("3"), 3, 5, false)),
        ("ssl.key.password", (None, 9, 4, false)),
    ] {
        let it = &configs[name];
        let found = (it.value.as_deref(), it.config_type, it.config_source, it.read_only);
        assert_eq!(found, expected, "{name}");
        assert_eq!(it.is_sensitive, it.config_type == 9);
    }
    assert!(configs["log.dirs"].value.as_ref().is_some_and(|dirs| dirs.ends_with("/data/logs")));
    assert!(configs["metadata.log.dir"].value.as_ref().is_some_and(|dir| dir.ends_with("/data")));
    let admin = server.client().await.admin();
    let native =
        admin.describe_configs(ConfigResource::Broker(NodeId(1))).await.expect("described");
    assert!(!format!("{configs:?} {native:?} {}", server.log()).contains("hunter2"));
    assert!(kafka.describe(CLUSTER).is_empty());

    let ratio =
        CreatableConfig { name: "min.cleanable.dirty.ratio".into(), value: Some("1e-4".into()) };
    let topics = vec![CreatableTopic {
        name: "t".into(),
        num_partitions: 1,
        replication_factor: 1,
        configs: vec![ratio],
        ..Default::default()
    }];
    let [validated, created] = [true, false].map(|validate_only| {
        let request =
            CreateTopicsRequest { topics: topics.clone(), validate_only, timeout_ms: 60_000 };
        kafka.call(7, &request).topics.remove(0).configs.expect("configs")
    });
    assert_eq!(validated, created);
    let described = kafka.describe(TOPIC);
    let replied = created.iter().map(|it| (&it.value, it.config_source));
    assert!(replied.eq(described.values().map(|it| (&it.value, it.config_source))));
    assert_eq!(described["min.cleanable.dirty.ratio"].value.as_deref(), Some("1.0E-4"));
    assert!(server.get("/v1/topics/t").expect("described").contains("172800000"));

    kafka.call(1, &FindCoordinatorRequest { key: "a".into(), key_type: 1, ..Default::default() });
    eventually("the topic is created", || async { server.get("/v1/topics/__transaction_state") })
        .await;
    let internal = kafka.describe((RESOURCE_TOPIC, "__transaction_state"));
    assert_eq!(internal["min.insync.replicas"].value.as_deref(), Some("3"));
}
