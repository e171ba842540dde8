//! Tests searching, decoding and encoding records over HTTP.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kontiki_protocol::types::time::wall_ms;
use serde_json::{Value, json};

use super::harness::{Cluster, eventually};
use super::http_api::{SMALL, column, get, ok, refused};
use super::mock_registry::{MockRegistry, fixture};

const RECORDS: &str = "/v1/topics/t/records";
const PRODUCE: &str = "POST /v1/topics/t/records";

fn cursor(page: &Value) -> String {
    format!("cursor={}", page["cursor"].as_str().expect("a cursor"))
}

/// Runs a search, one match per page, and returns the keys of all matches, sorted and concatenated.
async fn search(cluster: &Cluster, range: &str, filter: &str) -> String {
    let (mut position, mut keys) = (range.to_owned(), Vec::new());
    for _ in 0..50 {
        let page = get(cluster, &format!("{RECORDS}?limit=1&{filter}&{position}")).await;
        keys.extend(page["records"][0]["key"].as_str().map(str::to_owned));
        if page["at_end"] == true {
            keys.sort();
            return keys.concat();
        }
        position = cursor(&page);
    }
    panic!("the search for {filter} does not end: {position}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_keeps_its_range_through_a_trim_and_a_failover() {
    let mut cluster = Cluster::start().await;
    let assignments = json!({ "0": [1, 2, 3], "1": [3, 2, 1] });
    let configs = json!({ "compression.type": "zstd" });
    let topic = json!({ "name": "t", "assignments": assignments, "configs": configs });
    ok(&cluster, "POST /v1/topics", topic).await;
    let first_ms = wall_ms() - 1000;
    let record = |n: i64| {
        let value = json!({ "order": { "lane": n % 3 } }).to_string();
        let headers = json!([{ "name": "trace", "value": format!("t{n}") }]);
        json!({ "partition": n % 2, "key": n.to_string(), "value": value, "headers": headers, "timestamp_ms": first_ms + n })
    };
    let records = json!({ "records": (0..10).map(record).collect::<Value>() });
    ok(&cluster, PRODUCE, records.clone()).await;
    let times = format!("from=@{}&until=@{}", first_ms + 3, first_ms + 7);
    for (range, filter, keys) in [
        ("", "grep=2", "258"),
        ("", "grep=2&in=key&in=headers", "2"),
        ("", "grep=T%5B89%5D&regex=true&ignore_case=true", "89"),
        ("", "field=order.lane=0", "0369"),
        ("from=1&until=3", "grep=lane", "2345"),
        (times.as_str(), "grep=lane", "3456"),
    ] {
        assert_eq!(search(&cluster, range, filter).await, keys, "{range} {filter}");
    }
    for (query, mentions) in [
        ("grep=(&regex=true", "unclosed group"),
        ("grep=a&in=body", "headers"),
        ("from=3&until=2", "before"),
        ("until=latest&wait_ms=1", "wait_ms"),
    ] {
        refused(&cluster, &format!("GET {RECORDS}?{query}"), Value::Null, 400, mentions).await;
    }

    let page = get(&cluster, &format!("{RECORDS}?grep=lane&until=latest&limit=1")).await;
    assert_eq!(page["progress"]["scanned_offsets"], 1);
    assert_eq!(page["progress"]["remaining_offsets"], 9);
    ok(&cluster, PRODUCE, records).await;
    ok(&cluster, "POST /v1/topics/t/trim", json!({ "to": "2" })).await;
    cluster.in_sync().await;
    cluster.kill(1);
    assert_eq!(search(&cluster, &cursor(&page), "grep=lane").await, "456789");
    let rest = get(&cluster, &format!("{RECORDS}?{}", cursor(&page))).await;
    assert_eq!(rest["warnings"], json!(["offsets deleted before they were read: 3"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_passes_transaction_markers_and_the_gaps_of_compaction() {
    let cleaning = [("log.cleaner.backoff.ms", "50"), ("log.retention.check.interval.ms", "50")];
    let cluster = Cluster::start_with(&[SMALL[1], cleaning[0], cleaning[1]]).await;
    cluster.create_topic("t", 1).await;
    let client = cluster.client().await;
    let mut producer = client.transactional("x", Duration::from_secs(600)).await.unwrap();
    for (key, commits) in
        [(b"a", Some(true)), (b"b", Some(false)), (b"c", Some(true)), (b"d", None)]
    {
        let record = (Some(&key[..]), Some(&b"wanted"[..]));
        producer.send("t", 0, &[record, record]).await.unwrap();
        match commits {
            Some(true) => producer.commit().await.unwrap(),
            Some(false) => producer.abort().await.unwrap(),
            None => {}
        }
    }
    let (committed, all) = ("grep=wanted", "grep=wanted&read_committed=false");
    assert_eq!(search(&cluster, "until=latest", all).await, "aabbccdd");
    assert_eq!(search(&cluster, "until=latest", committed).await, "aacc");
    assert_eq!(search(&cluster, "from=4", committed).await, "cc", "inside the aborted one");

    producer.commit().await.unwrap();
    let configs =
        json!({ "cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0" });
    ok(&cluster, "PATCH /v1/topics/t?force=true", json!({ "configs": configs })).await;
    eventually("the log is compacted", || async {
        ok(&cluster, PRODUCE, json!({ "records": [{ "key": "z", "value": "rolls" }] })).await;
        let keys = search(&cluster, "until=latest", "grep=wanted").await;
        if keys == "acd" { Ok(()) } else { Err(keys) }
    })
    .await;
    assert_eq!(search(&cluster, "from=3&until=10", committed).await, "c", "from gap to gap");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_encoded_decoded_and_searched_through_the_registry() {
    let registry = MockRegistry::start();
    let (url, login) = (registry.url(), "kontiki:hunter2");
    let settings =
        [("schema.registry.url", url.as_str()), ("schema.registry.basic.auth.user.info", login)];
    let mut cluster = Cluster::start_with(&settings).await;
    cluster.create_topic("t", 1).await;
    let [avro, protobuf, json] = ["avro-order", "protobuf-order", "json-order"].map(fixture);
    let with_schema = |schema: &str, key: &str, value: &Value| {
        let records = json!([{ "key": key, "value": value.to_string() }]);
        json!({ "records": records, "value_schema": { "schema": schema } })
    };
    let wrong = with_schema(&avro.subject, "x", &json!({ "id": "seven" }));
    refused(&cluster, PRODUCE, wrong, 400, "records[0].value: id").await;
    refused(&cluster, PRODUCE, with_schema(&json.subject, "x", &json.json), 400, "JSON Schema")
        .await;
    ok(&cluster, PRODUCE, with_schema(&avro.subject, "a", &avro.json)).await;
    ok(&cluster, PRODUCE, with_schema(&protobuf.id.to_string(), "p", &protobuf.json)).await;
    let raw =
        |key: &str, bytes: &[u8]| json!({ "key": key, "value_base64": STANDARD.encode(bytes) });
    let records = [raw("j", &json.bytes), raw("x", &avro.bytes[..7]), raw("y", b"plain")];
    ok(&cluster, PRODUCE, json!({ "records": records })).await;

    let page = get(&cluster, &format!("{RECORDS}?decode=true")).await;
    let decoded = column(&page["records"], "value_decoded");
    assert_eq!(column(&decoded, "format"), json!(["avro", "protobuf", "json-schema", null, null]));
    for index in 0..3 {
        assert_eq!(decoded[index]["json"].as_str().unwrap().parse::<Value>().unwrap(), avro.json);
    }
    let errors = column(&page["records"], "value_error");
    assert!(errors[3].is_string() && errors[4].is_null(), "{errors}");
    assert_eq!(search(&cluster, "", "field=customer.name=Ada&decode=true").await, "ajp");
    assert_eq!(search(&cluster, "", "grep=city&decode=true").await, "ajp");
    assert_eq!(search(&cluster, "", "grep=city").await, "j");
    let header = format!("Basic {}", STANDARD.encode(login));
    assert!(registry.requests().iter().all(|head| head.contains(&header)));

    // Node 3 has no schema in its cache.
    registry.respond(&format!("/schemas/ids/{}", avro.id), 503, "{}");
    let page = cluster.get(3, &format!("{RECORDS}?decode=true&field=id=7&until=1")).unwrap().json();
    assert_eq!(page["progress"]["undecoded_records"], 1, "{page}");
    assert!(page["warnings"][0].to_string().contains("matches may be missing"), "{page}");
    let configs = get(&cluster, "/v1/brokers/2/configs").await.to_string();
    assert!(configs.contains(&url));
    assert!(!format!("{configs}{page}{}", cluster.node(3).log()).contains("hunter2"));
}
