//! Commands when nobody reads what they say, and on partitions that are short, trimmed or without a leader.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use kontiki::client::NewTopic;
use kontiki_protocol::types::NodeId;
use serde_json::json;

use super::harness::{Cluster, Ports, closed, eventually, kontiki, request};
use super::tools::run;

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_node_serves_though_its_log_cannot_be_written() {
    let ports = Ports::reserve();
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut command = kontiki();
    command.args(["server", "--node-id", "1", "--exit-with-parent"]).stdin(Stdio::piped());
    command.arg("--data").arg(directory.path());
    for (i, flag) in ["--listen", "--peer-listen", "--admin-listen"].into_iter().enumerate() {
        let port = ports.port(u16::try_from(i).expect("small"));
        command.args([flag, &format!("127.0.0.1:{port}")]);
    }
    let full = File::options().write(true).open("/dev/full").expect("Linux has it");
    let mut node = KillOnDrop(command.stderr(full).spawn().expect("the built binary starts"));
    eventually("the node is ready", || {
        let ended = node.0.try_wait().expect("our own child");
        assert!(ended.is_none(), "it ended: {ended:?}");
        let answer = request(ports.port(2), "GET", "/readyz", None);
        async move { if answer?.status == 200 { Ok(()) } else { Err("not yet".to_owned()) } }
    })
    .await;
}

#[test]
fn a_verdict_is_the_same_when_nobody_reads_it() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let partition = directory.path().join("codecs-0");
    fs::create_dir(&partition).expect("made");
    let log = "00000000000000000000.log";
    let kafka = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/kafka-4.4/codecs-0").join(log);
    let mut bytes = fs::read(kafka).expect("the file is there");
    bytes[100] ^= 1;
    fs::write(partition.join(log), bytes).expect("written");
    let mut command = kontiki();
    command.args(["log", "verify"]).arg(&partition).stdout(closed()).stderr(closed());
    assert_eq!(command.status().expect("it runs").code(), Some(10));
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_do_with_the_partitions_that_are_there() {
    let mut cluster = Cluster::start().await;
    let bootstrap = cluster.bootstrap().join(",");
    let ask = |arguments: &[&str]| run(&[arguments, &["--bootstrap", &bootstrap]].concat());
    let mut topic = NewTopic::new("uneven").config("min.insync.replicas", "1");
    topic.assignments = [(0, vec![NodeId(1)]), (1, vec![NodeId(3)])].into();
    cluster
        .client()
        .await
        .admin()
        .create_topic(topic.config("max.message.bytes", "1000"))
        .await
        .expect("created");
    let lines = cluster.directory().join("lines");
    for (partition, count) in [("0", 10), ("1", 2)] {
        fs::write(&lines, "line\n".repeat(count)).expect("written");
        let file = lines.to_str().expect("UTF-8");
        let (code, said) = ask(&["produce", "uneven", "--partition", partition, "--file", file]);
        assert_eq!((code, &said["records"]), (0, &json!(count)), "{said}");
    }
    let (code, said) = ask(&["topic", "trim", "uneven", "--partition", "0", "--to", "4"]);
    assert_eq!(code, 0, "{said}");
    let (code, said) = ask(&["topic", "trim", "uneven", "--to", "5"]);
    assert!(code == 1 && said.to_string().contains("uneven-1 ends at offset 2"), "{said}");
    let (_, said) = ask(&["topic", "trim", "uneven", "--to", "0", "--dry-run"]);
    let starts = [0, 1].map(|index| said["partitions"][index]["from"].as_i64());
    assert_eq!(starts, [Some(4), Some(0)], "{said}");

    for unknown in [
        &["partition", "move", "typo", "--from", "1", "--to", "2"][..],
        &["partition", "move", "--from", "9", "--to", "2"],
        &["partition", "move", "--from", "2", "--to", "9"],
    ] {
        assert_eq!(ask(unknown).0, 1, "{unknown:?}");
    }
    // What is before its start could not be deleted.
    let source = tempfile::tempdir().expect("a temporary directory");
    let dir = source.path().join("codecs-0");
    fs::create_dir(&dir).expect("made");
    let log = "00000000000000000000.log";
    let kafka = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/kafka-4.4/codecs-0").join(log);
    fs::copy(kafka, dir.join(log)).expect("copied");
    fs::write(source.path().join("log-start-offset-checkpoint"), "0\n1\ncodecs 0 5\n")
        .expect("written");
    let dir = dir.to_str().expect("UTF-8");
    for (topic, policy, expected) in [("both", "compact,delete", 0), ("compacted", "compact", 1)] {
        let (code, said) =
            ask(&["topic", "create", topic, "--config", &format!("cleanup.policy={policy}")]);
        assert_eq!(code, 0, "{said}");
        let (code, said) = ask(&["log", "import", dir, "--topic", topic, "--dry-run", "--accept-loss"]);
        assert_eq!(code, expected, "{said}");
    }

    // One partition begins after this offset, the other one ends before it.
    let consume = ["consume", "uneven", "--from", "3", "--until-end", "--bootstrap", &bootstrap];
    let consumed = kontiki().args(consume).output().expect("it runs");
    assert_eq!(consumed.stdout, "line\n".repeat(6).as_bytes(), "{consumed:?}");
    assert!(consumed.status.success(), "{consumed:?}");

    // The next line never comes.
    let produce = ["produce", "uneven", "--partition", "0", "--bootstrap", &bootstrap];
    let mut producer =
        KillOnDrop(kontiki().args(produce).stdin(Stdio::piped()).spawn().expect("it starts"));
    let mut input = producer.0.stdin.take().expect("piped");
    writeln!(input, "{}", "large".repeat(1000)).expect("it reads");
    let code = eventually("it ends when a record is refused", || {
        let ended = producer.0.try_wait().expect("our own child");
        async move { ended.map(|ended| ended.code()).ok_or_else(|| "it runs".to_owned()) }
    })
    .await;
    assert_eq!(code, Some(1));
    drop(input);

    // An open transaction hides its records from those who want committed ones.
    let client = cluster.client().await;
    let billing = client.transactional("billing", Duration::from_secs(60)).await;
    let mut billing = billing.expect("nobody has the id");
    billing.send("uneven", 1, &[(None, Some(b"open"))]).await.expect("written");
    for (level, expected) in
        [("read_uncommitted", "line\nline\nopen\n"), ("read_committed", "line\nline\n")]
    {
        let consume = ["consume", "uneven", "--partition", "1", "--until-end", "--isolation-level"];
        let consumed = kontiki().args(consume).args([level, "--bootstrap", &bootstrap]).output();
        assert_eq!(consumed.expect("it runs").stdout, expected.as_bytes(), "{level}");
    }
    for aborted in [true, false] {
        let (code, said) = ask(&["txn", "abort", "billing"]);
        assert_eq!((code, &said["aborted"]), (0, &json!(aborted)), "{said}");
    }
    let idle = client.transactional("idle", Duration::from_secs(60)).await;
    let mut idle = idle.expect("nobody has the id");
    let (code, said) = ask(&["txn", "abort", "idle"]);
    assert_eq!((code, &said["aborted"]), (0, &json!(false)), "{said}");
    idle.send("uneven", 1, &[(None, Some(b"idle"))]).await.expect("its owner goes on");
    idle.commit().await.expect("its owner goes on");

    let reset = ["group", "reset-offsets", "readers", "--topic", "uneven", "--to", "earliest"];
    let (code, said) = ask(&reset);
    assert_eq!(code, 0, "{said}");
    cluster.kill(3);
    eventually("a partition has no leader", || async {
        let view = cluster.get(1, "/v1/topics/uneven/partitions")?.json();
        let leader = &view["partitions"][1]["leader"];
        if leader.as_i64().is_none_or(|leader| leader < 0) { Ok(()) } else { Err(view.to_string()) }
    })
    .await;
    let (code, group) = ask(&["group", "describe", "readers"]);
    assert_eq!(code, 0, "{group}");
    let ends = [&group["offsets"][0]["end"], &group["offsets"][1]["end"]];
    assert_eq!(ends, [&json!(10), &json!(null)], "{group}");

    // Node 1 leads on, and nobody can say any more that this is so.
    let healthy = ask(&["explain", "partition", "uneven", "0"]);
    assert_eq!((healthy.0, &healthy.1["state"]), (0, &json!("healthy")), "{healthy:?}");
    cluster.kill(2);
    let (code, said) = ask(&["explain", "partition", "uneven", "0"]);
    assert_eq!((code, &said["state"]), (10, &json!("unknown")), "{said}");
    let listed = kontiki().args(["topic", "list", "--bootstrap", &bootstrap]).output();
    let listed = listed.expect("it runs");
    let warning = String::from_utf8_lossy(&listed.stderr);
    assert!(warning.contains("may be old") && listed.status.success(), "{listed:?}");
    cluster.finish();
}
