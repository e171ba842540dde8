//! Tests that the configurations in `tests/data/configs` start and replicate with only node ids, addresses and
//! paths changed.

use std::fs;

use regex::{Captures, Regex};
use rustix::process::Signal;

use super::machine::{Machine, PORTS};
use crate::harness::eventually;

const HOUR_MS: u64 = 3_600_000;

/// Creates one node per configuration file, moving the file's absolute paths below the node's directory and its
/// addresses to loopback ports.
pub(crate) fn install(files: &[&str]) -> Vec<Machine> {
    let ports = PORTS.map(|port| port.to_string()).join("|");
    let address = Regex::new(&format!(r"(?:kafka-(\d)|[a-z0-9.]*):({ports})\b")).expect("valid");
    let path = Regex::new("([= :])/([a-z])").expect("valid");
    let mut machines: Vec<Machine> = files.iter().map(|_| Machine::new()).collect();
    for (index, file) in files.iter().enumerate() {
        let text =
            fs::read_to_string(format!("{}/tests/data/configs/{file}", env!("CARGO_MANIFEST_DIR")));
        let text = text.expect("a fixture").replace("{id}", &(index + 1).to_string());
        let text = address.replace_all(&text, |found: &Captures<'_>| {
            let id = found.get(1).map_or(index + 1, |id| id.as_str().parse().expect("a digit"));
            machines[id - 1].address(found[2].parse().expect("a port"))
        });
        let machine = &mut machines[index];
        let text = path.replace_all(&text, format!("${{1}}{}$2", machine.path("").display()));
        if file.ends_with(".env") {
            let pairs = text.lines().filter_map(|line| line.split_once('='));
            machine.variables.extend(pairs.map(|(name, value)| (name.into(), value.into())));
            machine.write("server.properties", "");
        } else {
            machine.write("server.properties", &*text);
        }
    }
    machines
}

/// Starts all nodes, of which the last three must be brokers, and asserts that a record survives the kill of its
/// leader.
pub(crate) async fn replicates(machines: &mut [Machine], retention_ms: u64) {
    for machine in &mut *machines {
        machine.ok("config check ../server.properties", "");
        machine.launch();
    }
    for machine in &mut *machines {
        assert_eq!(machine.settle().await, None);
        assert!(machine.has_empty_working_directory());
    }
    let last = machines.len();
    let [.., survivor, leader] = machines else { panic!("three brokers are needed") };
    leader.ok(&format!("topic create t --assign 0={last},{},{}", last - 1, last - 2), "");
    leader.ok("produce t", "hello\n");
    let configs = leader.json("topic config t");
    let retention =
        configs.as_array().expect("a list").iter().find(|it| it["name"] == "retention.ms");
    assert_eq!(retention.expect("listed")["value"], retention_ms.to_string());
    leader.stop(Signal::KILL);
    eventually("another replica serves the record", || async {
        let (_, records, error) = survivor.run("consume t --until-end", "");
        if records == "hello\n" { Ok(()) } else { Err(records + &error) }
    })
    .await;
}

#[tokio::test]
async fn kafkas_combined_sample() {
    let mut machines = install(&["server.properties"; 3]);
    replicates(&mut machines, 168 * HOUR_MS).await;
    let log = machines[0].log();
    let lines: Vec<_> = log.lines().filter(|line| line.contains("num.network.threads")).collect();
    assert!(matches!(lines[..], [one] if one.contains("socket.send.buffer.bytes")), "{lines:?}");
}

#[tokio::test]
async fn kafkas_controller_and_broker_samples() {
    let broker = "broker.properties";
    let mut machines = install(&["controller.properties", broker, broker, broker]);
    replicates(&mut machines, 168 * HOUR_MS).await;
    machines[0].stop(Signal::TERM);
    machines[0].ok("fsck ../tmp/kraft-controller-logs", "");
    let peers = format!("--peers 1@{}", machines[0].address(9090));
    machines[0].ok(&format!("cluster clone ../tmp/kraft-controller-logs {peers}"), "");
}

#[tokio::test]
async fn the_apache_image() {
    let mut machines = install(&["apache.env"; 3]);
    replicates(&mut machines, 168 * HOUR_MS).await;
    let identity = fs::read_to_string(machines[0].path("tmp/kraft-combined-logs/meta.properties"));
    assert!(identity.expect("formatted").contains("cluster.id=q1Sh-9_ISia_zwGINzRvyQ"));
}

#[tokio::test]
async fn the_confluent_image() {
    replicates(&mut install(&["confluent.env"; 3]), 90 * 60_000).await;
}

#[tokio::test]
async fn the_bitnami_image() {
    replicates(&mut install(&["bitnami.env"; 3]), 24 * HOUR_MS).await;
}

#[tokio::test]
async fn zookeeper_brokers_once_they_are_given_each_others_addresses() {
    let mut machines = install(&["zookeeper.properties"; 3]);
    let voters = [0, 1, 2].map(|i| format!("{}@{}", i + 1, machines[i].address(9093))).join(",");
    for machine in &mut machines {
        machine.variables.push(("KONTIKI_CONTROLLER_QUORUM_VOTERS".into(), voters.clone()));
    }
    replicates(&mut machines, 72 * HOUR_MS).await;
    assert_eq!(machines[0].log().matches("ZooKeeper is not used").count(), 1);
}
