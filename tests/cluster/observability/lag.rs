//! Tests the lag of partitions in which a group has no offset yet, everywhere that lag is reported.

use kontiki::client::{ProducerConfig, Record};
use kontiki_cluster::ClusterService;
use kontiki_protocol::protocol::envelope::Sealed;
use kontiki_protocol::protocol::kafka::{
    AlterShareGroupOffsetsRequest, AlterShareOffset, AlterShareOffsetsTopic,
    DescribeShareGroupOffsetsRequest, ShareGroupHeartbeatRequest, ShareOffsetsQuery,
};
use kontiki_server::service::content_calls::{BrokerAnswer, GroupsReport, ReportGroups};
use kontiki_server::service::usage::bridge_8::{MeasureShareLag, ShareLags};
use serde_json::{Value, json};

use super::metrics::becomes;
use crate::harness::{Cluster, eventually, kafka, kontiki};
use crate::link::site::Broker;
use crate::operations::{command, wait_for};

/// Each share group's name, its `share.auto.offset.reset`, and its expected lag by partition.
const GROUPS: [(&str, &str, [i64; 4]); 3] = [
    ("earliest", "earliest", [2, 20, 25, 7]),
    ("hour", "by_duration:PT1H", [2, 0, 12, 7]),
    ("latest", "latest", [2, 0, 0, 7]),
];

fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().into_iter().flatten().map(|row| row[field].clone()).collect()
}

async fn at_coordinator(cluster: &Cluster, is_done: impl Fn(&String) -> bool) {
    eventually("the coordinator does it", || async {
        cluster.bootstrap().iter().any(&is_done).then_some(()).ok_or_else(|| "refused".to_owned())
    })
    .await;
}

/// Creates a share group whose member subscribes and leaves without fetching, then sets a start
/// offset for partition 0 only.
async fn start_group(cluster: &Cluster, group: &'static str) {
    for member_epoch in [0, -1] {
        let request = ShareGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: "bWl4ZWQtbWVtYmVyLWlkMQ".into(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: Some(vec!["t".into()]),
        };
        at_coordinator(cluster, |it| kafka::call(it, 1, &request).error_code == 0).await;
    }
    let partitions = vec![AlterShareOffset { partition_index: 0, start_offset: 1 }];
    let topics = vec![AlterShareOffsetsTopic { topic_name: "t".into(), partitions }];
    let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics };
    at_coordinator(cluster, |it| kafka::call(it, 0, &request).error_code == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_covers_partitions_that_a_group_never_fetched() {
    let mut cluster = Cluster::start_with(&[("offsets.topic.num.partitions", "1")]).await;
    // One partition on each broker, so the coordinator must ask the other two.
    command(&cluster, "topic create t --assign 0=1 --assign 1=2 --assign 2=3 -c retention.ms=-1");
    command(&cluster, "group reset-offsets classic --topic t --partition 0 --to earliest");
    for (group, reset, _) in GROUPS {
        command(&cluster, &format!("group config {group} --set share.auto.offset.reset={reset}"));
        start_group(&cluster, group).await;
    }
    let client = cluster.client().await;
    client.admin().create_partitions("t", 4, false).await.unwrap();
    let producer = client.producer(ProducerConfig::default());
    for (partition, old, new) in [(0, 0, 3), (1, 20, 0), (2, 18, 12), (3, 7, 0)] {
        for number in 0..old + new {
            let record = Record::to("t").partition(partition).value("v");
            let record = if number < old { record.timestamp_ms(1000) } else { record };
            producer.send(record).await.unwrap().await.unwrap();
        }
    }
    command(&cluster, "topic trim t --partition 2 --to 5");

    for (group, _, lags) in GROUPS {
        let line = format!("group describe {group}");
        let shown = wait_for(&cluster, &line, |it| column(&it["offsets"], "lag") == json!(lags));
        let (shown, total) = (shown.await, lags.iter().sum::<i64>());
        assert_eq!(shown["lag"], total);
        assert_eq!(column(&shown["offsets"], "offset"), json!([1, null, null, null]));
        let series = format!(r#"kontiki_group_lag{{group="{group}",topic="t"}}"#);
        becomes(&cluster, &series, |lag| lag == total as f64).await;
    }
    for (path, groups) in
        [("/v1/groups?lag=true", "/groups"), ("/v1/topics/t?contents=true", "/consumers/groups")]
    {
        eventually(path, || async {
            let body = cluster.get(1, path)?.json();
            let lags = body.pointer(groups).map(|it| column(it, "lag"));
            (lags == Some(json!([3, 54, 21, 9]))).then_some(()).ok_or(body.to_string())
        })
        .await;
    }

    // Nodes of release 0.4.0 ask with these two calls.
    let admin = client.admin();
    for (group, _, lags) in GROUPS {
        let call = MeasureShareLag { group: group.to_owned() };
        let measured: ShareLags = admin.call_enveloped(&call).await.unwrap();
        assert_eq!(measured, ShareLags::from([("t".to_owned(), (0..).zip(lags).collect())]));
    }
    let ends = [3, 20, 30, 7].map(Some).into();
    let (call, mut lags) = (Sealed::new(&ReportGroups { topic: "t".into(), ends }), Vec::new());
    for address in cluster.bootstrap() {
        let address = address.parse().unwrap();
        let answer = admin.call_enveloped_at::<BrokerAnswer<GroupsReport>>(&address, &call).await;
        lags.extend(answer.unwrap().unwrap().report.groups.into_iter().map(|it| (it.name, it.lag)));
    }
    lags.sort();
    assert_eq!(Vec::from_iter(lags.into_iter().map(|it| it.1)), [3, 54, 21, 9].map(Some));

    // As in Kafka, its protocol tells neither a start offset nor a lag before the first fetch.
    let groups = vec![ShareOffsetsQuery { group_id: "earliest".into(), topics: None }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    at_coordinator(&cluster, |it| {
        let topics = kafka::call(it, 1, &request).groups.remove(0).topics;
        let rows = topics.iter().flat_map(|it| &it.partitions);
        rows.map(|it| (it.start_offset, it.lag)).eq([(1, 2), (-1, -1), (-1, -1)])
    })
    .await;

    // Where a consumer group starts is its clients' setting, so those partitions are shown without a lag.
    let shown = wait_for(&cluster, "group describe classic", |it| it["lag"] == 3).await;
    assert_eq!(column(&shown["offsets"], "lag"), json!([3, null, null, null]));
    let describe = ["group", "describe", "classic", "--bootstrap", &cluster.bootstrap()[0]];
    let text = String::from_utf8(kontiki().args(describe).output().unwrap().stdout).unwrap();
    assert!(text.contains("total lag: 3, without 3 partitions"), "{text}");

    cluster.kill(3);
    let has_no_total = |it: &Value| it["offsets"][1]["lag"] == 20 && it["lag"].is_null();
    wait_for(&cluster, "group describe earliest", has_no_total).await;
    let totals = json!([3, null, null, null]);
    wait_for(&cluster, "group list --lag", |it| column(it, "lag") == totals).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_report_lag_is_unknown_and_says_why() {
    let mut cluster = Cluster::start_with(&[("offsets.topic.num.partitions", "1")]).await;
    command(&cluster, "topic create t --partitions 1");
    Broker::of(&cluster, 1).write("t", "a").await;
    command(&cluster, "group reset-offsets classic --topic t --to latest");
    start_group(&cluster, "share").await;
    let is_known = |it: &Value| column(it, "lag") == json!([0, 0]);
    let listed = wait_for(&cluster, "group list --lag", is_known).await;
    assert_eq!(column(&listed, "unknown"), json!([null, null]));

    let (service, context) = ClusterService::remote(cluster.client().await.admin());
    let mut groups = service.list_groups(&context).await.unwrap();
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    service.add_lag(&context, &mut groups).await;
    assert_eq!(Vec::from_iter(groups.iter().map(|it| it.lag)), [Some(None); 2]);
    for reason in groups.into_iter().map(|it| it.unknown.unwrap()) {
        assert!(reason.starts_with("not every group coordinator reported; "), "{reason}");
    }
    cluster.finish();
}
