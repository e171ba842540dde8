//! Fixtures of the backup tests: a working directory for commands, and single-node clusters whose
//! topics can be read back.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kontiki::client::{
    Client, ConsumerConfig, NewTopic, OffsetQuery, ProducerConfig, Record, StartAt,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{DEADLINE, Node, Ports, eventually, kontiki, request};

pub(super) const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

/// A temporary working directory for commands, so that tests can name backups by relative paths.
pub(super) struct Site(TempDir);

impl Site {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs a command that must exit with `code`. Returns its JSON output and its stderr.
    #[track_caller]
    pub(super) fn run(&self, bootstrap: &str, line: &str, code: i32) -> (Value, String) {
        let mut command = kontiki();
        command.args(line.split(' ')).args(["--output", "json"]);
        let (found, json, said) = self.execute(command, bootstrap);
        assert_eq!(found, Some(code), "{line}: {json} {said}");
        (json, said)
    }

    #[track_caller]
    pub(super) fn ok(&self, server: &Server, line: &str) -> Value {
        self.run(&server.address, &format!("{line} --timeout 120"), 0).0
    }

    #[track_caller]
    pub(super) fn refused(&self, server: &Server, line: &str, reason: &str) {
        let (_, said) = self.run(&server.address, &format!("{line} --timeout 120"), 1);
        assert!(said.contains(reason), "{line}: {said}");
    }

    /// Runs a command after the shell commands of `prelude`. Returns its exit code, or `None` if a
    /// signal killed it, and its stderr.
    pub(super) fn after(
        &self,
        prelude: &str,
        server: &Server,
        line: &str,
    ) -> (Option<i32>, String) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{prelude}; exec \"$0\" {line}")]).arg(kontiki().get_program());
        let (code, _, said) = self.execute(shell, &server.address);
        (code, said)
    }

    fn execute(&self, mut command: Command, bootstrap: &str) -> (Option<i32>, Value, String) {
        command.current_dir(self.0.path()).env("KONTIKI_BOOTSTRAP", bootstrap);
        let output = command.output().expect("it runs");
        let json = serde_json::from_slice(&output.stdout).unwrap_or_default();
        (output.status.code(), json, String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

pub(super) fn files_under(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    let mut files: Vec<_> =
        entries.flat_map(|it| files_under(&it.expect("listed").path())).collect();
    files.sort();
    files
}

/// A cluster of one node.
pub(super) struct Server {
    pub(super) address: String,
    pub(super) client: Client,
    node: Node,
    ports: Ports,
    directory: TempDir,
}

impl Server {
    pub(super) async fn start(extra: &[(&str, &str)]) -> Self {
        let (ports, directory) = (Ports::reserve(), tempfile::tempdir().expect("a directory"));
        let address = |index| format!("127.0.0.1:{}", ports.port(index));
        let data = directory.path().join("data").display().to_string();
        let addresses = [0, 1, 2].map(address);
        let settings = [
            ("node.id", "1"),
            ("data.dir", &data),
            ("listeners", &addresses[0]),
            ("peer.listener", &addresses[1]),
            ("admin.listener", &addresses[2]),
            ("offsets.topic.num.partitions", "2"),
            ("transaction.state.log.num.partitions", "2"),
            ("group.initial.rebalance.delay.ms", "0"),
            ("log.cleaner.backoff.ms", "50"),
        ];
        let settings = settings.iter().chain(extra).map(|it| (it.0.to_owned(), it.1.to_owned()));
        let mut node = Node::new(settings.collect(), &directory.path().join("log"));
        let client = launch(&mut node, &ports).await;
        Self { address: address(0), client, node, ports, directory }
    }

    /// Stops the node, calls `change` with its data directory, and starts the node again.
    pub(super) async fn restart(&mut self, change: impl FnOnce(&Path)) {
        assert!(self.node.stop().await.status.success());
        change(&self.directory.path().join("data"));
        self.client = launch(&mut self.node, &self.ports).await;
    }

    pub(super) async fn create(&self, topic: NewTopic) {
        self.client.admin().create_topic(topic).await.expect("created");
    }

    /// Writes each value to partition 0 in a batch of its own, with the value's first character as
    /// the key.
    pub(super) async fn write(&self, topic: &str, values: &[&str]) {
        let client = Client::connect(&[&self.address]).await.expect("connects");
        let producer = client.producer(ProducerConfig::default());
        for value in values {
            let record = Record::to(topic).partition(0).key(value[..1].to_owned());
            let sent = producer.send(record.value((*value).to_owned())).await.expect("taken");
            sent.await.expect("acknowledged");
        }
    }

    /// Returns the start offset, the end offset and the committed records of one partition.
    pub(super) async fn read(&self, topic: &str, partition: i32) -> (i64, i64, Vec<(i64, String)>) {
        // A new client, because topics are deleted and created again.
        let client = Client::connect(&[&self.address]).await.expect("connects");
        let offset =
            async |query| client.offsets(topic, query).await.expect("listed")[&partition].offset;
        let (start, end) = (offset(OffsetQuery::Earliest).await, offset(OffsetQuery::Latest).await);
        assert_eq!(offset(OffsetQuery::LastStable).await, end, "a transaction is open in {topic}");
        let mut consumer =
            client.consumer(ConsumerConfig { committed_only: true, ..Default::default() });
        consumer.assign(topic, partition, StartAt::Offset(start)).await.expect("assigned");
        let (mut position, mut records) = (start, Vec::new());
        while position < end {
            let chunk = tokio::time::timeout(DEADLINE, consumer.next()).await.expect("in time");
            let chunk = chunk.expect("fetched");
            position = chunk.next_offset;
            records.extend(chunk.records.iter().map(|it| {
                (
                    it.offset,
                    String::from_utf8_lossy(it.value.as_deref().unwrap_or(b"null")).into_owned(),
                )
            }));
        }
        (start, end, records)
    }

    pub(super) async fn topics(&self) -> Vec<String> {
        let view = self.client.admin().describe_cluster().await.expect("described");
        view.topics.into_keys().filter(|name| !name.starts_with("__")).collect()
    }
}

async fn launch(node: &mut Node, ports: &Ports) -> Client {
    node.start();
    eventually("the node is ready", || {
        assert!(node.is_running(), "{}", node.log());
        let ready = request(ports.port(2), "GET", "/readyz", None).is_ok_and(|it| it.status == 200);
        std::future::ready(if ready { Ok(()) } else { Err(node.log()) })
    })
    .await;
    Client::connect(&[format!("127.0.0.1:{}", ports.port(0))]).await.expect("connects")
}

pub(super) fn records(expected: &[(i64, &str)]) -> Vec<(i64, String)> {
    expected.iter().map(|(offset, value)| (*offset, (*value).to_owned())).collect()
}
