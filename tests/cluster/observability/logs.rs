//! Tests JSON logs, `RUST_LOG`, changing log levels at run time, and the logged cause of a
//! rebalance.

use std::future::ready;
use std::time::Duration;

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    AlterConfigsResource, AlterableConfig, ApiVersionsRequest, DescribeConfigsRequest,
    DescribeConfigsResource, IncrementalAlterConfigsRequest,
};
use serde_json::Value;

use crate::harness::kafka::Connection;
use crate::harness::{Cluster, Node, eventually};

const BROKER_LOGGER: i8 = 8;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

/// Parses the node's log, in which every complete line must be a JSON event.
fn events(node: &Node) -> Vec<Value> {
    let log = node.log();
    let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("{line}"))).collect()
}

fn find(node: &Node, text: &str) -> Option<Value> {
    let has_text =
        |it: &Value| it["fields"]["message"].as_str().is_some_and(|it| it.contains(text));
    events(node).into_iter().find(has_text)
}

async fn logged(node: &Node, text: &str) -> Value {
    eventually(text, || ready(find(node, text).ok_or_else(|| node.log()))).await
}

fn level(kafka: &mut Connection, logger: &'static str) -> String {
    let resources = vec![DescribeConfigsResource {
        resource_type: BROKER_LOGGER,
        resource_name: "1".into(),
        configuration_keys: Some(vec![logger.into()]),
    }];
    let response = kafka.call(4, &DescribeConfigsRequest { resources, ..Default::default() });
    let [config] = &response.results[0].configs[..] else { panic!("{response:?}") };
    assert_eq!(config.config_source, 6);
    config.value.as_ref().expect("a level").to_string()
}

type Change = (&'static str, i8, &'static str);

fn alter(
    kafka: &mut Connection,
    node: &'static str,
    changes: &[Change],
    dry_run: bool,
) -> ErrorCode {
    let configs = changes.iter().map(|&(name, config_operation, value)| AlterableConfig {
        name: name.into(),
        config_operation,
        value: Some(value.into()),
    });
    let resources = vec![AlterConfigsResource {
        resource_type: BROKER_LOGGER,
        resource_name: node.into(),
        configs: configs.collect(),
    }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: dry_run };
    ErrorCode::from_code(kafka.call(1, &request).responses[0].error_code)
}

#[tokio::test(flavor = "multi_thread")]
async fn levels_change_at_run_time_and_audit_stays_on() {
    let settings = [("logging.format", "json"), ("audit.enable", "true")];
    let mut cluster = Cluster::prepare(&settings, |_| Vec::new()).await;
    cluster.node(1).variables.push(("RUST_LOG", "verbose,kontiki::net=warn,sled=debug".to_owned()));
    (1..=3).for_each(|id| cluster.launch(id));
    cluster.ready().await;
    let kafka = &mut Connection::to(&cluster.bootstrap()[0]);
    let node = &*cluster.node(1);
    assert_eq!(logged(node, "RUST_LOG").await["fields"]["directive"], "verbose");
    assert_eq!(logged(node, "starting").await["level"], "INFO");
    assert_eq!(logged(node, "starting").await["target"], "kontiki::node::start");
    let is_from_sled = |it: &Value| it["target"].as_str().is_some_and(|it| it.starts_with("sled"));
    assert!(events(node).iter().any(is_from_sled));
    assert_eq!(
        ["root", "kontiki.net", "openraft"].map(|it| level(kafka, it)),
        ["INFO", "WARN", "OFF"]
    );

    let quiet = ("root", SET, "OFF");
    for (to, change, code) in [
        ("2", ("kontiki", SET, "WARN"), ErrorCode::InvalidRequest),
        ("1", ("audit", SET, "OFF"), ErrorCode::InvalidConfig),
        ("1", ("unknown.logger", SET, "INFO"), ErrorCode::InvalidConfig),
        ("1", ("sled", SET, "LOUD"), ErrorCode::InvalidConfig),
        ("1", ("kontiki", APPEND, "INFO"), ErrorCode::InvalidRequest),
        ("1", ("root", SET, "WARN"), ErrorCode::InvalidRequest),
    ] {
        assert_eq!(alter(kafka, to, &[quiet, change], false), code, "{change:?}");
    }
    assert_eq!(alter(kafka, "1", &[("root", DELETE, "")], false), ErrorCode::InvalidRequest);
    assert_eq!(alter(kafka, "1", &[quiet], true), ErrorCode::None);
    assert_eq!(level(kafka, "root"), "INFO");

    let changes = [quiet, ("kontiki.server", SET, "DEBUG"), ("kontiki.net", SET, "ERROR")];
    assert_eq!(alter(kafka, "1", &changes, false), ErrorCode::None);
    assert_eq!(logged(node, r#""kontiki.server":"DEBUG""#).await["target"], "audit");
    assert_eq!(alter(kafka, "1", &[("kontiki.net", DELETE, "")], false), ErrorCode::None);
    assert_eq!(["kontiki.broker", "kontiki.net"].map(|it| level(kafka, it)), ["OFF", "WARN"]);
    drop(Connection::to(node.setting("listeners")).call(0, &ApiVersionsRequest::default()));
    eventually("a debug line of the server", || {
        let is_new = |it: &Value| {
            it["level"] == "DEBUG"
                && it["target"].as_str().is_some_and(|it| it.starts_with("kontiki::server"))
        };
        ready(events(node).into_iter().find(is_new).ok_or_else(|| node.log()))
    })
    .await;
    assert!(events(node).iter().all(|event| event["level"] != "ERROR"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebalance_is_logged_with_its_cause_and_counted() {
    let settings =
        [("group.initial.rebalance.delay.ms", "0"), ("offsets.topic.num.partitions", "1")];
    let mut cluster = Cluster::start_with(&settings).await;
    cluster.create_topic("orders", 1).await;
    let client = cluster.client().await;
    let member = client.member("g\x1b[31m\n", "orders", Duration::from_secs(600)).await.unwrap();
    let id = member.id().to_owned();
    let logs: String = (1..=3).map(|node| cluster.node(node).log()).collect();
    let expected =
        r#"group rebalance group="g\u{1b}[31m\n" cause="member_joined" protocol="classic""#;
    let is_expected = |line: &str| line.contains(" INFO ") && line.contains(expected);
    assert!(logs.lines().any(|line| is_expected(line) && line.contains(&id)), "{logs}");
    assert!(!logs.contains('\x1b'));
    let joined = r#"kontiki_group_rebalances_total{cause="member_joined"}"#;
    assert!(super::metrics::sum(&cluster, joined) >= Some(1.0));
    cluster.finish();
}
