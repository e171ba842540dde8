//! Nodes that are configured with Kafka's listener and role settings.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::Value;

use crate::harness::{Node, Ports, eventually, kontiki, request};

pub(crate) const COMBINED: &str = "broker,controller";

#[derive(Debug, Clone, Copy)]
pub(crate) enum Listener {
    Inside,
    Outside,
    Controller,
    Admin,
}

/// A test cluster of up to six nodes, with ids from 1 to 6.
#[derive(Debug)]
pub(crate) struct Deployment {
    nodes: BTreeMap<u16, Node>,
    /// The hosts of the inside and the outside listeners; if `None`, both use loopback.
    hosts: Option<[&'static str; 2]>,
    ports: [Ports; 2],
    directory: tempfile::TempDir,
}

impl Deployment {
    pub(crate) fn new(hosts: Option<[&'static str; 2]>) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let ports = [Ports::reserve(), Ports::reserve()];
        Self { nodes: BTreeMap::new(), hosts, ports, directory }
    }

    pub(crate) fn port(&self, id: u16, listener: Listener) -> u16 {
        self.ports[usize::from(id % 2)].port((id - 1) / 2 * 4 + listener as u16)
    }

    pub(crate) fn address(&self, id: u16, listener: Listener) -> String {
        let [inside, outside] = self.hosts.unwrap_or(["127.0.0.1"; 2]);
        let host = if matches!(listener, Listener::Outside) { outside } else { inside };
        format!("{host}:{}", self.port(id, listener))
    }

    pub(crate) fn addresses(&self, ids: &[u16], listener: Listener) -> String {
        ids.iter().map(|id| self.address(*id, listener)).collect::<Vec<_>>().join(",")
    }

    pub(crate) fn data(&self, id: u16) -> PathBuf {
        self.directory.path().join(format!("node-{id}"))
    }

    /// Replaces the settings of a stopped node, with `controllers` as its bootstrap servers.
    pub(crate) fn configure(&mut self, id: u16, roles: &str, controllers: &[u16]) -> &mut Node {
        let all = [
            ("broker", "OUTSIDE", Listener::Outside),
            ("broker", "INSIDE", Listener::Inside),
            ("controller", "CONTROLLER", Listener::Controller),
        ];
        let own = all.into_iter().filter(|(role, ..)| roles.contains(role));
        let listeners: Vec<_> =
            own.map(|(_, name, it)| format!("{name}://{}", self.address(id, it))).collect();
        let mut node = Node::new(Vec::new(), &self.data(id).with_extension("log"));
        let bootstrap_servers = self.addresses(controllers, Listener::Controller);
        let protocols = "INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT";
        node.set("node.id", &id.to_string());
        node.set("process.roles", roles);
        node.set("log.dirs", &self.data(id).display().to_string());
        node.set("listeners", &listeners.join(","));
        node.set("listener.security.protocol.map", protocols);
        node.set("inter.broker.listener.name", "INSIDE");
        node.set("controller.listener.names", "CONTROLLER");
        node.set("controller.quorum.bootstrap.servers", &bootstrap_servers);
        node.set("offsets.topic.num.partitions", "3");
        node.set("transaction.state.log.num.partitions", "3");
        node.set("group.initial.rebalance.delay.ms", "0");
        match self.hosts {
            Some(_) => node.set("allow.unauthenticated.listeners", "true"),
            None => node.set("admin.listener", &self.address(id, Listener::Admin)),
        }
        self.nodes.insert(id, node);
        self.node(id)
    }

    pub(crate) fn node(&mut self, id: u16) -> &mut Node {
        self.nodes.get_mut(&id).expect("configured")
    }

    pub(crate) fn wipe(&mut self, id: u16) {
        self.node(id).kill();
        std::fs::remove_dir_all(self.data(id)).expect("it has run");
    }

    /// Sends a GET to the node's admin port, which is read from the node's log. Returns the body if
    /// the status is 200.
    pub(crate) fn get(&self, id: u16, path: &str) -> Result<String, String> {
        let log = self.nodes[&id].log();
        let (_, rest) = log.rsplit_once(" admin=127.0.0.1:").ok_or("not started")?;
        let port = rest.split(' ').next().and_then(|port| port.parse().ok()).ok_or("no port")?;
        let response = request(port, "GET", path, None)?;
        if response.status == 200 { Ok(response.body) } else { Err(format!("{response:?}")) }
    }

    /// Waits until the node's JSON at `path` satisfies `holds`.
    pub(crate) async fn view(&self, id: u16, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        eventually(&format!("{path} of node {id}"), || async {
            let view: Value = serde_json::from_str(&self.get(id, path)?).expect("JSON");
            if holds(&view) { Ok(view) } else { Err(view.to_string()) }
        })
        .await
    }

    pub(crate) async fn ready(&self, ids: &[u16]) {
        for id in ids {
            eventually(&format!("node {id} is ready"), || async { self.get(*id, "/readyz") }).await;
        }
    }

    pub(crate) async fn logs(&self, id: u16, text: &str) {
        let has_logged = || self.nodes[&id].log().contains(text).then_some(());
        eventually(text, || async { has_logged().ok_or("not logged".to_owned()) }).await;
    }

    /// Runs a command against a broker. Returns its output, or its error message.
    pub(crate) fn command(&self, broker: u16, line: &str) -> Result<String, String> {
        let bootstrap = ["--bootstrap", &self.address(broker, Listener::Inside)];
        let output = kontiki().args(line.split(' ')).args(bootstrap).output().expect("it starts");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Repeats a command until it succeeds.
    pub(crate) async fn run(&self, broker: u16, line: &str) -> String {
        eventually(line, || async { self.command(broker, line) }).await
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.directory.disable_cleanup(true);
            eprintln!("logs are kept in {}", self.directory.path().display());
        }
    }
}

/// Returns the sorted node ids of a member list, such as the voters, in a `/v1/quorum` response.
pub(crate) fn ids(members: &Value) -> Vec<u64> {
    let members = members.as_array().into_iter().flatten();
    let mut ids: Vec<_> = members.filter_map(|member| member["node_id"].as_u64()).collect();
    ids.sort_unstable();
    ids
}
