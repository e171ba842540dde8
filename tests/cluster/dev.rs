//! `kontiki dev`: three nodes by one command.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use kontiki::client::{Client, ConsumerConfig, NewTopic, ProducerConfig, Record, StartAt};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use serde_json::Value;

use super::harness::{DEADLINE, Ports, closed, eventually, kontiki, request};

/// A running `kontiki dev`. Ended when dropped, and its nodes with it.
struct Dev {
    child: Child,
    /// What it printed when all nodes were ready.
    nodes: Vec<Value>,
}

impl Dev {
    fn start(arguments: &[&str]) -> Self {
        Self::start_with(arguments, Stdio::inherit())
    }

    fn start_with(arguments: &[&str], stderr: Stdio) -> Self {
        let mut command = kontiki();
        command.args(["dev", "--output", "json"]).args(arguments).stderr(stderr);
        // Either would stop a node that read it.
        command.env("KAFKA_AUTHORIZER_CLASS_NAME", "a").env("KONTIKI_NUM_PARTITIONS", "many");
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the built binary starts");
        let mut line = String::new();
        let stdout = child.stdout.as_mut().expect("piped");
        BufReader::new(stdout).read_line(&mut line).expect("it prints a line");
        let banner: Value = serde_json::from_str(&line).unwrap_or_else(|_| panic!("{line:?}"));
        Self { child, nodes: banner["nodes"].as_array().expect("nodes").clone() }
    }

    fn text<'a>(&'a self, index: usize, key: &str) -> &'a str {
        self.nodes[index][key].as_str().unwrap_or_else(|| panic!("{key} of {:?}", self.nodes))
    }

    fn pids(&self) -> Vec<Pid> {
        let pid =
            |node: &Value| i32::try_from(node["pid"].as_i64().expect("a pid")).expect("small");
        self.nodes.iter().map(|node| Pid::from_raw(pid(node)).expect("not 0")).collect()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("our own child");
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

async fn all_gone(pids: &[Pid]) {
    eventually("every node has ended", || async {
        let left: Vec<_> = pids.iter().filter(|pid| test_kill_process(**pid).is_ok()).collect();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?} run")) }
    })
    .await;
}

/// Holds the ports of nodes at base+N, base+100+N and base+200+N, also while no node listens on them.
pub(crate) fn base_port() -> (Vec<Ports>, u16) {
    loop {
        let ports = Ports::reserve();
        let base = ports.port(0);
        let others = [100, 200, 208].map(|offset| Ports::containing(base + offset));
        if let Some(held) = [Some(ports)].into_iter().chain(others).collect() {
            return (held, base);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_is_a_cluster_that_ends_with_it() {
    let (_held, base) = base_port();
    let base = base.to_string();
    let mut dev = Dev::start(&["--ephemeral", "--base-port", &base]);
    let pids = dev.pids();
    assert_eq!(pids.len(), 3);

    let client = Client::connect(&[dev.text(0, "kafka")]).await.expect("ready when it says so");
    client.admin().create_topic(NewTopic::new("greetings")).await.expect("created");
    let producer = client.producer(ProducerConfig::default());
    let sent = producer.send(Record::to("greetings").value("hello")).await.expect("taken");
    sent.await.expect("acknowledged");
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic("greetings", StartAt::Earliest).await.expect("exists");
    let chunk = tokio::time::timeout(DEADLINE, consumer.next()).await.expect("in time");
    let records = chunk.expect("readable").records;
    assert_eq!(records[0].value.as_deref(), Some(&b"hello"[..]));
    for index in 0..3 {
        let port = dev.text(index, "admin").rsplit(':').next().expect("HOST:PORT").parse();
        let answer = request(port.expect("a port"), "GET", "/readyz", None).expect("answered");
        assert_eq!(answer.status, 200, "{answer:?}");
    }

    // The console's address has the buttons, and answers through another node when one is killed.
    let port = base.parse().expect("a port");
    let console = |method: &str, path: &str| request(port, method, path, None).expect("answered");
    assert!(console("GET", "/").body.contains("<title>Kontiki"));
    let first = console("GET", "/v1/whoami").json()["node_id"].clone();
    let kill = format!("/dev/nodes/{first}/kill");
    assert_eq!(console("POST", &kill).status, 200);
    let second = console("GET", "/v1/whoami").json()["node_id"].clone();
    assert!(second.is_number() && second != first, "{second}");

    dev.signal(Signal::INT);
    let status = dev.child.wait().expect("our own child");
    assert!(status.success(), "Ctrl-C is a proper end: {status:?}");
    all_gone(&pids).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_orphan_is_left_when_it_is_killed() {
    let (_held, base) = base_port();
    let base = base.to_string();
    let dev = Dev::start(&["--ephemeral", "--base-port", &base]);
    let pids = dev.pids();
    drop(dev);
    all_gone(&pids).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_can_be_killed_and_started_and_the_data_outlives_the_command() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().to_str().expect("a plain path");
    let (_held, base) = base_port();
    let base = base.to_string();
    let arguments = ["--data", data, "--base-port", &base];

    // As after `kontiki dev 2>&1 | head`: what it says of its nodes, nobody reads.
    let mut dev = Dev::start_with(&arguments, closed());
    let client = Client::connect(&[dev.text(0, "kafka")]).await.expect("ready when it says so");
    client.admin().create_topic(NewTopic::new("greetings")).await.expect("created");
    act(&["kill", "2"], directory.path());
    let killed = dev.pids()[1];
    all_gone(&[killed]).await;
    act(&["start", "2"], directory.path());
    // The first node of a stopped cluster cannot be ready before the second starts.
    for id in ["1", "2", "3"] {
        act(&["kill", id], directory.path());
    }
    assert!(act(&["start", "1"], directory.path()).contains("starting"));
    assert!(act(&["start", "2"], directory.path()).contains("running"));
    let status = act(&["status", "--output", "json"], directory.path());
    assert!(status.contains("\"id\""), "{status}");
    let elsewhere = tempfile::tempdir().expect("a temporary directory");
    let lost = kontiki().args(["dev", "status"]).current_dir(elsewhere.path()).output();
    let lost = lost.expect("the built binary starts");
    assert_eq!(lost.status.code(), Some(3), "it runs in another directory: {lost:?}");
    dev.signal(Signal::TERM);
    assert!(dev.child.wait().expect("our own child").success());

    let dev = Dev::start(&arguments);
    let client = Client::connect(&[dev.text(2, "kafka")]).await.expect("ready when it says so");
    client.admin().describe_topic("greetings").await.expect("still there");
}

/// `kontiki dev VERB`, on the cluster in a directory.
fn act(arguments: &[&str], data: &Path) -> String {
    let mut command: Command = kontiki();
    command.arg("dev").args(arguments).arg("--data").arg(data);
    let output = command.output().expect("the built binary starts");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{arguments:?}: {said} {output:?}");
    said
}
