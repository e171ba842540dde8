//! Every Kafka API and native request over a socket, against an authorizer that allows exactly what a test grants.

mod client_metrics;
mod deleted;
mod enforcement;
mod envelope;
mod filtering;
mod kafka;
mod matrix;
mod native;
mod site;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::{ClientServer, Metrics, ServerConfig, SharedMemory};
use crate::broker::Broker;
use crate::broker::testing::{Nodes, batch};
use crate::metadata::{Durability, InternalTopic};
use crate::net::{self, Acceptor, Limits, Peers};
use crate::protocol::kafka::{Request, decode_response, encode_request};
use crate::protocol::native::Kind;
use crate::record::{BatchBuilder, Compression};
use crate::service::{AclOperation, Authorizer, BrokerService, Policy, RequestContext, Resource};
use crate::types::{HostPort, NodeId, TopicId};

const DEADLINE: Duration = Duration::from_secs(120);

const CLUSTER: Resource<'static> = Resource::Cluster;
const TOPIC: Resource<'static> = Resource::Topic("t");
const GROUP: Resource<'static> = Resource::Group("g");
const TRANSACTION: Resource<'static> = Resource::TransactionalId("x");

type Permission = (AclOperation, Resource<'static>);

/// A Kafka message with the given fields, and defaults for the rest.
macro_rules! message {
    ($type:ident $(, $field:ident: $value:expr)* $(,)?) => {{
        #[allow(clippy::needless_update, reason = "some calls name every field")]
        let message = crate::protocol::kafka::$type { $($field: $value,)* ..Default::default() };
        message
    }};
}
use message;

#[derive(Debug, Default)]
struct Grants {
    /// The permissions that are granted. `None` allows everything.
    granted: Mutex<Option<Vec<Permission>>>,
    callers: Mutex<BTreeSet<String>>,
}

impl Authorizer for Grants {
    fn allows(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool {
        let (principal, listener) = (context.principal().as_str(), context.listener());
        let (address, client) = (context.address(), context.client_id().map_or("-", |it| it));
        self.callers.lock().insert(format!("{principal} {listener} {address} {client}"));
        self.granted.lock().as_ref().is_none_or(|all| all.contains(&(operation, resource)))
    }
}

/// One broker behind a client listener.
struct Fixture {
    nodes: Nodes,
    grants: Arc<Grants>,
    service: Arc<BrokerService>,
    address: HostPort,
    peers: Peers,
    /// If set, Kafka requests go to this separate broker, which has a real ACL authorizer, instead of to the fixture's
    /// listener with its mock authorizer.
    site: Option<site::Site>,
    _stop: watch::Sender<bool>,
}

impl Fixture {
    async fn start() -> Self {
        let nodes = Nodes::start(1, Durability::PageCache).await;
        let grants = Arc::<Grants>::default();
        let policy = Policy { authorizer: Some(grants.clone()), ..Policy::default() };
        let service = BrokerService::new(nodes.broker(NodeId(1)).clone(), policy);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: HostPort = listener.local_addr().unwrap().to_string().parse().unwrap();
        let (_stop, stopped) = watch::channel(false);
        let server = ClientServer::new(server_config(&address), stopped);
        server.open(service.clone());
        tokio::spawn(server.serve(Acceptor::new("OUTSIDE", listener), None));
        Self {
            nodes,
            grants,
            service,
            address,
            peers: Peers::of_client(Limits::DEFAULT),
            site: None,
            _stop,
        }
    }

    fn broker(&self) -> &Broker {
        self.nodes.broker(NodeId(1))
    }

    /// Creates the topic if it is missing.
    async fn topic(&self, name: &str) -> TopicId {
        match self.broker().image().topic(name) {
            Some(topic) => topic.topic_id,
            None => self.nodes.create_topic(NodeId(1), name, 1, 1).await,
        }
    }

    /// Creates the internal topics, and waits until all their coordinators serve.
    async fn load_coordinators(&self) {
        for topic in [InternalTopic::ConsumerOffsets, InternalTopic::TransactionState] {
            self.nodes.create_topic(NodeId(1), topic.name(), 1, 1).await;
        }
        let groups = &self.broker().coordinators().groups;
        let loaded = async {
            while groups.read("g", |_, _| ()).await.is_err()
                || self.broker().look("x".into(), |_, _| ()).await.is_err()
            {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(DEADLINE, loaded).await.unwrap();
    }

    fn grant(&self, permissions: &[Permission]) {
        *self.grants.granted.lock() = Some(permissions.to_vec());
    }

    fn grant_except(&self, permissions: &[Permission], missing: &Permission) {
        self.grant(&permissions.iter().copied().filter(|it| it != missing).collect::<Vec<_>>());
    }

    async fn kafka<Q: Request<Response: Default>>(&self, version: i16, request: &Q) -> Q::Response {
        if let Some(site) = &self.site {
            return Box::pin(site.send(version, request)).await;
        }
        let mut stream = TcpStream::connect(self.address.to_string()).await.unwrap();
        exchange(&mut stream, version, request).await.unwrap()
    }

    async fn native<R: DeserializeOwned>(
        &self,
        kind: Kind,
        body: impl Serialize,
        payload: &[u8],
    ) -> Result<R, net::Error> {
        let payload = Bytes::copy_from_slice(payload);
        Ok(self.peers.call(&self.address, kind, &body, payload, DEADLINE).await?.0)
    }
}

fn server_config(address: &HostPort) -> ServerConfig {
    ServerConfig {
        admin: address.clone(),
        request_size_max: 1 << 20,
        memory: SharedMemory::new(64 << 20),
        reply_memory: SharedMemory::new(64 << 20),
        connections_max: 1000,
        idle_max: DEADLINE,
        fetch_size_max: 1 << 20,
        fetch_sessions_max: 10,
        nearest_replicas: false,
        auto_create_topics: true,
        metrics: Metrics::default(),
    }
}

/// Sends `request` and reads its response. `None` if the broker closes the connection instead.
async fn exchange<Q: Request>(
    stream: &mut TcpStream,
    version: i16,
    request: &Q,
) -> Option<Q::Response> {
    let request = encode_request(version, 1, Some("tester".into()), request).unwrap().bytes;
    let size = u32::try_from(request.len()).unwrap().to_be_bytes();
    stream.write_all(&[&size, &request[..]].concat()).await.unwrap();
    let size = tokio::time::timeout(DEADLINE, stream.read_u32()).await.unwrap().ok()?;
    let mut response = BytesMut::zeroed(size as usize);
    stream.read_exact(&mut response).await.unwrap();
    Some(decode_response::<Q>(version, response).unwrap().1)
}

/// Every error code of a Kafka response, in order, whatever its shape.
fn codes(response: impl Debug) -> Vec<i16> {
    let text = format!("{response:?}");
    let number = |rest: &str| rest.split([',', ' ']).next().unwrap().parse().unwrap();
    text.split("error_code: ").skip(1).map(number).collect()
}

/// The code with which Kafka denies access to the resource.
fn denial(resource: Resource<'_>) -> i16 {
    match resource {
        Resource::Topic(_) | Resource::AnyTopic => 29,
        Resource::Group(_) => 30,
        Resource::Cluster => 31,
        Resource::TransactionalId(_) => 53,
        Resource::DelegationToken(_) | Resource::User(_) => 65,
    }
}

fn transactional_batch() -> BytesMut {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(7, 0, 0);
    builder.set_transactional(false);
    builder.push(1000, None, Some(b"value"), &[]);
    builder.build().as_slice().into()
}
