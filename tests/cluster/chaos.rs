//! `kontiki chaos`, which users have: random faults, one after the other, under load.

use serde_json::Value;

use super::dev::base_port;
use super::harness::kontiki;

/// What a machine without root can do, shortly. The directory that it wrote to.
fn short_chaos(protocol: &str, faults: &str) -> (tempfile::TempDir, Value) {
    short_chaos_with(protocol, faults, &[])
}

fn short_chaos_with(protocol: &str, faults: &str, flags: &[&str]) -> (tempfile::TempDir, Value) {
    let out = tempfile::tempdir().expect("a directory");
    let (ports, base) = base_port();
    drop(ports);
    let run = kontiki()
        .args(["chaos", "--duration", "10s", "--output", "json", "--protocol", protocol])
        .args(["--faults", faults, "--base-port", &base.to_string(), "--out"])
        .arg(out.path())
        .args(flags)
        .output()
        .expect("the built binary starts");
    let log = String::from_utf8_lossy(&run.stderr).into_owned();
    let report: Value = serde_json::from_slice(&run.stdout).unwrap_or_else(|_| panic!("{log}"));
    assert_eq!(report["verdict"], "clean", "{report}\n{log}");
    assert!(report["counts"]["acknowledged"].as_u64() > Some(0), "{report}");
    let happened = |what: &str| !report["availability"][what].as_array().expect(what).is_empty();
    assert!(["faults", "leaders", "controllers"].into_iter().all(happened), "{report}");
    assert_eq!(run.status.code(), Some(0));
    for node in 1..=3 {
        let log = std::fs::read_to_string(out.path().join(format!("data/node-{node}.log")));
        for line in log.expect("each node has one").lines() {
            let is_error = line.contains(" ERROR ") || line.contains("panicked at");
            assert!(!is_error, "node {node} logged: {line}");
        }
    }
    (out, report)
}

/// The client over Kafka's protocol, against our brokers.
#[test]
fn over_kafka_s_protocol_nothing_is_lost_either() {
    short_chaos("kafka", "kill,pause,restart");
}

#[test]
fn a_share_group_gets_every_record_and_none_after_its_accept() {
    let flags = ["--workload", "share", "--rate", "150"];
    let (out, _) = short_chaos_with("native", "kill,pause,restart", &flags);
    let history = std::fs::read_to_string(out.path().join("history.jsonl")).expect("it is there");
    let is_confirmed =
        |line: &str| line.contains("share-acknowledge") && line.contains(r#""outcome":"ok""#);
    assert!(history.lines().any(is_confirmed));
}

#[test]
fn nodes_that_end_or_freeze_together_lose_nothing() {
    short_chaos("native", "kill,pause,restart,kill-all,kill-majority,pause-majority");
}

#[test]
fn the_command_breaks_a_cluster_and_finds_that_nothing_was_lost() {
    let faults = "kill,pause,cut,slow-link,clock-ahead,clock-behind,membership";
    let (out, report) = short_chaos("native", faults);
    assert!(report["counts"]["admin"].as_u64() > Some(0), "{report}");

    // The file says the same again, and a history in which one acknowledged record is not read says so.
    let history = out.path().join("history.jsonl");
    let text = std::fs::read_to_string(&history).expect("it is there");
    let printed = kontiki().arg("check").arg(&history).output().expect("it starts");
    assert!(String::from_utf8_lossy(&printed.stdout).contains("account totals checked"));
    let check = |path| {
        let checked = kontiki().arg("check").arg(path).args(["--output", "json"]).output();
        let checked = checked.expect("it starts");
        let report: Value = serde_json::from_slice(&checked.stdout).expect("json");
        (report["verdict"].clone(), checked.status.code())
    };
    assert_eq!(check(&history), ("clean".into(), Some(0)));
    let acknowledged = text.lines().find(|line| {
        // Of the queue, which is read only in polls.
        line.contains(r#""event":"send""#)
            && line.contains(r#""key":0,"#)
            && line.contains(r#""outcome":"ok""#)
    });
    let send: Value = serde_json::from_str(acknowledged.expect("one")).expect("an event");
    let record = format!("[{},{}]", send["offset"], send["value"]);
    let without = text.replace(&format!(",{record}"), "").replace(&format!("{record},"), "");
    let without = without.replace(&record, "");
    let damaged = out.path().join("damaged.jsonl");
    std::fs::write(&damaged, without).expect("written");
    assert_eq!(check(&damaged), ("violated".into(), Some(10)));
}
