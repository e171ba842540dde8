//! Tests topic configs that are inherited from broker defaults: a restore must keep their values for both
//! existing and restored topics.

use std::path::Path;

use kontiki::client::{Client, NewTopic};
use kontiki_protocol::types::ConfigResource;
use serde_json::{Value, json};

use super::site::{AUTHORIZER, Server, Site};
use crate::harness::{Cluster, eventually};

fn topic(name: &str) -> NewTopic {
    NewTopic::new(name).partitions(1)
}

async fn effective(client: &Client, topic: &str) -> Value {
    let configs = client.admin().describe_configs(ConfigResource::Topic(topic.into())).await;
    configs.expect("described").into_iter().map(|it| (it.name, it.value)).collect()
}

async fn own(client: &Client, topic: &str) -> Value {
    json!(client.admin().describe_topic(topic).await.expect("described").configs)
}

#[track_caller]
pub(super) fn assert_warns(report: &Value, parts: &[&str]) {
    let warnings = report["warnings"].as_array().expect("a list");
    let mut warnings = warnings.iter().filter_map(Value::as_str);
    assert!(warnings.any(|it| parts.iter().all(|part| it.contains(part))), "{parts:?}: {report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_changes_no_config_of_the_topics_in_the_target() {
    let (site, source) = (Site::new(), Server::start(&[]).await);
    let target = Server::start(&[("log.retention.bytes", "9000000000")]).await;
    source.create(topic("clicks")).await;
    site.ok(
        &source,
        "broker config --yes --set log.retention.ms=86400000 --set max.connections=700",
    );
    site.ok(&source, "broker config --yes --set log.cleaner.delete.retention.ms=5");
    site.ok(
        &source,
        "broker config --yes 1 --set log.retention.bytes=1000 --set log.roll.ms=77000",
    );
    site.ok(&source, "broker config --yes --set log.cleanup.policy=compact");
    site.ok(&source, "backup create b --topic clicks");
    site.ok(&target, "broker config --yes --set log.retention.ms=-1 --set max.connections=800");
    target.create(topic("ledger").config("delete.retention.ms", "9")).await;
    target.client.admin().reset_group_offsets("g", "ledger", &[(0, 0)].into()).await.unwrap();
    let present = async || {
        [
            effective(&target.client, "ledger").await,
            effective(&target.client, "__consumer_offsets").await,
        ]
    };
    let before = present().await;

    let plan = site.ok(&target, "restore b --dry-run");
    let report = site.ok(&target, "restore b");
    assert_eq!(present().await, before);
    assert_eq!(
        effective(&target.client, "clicks").await,
        effective(&source.client, "clicks").await
    );
    assert_eq!(plan["warnings"], report["warnings"]);
    assert_warns(&plan, &["log.retention.ms is not restored", "from -1 to 86400000", "ledger"]);
    assert_warns(&plan, &["delete.retention.ms is not restored", ": __consumer_offsets"]);
    assert_warns(&plan, &["max.connections=800 by 700"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_spares_topics_that_its_user_cannot_see() {
    let (site, source) = (Site::new(), Server::start(&[]).await);
    source.create(topic("clicks")).await;
    site.ok(&source, "broker config --yes --set log.retention.ms=1000");
    site.ok(&source, "backup create b");
    for acls in [
        ["ANONYMOUS --operation all --topic clicks", "alice --operation all --topic *"],
        ["ANONYMOUS --operation all --topic *", "ANONYMOUS --deny --operation all --topic ledger"],
        ["ANONYMOUS --operation all --topic clicks", "alice --operation all --topic-prefix le"],
    ] {
        let target =
            Server::start(&[AUTHORIZER[0], ("allow.everyone.if.no.acl.found", "true")]).await;
        target.create(topic("ledger")).await;
        for acl in acls {
            site.ok(&target, &format!("acl add --user {acl}"));
        }
        assert!(target.topics().await.is_empty());

        let report = site.ok(&target, "restore b");
        assert_warns(&report, &["log.retention.ms is not restored", "may not describe"]);
        assert_eq!(own(&target.client, "clicks").await, json!({"retention.ms": "1000"}));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_topics_keep_what_they_had_from_configuration_files() {
    let source = Server::start(&[
        ("message.max.bytes", "50000000"),
        ("log.cleaner.min.compaction.lag.ms", "86400000"),
        ("log.retention.hours", "2"),
        ("log.roll.hours", "3"),
        ("log.durability", "page-cache"),
        ("offsets.retention.minutes", "50000"),
    ])
    .await;
    let files =
        [("log.message.timestamp.type", "LogAppendTime"), ("socket.request.max.bytes", "9000000")];
    let (site, target) = (Site::new(), Server::start(&files).await);
    source.create(topic("history").config("cleanup.policy", "compact")).await;
    source.create(topic("hasty").config("max.compaction.lag.ms", "1000")).await;
    source.client.admin().reset_group_offsets("g", "history", &[(0, 0)].into()).await.unwrap();
    site.ok(&source, "backup create b --skip broker-configs");

    let plan = site.ok(&target, "restore b --dry-run");
    site.ok(&target, "restore b");
    let expected = effective(&source.client, "history").await;
    assert_eq!(effective(&target.client, "history").await, expected);
    assert_eq!(expected["retention.ms"], "7200000");
    let hasty = own(&target.client, "hasty").await;
    assert_eq!([&hasty["min.compaction.lag.ms"], &hasty["max.compaction.lag.ms"]], ["86400000"; 2]);
    assert_warns(&plan, &["min.compaction.lag.ms=86400000", "max.message.bytes=", "history"]);
    assert_warns(&plan, &["max.compaction.lag.ms is below", "hasty"]);
    assert_warns(&plan, &["socket.request.max.bytes=9000000", "history"]);
    assert_warns(&plan, &["offsets.retention.minutes=10080", "had 50000"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_defaults_of_every_broker_count() {
    let (site, single, mut cluster) =
        (Site::new(), Server::start(&[]).await, Cluster::start().await);
    let (first, client) = (cluster.bootstrap().remove(0), cluster.client().await);
    let run = |line: &str| site.run(&first, &format!("{line} --timeout 120"), 0).0;
    // Only broker 3 is left with the short value.
    run("broker config --yes --set log.retention.ms=1000");
    run("broker config 1 --set log.retention.ms=604800000");
    run("broker config 2 --set log.retention.ms=-1");
    run("topic create kept --assign 0=2,3");
    run("backup create of-three");
    for name in ["t", "u"] {
        single.create(topic(name)).await;
    }
    site.ok(&single, "backup create of-one");

    site.ok(&single, "restore of-three --replication-factor 1");
    assert_eq!(own(&single.client, "kept").await, json!({"retention.ms": "-1"}));
    run("restore of-one --topic t");
    assert_eq!(own(&client, "t").await, json!({"retention.ms": "604800000"}));

    run("broker config --yes 2 --set log.retention.ms=604800000");
    cluster.stop(3).await;
    eventually("broker 3 is fenced", || async {
        let view = client.admin().describe_cluster().await.map_err(|it| it.to_string())?;
        view.brokers.values().any(|it| it.fenced).then_some(()).ok_or_else(String::new)
    })
    .await;
    assert_warns(&run("restore of-one --topic u"), &["broker 3 is down", "retention.ms=604800000"]);
    assert_eq!(own(&client, "u").await["retention.ms"], "604800000");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_an_earlier_release_gives_what_it_has_and_names_what_it_lacks() {
    let (site, target) = (Site::new(), Server::start(&[("log.retention.hours", "1")]).await);
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-1");
    let report = site.ok(&target, &format!("restore {} --topic *", golden.display()));
    let expected = json!({
        "cleanup.policy": "compact", "retention.ms": "604800000", "segment.bytes": "50000000",
    });
    assert_eq!(own(&target.client, "state").await, expected);
    assert_warns(&report, &["an earlier release", "min.compaction.lag.ms", "orders, state"]);
    assert_warns(&report, &["offsets.retention.minutes=10080", "does not record"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_the_producer_expiration_of_a_used_cluster_and_names_overridden_files() {
    const KEY: &str = "producer.id.expiration.ms";
    let (site, source) = (Site::new(), Server::start(&[]).await);
    let target = Server::start(&[(KEY, "604800000")]).await;
    source.create(topic("t")).await;
    site.ok(&source, &format!("broker config --set {KEY}=1000"));
    site.ok(&source, "backup create b");
    assert_warns(&site.ok(&target, "restore b --dry-run"), &[KEY, "=604800000 by 1000"]);

    target.create(topic("ledger")).await;
    let report = site.ok(&target, "restore b");
    assert_warns(&report, &[KEY, "is not restored", "from 604800000 to 1000", "ledger"]);
    assert_eq!(report["broker_configs"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_from_brokers_without_a_cleaner_stays_uncompacted() {
    let source = Server::start(&[("log.cleaner.enable", "false")]).await;
    let (site, target) = (Site::new(), Server::start(&[]).await);
    for name in ["history", "chosen"] {
        source.create(topic(name).config("cleanup.policy", "compact")).await;
    }
    source.create(topic("plain")).await;
    site.ok(&source, "backup create b");

    let report = site.ok(&target, "restore b --exclude-topic chosen");
    site.ok(&target, "restore b --topic chosen --config min.compaction.lag.ms=5");
    assert_warns(&report, &["log.cleaner.enable=false", ": history"]);
    let history = own(&target.client, "history").await;
    assert_eq!(history["min.compaction.lag.ms"], "9223372036854775807");
    assert_eq!(own(&target.client, "chosen").await["min.compaction.lag.ms"], "5");
    assert_eq!(own(&target.client, "plain").await, json!({}));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_was_created_beforehand_gets_its_old_configs_with_a_warning() {
    let (site, source, target) = (Site::new(), Server::start(&[]).await, Server::start(&[]).await);
    source.create(topic("t")).await;
    source.write("t", &["a"]).await;
    site.ok(&source, "backup create b");
    target.create(topic("t").config("max.message.bytes", "100").config("retention.ms", "-1")).await;

    let report = site.ok(&target, "restore b --resume");
    assert_eq!(effective(&target.client, "t").await, effective(&source.client, "t").await);
    assert_warns(&report, &["max.message.bytes=100 becomes", "retention.ms=-1 is removed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_partition_is_restored_with_fewer_replicas_than_it_had() {
    let (site, cluster) = (Site::new(), Cluster::start().await);
    let (first, client) = (cluster.bootstrap().remove(0), cluster.client().await);
    let run = |line: &str| site.run(&first, &format!("{line} --timeout 120"), 0).0;
    run("topic create t --partitions 2 --replication-factor 3");
    run("partition move t 0 --to 1");
    eventually("partition 0 has one replica", || async {
        let topic = client.admin().describe_topic("t").await.map_err(|error| error.to_string())?;
        if topic.partitions[0].replicas.len() == 1 { Ok(()) } else { Err(format!("{topic:?}")) }
    })
    .await;
    run("backup create b");
    run("topic delete --yes t");
    assert_eq!(run("restore b --topic t")["topic_details"][0]["replication_factor"], 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_warns_of_records_that_the_disks_have_no_room_for() {
    let (site, source) = (Site::new(), Server::start(&[]).await);
    let full = Server::start(&[("log.dirs.min.free", "1000000000000000")]).await;
    source.create(topic("t")).await;
    source.write("t", &["v"]).await;
    site.ok(&source, "backup create b");
    assert_warns(&site.ok(&full, "restore b --dry-run"), &["have 0 bytes free"]);
}
