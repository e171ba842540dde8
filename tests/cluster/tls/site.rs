//! A test cluster in which each listener has its own CA, so that a connection with another listener's stores
//! fails.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;

use kontiki::client::{
    Client, ClientConfig, ConsumerConfig, NewTopic, ProducerConfig, Protocol, Record, Security,
    StartAt,
};
use tempfile::TempDir;
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::{self, ClientConnection, RootCertStore, StreamOwned};

use super::authority::Authority;
use crate::harness::{DEADLINE, Node, Ports, eventually, request};

pub(super) const TOPIC: &str = "secured";
pub(super) const COMBINED: &str = "broker,controller";

#[derive(Debug, Clone, Copy)]
pub(super) enum Port {
    Controller,
    Internal,
    External,
    Admin,
    Spare,
}

/// A TLS test cluster. A node's index in `nodes` is its id.
pub(super) struct Site {
    pub(super) nodes: Vec<Node>,
    /// The CA of the external listener and its clients.
    pub(super) ca: Authority,
    brokers: Vec<usize>,
    ports: Vec<Ports>,
    directory: TempDir,
}

impl Site {
    /// Configures one node per entry of `roles`, with these protocols for the controller and inter-broker
    /// listeners. The external listener is always SSL.
    pub(super) fn prepare(roles: &[&str], controller: &str, internal: &str) -> Self {
        let with_role =
            |role: &'static str| (0..roles.len()).filter(move |id| roles[*id].contains(role));
        let mut site = Self {
            nodes: Vec::new(),
            ca: Authority::new("external"),
            brokers: with_role("broker").collect(),
            ports: roles.iter().map(|_| Ports::reserve()).collect(),
            directory: tempfile::tempdir().expect("a directory"),
        };
        let voters: Vec<_> = with_role("controller")
            .map(|id| format!("{id}@{}", site.address(id, Port::Controller)))
            .collect();
        let mut common = vec![
            format!("controller.quorum.voters={}", voters.join(",")),
            format!(
                "listener.security.protocol.map=CONTROLLER:{controller},INTERNAL:{internal},EXTERNAL:SSL"
            ),
            "controller.listener.names=CONTROLLER".to_owned(),
            "inter.broker.listener.name=INTERNAL".to_owned(),
            "ssl.client.auth=required".to_owned(),
            "admin.anonymous=loopback".to_owned(),
        ];
        common.extend(site.stores("external", &site.ca));
        for (name, protocol) in [("controller", controller), ("internal", internal)] {
            if protocol == "SSL" {
                let stores = site.stores(name, &Authority::new(name));
                common.extend(stores.map(|setting| format!("listener.name.{name}.{setting}")));
            }
        }
        let client = site.stores("client", &site.ca).join("\n");
        site.write("client.properties", &format!("security.protocol=SSL\n{client}"));
        site.nodes = (0..roles.len()).map(|id| site.node(id, roles[id], &common)).collect();
        site
    }

    fn node(&self, id: usize, roles: &str, common: &[String]) -> Node {
        let all = [
            ("broker", Port::External),
            ("broker", Port::Internal),
            ("controller", Port::Controller),
        ];
        let listeners = all.iter().filter(|(role, _)| roles.contains(role));
        let listeners: Vec<_> =
            listeners.map(|(_, port)| format!("{port:?}://{}", self.address(id, *port))).collect();
        let own = [
            format!("node.id={id}"),
            format!("process.roles={roles}"),
            format!("listeners={}", listeners.join(",")),
            format!("admin.listener={}", self.address(id, Port::Admin)),
            format!("data.dir={}", self.path(&id.to_string()).display()),
        ];
        let settings = common.iter().chain(&own).filter_map(|setting| setting.split_once('='));
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        Node::new(settings, &self.path(&format!("{id}.log")))
    }

    /// Writes `NAME.pem` and `NAME-ca.pem`, and returns the settings that name them.
    pub(super) fn stores(&self, name: &str, ca: &Authority) -> [String; 2] {
        let keys = self.write(&format!("{name}.pem"), &ca.issue(name, 2100).pem());
        let trust = self.write(&format!("{name}-ca.pem"), &ca.0.pem());
        [format!("ssl.keystore.location={keys}"), format!("ssl.truststore.location={trust}")]
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes a file in the cluster's directory, and returns its path.
    pub(super) fn write(&self, name: &str, text: &str) -> String {
        fs::write(self.path(name), text).expect("written");
        self.path(name).display().to_string()
    }

    pub(super) fn address(&self, id: usize, port: Port) -> String {
        format!("127.0.0.1:{}", self.ports[id].port(port as u16))
    }

    /// Starts the nodes, and creates the topic with a replica on each broker.
    pub(super) async fn start(&mut self) -> Client {
        self.nodes.iter_mut().for_each(Node::start);
        for id in 0..self.nodes.len() {
            self.serves(id, "/readyz", "").await;
        }
        let client = self.client(Protocol::Native).await;
        let factor = i16::try_from(self.brokers.len()).expect("few");
        let topic = NewTopic::new(TOPIC).partitions(1).replication_factor(factor);
        client.admin().create_topic(topic).await.expect("created");
        client
    }

    /// Waits until the admin listener answers `path` with a body that contains `text`.
    pub(super) async fn serves(&mut self, id: usize, path: &str, text: &str) {
        eventually(&format!("{path} has {text:?}"), || {
            assert!(self.nodes[id].is_running(), "node {id} has exited");
            let response = request(self.ports[id].port(Port::Admin as u16), "GET", path, None);
            std::future::ready(response.and_then(|it| {
                (it.status == 200 && it.body.contains(text)).then_some(()).ok_or(it.body)
            }))
        })
        .await;
    }

    pub(super) async fn client(&self, protocol: Protocol) -> Client {
        let security = Security::from_file(self.path("client.properties")).expect("valid");
        let addresses: Vec<_> =
            self.brokers.iter().map(|id| self.address(*id, Port::External)).collect();
        let config = ClientConfig::new(&addresses).expect("addresses");
        let config = ClientConfig { protocol, deadline: DEADLINE, ..config };
        eventually("a client connects", || async {
            Client::connect_secured(config.clone(), &security).await.map_err(|it| it.to_string())
        })
        .await
    }

    /// Opens a blocking TLS connection to node 0 with plain rustls, using a client certificate that expires in
    /// `year`.
    pub(super) fn dial(&self, port: Port, year: i32) -> StreamOwned<ClientConnection, TcpStream> {
        let (mut roots, own) = (RootCertStore::empty(), self.ca.issue("client", year));
        roots.add(self.ca.0.der().clone()).expect("a CA");
        let key = PrivateKeyDer::Pkcs8(own.key.serialize_der().into());
        #[expect(deprecated, reason = "ring is the only provider in this build")]
        let config = rustls::ClientConfig::builder().with_root_certificates(roots);
        let config = config.with_client_auth_cert(vec![own.certificate.der().clone()], key);
        let name = "localhost".try_into().expect("a host name");
        let session = ClientConnection::new(Arc::new(config.expect("a key pair")), name);
        let socket = TcpStream::connect(self.address(0, port)).expect("it listens");
        socket.set_read_timeout(Some(DEADLINE)).expect("above zero");
        StreamOwned::new(session.expect("a session"), socket)
    }

    /// Waits until every replica is in sync, and returns the leader.
    pub(super) async fn in_sync(&self, client: &Client) -> usize {
        eventually("all replicas are in sync", || async {
            let topic = client.admin().describe_topic(TOPIC).await.map_err(|it| it.to_string())?;
            let partition = &topic.partitions[0];
            let leader = usize::try_from(partition.leader.0).ok();
            leader
                .filter(|_| partition.isr.len() == self.brokers.len())
                .ok_or_else(|| format!("{partition:?}"))
        })
        .await
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.nodes.iter().for_each(|node| eprintln!("--- log of a node\n{}", node.log()));
        }
    }
}

/// Returns a record value of about 200 KB that is distinct for each offset.
pub(super) fn value(offset: i64) -> Vec<u8> {
    format!("confidential {offset:06} ").repeat(10_000).into_bytes()
}

pub(super) async fn produce(client: &Client, offsets: std::ops::Range<i64>) {
    let producer =
        client.producer(ProducerConfig { delivery_timeout: DEADLINE, ..ProducerConfig::default() });
    for offset in offsets {
        let delivery = producer.send(Record::to(TOPIC).value(value(offset))).await.expect("queued");
        assert_eq!(delivery.await.expect("acknowledged").offset, offset);
    }
}

pub(super) async fn verify(client: &Client, count: i64) {
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_topic(TOPIC, StartAt::Earliest).await.expect("it exists");
    let mut next = 0;
    while next < count {
        let chunk = timeout(DEADLINE, consumer.next()).await.expect("in time").expect("fetched");
        for record in chunk.records {
            assert!(record.value.is_some_and(|it| it == value(next)), "offset {next}");
            next += 1;
        }
    }
}
