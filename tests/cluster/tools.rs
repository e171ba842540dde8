//! The tools for operators, on the files of real processes: import, compare, fsck.

use std::fs;
use std::path::Path;

use kontiki::client::{Client, NewTopic, ProducerConfig, Record};
use serde_json::{Value, json};

use super::harness::{Cluster, eventually, kontiki};

/// Runs a command to its end: exit code, and what it printed as JSON (null if nothing).
pub(super) fn run(arguments: &[&str]) -> (i32, Value) {
    let output = kontiki().args(arguments).args(["--output", "json"]).output().expect("it runs");
    let code = output.status.code().expect("it was not killed");
    let printed = String::from_utf8(output.stdout).expect("UTF-8");
    let complaint = String::from_utf8_lossy(&output.stderr).into_owned();
    let json = serde_json::from_str(&printed).unwrap_or_else(|_| json!({ "error": complaint }));
    (code, json)
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).expect("the file is there");
    bytes[at] ^= 1;
    fs::write(path, bytes).expect("it can be written");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_of_kafka_is_imported_compared_and_checked() {
    let mut cluster = Cluster::start().await;
    let bootstrap = cluster.bootstrap().join(",");
    let kafka = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/kafka-4.4");
    let client = Client::connect(&cluster.bootstrap()).await.expect("connects");
    let admin = client.admin();
    for topic in ["codecs", "compacted", "txn"] {
        let new = NewTopic::new(topic).partitions(1).replication_factor(3);
        admin.create_topic(new.config("retention.ms", "-1")).await.expect("creates");
    }
    for (topic, end) in [("codecs", 15), ("compacted", 30)] {
        let dir = kafka.join(format!("{topic}-0"));
        let dir = dir.to_str().expect("UTF-8");
        let (code, imported) = run(&["log", "import", dir, "--bootstrap", &bootstrap]);
        assert_eq!((code, &imported["end_offset"]), (0, &json!(end)), "{imported}");
        let (code, again) = run(&["log", "import", dir, "--bootstrap", &bootstrap]);
        assert_eq!(code, 1, "it is not empty any more: {again}");
        let (code, compared) = run(&["partition", "compare", topic, "--bootstrap", &bootstrap]);
        assert_eq!((code, &compared[0]["equal"]), (0, &json!(true)), "{compared}");
        assert_eq!(compared[0]["end_offset"], json!(end));
        let consume =
            ["consume", topic, "--until-end", "--output", "json", "--bootstrap", &bootstrap];
        let consumed = kontiki().args(consume).output().expect("it runs");
        let dump = ["log", "dump", dir, "--records", "--output", "json"];
        let dumped = kontiki().args(dump).output().expect("it runs");
        let records = |output: &[u8]| -> Vec<Value> {
            let lines = std::str::from_utf8(output).expect("UTF-8").lines();
            let lines = lines.map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
            lines
                .filter(|line| !line["timestamp_ms"].is_null() && line.get("value").is_some())
                .map(|line| {
                    json!([line["offset"], line["timestamp_ms"], line["key"], line["value"]])
                })
                .collect()
        };
        let expected = records(&dumped.stdout);
        assert!(expected.len() >= 12, "{expected:?}");
        assert_eq!(records(&consumed.stdout), expected, "{topic}");
    }
    let txn = kafka.join("txn-0");
    let txn = txn.to_str().expect("UTF-8");
    let (code, imported) = run(&["log", "import", txn, "--bootstrap", &bootstrap]);
    assert_eq!(code, 0, "{imported}");

    // Nobody is taken for one of Kafka's producers, which had the first ids.
    for offset in 15..25 {
        let producer = client.producer(ProducerConfig::default());
        let sent = producer.send(Record::to("codecs").value("new")).await.expect("taken");
        assert_eq!(sent.await.expect("acknowledged").offset, offset);
    }

    // One replica has another byte than the others.
    let node = cluster.directory().join("node-2");
    let segment = node.join("logs/codecs-0/00000000000000000000.log");
    flip(&segment, 100);
    let (code, compared) = run(&["partition", "compare", "codecs", "--bootstrap", &bootstrap]);
    assert_eq!((code, &compared[0]["equal"]), (10, &json!(false)), "{compared}");
    assert_eq!(compared[0]["problems"][0]["offset"], json!(0), "{compared}");
    flip(&segment, 100);

    let data = node.to_str().expect("UTF-8");
    let (code, refused) = run(&["fsck", data]);
    assert_eq!(code, 1, "a node runs on it: {refused}");
    cluster.stop(2).await;
    let (code, clean) = run(&["fsck", data]);
    assert_eq!((code, &clean["issues"]), (0, &json!([])), "{clean}");
    assert_eq!((&clean["node_id"], &clean["partitions"]), (&json!(2), &json!(3)), "{clean}");

    let epochs = node.join("logs/codecs-0/leader-epoch-checkpoint");
    fs::write(&epochs, "garbage").expect("writes");
    fs::write(node.join("logs/compacted-0/00000000000000000000.log.deleted"), "").expect("writes");
    let what = |report: &Value| -> Vec<Value> {
        let issues = report["issues"].as_array().expect("a list");
        issues.iter().map(|issue| json!([issue["what"], issue["repaired"]])).collect()
    };
    let expected =
        |repaired: bool| vec![json!(["epochs", repaired]), json!(["leftover", repaired])];
    let (code, found) = run(&["fsck", data]);
    assert_eq!((code, what(&found)), (10, expected(false)), "{found}");
    let (code, planned) = run(&["fsck", data, "--repair", "--dry-run"]);
    assert_eq!((code, what(&planned)), (10, expected(false)), "{planned}");
    let (code, repaired) = run(&["fsck", data, "--repair"]);
    assert_eq!((code, what(&repaired)), (0, expected(true)), "{repaired}");
    assert_eq!(run(&["fsck", data]).0, 0);

    cluster.restart(2).await;
    eventually("the replicas are equal again", || async {
        let (code, compared) = run(&["partition", "compare", "codecs", "--bootstrap", &bootstrap]);
        if code == 0 { Ok(()) } else { Err(compared.to_string()) }
    })
    .await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_replicas_differ_if_a_committed_reader_gets_other_values() {
    let cluster = Cluster::start().await;
    let client = Client::connect(&cluster.bootstrap()).await.expect("connects");
    let new = NewTopic::new("t").partitions(1).replication_factor(3);
    client.admin().create_topic(new.config("cleanup.policy", "compact")).await.expect("creates");
    let producer = client.producer(ProducerConfig::default());
    let sent = producer.send(Record::to("t").key("k").value("v")).await.expect("taken");
    sent.await.expect("acknowledged");
    let compare = || run(&["partition", "compare", "t", "--bootstrap", &cluster.bootstrap()[0]]);
    eventually("all replicas serve the record", || async {
        let (code, compared) = compare();
        if code == 0 && compared[0]["end_offset"] == 1 { Ok(()) } else { Err(compared.to_string()) }
    })
    .await;

    // On one replica, the record is part of a transaction that never ends.
    let segment = cluster.directory().join("node-2/logs/t-0/00000000000000000000.log");
    let mut batch = fs::read(&segment).expect("the file is there");
    batch[22] |= 0x10;
    let checksum = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&checksum.to_be_bytes());
    fs::write(&segment, batch).expect("it can be written");
    let (code, compared) = compare();
    assert_eq!((code, &compared[0]["problems"][0]["offset"]), (10, &json!(0)), "{compared}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_still_copied_is_named_and_the_others_are_compared_in_full() {
    let cluster = Cluster::start().await;
    let command = |line: &str| {
        let line = format!("{line} --bootstrap {}", cluster.bootstrap()[0]);
        run(&line.split(' ').collect::<Vec<_>>())
    };
    assert_eq!(command("topic create t --assign 0=1,2").0, 0);
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default());
    for _ in 0..20 {
        let sent = producer.send(Record::to("t").value(vec![7; 200_000])).await.expect("taken");
        sent.await.expect("acknowledged");
    }
    assert_eq!(command("partition move t 0 --to 1,2,3 --throttle 1").0, 0);
    eventually("the copy is named", || async {
        let (code, compared) = command("partition compare t");
        let is_named = compared[0]["problems"][0]["error"].to_string().contains("out of sync");
        let is_whole = compared[0]["end_offset"] == 20;
        if code == 10 && is_named && is_whole { Ok(()) } else { Err(compared.to_string()) }
    })
    .await;
}
