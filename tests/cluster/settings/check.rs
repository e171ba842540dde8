//! Tests `kontiki config check`, and what a running node shows of its settings.

use serde_json::json;

use super::machine::Machine;

#[test]
fn a_check_explains_each_setting_and_writes_nothing() {
    let mut machine = Machine::new();
    machine.configure("log.dirs=a log.retention.hours=1 num.network.threads=3 num.partitions=2");
    machine.variables.push(("KAFKA_NUM_PARTITIONS".into(), "3".into()));
    let report = machine.json("config check ../server.properties");
    let retention = json!({
        "key": "log.retention.hours", "value": "1", "source": "line 5",
        "status": "honoured", "note": "as log.retention.ms=3600000",
    });
    assert_eq!(report["settings"][4], retention);
    assert_eq!(report["settings"][5]["status"], "no_effect");
    assert_eq!(report["settings"][6]["note"], "by KAFKA_NUM_PARTITIONS");
    assert_eq!(report["metadata_dir"], "a/meta");
    for (flags, count) in [("", "3"), (" --no-env", "2"), (" --override num.partitions=4", "4")] {
        let report = machine.json(&format!("config check ../server.properties{flags}"));
        assert_eq!(report["effective"]["num.partitions"], count);
    }
    assert!(machine.has_empty_working_directory());
}

#[tokio::test]
async fn a_check_and_a_start_refuse_alike() {
    let mut machine = Machine::new();
    machine.refuses("min.insync.replica=2", "did you mean min.insync.replicas? (line 4)").await;
    machine.refuses("authorizer.class.name=Standard", "plugins cannot be loaded").await;
    machine.refuses("log.segment.bytes=1GB", "log.segment.bytes=1GB").await;
    machine.refuses("log.dirs=C:\\users", "line 4: malformed").await;
    assert!(machine.has_empty_working_directory());
}

#[tokio::test]
async fn secrets_reach_neither_the_log_nor_clients() {
    let mut machine = Machine::new();
    machine.start("ssl.key.password=hunter2 confluent.license=hunter2").await;
    let check = machine.json("config check ../server.properties").to_string();
    for shown in [check, machine.json("broker config 1").to_string(), machine.log()] {
        assert!(shown.contains("127.0.0.1") && !shown.contains("hunter2"), "{shown}");
    }
}
