//! Fixtures of the link tests: commands and requests for one broker, and single-node clusters.

use std::fmt::Debug;
use std::fs;
use std::future::ready;
use std::ops::Deref;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use bytes::BytesMut;
use kontiki::client::{
    Client, ClientConfig, ConsumerConfig, OffsetQuery, ProducerConfig, Record, StartAt,
    TransactionalProducer,
};
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchTopic, ProducePartition,
    ProduceRequest, ProduceTopic, Records,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::kafka::call;
use crate::harness::{Cluster, DEADLINE, Node, Ports, eventually, kontiki, request};

/// Settings that enable the authorizer and make the anonymous user, as whom the commands run, a
/// super user.
pub(crate) const AUTHORIZER: [(&str, &str); 3] = [
    ("admin.metrics.anonymous", "true"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];
/// Flags of `link create` for short sync intervals.
pub(crate) const OFTEN: &str = "--config consumer.offset.sync.ms=100 --config acl.sync.ms=200 \
                                --config topic.config.sync.ms=200";

/// Waits until `ask` returns `expected`.
pub(crate) async fn becomes<T, E>(what: &str, expected: E, mut ask: impl AsyncFnMut() -> T)
where
    T: PartialEq<E> + Debug,
    E: Debug,
{
    let start = kontiki_protocol::types::time::now();
    loop {
        let found = ask().await;
        if found == expected {
            return;
        }
        assert!(start.elapsed() < DEADLINE, "{what} is {found:?}, and not {expected:?}");
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

/// Asserts that `text`, converted to a string, contains all of `parts`.
#[track_caller]
pub(crate) fn assert_names(text: &impl ToString, parts: &[&str]) {
    let text = text.to_string();
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in: {text}");
    }
}

/// The committed records of a partition between its start and its end.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Log {
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// The records as `OFFSET:VALUE`, separated by spaces.
    pub(crate) records: String,
}

pub(crate) fn log(offsets: std::ops::Range<i64>, records: &str) -> Log {
    Log { start: offsets.start, end: offsets.end, records: records.to_owned() }
}

/// A cluster as users reach it through one of its brokers.
#[derive(Debug, Clone)]
pub(crate) struct Broker {
    pub(crate) address: String,
    pub(crate) admin_port: u16,
    /// The working directory of the commands.
    pub(crate) directory: PathBuf,
}

impl Broker {
    pub(crate) fn of(cluster: &Cluster, id: i32) -> Self {
        Self {
            address: format!("127.0.0.1:{}", cluster.client_port(id)),
            admin_port: cluster.admin_port(id),
            directory: cluster.directory().to_owned(),
        }
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = kontiki();
        command.args(line.split(' ')).current_dir(&self.directory);
        if !line.contains("--timeout") {
            command.args(["--timeout", &DEADLINE.as_secs().to_string()]);
        }
        command.env("KONTIKI_BOOTSTRAP", &self.address);
        command
    }

    /// Runs a command that must exit with `code`. Returns its stdout and stderr.
    #[track_caller]
    pub(crate) fn run(&self, line: &str, code: i32) -> (String, String) {
        let output = self.command(line).output().expect("it runs");
        let [out, said] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        assert_eq!(output.status.code(), Some(code), "{line}: {out} {said}");
        (out, said)
    }

    #[track_caller]
    pub(crate) fn text(&self, line: &str) -> String {
        self.run(line, 0).0
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str, code: i32) -> Value {
        let (out, said) = self.run(&format!("{line} --output json"), code);
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("{line}: {error}: {out} {said}"))
    }

    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> Value {
        self.json(line, 0)
    }

    #[track_caller]
    pub(crate) fn refused(&self, line: &str, reasons: &[&str]) {
        assert_names(&self.run(line, 1).1, reasons);
    }

    /// Creates a link to `source` with short sync intervals.
    #[track_caller]
    pub(crate) fn link(&self, name: &str, source: &str) -> Value {
        self.ok(&format!("link create {name} --source {source} {OFTEN}"))
    }

    /// Returns the link's description as JSON, or null if the node cannot provide it.
    pub(crate) fn view(&self, link: &str) -> Value {
        match request(self.admin_port, "GET", &format!("/v1/links/{link}"), None) {
            Ok(answer) if answer.status == 200 => answer.json(),
            // With an authorizer, the admin port needs a login.
            Ok(answer) if [401, 403].contains(&answer.status) => {
                let output = self.command(&format!("link describe {link} --output json")).output();
                serde_json::from_slice(&output.unwrap().stdout).unwrap_or_default()
            }
            _ => Value::Null,
        }
    }

    /// Returns the entry for the topic's partition 0 from the link's description, or null.
    pub(crate) fn mirror(&self, link: &str, topic: &str) -> Value {
        let view = self.view(link);
        let mut mirrors = view["mirrors"].as_array().into_iter().flatten();
        mirrors.find(|it| it["topic"] == topic).cloned().unwrap_or_default()
    }

    /// Waits until [`Self::mirror`] has these fields, and returns it.
    pub(crate) async fn mirror_has(&self, link: &str, topic: &str, fields: Value) -> Value {
        eventually(&format!("mirror {topic} has {fields}"), || {
            let mirror = self.mirror(link, topic);
            let has = fields.as_object().unwrap().iter().all(|(key, value)| mirror[key] == *value);
            ready(if has && mirror.is_object() { Ok(mirror) } else { Err(mirror.to_string()) })
        })
        .await
    }

    /// Waits until `field` of the link's description contains all of `parts`.
    pub(crate) async fn reports(&self, link: &str, field: &str, parts: &[&str]) {
        eventually(&format!("{field} of link {link} has {parts:?}"), || {
            let view = self.view(link);
            let has = parts.iter().all(|part| view[field].to_string().contains(part));
            ready(has.then_some(()).ok_or_else(|| view.to_string()))
        })
        .await;
    }

    /// Returns the value of a metric, where `series` is its name with its labels.
    pub(crate) fn metric(&self, series: &str) -> Option<f64> {
        let metrics = request(self.admin_port, "GET", "/metrics", None).ok()?.body;
        metrics.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
    }

    /// Connects a new client. Clients are not reused, because the tests replace topics.
    pub(crate) async fn client(&self) -> Client {
        let config = ClientConfig::new(&[&self.address]).unwrap();
        Client::connect_with(ClientConfig { deadline: DEADLINE, ..config }).await.unwrap()
    }

    /// Writes each word to partition 0 as a batch of its own.
    pub(crate) async fn write(&self, topic: &str, words: &str) {
        let producer = self.client().await.producer(ProducerConfig::default());
        for word in words.split(' ') {
            let record = Record::to(topic).partition(0).key(word.to_owned());
            producer.send(record.value(word.to_owned())).await.unwrap().await.unwrap();
        }
    }

    /// Begins a transaction with one record in partition 0.
    pub(crate) async fn begin(&self, id: &str, topic: &str, value: &str) -> TransactionalProducer {
        let mut producer = self.client().await.transactional(id, 2 * DEADLINE).await.unwrap();
        producer.send(topic, 0, &[(None, Some(value.as_bytes()))]).await.unwrap();
        producer
    }

    /// Sends one produce request to partition 0, without retries. Returns the batch's offset, or
    /// the error code and message.
    pub(crate) fn produce(&self, topic: &str, batch: &[u8]) -> Result<i64, (ErrorCode, String)> {
        let partition_data =
            vec![ProducePartition { index: 0, records: Records::Bytes(batch.into()) }];
        let topic =
            ProduceTopic { name: topic.to_owned().into(), partition_data, ..Default::default() };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 200_000,
            topic_data: vec![topic],
            ..Default::default()
        };
        let row =
            call(&self.address, 9, &request).responses.remove(0).partition_responses.remove(0);
        let message = row.error_message.as_deref().unwrap_or_default().to_owned();
        match row.error_code {
            0 => Ok(row.base_offset),
            code => Err((ErrorCode::from_code(code), message)),
        }
    }

    pub(crate) fn fetch(&self, topic: &str, from: FetchPartition) -> FetchPartitionResponse {
        let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..from }];
        let topics =
            vec![FetchTopic { topic: topic.to_owned().into(), partitions, ..Default::default() }];
        let request = FetchRequest { topics, ..Default::default() };
        call(&self.address, 12, &request).responses.remove(0).partitions.remove(0)
    }

    /// The stored batches of partition 0, from offset 0.
    pub(crate) fn batches(&self, topic: &str) -> BytesMut {
        match self.fetch(topic, FetchPartition::default()) {
            FetchPartitionResponse { error_code: 0, records: Records::Bytes(bytes), .. } => bytes,
            other => panic!("{topic}: {other:?}"),
        }
    }

    /// Reads the committed records of partition 0, up to its last stable offset.
    pub(crate) async fn read(&self, topic: &str) -> Log {
        let client = self.client().await;
        let offset = async |query| client.offsets(topic, query).await.unwrap()[&0].offset;
        let (start, end) =
            (offset(OffsetQuery::Earliest).await, offset(OffsetQuery::LastStable).await);
        let mut consumer =
            client.consumer(ConsumerConfig { committed_only: true, ..Default::default() });
        consumer.assign(topic, 0, StartAt::Offset(start)).await.unwrap();
        let (mut position, mut records) = (start, Vec::new());
        while position < end {
            let chunk = tokio::time::timeout(DEADLINE, consumer.next()).await.unwrap().unwrap();
            position = chunk.next_offset;
            records.extend(chunk.records.iter().filter(|it| it.offset < end).map(|it| {
                let value = String::from_utf8_lossy(it.value.as_deref().unwrap_or_default());
                format!("{}:{value}", it.offset)
            }));
        }
        Log { start, end, records: records.join(" ") }
    }

    /// Waits until the mirror has the offsets of `expected`, and compares its records.
    pub(crate) async fn mirrors(&self, link: &str, topic: &str, expected: Log) {
        let offsets =
            serde_json::json!({ "start_offset": expected.start, "end_offset": expected.end });
        self.mirror_has(link, topic, offsets).await;
        assert_eq!(self.read(topic).await, expected, "{topic}");
    }

    /// Commits the group's offset for partition 0 of the topic.
    pub(crate) async fn commit(&self, group: &str, topic: &str, offset: i64) {
        let admin = self.client().await.admin();
        admin.reset_group_offsets(group, topic, &[(0, offset)].into()).await.unwrap();
    }

    /// Returns the group's committed offset for partition 0 of the topic.
    pub(crate) async fn committed(&self, group: &str, topic: &str) -> Option<i64> {
        let offsets = self.client().await.admin().group_offsets(group).await.unwrap();
        offsets.iter().find(|(it, _)| &*it.topic == topic && it.partition == 0).map(|it| *it.1)
    }

    /// Returns the cluster's ACLs, sorted, each as `PERMISSION USER RESOURCE`.
    pub(crate) fn acls(&self) -> Vec<String> {
        let text = |it: &Value| {
            ["permission", "principal", "resource_name"]
                .map(|key| it[key].as_str().unwrap())
                .join(" ")
                .replace("User:", "")
        };
        let mut all = Vec::from_iter(self.ok("acl list").as_array().unwrap().iter().map(text));
        all.sort();
        all
    }

    /// Returns the effective value of a topic config.
    pub(crate) async fn config(&self, topic: &str, key: &str) -> String {
        let resource = kontiki_protocol::types::ConfigResource::Topic(topic.into());
        let all = self.client().await.admin().describe_configs(resource).await.unwrap();
        all.into_iter().find(|it| it.name == key).unwrap().value.unwrap()
    }

    /// Waits for a full sync pass of link `l` by running `link verify`, whose result is ignored.
    pub(crate) fn pass(&self) {
        self.command("link verify l").output().unwrap();
    }

    /// Returns the names of all topics except the internal ones.
    pub(crate) async fn topics(&self) -> Vec<String> {
        let view = self.client().await.admin().describe_cluster().await.unwrap();
        view.topics.into_keys().filter(|name| !name.starts_with("__")).collect()
    }
}

/// A cluster of one node. Its log is printed if the test fails.
pub(crate) struct Server {
    broker: Broker,
    pub(crate) node: Node,
    ports: Ports,
    _directory: TempDir,
}

impl Deref for Server {
    type Target = Broker;

    fn deref(&self) -> &Broker {
        &self.broker
    }
}

impl Server {
    pub(crate) fn prepare(extra: &[(&str, &str)]) -> Self {
        let (ports, directory) = (Ports::reserve(), tempfile::tempdir().unwrap());
        let [address, peer, admin] = [0, 1, 2].map(|it| format!("127.0.0.1:{}", ports.port(it)));
        let data = directory.path().join("data").display().to_string();
        let settings = [
            ("node.id", "1"),
            ("data.dir", &data),
            ("listeners", &address),
            ("peer.listener", &peer),
            ("admin.listener", &admin),
            ("offsets.topic.num.partitions", "1"),
            ("transaction.state.log.num.partitions", "1"),
            ("group.initial.rebalance.delay.ms", "0"),
        ];
        let settings = settings.iter().chain(extra).map(|it| (it.0.to_owned(), it.1.to_owned()));
        let node = Node::new(settings.collect(), &directory.path().join("log"));
        let broker =
            Broker { address, admin_port: ports.port(2), directory: directory.path().to_owned() };
        Self { broker, node, ports, _directory: directory }
    }

    pub(crate) async fn start() -> Self {
        let mut server = Self::prepare(&[]);
        server.launch().await;
        server
    }

    pub(crate) fn spare_port(&self) -> u16 {
        self.ports.port(3)
    }

    /// Starts two single-node clusters, to serve as a link's source and target.
    pub(crate) async fn pair(settings: &[(&str, &str)]) -> (Self, Self) {
        let (mut source, mut target) = (Self::prepare(settings), Self::prepare(settings));
        tokio::join!(source.launch(), target.launch());
        (source, target)
    }

    pub(crate) async fn launch(&mut self) {
        self.node.start();
        eventually("the node is ready", || {
            assert!(self.node.is_running(), "the node has ended");
            let answer = request(self.broker.admin_port, "GET", "/readyz", None);
            ready(answer.and_then(|it| (it.status == 200).then_some(()).ok_or(it.body)))
        })
        .await;
    }

    /// Kills the node with SIGKILL and starts it again.
    pub(crate) async fn crash(&mut self) {
        self.node.kill();
        self.launch().await;
    }

    /// Waits until the log of the topic's partition 0 is set aside in a `-stray` directory, and
    /// returns that directory.
    pub(crate) async fn stray(&self, topic: &str) -> String {
        let stray = eventually("the log is set aside", || {
            let entries = fs::read_dir(self.directory.join("data/logs")).unwrap();
            let mut names = entries.map(|it| it.unwrap().file_name().into_string().unwrap());
            let found =
                names.find(|it| it.starts_with(&format!("{topic}-0")) && it.ends_with("-stray"));
            ready(found.ok_or_else(|| "no such directory".to_owned()))
        })
        .await;
        format!("data/logs/{stray}")
    }

    /// Returns the values of the records in the topic's `-stray` directory, separated by spaces.
    pub(crate) async fn set_aside(&self, topic: &str) -> String {
        let stray = self.stray(topic).await;
        let dump = self.text(&format!("log dump {stray} --records --output json"));
        let lines = dump.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        Vec::from_iter(lines.filter_map(|it| Some(it["value"].as_str()?.to_owned()))).join(" ")
    }

    /// Asserts that the node is still running and has logged no errors except those about stopped
    /// mirrors.
    pub(crate) fn finish(mut self) {
        assert!(self.node.is_running());
        for line in self.node.log().lines().filter(|it| !it.contains("mirror stopped")) {
            assert!(!line.contains(" ERROR ") && !line.contains("panicked at"), "{line}");
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.node.log();
            let end = &log[log.floor_char_boundary(log.len().saturating_sub(4000))..];
            eprintln!("--- end of the log of {}\n{end}", self.address);
        }
    }
}
