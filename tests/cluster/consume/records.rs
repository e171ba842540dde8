//! Tests the search and schema flags of `kontiki produce` and `kontiki consume`.

use serde_json::Value;

use super::{printed, run, start};
use crate::harness::Cluster;
use crate::mock_registry::{MockRegistry, fixture};

#[tokio::test(flavor = "multi_thread")]
async fn records_are_searched_encoded_and_decoded() {
    let cluster = start().await;
    search(&cluster).await;
    schemas(&cluster).await;
    cluster.finish();
}

async fn search(cluster: &Cluster) {
    cluster.create_topic("t", 1).await;
    run(cluster, "produce t --key-separator = -H via=cli", "a=x.z\nb=XYZ\nc={\"a\":7}\n", 0);
    for (flags, keys) in [
        ("--until-end --grep x.z -i", "a"),
        ("--until-end --grep x.z -i --regex", "ab"),
        ("--until-end --grep a --in key,value", "ac"),
        ("--count 1 --field a=7", "c"),
        ("--from 1 --until 2 --grep cli", "b"),
        ("--until 1h", ""),
        ("--group g --from 1 --until 2", "b"),
        ("--group g --from 0 --until-end", "c"),
    ] {
        let lines = printed(cluster, &format!("consume t --key-separator = {flags}"));
        assert_eq!(lines.lines().map(|line| &line[..1]).collect::<String>(), keys, "{flags}");
    }
    for flags in [
        "--grep ( --regex",
        "--from 1h --until 2h",
        "--group g --grep a",
        "--share-group s --from 1",
    ] {
        run(cluster, &format!("consume t --count 0 {flags}"), "", 2);
    }
    let commits =
        printed(cluster, "consume __consumer_offsets --until-end --decode --field offset=3");
    assert_eq!(commits.lines().count(), 1);
}

async fn schemas(cluster: &Cluster) {
    let parse = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
    let (server, order) = (MockRegistry::start(), fixture("avro-order"));
    let registry = format!("--schema-registry {}", server.url());
    cluster.create_topic("framed", 1).await;
    let produce = format!("produce framed --schema {} {registry}", order.subject);
    let (_, errors) = run(cluster, &produce, &format!("{}\n{{}}\n", order.json), 1);
    assert!(errors.contains("cannot encode the value of line 2"), "{errors}");

    let consume = "consume framed --until-end --decode";
    let found =
        printed(cluster, &format!("{consume} {registry} --field customer.name=Ada --output json"));
    assert_eq!(parse(&found)["value_decoded"]["schema_id"], order.id);
    let (raw, errors) = run(cluster, consume, "", 1);
    assert!(raw.starts_with('\0') && errors.contains("--schema-registry"), "{errors}");
    // Without a registry, a group keeps the record for a later run.
    assert_eq!(run(cluster, &format!("{consume} --group g"), "", 1).0, "");
    assert_eq!(parse(&printed(cluster, &format!("{consume} --group g {registry}"))), order.json);

    cluster.create_topic("bare", 1).await;
    let file = "--schema tests/data/schemas/files/order.proto";
    run(cluster, &format!("produce bare {file}"), &order.json.to_string(), 0);
    assert!(!printed(cluster, "consume bare --until-end").contains("customer"));
    let search = "consume bare --until-end --field customer.name=Grace";
    assert!(run(cluster, search, "", 0).1.contains("--field met no JSON"));
    assert_eq!(run(cluster, &format!("{search} {file}"), "", 0).1, "");
    assert_eq!(parse(&printed(cluster, &format!("consume bare --until-end {file}"))), order.json);
}
