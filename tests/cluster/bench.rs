//! Tests `kontiki bench` against a real cluster: record counts, the JSON report, exit codes and topic
//! clean-up.

use std::io::{BufRead, BufReader};
use std::process::{Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::harness::{Cluster, kontiki};

fn command(cluster: &Cluster, line: &str) -> Command {
    let mut command = kontiki();
    command.args(line.split(' ')).args(["--output=json", "--bootstrap"]);
    command.arg(cluster.bootstrap().join(","));
    command
}

fn json_of(output: &Output, code: i32) -> Value {
    assert_eq!(output.status.code(), Some(code), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("one JSON document")
}

fn run(cluster: &Cluster, line: &str, code: i32) -> Value {
    json_of(&command(cluster, line).output().expect("the binary starts"), code)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_record_is_counted_and_an_existing_topic_is_kept() {
    let cluster = Cluster::start().await;
    cluster.create_topic("perf", 12).await;
    let line = "bench produce perf -n 1001 -s 100 --producers 2 --keys 50 --compression lz4";
    let produced = run(&cluster, line, 0);
    let summary = &produced["produce"];
    assert_eq!((&summary["records"], &summary["bytes"]), (&json!(1001), &json!(100_100)));
    let latencies = ["p50", "p90", "p99", "p99_9", "max"].map(|it| &summary["latency_ms"][it]);
    assert!(latencies.map(|it| it.as_f64().unwrap()).is_sorted(), "{summary}");
    assert_eq!(summary["distribution"].as_array().unwrap().last().unwrap()["percentile"], 100.0);
    let intervals = produced["intervals"].as_array().unwrap().iter();
    assert_eq!(intervals.map(|it| it["produce"]["records"].as_u64().unwrap()).sum::<u64>(), 1001);

    let consumed = run(&cluster, "bench consume perf --consumers 3", 0);
    assert_eq!(consumed["consume"]["bytes"], 100_100);
    assert_eq!(
        run(&cluster, "bench consume perf --consumers 2 -n 77", 0)["consume"]["records"],
        77
    );

    for acks in ["all", "1", "0"] {
        let line = format!("bench e2e perf -n 300 --keys 50 --consumers 2 --acks {acks}");
        let expected = json!({
            "sent": 300, "acknowledged": 300, "received": 300,
            "missing": 0, "duplicated": 0, "foreign": 0,
        });
        assert_eq!(run(&cluster, &line, 0)["delivery"], expected, "acks {acks}");
    }
    let refused = command(&cluster, "bench consume perf --consumers 13").output().unwrap();
    assert_eq!(refused.status.code(), Some(2));
    assert_eq!(run(&cluster, "topic list", 0)[0]["name"], "perf");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_temporary_topic_is_deleted_after_success_errors_and_an_interrupt() {
    let cluster = Cluster::start().await;
    let report = run(&cluster, "bench e2e -p 3 -r 2 -n 50", 0);
    assert_eq!(report["topic"]["partitions"], 3);
    assert_eq!(report["topic"]["replication_factor"], 2);
    assert_eq!(report["consume"]["records"], 50);

    let report =
        run(&cluster, "bench produce -n 1 -s 2KB --topic-config max.message.bytes=1000", 1);
    assert_eq!((&report["errors"], &report["produce"]["records"]), (&json!(1), &json!(0)));
    assert!(report["first_error"].is_string());

    let mut endless = command(&cluster, "bench e2e --rate 100 --duration 1h");
    let mut child = endless.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(progress.any(|line| line.unwrap().contains("records/s")));
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let report = json_of(&child.wait_with_output().unwrap(), 0);
    assert_eq!(report["interrupted"], true);
    assert!(report["delivery"]["sent"].as_u64().unwrap() > 0);

    assert_eq!(run(&cluster, "topic list", 0), json!([]));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_serial_writes_and_fanout_count_every_record() {
    let cluster = Cluster::start().await;
    cluster.create_topic("perf", 6).await;
    let line = "bench produce perf -n 50 --producers 2 --transaction-records 10 --keys 1000";
    let report = run(&cluster, &format!("{line} --payload events --compression zstd"), 0);
    // Each producer commits 10, 10 and 5 records.
    assert_eq!(report["transactions"]["committed"], 6);
    assert_eq!(report["produce"]["records"], 50);
    assert_eq!(run(&cluster, "bench consume perf", 0)["consume"]["records"], 50);

    let report = run(&cluster, "bench e2e -p 2 -n 20 --sync --consumers 2 --fanout 3", 0);
    let expected = json!({
        "sent": 20, "acknowledged": 20, "received": 60,
        "missing": 0, "duplicated": 0, "foreign": 0,
    });
    assert_eq!(report["delivery"], expected);
    assert!(report["transactions"].is_null());
    cluster.finish();
}
