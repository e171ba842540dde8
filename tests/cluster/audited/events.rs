//! Tests that logins, denials and changes over the Kafka and native protocols reach the audit
//! trail.

use std::time::Duration;

use kontiki::client::NewTopic;
use kontiki_control::controller::{ConfigOperation, NewToken, QuotaChange};
use kontiki_control::metadata::security::{
    AclFilter, AclOperation, QuotaEntity, QuotaValue, ResourceType,
};
use kontiki_protocol::types::{ConfigResource, NodeId};
use serde_json::json;

use super::site::{BROKER, CONTROLLER, Caller, Site, allow};

#[tokio::test(flavor = "multi_thread")]
async fn events_name_the_caller_the_resource_and_the_outcome() {
    let mut site = Site::prepare();
    site.nodes[CONTROLLER].set("audit.log.file", "");
    site.nodes[CONTROLLER].variables.push(("RUST_LOG", "off".to_owned()));
    let client = site.start().await;
    let admin = client.admin();
    admin.create_topic(NewTopic::new("orders")).await.unwrap();
    admin.create_topic(NewTopic::new("orders")).await.unwrap_err();
    let set =
        |value: &str| vec![("retention.ms".to_owned(), ConfigOperation::Set(value.to_owned()))];
    for (value, dry_run) in [("7000000", true), ("8000000", false)] {
        admin
            .alter_configs(ConfigResource::Topic("orders".into()), set(value), dry_run)
            .await
            .unwrap();
    }
    let mut producer = client.transactional("writer", Duration::from_secs(600)).await.unwrap();
    producer.send("orders", 0, &[(None, Some(b"open"))]).await.unwrap();
    assert!(admin.abort_transaction("writer").await.unwrap());
    admin.delete_records("orders", &[(0, 1)].into()).await.unwrap();
    admin.reset_group_offsets("two\nlines", "orders", &[(0, 1)].into()).await.unwrap();
    admin.delete_group("two\nlines").await.unwrap();
    admin
        .create_acls(vec![allow("bob", AclOperation::Read, ResourceType::Topic, "orders")])
        .await
        .unwrap();
    admin.delete_acls(vec![AclFilter::ANY]).await.unwrap();
    let entity = QuotaEntity::from_parts([("user", Some("bob"))]).unwrap();
    let operations = vec![("producer_byte_rate".to_owned(), Some(QuotaValue::new(1024.0)))];
    admin.alter_quotas(vec![QuotaChange { entity, operations }], false).await.unwrap();
    let (token, _) = admin.create_token(NewToken::default()).await.unwrap();
    let alice = site.client("PLAIN", "alice").await.unwrap().admin();
    for _ in 0..20 {
        alice.create_topic(NewTopic::new("mine")).await.unwrap_err();
    }
    site.client("PLAIN", "mallory").await.unwrap_err();
    site.http(CONTROLLER, &Caller::user("admin"), "DELETE /v1/topics/orders?force=true", "");
    site.nodes[BROKER].stop().await;
    let log = site.nodes[CONTROLLER].stop().await.log;
    assert!(
        log.lines().any(|it| it.contains("INFO audit: {") && it.contains("DeleteTopic")),
        "{log}"
    );

    let seeded = json!({ "operation": "ApplyInitialUser", "resource": "User:admin" });
    assert!(log.contains("ApplyInitialUser") || !site.events(BROKER, &seeded).is_empty(), "{log}");

    let applied = json!({
        "event": "change", "outcome": "success", "principal": "User:admin", "address": "127.0.0.1", "listener": "CLIENT",
    });
    let applied = site.events(BROKER, &applied);
    let summary: Vec<_> = applied.iter().map(|it| [&it["operation"], &it["resource"]]).collect();
    let expected = json!([
        ["CreateTopic", "orders"],
        ["AlterConfigs", "orders"],
        ["AbortTransaction", "writer"],
        ["DeleteRecords", "orders"],
        ["AlterOffsets", "two\nlines"],
        ["DeleteGroup", "two\nlines"],
        ["CreateAcl", "orders"],
        ["DeleteAcl", "orders"],
        ["AlterQuota", "user=bob"],
        ["CreateToken", token.token_id],
    ]);
    assert_eq!(json!(summary), expected);
    assert_eq!(applied[1]["details"], json!({ "configs": { "retention.ms": "8000000" } }));
    assert_eq!(applied[5]["client_id"], "kontiki");
    assert_eq!(applied[6]["details"], applied[7]["details"]);
    for event in ["denial", "change"] {
        let fields = json!({ "event": event, "outcome": "denied", "principal": "User:alice", "resource": "mine" });
        let counts: Vec<_> =
            site.events(BROKER, &fields).iter().filter_map(|it| it["count"].as_u64()).collect();
        assert!(counts.iter().sum::<u64>() == 20 && counts.len() <= 4, "{counts:?}");
    }
    for fields in [
        json!({ "outcome": "failure", "error": "TOPIC_ALREADY_EXISTS" }),
        json!({ "event": "login", "outcome": "success", "principal": "User:admin", "mechanism": "SCRAM-SHA-256" }),
        json!({ "event": "login", "outcome": "failure", "principal": "User:mallory", "mechanism": "PLAIN" }),
    ] {
        assert!(!site.events(BROKER, &fields).is_empty(), "{fields}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dynamic_renewal_setting_is_saved_for_the_next_start() {
    const KEY: &str = "sasl.kerberos.min.time.before.relogin";
    let mut site = Site::prepare();
    let admin = site.start().await.admin();
    let set = |key: &str, value: &str| {
        let operations = vec![(key.to_owned(), ConfigOperation::Set(value.to_owned()))];
        admin.alter_configs(ConfigResource::Broker(NodeId(1)), operations, false)
    };
    set(KEY, "58000").await.unwrap();
    let refused = set("sasl.enabled.mechanisms", "GSSAPI").await.unwrap_err().to_string();
    assert!(refused.contains("restart"), "{refused}");
    crate::harness::eventually("the broker asks for a restart", || {
        let log = site.nodes[BROKER].log();
        std::future::ready(
            log.contains(&format!("{KEY} takes effect at the next start")).then_some(()).ok_or(log),
        )
    })
    .await;
    let saved = std::fs::read_to_string(site.path("1/meta/dynamic-settings.json")).unwrap();
    assert!(saved.contains("58000"), "{saved}");
}
