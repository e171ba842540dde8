//! A node, and connections that speak to it in chosen versions.

#[allow(dead_code, reason = "it has more than these tests need")]
#[path = "../support/harness/kafka.rs"]
mod kafka;

use std::io::{Read, Write};
use std::time::Duration;

use bytes::BytesMut;
use kontiki::config::Config;
use kontiki::node::Node;
use kontiki_protocol::protocol::kafka::{CreatableConfig, CreatableTopic, CreateTopicsRequest};
use kontiki_protocol::types::{Endpoints, Uuid};

pub(crate) use self::kafka::{Connection, api_versions};

/// No answer takes longer, even on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// A cluster of one.
#[derive(Debug)]
pub(crate) struct Server {
    node: Option<Node>,
    data: tempfile::TempDir,
}

impl Server {
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    /// Node 2 of this node's cluster.
    pub(crate) fn add_node(&self, overrides: &[(&str, &str)]) -> Self {
        let peer = self.endpoints().peer.to_string();
        let voters = format!("1@{peer}");
        // A list of voters must name every dedicated controller.
        let quorum = if overrides.contains(&("process.roles", "controller")) {
            ("controller.quorum.bootstrap.servers", &*peer)
        } else {
            ("controller.quorum.voters", &*voters)
        };
        let mut settings = vec![("node.id", "2"), quorum];
        settings.retain(|(key, _)| overrides.iter().all(|(other, _)| key != other));
        Self::start_with(&[&settings, overrides].concat())
    }

    pub(crate) fn start_with(overrides: &[(&str, &str)]) -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let local = |key: &str| (key.to_owned(), "127.0.0.1:0".to_owned());
        let mut settings = vec![
            ("node.id".to_owned(), "1".to_owned()),
            ("data.dir".to_owned(), data.path().display().to_string()),
            ("log.durability".to_owned(), "page-cache".to_owned()),
            local("listeners"),
            local("peer.listener"),
            local("admin.listener"),
        ];
        settings.retain(|(key, _)| overrides.iter().all(|(other, _)| key != other));
        settings.extend(overrides.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())));
        let config = Config::load(None, &settings).expect("valid");
        let node = Node::start(config).expect("it starts");
        node.wait_until_ready(DEADLINE).expect("ready");
        Self { node: Some(node), data }
    }

    pub(crate) fn endpoints(&self) -> &Endpoints {
        self.node.as_ref().expect("until it is dropped").endpoints()
    }

    pub(crate) fn connect(&self) -> Connection {
        Connection::to(&self.endpoints().client.to_string())
    }

    pub(crate) fn connect_to_controller(&self) -> Connection {
        Connection::to(&self.endpoints().peer.to_string())
    }

    /// From `meta.properties` in this folder of the data directory.
    pub(crate) fn directory_id(&self, folder: &str) -> Uuid {
        let file = self.data.path().join(folder).join("meta.properties");
        let text = std::fs::read_to_string(file).expect("written at the start");
        let id = text.lines().find_map(|line| line.strip_prefix("directory.id="));
        id.expect("it has one").parse().expect("an id")
    }

    /// With one partition.
    pub(crate) fn create_topic(
        &self,
        name: &'static str,
        config: Option<(&'static str, &'static str)>,
    ) {
        let config = config
            .map(|(name, value)| CreatableConfig { name: name.into(), value: Some(value.into()) });
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            configs: config.into_iter().collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let created = self.connect().call(5, &request);
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    }

    /// Has the disk lose what lies behind `size` bytes of a topic's partition.
    pub(crate) fn cut_log(&self, topic: &str, size: u64) {
        let path = format!("logs/{topic}-0/00000000000000000000.log");
        let file = std::fs::File::options().write(true).open(self.data.path().join(path));
        file.and_then(|file| file.set_len(size)).expect("there are records");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(node) = self.node.take() {
            node.shut_down();
        }
    }
}

impl Connection {
    pub(crate) fn send_bytes(&mut self, request: &[u8]) {
        self.stream.write_all(&kafka::sized(request)).expect("taken");
    }

    pub(crate) fn receive_bytes(&mut self) -> BytesMut {
        kafka::read_frame(&mut self.stream)
    }

    /// The server closes the connection, be it within an answer.
    pub(crate) fn expect_end(mut self) {
        std::io::copy(&mut self.stream, &mut std::io::sink()).expect("the end");
    }

    /// Whether the server closes or resets the connection before it sends anything.
    pub(crate) fn ends_without_answer(mut self) -> bool {
        let read = self.stream.read(&mut [0]).map_err(|error| error.kind());
        matches!(read, Ok(0) | Err(std::io::ErrorKind::ConnectionReset))
    }

    /// Whether an answer begins within a moment.
    pub(crate) fn is_answered_soon(&mut self) -> bool {
        self.stream.set_read_timeout(Some(Duration::from_millis(100))).expect("above zero");
        let is_there = self.stream.peek(&mut [0]).is_ok();
        self.stream.set_read_timeout(Some(DEADLINE)).expect("above zero");
        is_there
    }
}
